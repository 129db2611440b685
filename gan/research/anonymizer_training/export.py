"""Exports the trained networks that replace faces in photographs, as a folder of ONNX files for the anonymiser."""

import io
import json
import warnings
from pathlib import Path
from typing import Final

import numpy as np
import torch
from torch import Tensor, nn

from facechain.media.anonymization.model_v2 import CODE, FORMAT, FORMAT_FILE
from facechain.media.faces.crop_geometry_and_attributes import VALUES
from facechain.media.onnx_network import PAINTER_FILE, PROBE_FILE
from facechain.system.files.atomic_write import write_file

from .assemble_generator import FaceSampler
from .networks import Probe

OPSET: Final = 13
"""The ONNX operator set of the exported networks. Every supported version of ONNX Runtime reads it."""


def export_networks(probe: Probe, sampler: FaceSampler, folder: Path) -> None:
    """Save the anonymiser's two networks in `folder` as ONNX files, with float16 weights and a batch size of one.

    `probe` estimates a face's attributes, such as its pose and age. `sampler` paints a new face from them.
    """
    face, context = torch.zeros(1, 3, 48, 40), torch.zeros(1, 3, 64, 56)
    write_file(folder / PROBE_FILE, to_onnx(probe, faces=face))
    write_file(
        folder / PAINTER_FILE,
        to_onnx(sampler, values=torch.zeros(1, len(VALUES)), code=torch.zeros(1, CODE), background=context),
    )
    write_file(folder / FORMAT_FILE, json.dumps({"format": FORMAT}).encode() + b"\n")


def to_onnx(network: nn.Module, **inputs: Tensor) -> bytes:
    """Return the ONNX file of a network, with float16 weights. `inputs` give the names and shapes of its inputs."""
    import onnx

    file = io.BytesIO()
    with warnings.catch_warnings():
        # The newer exporter needs more packages.
        warnings.simplefilter("ignore", DeprecationWarning)
        torch.onnx.export(
            network,
            tuple(inputs.values()),
            file,  # type: ignore[arg-type]
            input_names=list(inputs),
            opset_version=OPSET,
            dynamo=False,
        )
    model = onnx.load_from_string(file.getvalue())
    for weight in model.graph.initializer:
        if weight.data_type == onnx.TensorProto.FLOAT:
            name, half = weight.name, onnx.numpy_helper.to_array(weight).astype(np.float16)
            weight.CopyFrom(onnx.numpy_helper.from_array(half, f"{name}.half"))
            model.graph.node.insert(
                0, onnx.helper.make_node("Cast", [weight.name], [name], to=onnx.TensorProto.FLOAT)
            )
    onnx.checker.check_model(model)
    return bytes(model.SerializeToString())
