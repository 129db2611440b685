"""Tiny generators in ONNX files. Each paints 8x8 blocks of colour that depend on its whole input."""

import json
from collections.abc import Callable
from pathlib import Path

import numpy as np
import onnx
from onnx import TensorProto, helper, numpy_helper

from facechain.gan.models import portrait_code
from facechain.media.portraits.codes import DIMENSION

BLOCKS = 8


def generator_model(
    *,
    side: int = 32,
    dimension: int = 16,
    batch: int | str = "N",
    seed: int = 0,
    gain: float = 1.0,
    offset: float = 0.0,
) -> onnx.ModelProto:
    """Return a generator whose nodes end in the value `images`. Its values are within `gain` of `offset`."""
    weights = np.random.default_rng(seed).normal(0, dimension**-0.5, (dimension, 3 * BLOCKS**2))
    constants = {
        "weights": weights.astype(np.float32),
        "shape": np.array([-1, 3, BLOCKS, BLOCKS]),
        "gain": np.float32(gain),
        "offset": np.float32(offset),
        "scales": np.array([1, 1, side / BLOCKS, side / BLOCKS], np.float32),
    }
    nodes = [
        helper.make_node("MatMul", ["code", "weights"], ["flat"]),
        helper.make_node("Tanh", ["flat"], ["bounded"]),
        helper.make_node("Mul", ["bounded", "gain"], ["scaled"]),
        helper.make_node("Add", ["scaled", "offset"], ["shifted"]),
        helper.make_node("Reshape", ["shifted", "shape"], ["small"]),
        helper.make_node("Resize", ["small", "", "scales"], ["images"]),
    ]
    graph = helper.make_graph(
        nodes,
        "generator",
        [helper.make_tensor_value_info("code", TensorProto.FLOAT, [batch, dimension])],
        [helper.make_tensor_value_info("images", TensorProto.FLOAT, None)],
        [numpy_helper.from_array(np.asarray(value), name) for name, value in constants.items()],
    )
    return helper.make_model(graph, ir_version=8, opset_imports=[helper.make_opsetid("", 17)])


def write_generator(
    path: Path, change: Callable[[onnx.ModelProto], object] = lambda _: None, **shape: object
) -> Path:
    model = generator_model(**shape)
    change(model)
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(model.SerializeToString())
    return path


def write_portraits(path: Path, *, side: int = 32) -> Path:
    """Write a file with the input and the metadata of a portrait generator."""
    about = json.dumps({"format": portrait_code.FORMAT, "config": {}, "images_seen": 1})
    return write_generator(
        path,
        lambda model: helper.set_model_props(model, {"facechain": about}),
        side=side,
        dimension=DIMENSION,
    )
