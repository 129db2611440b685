"""The networks of the face anonymizer.

`Probe` and `Painter` are exported. `Encoder` and `Critic` see real faces and exist only during training: the painter is
the decoder of a conditional variational autoencoder, sharpened by a critic (Larsen et al. 2016).
"""

from __future__ import annotations

from itertools import pairwise
from typing import Final, cast

import torch
from torch import Tensor, nn
from torch.nn import functional

from ...media.anonymization.face_crop import MASK, VALUES, WINDOW
from ...media.anonymization.painter import CODE

STYLE: Final = 256
LEAK: Final = 0.2
CONTEXT_WIDTHS: Final = (24, 48, 64, 64)
"""Channels at 24, 12, 6 and 3 pixels."""
PAINT_WIDTHS: Final = (128, 80, 48)
"""Channels at 6, 12 and 24 pixels."""


def window_mask() -> Tensor:
    """The mask inside the window, (1, 1, 48, 48) of 0 and 1."""
    return torch.from_numpy(MASK[WINDOW]).float()[None, None]


def _activated(layer: nn.Conv2d | nn.Linear) -> nn.Sequential:
    nn.init.kaiming_normal_(layer.weight, a=LEAK)
    return nn.Sequential(layer, nn.LeakyReLU(LEAK))


def _halvings(*widths: int) -> nn.Sequential:
    """Kernels of 4 cover every pixel equally often; kernels of 3 would leave a checkerboard in the gradients."""
    return nn.Sequential(*(_activated(nn.Conv2d(a, b, 4, 2, 1)) for a, b in pairwise(widths)))


class Probe(nn.Module):
    """Crops (N, 3, 64, 64), with or without their face, to estimates (N, 10) of the scaled steering values.

    The columns of the attributes are logits.
    """

    def __init__(self) -> None:
        super().__init__()
        layers: list[nn.Module] = []
        for a, b, stride in (
            (3, 16, 2),
            (16, 32, 2),
            (32, 32, 1),
            (32, 64, 2),
            (64, 64, 1),
            (64, 96, 2),
        ):
            layers += [nn.Conv2d(a, b, 3, stride, 1, bias=False), nn.BatchNorm2d(b), nn.ReLU()]
        self.body = nn.Sequential(*layers)
        self.head = nn.Sequential(nn.Flatten(), nn.Linear(96 * 16, 96), nn.ReLU(), nn.Linear(96, len(VALUES)))

    def forward(self, crops: Tensor) -> Tensor:
        """The estimates."""
        return cast("Tensor", self.head(self.body(crops)))


class _Level(nn.Module):
    """Two convolutions at one resolution, over the coarser level and the surroundings, modulated by the style."""

    def __init__(self, width: int, context_width: int, side: int) -> None:
        super().__init__()
        self.context = nn.Conv2d(context_width, width, 1)
        self.position = nn.Parameter(torch.zeros(1, width, side, side))
        self.gain, self.shift = nn.Linear(STYLE, width), nn.Linear(STYLE, width)
        self.first, self.second = (_activated(nn.Conv2d(width, width, 3, 1, 1)) for _ in range(2))

    def forward(self, state: Tensor, context: Tensor, style: Tensor) -> Tensor:
        state = self.first(state + self.context(context) + self.position)
        gain, shift = (
            layer(style).reshape(-1, self.gain.out_features, 1, 1) for layer in (self.gain, self.shift)
        )
        return cast("Tensor", state + 0.5 * self.second(state * (1 + gain) + shift))


