"""Runs the ONNX graph of a portrait generator with PyTorch, so that a GPU needs no other build of ONNX Runtime.

The file stays the only definition of the network. It uses a few operators, on whole numbers that are never rounded
(see `research.portrait_training.exact_graph`). The factors of its products fit TF32, so tensor cores are exact too.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import onnx
import torch
from torch import Tensor
from torch.nn import functional

from facechain.gan.base.device import repeatable_precision

_TYPES: Final = {onnx.TensorProto.FLOAT: torch.float32, onnx.TensorProto.INT64: torch.int64}
_OPERATORS: Final[dict[str, Callable[..., Tensor]]] = {
    "Add": torch.add,
    "Cast": lambda x, to: x.to(_TYPES[to]),
    "Clip": torch.clamp,
    "Conv": lambda x, weight, pads: functional.conv2d(x, weight, padding=pads[:2]),
    "DepthToSpace": lambda x, blocksize, **_: functional.pixel_shuffle(x, blocksize),
    "Div": torch.div,
    "Gather": lambda table, index: table[index],
    "Identity": lambda x: x,
    "LeakyRelu": lambda x, alpha: functional.leaky_relu(x, negative_slope=alpha),
    "MatMul": torch.matmul,
    "Max": lambda x, y: x.clamp(min=y),
    "Min": lambda x, y: x.clamp(max=y),
    "Mul": torch.mul,
    "ReduceMax": lambda x, axes: x.amax(axes, keepdim=True),
    "ReduceSum": lambda x, axes: x.sum(axes, keepdim=True),
    "Reshape": torch.reshape,
    "Round": torch.round,
    "Sub": torch.sub,
    "Transpose": lambda x, perm: x.permute(perm),
}
"""The operators as `facechain train` writes them. Any other use fails in the trial, or gives other pixels than the CPU."""


class PortraitGraph:
    """Maps codes (N, D) on the device `where` to images (N, 3, H, W) in [-1, 1].

    Without `uses_cudnn`, its convolutions are plain matrix products, which are slower but always exact.

    Raises:
        KeyError: the file has an operator that portraits do not use.
    """

    def __init__(self, path: Path, where: torch.device, *, uses_cudnn: bool) -> None:
        self._uses_cudnn = uses_cudnn
        graph = onnx.load(path, load_external_data=False).graph
        self._where, self._input, self._output = where, graph.input[0].name, graph.output[0].name
        self._constants: dict[str, Any] = {}
        for item in graph.initializer:
            value = torch.tensor(onnx.numpy_helper.to_array(item))
            is_argument = value.dim() == 0 or value.dtype == torch.int64  # a factor, a limit, a shape or axes
            self._constants[item.name] = value.tolist() if is_argument else value.to(where)
        self._steps = []
        last_use = {name: node.output[0] for node in graph.node for name in node.input}
        for node in graph.node:
            attributes = {item.name: onnx.helper.get_attribute_value(item) for item in node.attribute}
            apply, inputs, output = (
                partial(_OPERATORS[node.op_type], **attributes),
                list(node.input),
                node.output[0],
            )
            if self._constants.keys() >= set(inputs):
                self._constants[output] = apply(*(self._constants[name] for name in inputs))
            else:
                self._steps.append(
                    (apply, inputs, output, {name for name in inputs if last_use[name] == output})
                )

    def __call__(self, codes: Tensor) -> Tensor:
        with repeatable_precision(self._where, "tf32", uses_cudnn=self._uses_cudnn):
            return self._compute(codes)

    def _compute(self, codes: Tensor) -> Tensor:
        values = {**self._constants, self._input: codes}
        for apply, inputs, output, unneeded in self._steps:
            values[output] = apply(*(values[name] for name in inputs))
            for name in unneeded:
                del values[name]
        images: Tensor = values[self._output]
        return images
