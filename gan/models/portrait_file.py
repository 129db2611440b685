"""Reads the weights of a portrait generator back from its ONNX file, so that training can continue from them."""

import hashlib
import importlib.util
import json
from pathlib import Path
from typing import Final

import numpy as np
import torch

from facechain.consensus.audit.model_terms import TRAINED_FROM
from facechain.consensus.base.bounded_json import parse_json
from facechain.gan.base.errors import CheckpointError, MissingPackageError
from facechain.system.install_advice import install_advice

from .checkpoints import MAX_MODEL_BYTES, METADATA_KEY, LoadedGenerator
from .config import from_json
from .networks import make_generator
from .portrait_code import FORMAT

UNITS_KEY: Final = "units"
"""The metadata entry that gives the factor between each parameter's stored whole numbers and its values."""


def require_onnx() -> None:
    """Raise `MissingPackageError` if onnx, which saves the networks, is missing. Call this before hours of training."""
    if importlib.util.find_spec("onnx") is None:
        raise MissingPackageError("the `onnx` package is not installed", advice=install_advice("onnx"))


def load_portrait_weights(path: Path) -> LoadedGenerator:
    """Return the generator of an exported file as a torch module, with the weights as the export rounded them.

    Raises:
        CheckpointError: the file is missing or damaged, or holds another kind of network.
        MissingPackageError: onnx is not installed.
    """
    require_onnx()
    import onnx

    try:
        with path.open("rb") as file:
            content = file.read(MAX_MODEL_BYTES)
        model = onnx.load_from_string(content)
        metadata = {entry.key: entry.value for entry in model.metadata_props}
        about, units = (parse_json(metadata.get(key, "{}")) for key in (METADATA_KEY, UNITS_KEY))
        if about.get("format") != FORMAT:
            raise ValueError("it was not written by `facechain train --preset portraits`")
        config = from_json(json.dumps(about["config"]))
        module = make_generator(config.generator)
        stored = {tensor.name: tensor for tensor in model.graph.initializer if not tensor.external_data}
        for name, parameter in module.eval().requires_grad_(requires_grad=False).named_parameters():
            whole = onnx.numpy_helper.to_array(stored[name]).astype(np.float32)
            parameter.copy_(torch.from_numpy(whole).reshape(parameter.shape) * units[name])
        images_seen = int(about["images_seen"])
    except Exception as error:  # protobuf, onnx and torch each raise their own types for a damaged file
        raise CheckpointError(f"cannot continue training from {path}: {error!s:.300}") from error
    digest = hashlib.sha256(content).digest()
    return LoadedGenerator(
        module=module,
        config=config,
        images_seen=images_seen,
        digest=digest,
        path=path,
        ancestor=str(about.get(TRAINED_FROM, "")),
    )
