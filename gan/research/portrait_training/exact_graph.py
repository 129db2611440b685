"""Builds an ONNX graph whose result does not depend on the order of its sums.

Processors, graphics cards and runtimes add numbers in different orders, and so round differently. But float32 holds
every whole number up to 2**24, so sums of such numbers are never rounded. Each tensor of the graph is therefore a whole
multiple of a power of two, its *unit*. The builder derives bounds for every tensor that hold for any input, and refuses
an operation whose partial sums could pass the limit.

The factors of convolutions and matrix products have at most 11 bits, so that TF32 holds them too. The one operation that
does round is a single division in the attention layer, whose result IEEE 754 defines. Convolutions by Winograd's
algorithm or the Fourier transform are no plain sums, and must be turned off in the runtime.
"""

import math
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
import onnx
import torch
from torch import Tensor
from torch.nn import functional

from facechain.gan.base.errors import CheckpointError

EXACT_MAX: Final = 2**24
FACTOR_MAX: Final = 2**11 - 1
HEADROOM: Final = 1.25
"""Values are clipped no sooner than at this multiple of the largest one that the examples gave."""
OPSET: Final = 13
IR_VERSION: Final = 7


@dataclass(frozen=True, slots=True, kw_only=True)
class Value:
    """A tensor of the graph. It holds whole numbers from `low` to `high`, which stand for multiples of `unit`."""

    name: str
    unit: float
    low: float
    high: float
    examples: Tensor
    """The whole numbers that it holds for the example inputs."""

    def __post_init__(self) -> None:
        if not self.bound <= EXACT_MAX:
            raise CheckpointError(
                f"the generator cannot be computed exactly: {self.name} could reach {self.bound:g}, above 2**24"
            )

    @property
    def bound(self) -> float:
        return max(-self.low, self.high)


def unit_for(largest: float, levels: float) -> float:
    """Return the smallest power of two of which `levels` multiples reach `largest`."""
    return 2.0 ** math.ceil(math.log2(max(largest, 1e-12) / levels))


