"""Speed up 4x4 convolutions of stride 2 and padding 1 with Winograd's algorithm (Lavin and Gray 2016).

It needs 25 multiplications instead of 64. The results differ from PyTorch's layers only by rounding.

Each 2x2 cell of the larger (`fine`) feature map, once padded, is treated as one position with four times the
channels. The convolution then has kernel 2 and stride 1, and a tile of 4x4 positions in the smaller
(`coarse`) map corresponds to 5x5 cells. Along each axis, the transposed convolution is a product of
polynomials with 4 and 2 coefficients, and such a product is determined by its values at 5 points. So both
factors are evaluated at those points, multiplied, and interpolated. The forward convolution is the transpose
of this.
"""

from typing import Any, cast

import torch
from torch import Tensor
from torch.nn import functional

TILE = 4
"""Side of a Winograd tile, in positions of a convolution's low-resolution feature map.

The side of that map must be a multiple of this.
"""
CELLS = TILE + 1
POINTS = ((0.0, 1.0), (1.0, 1.0), (-1.0, 1.0), (0.5, 1.0), (1.0, 0.0))
"""The five points at which Winograd's convolution algorithm evaluates its polynomials.

Each is (numerator, denominator), so the last is infinity. Small values limit rounding errors.
"""
TILES_MIN = 64
"""Winograd's convolution algorithm is used only if a batch of images divides into at least this many tiles.

With fewer, transforming the weights costs more time than the algorithm saves.
"""
CHANNELS_MIN = 64
"""Winograd's convolution algorithm is used only for layers with at least this many channels.

With fewer, rearranging the data into tiles costs more time than the algorithm saves.
"""


def _evaluation(terms: int) -> Tensor:
    """Build a transform matrix of Winograd's algorithm, with shape (25, terms²).

    It treats a grid of `terms` x `terms` numbers as the coefficients of a polynomial in two variables, and
    evaluates that polynomial at the 5 x 5 interpolation points.
    """
    powers = [[above**n * below ** (terms - 1 - n) for n in range(terms)] for above, below in POINTS]
    axis = torch.tensor(powers, dtype=torch.float64)
    return torch.kron(axis, axis)


_OF_KERNEL = _evaluation(2)
_OF_TILE = _evaluation(TILE)
_INTERPOLATION = _evaluation(CELLS).inverse()


def is_faster(weight: Tensor, count: int, side: int) -> bool:
    """Return whether the Winograd algorithm is faster than PyTorch's convolution for a batch of `count` images.

    `side` is the side of the low-resolution feature map: the output of `halve`, or the input of `double`.
    """
    across, rest = divmod(side, TILE)
    return rest == 0 and count * across**2 >= TILES_MIN and min(weight.shape[:2]) >= CHANNELS_MIN


def halve(fine: Tensor, weight: Tensor) -> Tensor:
    """Compute `conv2d` at stride 2, from `fine` (N, F, 2S, 2S) and `weight` (C, F, 4, 4) to (N, C, S, S)."""
    count, channels, side, _ = fine.shape
    across = side // (2 * TILE)
    values = _mapped(_INTERPOLATION.t(), _Cut.apply(fine)).view(CELLS**2, -1, 4 * channels)
    tiles = _mapped(_OF_TILE.t(), values @ _kernel_values(_kernel_cells(weight).mT))
    coarse = tiles.view(TILE, TILE, count, across, across, -1).permute(2, 3, 0, 4, 1, 5)
    return coarse.contiguous().view(count, side // 2, side // 2, -1).permute(0, 3, 1, 2)


def double(coarse: Tensor, weight: Tensor) -> Tensor:
    """Compute `conv_transpose2d` at stride 2, from `coarse` (N, C, S, S) and `weight` (C, F, 4, 4) to (N, F, 2S, 2S)."""
    count, channels, side, _ = coarse.shape
    across = side // TILE
    tiles = coarse.permute(0, 2, 3, 1).view(count, across, TILE, across, TILE, -1).permute(2, 4, 0, 1, 3, 5)
    values = _mapped(_OF_TILE, tiles).view(CELLS**2, -1, channels)
    cells = _mapped(_INTERPOLATION, values @ _kernel_values(_kernel_cells(weight)))
    return cast("Tensor", _Overlay.apply(cells.view(CELLS, CELLS, count, across, across, 2, 2, -1)))


def _kernel_cells(weight: Tensor) -> Tensor:
    """Rearrange 4x4 kernels (C, F, 4, 4) as 2x2 kernels with four times the channels, (2·2, C, 2·2·F)."""
    cells = weight.permute(0, 2, 3, 1).view(len(weight), 2, 2, 2, 2, -1).permute(1, 3, 0, 2, 4, 5)
    return cells.reshape(4, len(weight), -1)


def _kernel_values(cells: Tensor) -> Tensor:
    """Apply Winograd's kernel transform, which turns each 2x2 kernel into 25 values.

    The shape changes from (2·2, A, B) to (25, A, B), where A and B count channels.
    """
    return _mapped(_OF_KERNEL, cells).view(-1, *cells.shape[1:])


def _mapped(matrix: Tensor, stack: Tensor) -> Tensor:
    """Return `matrix @ stack`, after reshaping `stack` to have as many rows as `matrix` has columns."""
    return matrix.to(stack) @ stack.reshape(matrix.shape[1], -1)


class _Cut(torch.autograd.Function):
    """Cuts feature maps into the overlapping tiles on which Winograd's algorithm works.

    A tile has 5x5 cells of 2x2 positions each. N maps of F channels, with T tiles along each side, change
    shape from (N, F, 8T, 8T) to (5, 5, N, T, T, 2, 2, F).
    """

    @staticmethod
    def forward(_ctx: Any, fine: Tensor) -> Tensor:
        padded = functional.pad(fine.permute(0, 2, 3, 1), (0, 0, 1, 1, 1, 1))
        return _cells(padded).contiguous()

    @staticmethod
    def backward(_ctx: Any, *gradients: Tensor) -> Tensor:
        return cast("Tensor", _Overlay.apply(*gradients))


class _Overlay(torch.autograd.Function):
    """The transpose of `_Cut`: assembles tiles into feature maps, summing where they overlap."""

    @staticmethod
    def forward(_ctx: Any, cells: Tensor) -> Tensor:
        _, _, count, across, *_, channels = cells.shape
        side = 2 * TILE * across + 2
        padded = cells.new_zeros(count, side, side, channels)
        places = _cells(padded)
        for down in range(across):
            for right in range(across):
                places[:, :, :, down, right].add_(cells[:, :, :, down, right])
        return padded[:, 1:-1, 1:-1].contiguous().permute(0, 3, 1, 2)

    @staticmethod
    def backward(_ctx: Any, *gradients: Tensor) -> Tensor:
        return cast("Tensor", _Cut.apply(*gradients))


def _cells(padded: Tensor) -> Tensor:
    """Return a view of padded feature maps as overlapping tiles, each of 5x5 cells of 2x2 positions.

    N maps of F channels, with T tiles along each side, change shape from (N, 8T + 2, 8T + 2, F) to (5, 5, N,
    T, T, 2, 2, F).
    """
    count, side, _, channels = padded.shape
    cells = padded.view(count, side // 2, 2, side // 2, 2, channels)
    return cells.unfold(1, CELLS, TILE).unfold(3, CELLS, TILE).permute(6, 7, 0, 1, 3, 2, 4, 5)
