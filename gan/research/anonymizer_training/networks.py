"""Defines the neural networks with which the anonymiser paints a new face in place of a real one.

`Probe` estimates a real face's attributes, such as pose, skin colour and age, called the "steering values".
`Painter` paints a small face from those values and a random latent vector, and `Enlarger` adds the detail.
These three networks are saved in the finished model.

`Encoder` and `Critic` exist only during training. `Encoder` and `Painter` form a conditional variational
autoencoder. In the last stage of training, `Enlarger` joins its decoder, and the discriminator `Critic` makes
the reconstructions sharp, as in VQGAN (Esser et al. 2021).

Faces are 48 x 40 pixels. Painted colours are differences from the skin's colour, so that rare skin tones are
as easy to paint as common ones.
"""

from itertools import pairwise
from typing import Final, cast

import torch
from torch import Tensor, nn
from torch.nn import functional

from facechain.gan.models.layers import activated, halvings, same_size, zeroed
from facechain.media.anonymization.background_fill import FADE
from facechain.media.anonymization.model_v2 import CODE
from facechain.media.faces.crop_geometry_and_attributes import (
    CONTEXT,
    DETAIL,
    FACE,
    PADDED_MASK,
    VALUES,
)

CONDITIONS: Final = len(VALUES) + 1
"""The number of inputs that describe the face to paint.

There is one for each scaled face attribute, such as pose or age. One more gives the photograph's sharpness,
from -1 to 1.
"""
STYLE: Final = 256
PAINT_WIDTHS: Final = (160, 96, 48)
"""The number of channels in the face-painting network at its resolutions 6 x 5, 12 x 10 and 24 x 20."""
_CELLS: Final = 6 * 5
_TOP, _LEFT = (face.start - context.start for face, context in zip(FACE, CONTEXT, strict=True))
_Y, _X = torch.meshgrid(torch.arange(48.0), torch.arange(40.0), indexing="ij")
_BESIDE: Final = (_X - 20).abs() - 13.5 + 0.3 * (_Y - 19).clamp(min=0)
OUTSIDE: Final = torch.stack([_BESIDE, 10 - _Y, _Y - 35]).clamp(min=0).norm(dim=0)
"""Each pixel's distance from the inner face, which holds the brows, the eyes, the nose and the mouth."""
_WITHIN_CHEEKS: Final = 13.7 - 0.009 * (_Y - 16).clamp(min=0) ** 2 - (_X - 20).abs()
_ENCODED: Final = (torch.stack([_Y - 7.5, _WITHIN_CHEEKS, 44.5 - _Y]).amin(dim=0) / 2).clamp(0, 1)
"""The part of a face that the encoder sees: from the brows to the chin, and within the cheeks.

If it saw hair or background, the latent vector would describe them, and they would clash with the photograph.
"""


def face_box(images: Tensor, scale: float = 1) -> Tensor:
    """Cut the central face area, 48 x 40 pixels, out of images of 64 x 56. All four lengths are multiplied by `scale`."""
    top, left, height, width = (round(length * scale) for length in (_TOP, _LEFT, 48, 40))
    return images[:, :, top : top + height, left : left + width]


def with_margin(faces: Tensor, scale: float = 1) -> Tensor:
    """Pad faces with zeros to the size of their surroundings; the inverse of `face_box`."""
    for axis, before in ((2, _TOP), (3, _LEFT)):  # exporting `functional.pad` to ONNX gives warnings
        zeros = (0 * faces.narrow(axis, 0, round(scale * length)) for length in (before, 16 - before))
        faces = torch.cat([next(zeros), faces, next(zeros)], axis)
    return faces


def _resized(images: Tensor, factor: float) -> Tensor:
    return functional.interpolate(images, scale_factor=factor, mode="bilinear")


