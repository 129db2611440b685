"""Writes trained networks as the files that `media.anonymization.painter.FacePainter` reads."""

from __future__ import annotations

import importlib.util
import io
import warnings
from pathlib import Path
from typing import Final

import cv2
import numpy as np
import torch
from torch import nn

from ...media.anonymization.face_crop import (
    MASK,
    SIDE,
    TONE,
    VALUES,
    Floats,
    enlarged,
    measure_tone,
    painter_inputs,
    to_planes,
)
from ...media.anonymization.painter import BACKDROPS_FILE, CODE, PAINTER_FILE, PROBE_FILE
from ...media.files.writing import write_file
from ..device import open_device
from ..errors import MissingPackageError
from ..faces.embedded import open_generator
from ..faces.generation import Renderer
from .networks import Painter, Probe
from .training import estimate

OPSET: Final = 13
"""What OpenCV 4.10 reads."""
BACKDROPS: Final = 320


def require_onnx() -> None:
    """Raise `MissingPackageError` unless the export can run, which should be known before an hour of training."""
    if importlib.util.find_spec("onnx") is None:
        raise MissingPackageError(
            "the package onnx is not installed", hint="pip install 'facechain-node[onnx]'"
        )


def export_networks(probe: Probe, painter: Painter, folder: Path) -> None:
    """Write both networks, for one crop at a time and with float16 weights."""
    crops = np.zeros((1, SIDE, SIDE, 3), dtype=np.uint8)
    given = painter_inputs(crops, np.zeros((1, len(VALUES)), dtype=np.float32))
    write_file(folder / PROBE_FILE, _to_onnx(probe, {"crops": to_planes(crops)}))
    write_file(
        folder / PAINTER_FILE, _to_onnx(painter, given | {"code": np.zeros((1, CODE), dtype=np.float32)})
    )


def export_backdrops(probe: Probe, folder: Path, *, count: int = BACKDROPS) -> None:
    """Write images of the embedded generator, with their steering values and without their faces."""
    renderer = Renderer(open_generator(None)[0], seed=bytes(32), device=open_device("cpu", bf16=False))
    images = np.stack([image for _, image in renderer.render(range(2 * count))])
    # The generator's failures have green or magenta patches, which the half with the least of them is free of.
    tint = np.abs(images @ np.array([1.0, -2.0, 1.0]))
    images = images[np.quantile(tint, 0.95, axis=(1, 2)).argsort()[:count]]
    crops = np.stack([enlarged(image) for image in images])
    values = estimate(probe, crops)
    values[:, TONE] = measure_tone(crops)
    # A rim of the face stays, because enlarging would spread a blank over the edge of the mask.
    step = SIDE // images.shape[1]
    images[:, cv2.erode(MASK.astype(np.uint8), np.ones((9, 9), np.uint8))[::step, ::step] > 0] = 128
    file = io.BytesIO()
    np.savez_compressed(file, images=images, values=values)
    write_file(folder / BACKDROPS_FILE, file.getvalue())


def _to_onnx(network: nn.Module, inputs: dict[str, Floats]) -> bytes:
    import onnx

    file = io.BytesIO()
    with warnings.catch_warnings():
        # The newer exporter needs more packages and writes operator sets that OpenCV 4.10 does not read.
        warnings.simplefilter("ignore", DeprecationWarning)
        torch.onnx.export(
            network,
            tuple(map(torch.from_numpy, inputs.values())),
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