class ExactGraph:
    """Collects the nodes of a graph. Each method adds an operation, and also computes it for the examples."""

    def __init__(self) -> None:
        self._nodes: list[onnx.NodeProto] = []
        self._constants: list[onnx.TensorProto] = []
        self.units: dict[str, float] = {}
        """The unit of each stored parameter, by its name."""

    def node(self, kind: str, *inputs: Value | str | float | np.ndarray, **attributes: Any) -> str:
        """Add a node, and return the name of its output. A number or an array among the inputs becomes a constant."""
        name, names = f"{kind}{len(self._nodes)}", []
        for number, given in enumerate(inputs):
            if isinstance(given, Value | str):
                names.append(given if isinstance(given, str) else given.name)
                continue
            array = given if isinstance(given, np.ndarray) else np.array(given, dtype=np.float32)
            names.append(f"{name}.{number}")
            self._constants.append(onnx.numpy_helper.from_array(array, names[-1]))
        self._nodes.append(onnx.helper.make_node(kind, names, [name], **attributes))
        return name

    def parameter(self, name: str, tensor: Tensor, unit: float) -> Value:
        """Store a tensor under `name`, rounded to multiples of `unit`."""
        whole = (tensor.detach() / unit).round().contiguous()
        low, high = float(whole.min()), float(whole.max())
        stored = whole.numpy().astype(np.int16 if max(-low, high) < 2**15 else np.int32)
        self._constants.append(onnx.numpy_helper.from_array(stored, name))
        self.units[name] = unit
        widened = self.node("Cast", name, to=onnx.TensorProto.FLOAT)
        return Value(name=widened, unit=unit, low=low, high=high, examples=whole)

    def whole(
        self, name: str, examples: Tensor, *, factor: float, unit: float, low: float, high: float
    ) -> Value:
        """Multiply any tensor by the power of two `factor`, and round and clip it to whole numbers."""
        clipped = self.node("Clip", self.node("Round", self.node("Mul", name, factor)), low, high)
        return Value(
            name=clipped, unit=unit, low=low, high=high, examples=(examples * factor).round().clamp(low, high)
        )

    def rounded(self, value: Value, levels: float, *, leak: float = 1.0) -> Value:
        """Round to at most `levels` multiples of a new unit, after a leaky ReLU if its slope `leak` is below 1."""
        name, examples, levels = value.name, value.examples, math.floor(levels)
        if leak < 1:
            name, examples = self.node("LeakyRelu", name, alpha=leak), functional.leaky_relu(examples, leak)
        ratio = max(1.0, unit_for(HEADROOM * float(examples.abs().max()), levels))
        low = -min(levels, math.ceil(2 * leak * levels))
        return self.whole(name, examples, factor=1 / ratio, unit=value.unit * ratio, low=low, high=levels)

    def add(self, one: Value, two: Value) -> Value:
        """Add two tensors, in the finest unit in which their sum stays within the limit."""
        largest = one.bound * one.unit + two.bound * two.unit
        unit = max(min(one.unit, two.unit), unit_for(largest, EXACT_MAX - 2))
        one, two = self.in_unit(one, unit), self.in_unit(two, unit)
        return Value(
            name=self.node("Add", one, two),
            unit=unit,
            low=one.low + two.low,
            high=one.high + two.high,
            examples=one.examples + two.examples,
        )

    def in_unit(self, value: Value, unit: float) -> Value:
        if (factor := value.unit / unit) == 1:
            return value
        name = self.node("Mul", value, factor)
        return Value(
            name=self.node("Round", name) if factor < 1 else name,
            unit=unit,
            low=math.floor(value.low * factor),
            high=math.ceil(value.high * factor),
            examples=(value.examples * factor).round(),
        )

    def multiply(self, one: Value, two: Value) -> Value:
        bound, examples = one.bound * two.bound, one.examples * two.examples
        name = self.node("Mul", one, two)
        return Value(name=name, unit=one.unit * two.unit, low=-bound, high=bound, examples=examples)

    def matrix_product(self, one: Value, two: Value) -> Value:
        _check_factors(one, two)
        bound, examples = one.bound * two.bound * one.examples.shape[-1], one.examples @ two.examples
        name = self.node("MatMul", one, two)
        return Value(name=name, unit=one.unit * two.unit, low=-bound, high=bound, examples=examples)

    def convolve(self, name: str, weight: Tensor, bias: Tensor, value: Value, *, leak: float = 1.0) -> Value:
        """Apply a leaky ReLU and a convolution of stride 1. Weights and inputs share the bits that the limit leaves."""
        budget = 0.9 * EXACT_MAX
        gain = float(weight.abs().flatten(1).sum(dim=1).max() / weight.abs().max().clamp(min=1e-12)) + 1
        unit = unit_for(float(weight.abs().max()), min(FACTOR_MAX, math.sqrt(budget / gain)))
        kernel = self.parameter(f"{name}.weight", weight, unit)
        positive, negative = ((sign * kernel.examples).clamp(min=0).flatten(1).sum(dim=1) for sign in (1, -1))
        below = min(1.0, 2 * leak)
        reach = float(torch.maximum(positive + below * negative, negative + below * positive).max())
        value = self.rounded(value, min(FACTOR_MAX, budget / (reach + 1)), leak=leak)
        _check_factors(kernel, value)
        # Any subset of the products may be added first. The largest such sum has all the positive ones.
        high = float((positive * value.high - negative * value.low).max())
        low = float((positive * value.low - negative * value.high).min())
        padding = weight.shape[-1] // 2
        products = Value(
            name=self.node("Conv", value, kernel, pads=[padding] * 4),
            unit=kernel.unit * value.unit,
            low=low,
            high=high,
            examples=functional.conv2d(value.examples, kernel.examples, padding=padding),
        )
        # A runtime may start the sums from the bias. The bounds of `add` cover that, too.
        unit = max(products.unit, unit_for(float(bias.abs().max()), EXACT_MAX / 2))
        return self.add(products, self.parameter(f"{name}.bias", bias[:, None, None], unit))

    def doubled(self, value: Value) -> Value:
        """Double the side of square feature maps by bilinear interpolation, as two matrix products."""
        side = value.examples.shape[-1]
        weights = 4 * functional.interpolate(torch.eye(side)[None], scale_factor=2, mode="linear")[0]
        for is_first in (True, False):
            value = self.rounded(value, FACTOR_MAX)
            matrix = weights.T if is_first else weights
            operands = (matrix.contiguous().numpy(), value) if is_first else (value, matrix.numpy())
            value = Value(
                name=self.node("MatMul", *operands),
                unit=value.unit / 4,
                low=4 * value.low,
                high=4 * value.high,
                examples=matrix @ value.examples if is_first else value.examples @ matrix,
            )
        return value

    def reshaped(self, value: Value, *shape: int) -> Value:
        """Give a tensor another shape behind its first dimension."""
        name = self.node("Reshape", value, np.array([-1, *shape], dtype=np.int64))
        return replace(value, name=name, examples=value.examples.reshape(-1, *shape))

    def transposed(self, value: Value) -> Value:
        return replace(value, name=self.node("Transpose", value, perm=[0, 2, 1]), examples=value.examples.mT)

    def softmax_mix(self, scores: Value, values: Value) -> Value:
        """Return the means of `values` (N, C, T), weighted by the softmax of `scores` (N, T, T) over its second axis."""
        step, entries, levels = 2.0**-5, 256, min(255, math.isqrt(EXACT_MAX // scores.examples.shape[1]))
        lag = Value(
            name=self.node("Sub", self.node("ReduceMax", scores, axes=[1]), scores),
            unit=scores.unit,
            low=0,
            high=scores.high - scores.low,
            examples=scores.examples.amax(dim=1, keepdim=True) - scores.examples,
        )
        index = self.whole(lag.name, lag.examples, factor=lag.unit / step, unit=step, low=0, high=entries - 1)
        table = torch.tensor([float(round(levels * math.exp(-step * entry))) for entry in range(entries)])
        name = self.node("Gather", table.numpy(), self.node("Cast", index, to=onnx.TensorProto.INT64))
        shares = Value(name=name, unit=1, low=0, high=levels, examples=table[index.examples.long()])
        values = self.rounded(values, levels)
        sums = self.matrix_product(values, shares)
        means = self.node("Div", sums, self.node("ReduceSum", shares, np.array([1], dtype=np.int64)))
        examples, finer = sums.examples / shares.examples.sum(dim=1, keepdim=True), 8
        bound = finer * values.bound
        return self.whole(means, examples, factor=finer, unit=values.unit / finer, low=-bound, high=bound)

    def model(
        self, inputs: dict[str, tuple[int, ...]], output: str, shape: tuple[int, ...]
    ) -> onnx.ModelProto:
        """Return the finished graph. Shapes are given without their first dimension, which is free."""

        def declared(name: str, sides: tuple[int, ...]) -> onnx.ValueInfoProto:
            return onnx.helper.make_tensor_value_info(name, onnx.TensorProto.FLOAT, ["count", *sides])

        graph = onnx.helper.make_graph(
            [*self._nodes, onnx.helper.make_node("Identity", [output], ["images"])],
            "generator",
            [declared(*item) for item in inputs.items()],
            [declared("images", shape)],
            self._constants,
        )
        opsets = [onnx.helper.make_opsetid("", OPSET)]
        return onnx.helper.make_model(graph, opset_imports=opsets, ir_version=IR_VERSION)


def _check_factors(*factors: Value) -> None:
    for factor in factors:
        if factor.bound > FACTOR_MAX:
            raise CheckpointError(
                f"the generator cannot be computed exactly: {factor.name} could reach {factor.bound:g}, above 2**11"
            )