class Probe(nn.Module):
    """A network that estimates ten attributes, such as pose, skin colour and age, of faces (N, 3, 48, 40).

    The function `read_estimates` converts its raw output (N, 10) to the attributes' values.
    """

    def __init__(self) -> None:
        super().__init__()
        self.stages = nn.ModuleList()
        for before, width, depth in ((3, 24, 1), (24, 48, 1), (48, 96, 2)):
            layers = [nn.Conv2d(before, width, 4, 2, 1, bias=False)]
            layers += [nn.Conv2d(width, width, 3, 1, 1, bias=False) for _ in range(depth)]
            parts = (
                part for layer in layers for part in (layer, nn.BatchNorm2d(width), nn.ReLU(inplace=True))
            )
            self.stages.append(nn.Sequential(*parts))
        self.head = nn.Sequential(
            nn.Flatten(),
            nn.Linear(96 * _CELLS, 128),
            nn.BatchNorm1d(128),
            nn.ReLU(),
            nn.Linear(128, len(VALUES)),
        )

    def features(self, faces: Tensor) -> list[Tensor]:
        """Return this network's feature maps for `faces`, from the highest resolution to the lowest.

        Training compares the maps of painted and real faces, as a perceptual loss.
        """
        outputs = [faces]
        for stage in self.stages:
            outputs.append(stage(outputs[-1]))
        return outputs[1:]

    def forward(self, faces: Tensor) -> Tensor:
        return cast("Tensor", self.head(self.features(faces)[-1]))


class _Level(nn.Module):
    """One resolution level of the face-painting network, with two convolutions.

    Its channels are scaled and shifted according to a "style" vector that describes the face to paint.
    """

    def __init__(self, before: int, width: int, scale: int) -> None:
        super().__init__()
        self._is_first = scale == 1
        self.narrow = nn.Conv2d(before, width, 1)
        self.position = nn.Parameter(torch.zeros(1, width, 6 * scale, 5 * scale))
        self.gain, self.shift = nn.Linear(STYLE, width), nn.Linear(STYLE, width)
        self.first, self.second = same_size(width, width), same_size(width, width)

    def forward(self, state: Tensor, style: Tensor) -> Tensor:
        state = self.narrow(state)
        state = (state if self._is_first else _resized(state, 2)) + self.position
        gain, shift = (
            layer(style).reshape(-1, self.gain.out_features, 1, 1) for layer in (self.gain, self.shift)
        )
        return cast("Tensor", state + self.second(self.first(state) * (0.5 + 0.3 * gain) + shift))


class _Block(nn.Module):
    """A residual block for feature maps of the given `size`, whose hidden channels are scaled by a style vector."""

    def __init__(self, width: int, hidden: int, style: int, size: tuple[int, int]) -> None:
        super().__init__()
        self.position = nn.Parameter(torch.zeros(1, width, *size))
        self.first, self.gain = same_size(width, hidden), nn.Linear(style, hidden)
        self.second = zeroed(nn.Conv2d(hidden, width, 3, 1, 1))

    def forward(self, state: Tensor, style: Tensor) -> Tensor:
        state, gain = state + self.position, self.gain(style).reshape(-1, self.gain.out_features, 1, 1)
        return cast("Tensor", state + self.second(self.first(state) * (1 + 0.3 * gain)))


class Painter(nn.Module):
    """The network that paints new faces. It never sees the pixels of a real face.

    Its inputs are the wanted attributes (N, CONDITIONS), such as pose and age, and latent vectors (N, CODE).
    It paints only faces that look straight ahead or to the right, which halves the poses to learn. Faces that
    look left are made by mirroring.
    """

    def __init__(self) -> None:
        super().__init__()
        self.style = nn.Sequential(
            activated(nn.Linear(CONDITIONS + CODE, STYLE)), activated(nn.Linear(STYLE, STYLE))
        )
        self.start = nn.Linear(STYLE, 64 * _CELLS)
        self.levels = nn.ModuleList(map(_Level, (64, *PAINT_WIDTHS), PAINT_WIDTHS, (1, 2, 4), strict=False))
        self.blocks = nn.ModuleList([_Block(96, 96, STYLE, (12, 10)), _Block(48, 64, STYLE, (24, 20))])
        self.finish = nn.Conv2d(PAINT_WIDTHS[-1], 16, 3, 1, 1)

    def forward(self, conditions: Tensor, code: Tensor) -> tuple[Tensor, Tensor, Tensor]:
        """Paint faces. Return their colours (N, 3, 48, 40), their opacity (N, 1, 48, 40) and the last hidden layer."""
        style = self.style(torch.cat([conditions, code], 1))
        state = self.start(style).reshape(-1, 64, 6, 5).contiguous(memory_format=torch.channels_last)
        first, *others = self.levels
        state = first(state, style)
        for level, block in zip(others, self.blocks, strict=True):
            state = block(level(state, style), style)
        planes = functional.pixel_shuffle(self.finish(state), 2)
        return 0.2 * planes[:, :3], torch.sigmoid(planes[:, 3:] + 3), state


