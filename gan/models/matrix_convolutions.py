"""Faster stride-2 convolutions for the CPU in float32, computed as matrix products over patches.

PyTorch's own CPU convolutions (from the oneDNN library) lose up to half their speed on feature maps as small
as 4x4, and more on three-channel images. The results here differ from theirs only by rounding.

In this module, `fine` is the larger feature map and `coarse` is the one with half its side length.

The convolution, its transpose and the weight gradient are all bilinear, and the derivatives of each are the
other two. So they can be differentiated twice, as the discriminator's gradient penalties (R1 and R2) require.
"""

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
"""A convolution is computed as a matrix product only if its input is at most this many pixels wide.

For larger inputs PyTorch's own convolution is faster, except in layers that read or write RGB.
"""


class _Halve(torch.autograd.Function):
    """Stride-2 convolution: maps `fine` (N, F, 2S, 2S) and `weight` (C, F, 4, 4) to (N, C, S, S)."""

    @staticmethod
    def forward(ctx: Any, fine: Tensor, weight: Tensor) -> Tensor:
        ctx.save_for_backward(fine, weight)
        count, _, side, _ = fine.shape
        return _images(_patches(fine) @ _matrix(weight).t(), count, side // STRIDE)

    @staticmethod
    def backward(ctx: Any, *gradients: Tensor) -> tuple[Tensor | None, Tensor | None]:
        fine, weight = ctx.saved_tensors
        (gradient,) = gradients
        return (
            _Double.apply(gradient, weight) if ctx.needs_input_grad[0] else None,
            _WeightGradient.apply(fine, gradient) if ctx.needs_input_grad[1] else None,
        )


class _Double(torch.autograd.Function):
    """Stride-2 transposed convolution: maps `coarse` (N, C, S, S) and `weight` (C, F, 4, 4) to (N, F, 2S, 2S)."""

    @staticmethod
    def forward(ctx: Any, coarse: Tensor, weight: Tensor) -> Tensor:
        ctx.save_for_backward(coarse, weight)
        count, _, side, _ = coarse.shape
        return _overlay(_rows(coarse) @ _matrix(weight), count, side)

    @staticmethod
    def backward(ctx: Any, *gradients: Tensor) -> tuple[Tensor | None, Tensor | None]:
        coarse, weight = ctx.saved_tensors
        (gradient,) = gradients
        return (
            _Halve.apply(gradient, weight) if ctx.needs_input_grad[0] else None,
            _WeightGradient.apply(gradient, coarse) if ctx.needs_input_grad[1] else None,
        )


class _WeightGradient(torch.autograd.Function):
    """Weight gradient (C, F, 4, 4) of a stride-2 convolution between (N, F, 2S, 2S) and (N, C, S, S)."""

    @staticmethod
    def forward(ctx: Any, fine: Tensor, coarse: Tensor) -> Tensor:
        ctx.save_for_backward(fine, coarse)
        flat = _rows(coarse).t() @ _patches(fine)
        return flat.view(coarse.shape[1], KERNEL, KERNEL, fine.shape[1]).permute(0, 3, 1, 2)

    @staticmethod
    def backward(ctx: Any, *gradients: Tensor) -> tuple[Tensor | None, Tensor | None]:
        fine, coarse = ctx.saved_tensors
        (gradient,) = gradients
        return (
            _Double.apply(coarse, gradient) if ctx.needs_input_grad[0] else None,
            _Halve.apply(fine, gradient) if ctx.needs_input_grad[1] else None,
        )


def _rows(images: Tensor) -> Tensor:
    """Reshape feature maps (N, C, S, S) to one row per position, (N·S·S, C)."""
    return images.permute(0, 2, 3, 1).reshape(-1, images.shape[1])


def _images(rows: Tensor, count: int, side: int) -> Tensor:
    """Reshape one row per position, (N·S·S, C), to feature maps (N, C, S, S)."""
    return rows.view(count, side, side, -1).permute(0, 3, 1, 2)


def _matrix(weight: Tensor) -> Tensor:
    """Reshape convolution weights (C, F, 4, 4) to a matrix (C, 4·4·F)."""
    return weight.permute(0, 2, 3, 1).reshape(len(weight), -1)


def _patches(fine: Tensor) -> Tensor:
    """Unfold feature maps (N, F, 2S, 2S) into one row per 4x4 patch at stride 2, (N·S·S, 4·4·F)."""
    count, channels, side, _ = fine.shape
    coarse = side // STRIDE
    padded = functional.pad(fine.permute(0, 2, 3, 1), (0, 0, PADDING, PADDING, PADDING, PADDING)).contiguous()
    image, row, column, channel = padded.stride()
    return padded.as_strided(
        (count, coarse, coarse, KERNEL, KERNEL, channels),
        (image, STRIDE * row, STRIDE * column, row, column, channel),
    ).reshape(count * coarse * coarse, KERNEL * KERNEL * channels)


def _overlay(patches: Tensor, count: int, side: int) -> Tensor:
    """Assemble overlapping 4x4 patches into feature maps, adding up the overlaps. This is the transpose of `_patches`.

    The shape changes from (N·S·S, 4·4·F) to (N, F, 2S, 2S), where N is `count` and S is `side`. Each patch is
    added as four 2x2 quarters, since the stride is 2.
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
    """A stride-2 `Conv2d` that runs as a matrix product if its input is RGB or at most 8x8."""

    def forward(self, images: Tensor) -> Tensor:
        if self.bias is None or (images.shape[-1] > INPUT_SIDE_MAX and self.in_channels != RGB):
            return super().forward(images)
        return cast("Tensor", _Halve.apply(images, self.weight)) + self.bias[:, None, None]


class DoublingConvolution(nn.ConvTranspose2d):
    """A stride-2 `ConvTranspose2d` that runs as a matrix product if its output is RGB or its input at most 8x8."""

    def forward(self, images: Tensor, output_size: list[int] | None = None) -> Tensor:
        if self.bias is None or (images.shape[-1] > INPUT_SIDE_MAX and self.out_channels != RGB):
            return super().forward(images, output_size)
        return cast("Tensor", _Double.apply(images, self.weight)) + self.bias[:, None, None]


class TiledHalving(HalvingConvolution):
    """A stride-2 convolution that uses the Winograd algorithm when that is faster."""

    def forward(self, images: Tensor) -> Tensor:
        if self.bias is None or not winograd.is_faster(self.weight, len(images), images.shape[-1] // STRIDE):
            return super().forward(images)
        return winograd.halve(images, self.weight) + self.bias[:, None, None]


class TiledDoubling(DoublingConvolution):
    """A stride-2 transposed convolution that uses the Winograd algorithm when that is faster."""

    def forward(self, images: Tensor, output_size: list[int] | None = None) -> Tensor:
        if self.bias is None or not winograd.is_faster(self.weight, len(images), images.shape[-1]):
            return super().forward(images, output_size)
        return winograd.double(images, self.weight) + self.bias[:, None, None]


TILED: dict[type[nn.Module], type[nn.Module]] = {nn.Conv2d: TiledHalving, nn.ConvTranspose2d: TiledDoubling}
FASTER: dict[type[nn.Module], type[nn.Module]] = {
    nn.Conv2d: HalvingConvolution,
    nn.ConvTranspose2d: DoublingConvolution,
}


def use_fast_cpu_layers(network: nn.Module, *, tiled: bool = False) -> None:
    """Switch the stride-2 convolutions of `network` to faster CPU versions, keeping their weights and names.

    With `tiled`, they also use Winograd's fast convolution algorithm. Use that only for training. Its
    different rounding can change a generated face's pixels, which would then no longer match their registered
    hash.
    """
    forms = TILED if tiled else FASTER
    for layer in network.modules():
        shape = tuple(getattr(layer, name, None) for name in ("kernel_size", "stride", "padding"))
        if type(layer) in forms and shape == ((KERNEL,) * 2, (STRIDE,) * 2, (PADDING,) * 2):
            layer.__class__ = forms[type(layer)]
