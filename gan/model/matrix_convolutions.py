"""Convolutions of stride 2 as matrix products over patches, where those are the faster ones: on a CPU, in float32.

oneDNN's kernels lose up to half of their speed near the 4x4 end of a network, where so few positions give them little to
run along, and more at the three channels of an image. Results differ by rounding only.

A convolution from `fine` to `coarse` images, the way back, and the slope of the weight are linear in each of their two
arguments, so the derivatives of each are the other two. That also makes them differentiable twice, as R1 and R2 need.
"""

from __future__ import annotations

from typing import Any, cast

import torch
from torch import Tensor, nn
from torch.nn import functional

from . import winograd
from .config import BASE_RESOLUTION
from .layers import RGB

KERNEL = 4
STRIDE = 2
PADDING = 1
INPUT_SIDE_MAX = 2 * BASE_RESOLUTION
"""Layers with a larger input gain only next to an image."""


class _Halve(torch.autograd.Function):
    """Fine (N, F, 2S, 2S) and weight (C, F, 4, 4) to coarse (N, C, S, S)."""

    @staticmethod
    def forward(ctx: Any, fine: Tensor, weight: Tensor) -> Tensor:
        ctx.save_for_backward(fine, weight)
        count, _, side, _ = fine.shape
        return _images(_patches(fine) @ _matrix(weight).t(), count, side // STRIDE)

    @staticmethod
    def backward(ctx: Any, *slopes: Tensor) -> tuple[Tensor | None, Tensor | None]:
        fine, weight = ctx.saved_tensors
        (slope,) = slopes
        return (
            _Double.apply(slope, weight) if ctx.needs_input_grad[0] else None,
            _Weigh.apply(fine, slope) if ctx.needs_input_grad[1] else None,
        )


class _Double(torch.autograd.Function):
    """Coarse (N, C, S, S) and weight (C, F, 4, 4) to fine (N, F, 2S, 2S)."""

    @staticmethod
    def forward(ctx: Any, coarse: Tensor, weight: Tensor) -> Tensor:
        ctx.save_for_backward(coarse, weight)
        count, _, side, _ = coarse.shape
        return _overlay(_rows(coarse) @ _matrix(weight), count, side)

    @staticmethod
    def backward(ctx: Any, *slopes: Tensor) -> tuple[Tensor | None, Tensor | None]:
        coarse, weight = ctx.saved_tensors
        (slope,) = slopes
        return (
            _Halve.apply(slope, weight) if ctx.needs_input_grad[0] else None,
            _Weigh.apply(slope, coarse) if ctx.needs_input_grad[1] else None,
        )


class _Weigh(torch.autograd.Function):
    """Fine (N, F, 2S, 2S) and coarse (N, C, S, S) to the slope (C, F, 4, 4) of the weight between them."""

    @staticmethod
    def forward(ctx: Any, fine: Tensor, coarse: Tensor) -> Tensor:
        ctx.save_for_backward(fine, coarse)
        flat = _rows(coarse).t() @ _patches(fine)
        return flat.view(coarse.shape[1], KERNEL, KERNEL, fine.shape[1]).permute(0, 3, 1, 2)

    @staticmethod
    def backward(ctx: Any, *slopes: Tensor) -> tuple[Tensor | None, Tensor | None]:
        fine, coarse = ctx.saved_tensors
        (slope,) = slopes
        return (
            _Double.apply(coarse, slope) if ctx.needs_input_grad[0] else None,
            _Halve.apply(fine, slope) if ctx.needs_input_grad[1] else None,
        )


def _rows(images: Tensor) -> Tensor:
    """(N, C, S, S) to (N·S·S, C)."""
    return images.permute(0, 2, 3, 1).reshape(-1, images.shape[1])


def _images(rows: Tensor, count: int, side: int) -> Tensor:
    """The way back."""
    return rows.view(count, side, side, -1).permute(0, 3, 1, 2)


def _matrix(weight: Tensor) -> Tensor:
    """(C, F, 4, 4) to (C, 4·4·F)."""
    return weight.permute(0, 2, 3, 1).reshape(len(weight), -1)


def _patches(fine: Tensor) -> Tensor:
    """(N, F, 2S, 2S) to (N·S·S, 4·4·F): what the kernel covers at each coarse position."""
    count, channels, side, _ = fine.shape
    coarse = side // STRIDE
    padded = functional.pad(fine.permute(0, 2, 3, 1), (0, 0, PADDING, PADDING, PADDING, PADDING)).contiguous()
    image, row, column, channel = padded.stride()
    return padded.as_strided(
        (count, coarse, coarse, KERNEL, KERNEL, channels),
        (image, STRIDE * row, STRIDE * column, row, column, channel),
    ).reshape(count * coarse * coarse, KERNEL * KERNEL * channels)


def _overlay(patches: Tensor, count: int, side: int) -> Tensor:
    """(N·S·S, 4·4·F) to (N, F, 2S, 2S): the sum of the patches where they lie.

    A kernel of 4 covers two pairs of rows and two of columns, and each pair belongs to one position of a grid of S + 1.
    """
    pairs = patches.view(count, side, side, 2, 2, 2, 2, -1)
    padded = patches.new_zeros(count, side + 1, 2, side + 1, 2, pairs.shape[-1])
    for down in range(2):
        for right in range(2):
            place = padded[:, down : down + side, :, right : right + side]
            place += pairs[:, :, :, down, :, right].transpose(2, 3)
    whole = padded.view(count, 2 * side + 2, 2 * side + 2, -1)
    return whole[:, PADDING:-PADDING, PADDING:-PADDING].contiguous().permute(0, 3, 1, 2)


class HalvingConvolution(nn.Conv2d):
    """The same layer; from 8x8 to 4x4, and from an image, it is a matrix product."""

    def forward(self, images: Tensor) -> Tensor:
        """(N, C, H, W) to half the side."""
        if self.bias is None or (images.shape[-1] > INPUT_SIDE_MAX and self.in_channels != RGB):
            return super().forward(images)
        return cast("Tensor", _Halve.apply(images, self.weight)) + self.bias[:, None, None]


class DoublingConvolution(nn.ConvTranspose2d):
    """The same layer; from 4x4 and 8x8, and to an image, it is a matrix product."""

    def forward(self, images: Tensor, output_size: list[int] | None = None) -> Tensor:
        """(N, C, H, W) to twice the side."""
        if self.bias is None or (images.shape[-1] > INPUT_SIDE_MAX and self.out_channels != RGB):
            return super().forward(images, output_size)
        return cast("Tensor", _Double.apply(images, self.weight)) + self.bias[:, None, None]


class TiledHalving(HalvingConvolution):
    """The same layer; by `winograd` where that pays."""

    def forward(self, images: Tensor) -> Tensor:
        """(N, C, H, W) to half the side."""
        if self.bias is None or not winograd.pays(self.weight, len(images), images.shape[-1] // STRIDE):
            return super().forward(images)
        return winograd.halve(images, self.weight) + self.bias[:, None, None]


class TiledDoubling(DoublingConvolution):
    """The same layer; by `winograd` where that pays."""

    def forward(self, images: Tensor, output_size: list[int] | None = None) -> Tensor:
        """(N, C, H, W) to twice the side."""
        if self.bias is None or not winograd.pays(self.weight, len(images), images.shape[-1]):
            return super().forward(images, output_size)
        return winograd.double(images, self.weight) + self.bias[:, None, None]


TILED: dict[type[nn.Module], type[nn.Module]] = {nn.Conv2d: TiledHalving, nn.ConvTranspose2d: TiledDoubling}
FASTER: dict[type[nn.Module], type[nn.Module]] = {
    nn.Conv2d: HalvingConvolution,
    nn.ConvTranspose2d: DoublingConvolution,
}


def quicken(network: nn.Module, *, tiled: bool = False) -> None:
    """Replace the layers of `network` that have a faster form; weights and their names stay.

    `tiled` is for training. Rendering keeps its rounding, because the hashes of registered faces depend on it.
    """
    forms = TILED if tiled else FASTER
    for layer in network.modules():
        shape = tuple(getattr(layer, name, None) for name in ("kernel_size", "stride", "padding"))
        if type(layer) in forms and shape == ((KERNEL,) * 2, (STRIDE,) * 2, (PADDING,) * 2):
            layer.__class__ = forms[type(layer)]