class _RimNetwork(nn.Module):
    """A U-Net that joins a painted face to its surroundings, by continuing hairline, jaw and background.

    Its output is multiplied by zero from the brows to the mouth, so the surroundings cannot shape those parts.
    """

    mask: Tensor
    rim: Tensor

    def __init__(self) -> None:
        super().__init__()
        self.register_buffer("mask", torch.from_numpy(PADDED_MASK[CONTEXT]).float(), persistent=False)
        self.register_buffer("rim", (OUTSIDE / 2.5).clamp(max=1)[None, None], persistent=False)
        self.down = nn.ModuleList(halvings(7, 40, 64, 96))
        self.up = nn.ModuleList(
            nn.Sequential(same_size(a, a), nn.Conv2d(a, b, 1)) for a, b in pairwise((96, 64, 40))
        )
        self.painted = zeroed(nn.Conv2d(PAINT_WIDTHS[-1], 40, 1))
        self.summary = nn.Sequential(
            nn.Conv2d(96, 16, 1), nn.Flatten(), activated(nn.Linear(16 * 8 * 7, 128))
        )
        self.blocks = nn.ModuleList(
            [_Block(96, 160, 128, (8, 7)), _Block(64, 80, 128, (16, 14)), _Block(40, 48, 128, (24, 20))]
        )
        self.finish = nn.Sequential(same_size(40, 48), zeroed(nn.Conv2d(48, 4 * 4 + PAINT_WIDTHS[-1], 1)))

    def forward(self, context: Tensor, change: Tensor, features: Tensor) -> tuple[Tensor, Tensor]:
        """Adjust a painted face so that its edge fits the surrounding image `context`.

        `change` (N, 3, 48, 40) is the painted face minus the pixels that it covers, and `features` are the
        painter's last hidden layer. Return the adjusted `change`, and feature maps of the face's edge for the
        layers that enlarge it.
        """
        planes = torch.cat([2 * context, 3 * with_margin(change), 0 * context[:, :1] + self.mask], 1)
        half = self.down[0](planes) + with_margin(self.painted(features), 0.5)
        quarter = self.down[1](half)
        state = self.down[2](quarter)
        style = self.summary(state)
        for block, layer, skipped in zip(self.blocks, self.up, (quarter, half), strict=False):
            state = _resized(layer(block(state, style)), 2) + skipped
        output = self.finish(self.blocks[-1](face_box(state, 0.5), style))
        planes = functional.pixel_shuffle(output[:, :16], 2) * self.rim
        corrected = change * (1 + 0.5 * planes[:, 3:]) + 0.2 * planes[:, :3]
        return corrected, output[:, 16:] * functional.avg_pool2d(self.rim, 2)


