"""Exports a portrait generator as an ONNX file that gives the same pixels on every machine.

The functions here repeat `portrait_networks.PortraitGenerator` with the operations of `exact_graph`. The file keeps each
parameter under its name, so `model.portrait_file` can read the weights back for further training.
"""

import json
import math
from dataclasses import replace
from typing import Final, cast

import numpy as np
import onnx
import torch
from torch import Tensor, nn

from facechain.consensus.audit.model_terms import TRAINED_FROM
from facechain.gan.models.checkpoints import METADATA_KEY
from facechain.gan.models.config import BASE_RESOLUTION, TrainingConfig, to_json
from facechain.gan.models.generators.training_framing import CROP_KEY
from facechain.gan.models.layers import RGB, SelfAttention
from facechain.gan.models.portrait_code import FORMAT, SIDE
from facechain.gan.models.portrait_file import UNITS_KEY
from facechain.gan.models.portrait_networks import LEAK, PortraitGenerator, PortraitLevel, input_matrix
from facechain.gan.real_faces.face_framing import SquareCrop
from facechain.media.portraits.codes import DIMENSION, PERSON, REQUESTED, SCENE

from .codes import random_codes
from .exact_graph import EXACT_MAX, FACTOR_MAX, ExactGraph, Value, unit_for

PERSON_SPREAD: Final = 7 / 8
SCENE_SPREAD: Final = 3 / 4
"""The file multiplies the random numbers of person and scene by these, because rare codes give more flaws."""
EXAMPLES: Final = 48
"""The number of codes on which the range of each layer is measured."""
_CODE_UNIT: Final = 2.0**-7
_CODE_MAX: Final = 8
_MATRIX_UNIT: Final = 1 / 16


def narrowed(codes: Tensor) -> Tensor:
    """Return the codes that the network in an exported file gets for the file's input `codes`."""
    scaled = codes.clone()
    scaled[:, PERSON] *= PERSON_SPREAD
    scaled[:, SCENE] *= SCENE_SPREAD
    return scaled


@torch.no_grad()
def export_portraits(
    generator: PortraitGenerator,
    config: TrainingConfig,
    *,
    images_seen: int,
    crop: SquareCrop | None = None,
    ancestor: str = "",
) -> bytes:
    """Return the ONNX file of a generator, which must be on the CPU. `crop` is the framing of its training images.

    Raises:
        CheckpointError: a sum could be rounded, for example because the weights are not finite.
    """
    graph = ExactGraph()
    style = _layer(graph, "embed", generator.embed, _inputs(graph))
    hidden = _layer(graph, "first", generator.first, style)
    style = graph.add(style, _layer(graph, "second", generator.second, hidden, leak=LEAK))
    state = graph.convolve("start", generator.start.weight[:, :, None, None], generator.start.bias, style)
    state = graph.reshaped(state, config.generator.widths[0], BASE_RESOLUTION, BASE_RESOLUTION)
    for number, level in enumerate(generator.levels):
        state = _level(graph, f"levels.{number}", cast("PortraitLevel", level), state, style)
    planes = _layer(graph, "finish", generator.finish, state, leak=LEAK)
    images = graph.node("DepthToSpace", graph.node("Mul", planes, planes.unit), blocksize=2, mode="CRD")
    model = graph.model({"code": (DIMENSION,)}, graph.node("Clip", images, -1.0, 1.0), (RGB, SIDE, SIDE))
    about = {"format": FORMAT, "config": json.loads(to_json(config)), "images_seen": images_seen}
    about |= {TRAINED_FROM: ancestor} if ancestor else {}
    framing = {} if crop is None else {CROP_KEY: str(crop)}
    onnx.helper.set_model_props(
        model,
        {METADATA_KEY: json.dumps(about, sort_keys=True), UNITS_KEY: json.dumps(graph.units), **framing},
    )
    onnx.checker.check_model(model)
    return bytes(model.SerializeToString())


def _inputs(graph: ExactGraph) -> Value:
    """Round the code, and apply `narrowed` and `input_matrix` to it."""
    examples = torch.from_numpy(random_codes(EXAMPLES, np.random.default_rng(0)))
    examples[:, : REQUESTED.start] *= 1.2
    bound = _CODE_MAX / _CODE_UNIT
    code = graph.whole("code", examples, factor=1 / _CODE_UNIT, unit=_CODE_UNIT, low=-bound, high=bound)
    matrix, offsets, limits = input_matrix()
    product = graph.matrix_product(code, graph.parameter("input.matrix", narrowed(matrix).T, _MATRIX_UNIT))
    inputs = graph.add(product, graph.parameter("input.offsets", offsets, product.unit))
    limits = (limits / inputs.unit).round()
    name = graph.node("Max", graph.node("Min", inputs, limits.numpy()), (-limits).numpy())
    return graph.reshaped(
        replace(inputs, name=name, examples=inputs.examples.clamp(-limits, limits)), len(limits), 1, 1
    )


def _layer(graph: ExactGraph, name: str, layer: nn.Conv2d, value: Value, *, leak: float = 1.0) -> Value:
    return graph.convolve(name, layer.weight, cast("Tensor", layer.bias), value, leak=leak)


def _stored(graph: ExactGraph, name: str, tensor: Tensor) -> Value:
    return graph.parameter(name, tensor, unit_for(float(tensor.abs().max()), FACTOR_MAX))


def _level(graph: ExactGraph, name: str, level: PortraitLevel, state: Value, style: Value) -> Value:
    state = graph.doubled(_layer(graph, f"{name}.narrow", level.narrow, state))
    state = graph.add(state, _stored(graph, f"{name}.position", level.position))
    gain = graph.add(
        _layer(graph, f"{name}.gain", level.gain, style), _stored(graph, f"{name}.one", torch.ones(1))
    )
    hidden = _layer(graph, f"{name}.first", level.first, state, leak=LEAK)
    hidden = graph.multiply(graph.rounded(hidden, 4 * FACTOR_MAX), graph.rounded(gain, FACTOR_MAX))
    hidden = graph.add(hidden, _layer(graph, f"{name}.shift", level.shift, style))
    state = graph.add(state, _layer(graph, f"{name}.second", level.second, hidden, leak=LEAK))
    return state if level.attention is None else _attend(graph, f"{name}.attention", level.attention, state)


def _attend(graph: ExactGraph, name: str, attention: SelfAttention, state: Value) -> Value:
    _, channels, side, _ = state.examples.shape

    def read(part: str, layer: nn.Conv2d) -> Value:
        return graph.reshaped(_layer(graph, f"{name}.{part}", layer, state), layer.out_channels, side * side)

    levels = min(FACTOR_MAX, math.isqrt(EXACT_MAX // 2 // attention.key.out_channels))
    query, key = (graph.rounded(read(part, getattr(attention, part)), levels) for part in ("query", "key"))
    mixed = graph.softmax_mix(
        graph.matrix_product(graph.transposed(key), query), read("value", attention.value)
    )
    gated = graph.multiply(mixed, _stored(graph, f"{name}.gate", attention.gate.reshape(1)))
    return graph.add(state, graph.reshaped(gated, channels, side, side))