class Painter(nn.Module):
    """Paints the window (N, 3, 48, 48) from `face_crop.painter_inputs` and a code (N, CODE)."""

    outside: Tensor

    def __init__(self) -> None:
        super().__init__()
        self.register_buffer("outside", 1 - window_mask(), persistent=False)
        self.down = _halvings(3, *CONTEXT_WIDTHS)
        self.summary = _activated(nn.Linear(CONTEXT_WIDTHS[-1] * 9, 128))
        self.style = nn.Sequential(
            _activated(nn.Linear(128 + len(VALUES) + CODE, STYLE)), _activated(nn.Linear(STYLE, STYLE))
        )
        self.start = nn.Linear(STYLE, 64 * 36)
        self.widen = nn.ModuleList(nn.Conv2d(a, b, 1) for a, b in pairwise((64, *PAINT_WIDTHS)))
        self.levels = nn.ModuleList(map(_Level, PAINT_WIDTHS, CONTEXT_WIDTHS[2::-1], (6, 12, 24)))
        self.finish = nn.Sequential(nn.Conv2d(PAINT_WIDTHS[-1], 12, 3, 1, 1), nn.PixelShuffle(2))

    def look(self, surroundings: Tensor, skin: Tensor, values: Tensor) -> tuple[list[Tensor], Tensor]:
        """Features of the surroundings from fine to coarse, and one vector of them and the values."""
        seen = [2 * (surroundings - skin) * self.outside]
        for layer in self.down:
            seen.append(layer(seen[-1]))
        return seen[1:-1], torch.cat([self.summary(seen[-1].flatten(1)), values], 1)

    def draw(self, features: list[Tensor], known: Tensor, skin: Tensor, code: Tensor) -> Tensor:
        """The window, as a difference from the skin tone, so that rare tones are as easy as common ones."""
        style = self.style(torch.cat([known, code], 1))
        state = self.start(style).reshape(-1, 64, 6, 6).contiguous(memory_format=torch.channels_last)
        for number, (widen, level) in enumerate(zip(self.widen, self.levels, strict=True)):
            state = widen(state)
            if number:
                state = functional.interpolate(state, scale_factor=2.0)
            state = level(state, features[-1 - number], style)
        return cast("Tensor", skin + 0.25 * self.finish(state))

    @torch.no_grad()
    def transform_codes(self, mixing: Tensor, centre: Tensor) -> None:
        """From now on, paint what the code `mixing @ code + centre @ (values, 1)` painted before."""
        layer = cast("nn.Linear", self.style.get_submodule("0.0"))
        of_values, of_code = layer.weight[:, -CODE - len(VALUES) : -CODE], layer.weight[:, -CODE:]
        of_values += of_code @ centre[:, :-1]
        layer.bias.add_(of_code @ centre[:, -1])
        of_code.copy_(of_code @ mixing)

    def forward(self, surroundings: Tensor, skin: Tensor, values: Tensor, code: Tensor) -> Tensor:
        """The painted window; only its pixels inside the mask mean anything."""
        return self.draw(*self.look(surroundings, skin, values), skin, code)


class Encoder(nn.Module):
    """The code of a real face: what the painter needs besides what it knows, as mean and log variance."""

    def __init__(self) -> None:
        super().__init__()
        self.body = _halvings(3, 24, 48, 64, 64)
        self.head = nn.Sequential(
            _activated(nn.Linear(64 * 9 + 128 + len(VALUES), 256)), nn.Linear(256, 2 * CODE)
        )

    def forward(self, faces: Tensor, known: Tensor) -> tuple[Tensor, ...]:
        """`known` is the vector of `Painter.look`."""
        return tuple(self.head(torch.cat([self.body(faces).flatten(1), known], 1)).chunk(2, dim=1))


class Critic(nn.Module):
    """Scores how real a window looks, in patches and as a whole face with the given values."""

    def __init__(self) -> None:
        super().__init__()
        self.body = _halvings(3, 32, 64, 96, 96)
        self.patches = nn.ModuleList([nn.Conv2d(64, 1, 1), nn.Conv2d(96, 1, 1)])
        self.whole = nn.Sequential(_activated(nn.Linear(96 * 9, 128)), nn.Linear(128, 1 + len(VALUES)))

    def forward(self, windows: Tensor, values: Tensor) -> tuple[list[Tensor], list[Tensor]]:
        """Scores of each head, and the features of each layer."""
        seen = [windows]
        for layer in self.body:
            seen.append(layer(seen[-1]))
        whole = self.whole(seen[-1].flatten(1))
        scores = [head(features) for head, features in zip(self.patches, seen[2:4], strict=True)]
        return [*scores, whole[:, 0] + 0.3 * (whole[:, 1:] * values).sum(dim=1)], seen[1:]