class Enlarger(nn.Module):
    """A network that fits a painted face into its surroundings (N, 3, 64, 56) and enlarges it by the factor `DETAIL`.

    The layers that enlarge are few on purpose. The surroundings can thus influence the rim of the new face,
    but not its eyes, nose or mouth.
    """

    fade: Tensor

    def __init__(self) -> None:
        super().__init__()
        self.register_buffer("fade", torch.from_numpy(FADE)[None, None], persistent=False)
        self.rim = _RimNetwork()
        self.halved = nn.Conv2d(3, PAINT_WIDTHS[-1], 4, 2, 1)
        self.coarse = nn.Sequential(same_size(PAINT_WIDTHS[-1], 48), same_size(48, 48), nn.Conv2d(48, 32, 1))
        self.colours = nn.Conv2d(3, 32, 3, 1, 1)
        self.position = nn.Parameter(0.3 * torch.randn(1, 32, 48, 40))
        self.fine = nn.Sequential(same_size(32, 32), same_size(32, 32))
        self.finish = zeroed(nn.Conv2d(32, 3 * DETAIL**2, 3, 1, 1))

    def joined(
        self, context: Tensor, colours: Tensor, opacity: Tensor, features: Tensor
    ) -> tuple[Tensor, Tensor]:
        """Blend a painted face into `context`, not yet enlarged. Return it (N, 3, 48, 40), and its edge's features."""
        background = face_box(context)
        change, rim = self.rim(context, opacity * self.fade * (colours - background), features)
        return background + change, rim

    def forward(
        self, context: Tensor, colours: Tensor, opacity: Tensor, features: Tensor
    ) -> tuple[Tensor, Tensor]:
        """Return the painted face in its surroundings, enlarged and not yet enlarged."""
        small, rim = self.joined(context, colours, opacity, features)
        coarse = self.coarse(0.5 * features + rim + self.halved(4 * small))
        state = _resized(coarse, 2) + self.colours(4 * small) + self.position
        detail = functional.pixel_shuffle(self.finish(state + self.fine(state)), DETAIL)
        return _resized(small, DETAIL) + 0.1 * detail, small


class Encoder(nn.Module):
    """The encoder of the variational autoencoder. It maps a real face to a latent vector's mean and log variance.

    The vector describes whatever the given attributes, such as pose and age, do not say about the face.
    """

    def __init__(self) -> None:
        super().__init__()
        self.body = nn.Sequential(*halvings(3, 32, 64, 96), same_size(96, 64), nn.Flatten())
        self.head = nn.Sequential(
            activated(nn.Linear(64 * _CELLS + CONDITIONS, 384)), nn.Linear(384, 2 * CODE)
        )

    def forward(self, faces: Tensor, conditions: Tensor) -> tuple[Tensor, Tensor]:
        features = self.body(2 * _ENCODED * faces)
        mean, log_variance = self.head(torch.cat([features, conditions], 1)).chunk(2, dim=1)
        return mean, log_variance - 2


class Critic(nn.Module):
    """The GAN discriminator, which scores how real an enlarged face looks.

    It scores patches of three sizes. It also scores the whole face, taking the wanted attributes, such as
    pose and age, into account.
    """

    def __init__(self) -> None:
        super().__init__()
        first = nn.Sequential(nn.PixelUnshuffle(DETAIL), activated(nn.Conv2d(3 * DETAIL**2, 32, 2, 1, 1)))
        self.body = nn.ModuleList([first, *halvings(32, 48, 80, 112)])
        self.heads = nn.ModuleList(nn.Conv2d(width, 1, 1) for width in (48, 80, 112))
        self.whole = nn.Sequential(
            nn.Flatten(), activated(nn.Linear(112 * _CELLS, 96)), nn.Linear(96, 1 + CONDITIONS)
        )

    def forward(self, faces: Tensor, conditions: Tensor) -> tuple[list[Tensor], list[Tensor]]:
        """Return the realism scores of `faces`, and the feature maps of each layer.

        The scores are one map for each of three patch sizes, and then one value per whole face. The faces'
        fine detail is amplified before they are scored.
        """
        outputs = [4 * faces - 2 * _resized(functional.avg_pool2d(faces, DETAIL), DETAIL)]
        for layer in self.body:
            outputs.append(layer(outputs[-1]))
        scores = [head(features) for head, features in zip(self.heads, outputs[2:], strict=True)]
        whole = self.whole(outputs[-1])
        return [*scores, 0.3 * whole[:, 0] + 0.1 * (whole[:, 1:] * conditions).sum(dim=1)], outputs[1:]
