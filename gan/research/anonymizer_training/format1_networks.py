"""The networks in the checkpoint of a run that trained an anonymizer model of format 1.

They are only loaded and exported, never trained. The names and order of their layers are those of the
checkpoints, and so cannot change.
"""

from itertools import pairwise
from typing import Final, cast

import torch
from torch import Tensor, nn
from torch.nn import functional

from facechain.media.anonymization.model_v1 import CODE, MASK, WINDOW
from facechain.media.faces.crop_geometry_and_attributes import VALUES

_STYLE: Final = 256
_CONDITIONS: Final = 128 + len(VALUES)
"""Length of the vector that holds a summary of a face's surroundings, followed by the face's attributes."""
_INSIDE: Final = torch.from_numpy(MASK[WINDOW]).float()[None, None]


def _activated(layer: nn.Module) -> nn.Sequential:
    return nn.Sequential(layer, nn.LeakyReLU(0.2))


def _downsampling() -> nn.Sequential:
    return nn.Sequential(*(_activated(nn.Conv2d(a, b, 4, 2, 1)) for a, b in pairwise((3, 24, 48, 64, 64))))


class Probe(nn.Module):
    """Estimates the attributes (N, 10) of face crops (N, 3, 64, 64), in the form that `read_estimates` takes."""

    def __init__(self) -> None:
        super().__init__()
        self.body = nn.Sequential()
        for (a, b), stride in zip(pairwise((3, 16, 32, 32, 64, 64, 96)), (2, 2, 1, 2, 1, 2), strict=True):
            self.body += nn.Sequential(
                nn.Conv2d(a, b, 3, stride, 1, bias=False), nn.BatchNorm2d(b), nn.ReLU()
            )
        self.head = nn.Sequential(nn.Flatten(), nn.Linear(96 * 16, 96), nn.ReLU(), nn.Linear(96, len(VALUES)))

    def forward(self, crops: Tensor) -> Tensor:
        return cast("Tensor", self.head(self.body(crops)))


class _Level(nn.Module):
    def __init__(self, width: int, context_width: int, side: int) -> None:
        super().__init__()
        self.context = nn.Conv2d(context_width, width, 1)
        self.position = nn.Parameter(torch.zeros(1, width, side, side))
        self.gain, self.shift = nn.Linear(_STYLE, width), nn.Linear(_STYLE, width)
        self.first, self.second = (_activated(nn.Conv2d(width, width, 3, 1, 1)) for _ in range(2))

    def forward(self, state: Tensor, context: Tensor, style: Tensor) -> Tensor:
        state = self.first(state + self.context(context) + self.position)
        gain, shift = (layer(style)[:, :, None, None] for layer in (self.gain, self.shift))
        return cast("Tensor", state + 0.5 * self.second(state * (1 + gain) + shift))


class Painter(nn.Module):
    """Paints a face (N, 3, 48, 48) from the result of `painter_inputs` and a latent vector `code` (N, 32)."""

    def __init__(self) -> None:
        super().__init__()
        self.down = _downsampling()
        self.summary = _activated(nn.Linear(64 * 9, 128))
        self.style = nn.Sequential(
            _activated(nn.Linear(_CONDITIONS + CODE, _STYLE)), _activated(nn.Linear(_STYLE, _STYLE))
        )
        self.start = nn.Linear(_STYLE, 64 * 36)
        self.widen = nn.ModuleList(nn.Conv2d(a, b, 1) for a, b in pairwise((64, 128, 80, 48)))
        self.levels = nn.ModuleList(map(_Level, (128, 80, 48), (64, 48, 24), (6, 12, 24), strict=True))
        self.finish = nn.Sequential(nn.Conv2d(48, 12, 3, 1, 1), nn.PixelShuffle(2))

    def encode_surroundings(
        self, surroundings: Tensor, skin: Tensor, values: Tensor
    ) -> tuple[list[Tensor], Tensor]:
        """Return feature maps of the surroundings from coarse to fine, and the vector of conditions."""
        maps = [2 * (surroundings - skin) * (1 - _INSIDE)]
        for layer in self.down:
            maps.append(layer(maps[-1]))
        return maps[-2:0:-1], torch.cat([self.summary(maps[-1].flatten(1)), values], 1)

    def forward(self, surroundings: Tensor, skin: Tensor, values: Tensor, code: Tensor) -> Tensor:
        maps, conditions = self.encode_surroundings(surroundings, skin, values)
        style = self.style(torch.cat([conditions, code], 1))
        state = self.start(style).reshape(-1, 64, 6, 6)
        for number, (widen, level) in enumerate(zip(self.widen, self.levels, strict=True)):
            state = widen(state)
            if number:
                state = functional.interpolate(state, scale_factor=2.0)
            state = level(state, maps[number], style)
        return cast("Tensor", skin + 0.25 * self.finish(state))

    @torch.no_grad()
    def transform_codes(self, mixing: Tensor, centre: Tensor) -> None:
        """Change the weights so that `code` paints what `mixing @ code + centre @ (values, 1)` painted before."""
        layer = cast("nn.Linear", self.style.get_submodule("0.0"))
        of_values, of_code = layer.weight[:, -CODE - len(VALUES) : -CODE], layer.weight[:, -CODE:]
        of_values += of_code @ centre[:, :-1]
        layer.bias.add_(of_code @ centre[:, -1])
        of_code.copy_(of_code @ mixing)


class Encoder(nn.Module):
    """Computes the mean and the log variance of the latent vectors of real faces (N, 3, 48, 48)."""

    def __init__(self) -> None:
        super().__init__()
        self.body = _downsampling()
        self.head = nn.Sequential(_activated(nn.Linear(64 * 9 + _CONDITIONS, 256)), nn.Linear(256, 2 * CODE))

    def forward(self, faces: Tensor, skin: Tensor, conditions: Tensor) -> tuple[Tensor, ...]:
        features = self.body(2 * (faces - skin) * _INSIDE).flatten(1)
        return tuple(self.head(torch.cat([features, conditions], 1)).chunk(2, dim=1))
