"""Converts pixels to sRGB if their file states its colour space by code points, and not by an ICC profile.

HDR and wide-gamut photographs do so, in PNG's `cICP` chunk or the `nclx` box of HEIC and AVIF. Read as sRGB,
they look grey and dull.

Sources: ITU-T H.273 for the code points, ITU-R BT.2100 for PQ and HLG, and ITU-R BT.2408 for the reference white.
"""

import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

import numpy as np
from numpy.typing import NDArray

from facechain.media.formats.chunks import png_chunks
from facechain.media.formats.identification import AVIF, PNG, Format
from facechain.media.metadata.heif_items import inner_boxes

if TYPE_CHECKING:
    from PIL import Image

BT_709, UNSPECIFIED, LINEAR, PQ, HLG = 1, 2, 8, 16, 18
PRIMARIES: Final = {
    BT_709: ((0.640, 0.330), (0.300, 0.600), (0.150, 0.060)),
    5: ((0.640, 0.330), (0.290, 0.600), (0.150, 0.060)),
    6: ((0.630, 0.340), (0.310, 0.595), (0.155, 0.070)),
    9: ((0.708, 0.292), (0.170, 0.797), (0.131, 0.046)),
    12: ((0.680, 0.320), (0.265, 0.690), (0.150, 0.060)),
}
"""The chromaticities of red, green and blue in BT.709 (sRGB), PAL, NTSC, BT.2020 and Display P3."""
D65: Final = (0.3127, 0.3290)
LIKE_SRGB: Final = frozenset({1, UNSPECIFIED, 4, 6, 13, 14, 15})
"""The transfer functions of ordinary images, which viewers show like that of sRGB."""
WHITE_NITS: Final = 203
"""The brightness of white paper in an HDR image. It becomes nearly the white of sRGB."""
KNEE: Final = 0.8
"""Above this fraction of white, HDR light is compressed smoothly, so that highlights are not cut off at once."""
STRIP_PIXELS: Final = 2**18
"""So many pixels are converted at a time, which bounds the memory for their floating-point copies."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ColourCodes:
    """The code points with which a file states a colour space other than sRGB."""

    primaries: int
    transfer: int
    is_full_range: bool = True

    @property
    def is_hdr(self) -> bool:
        """Whether the image can be brighter than white."""
        return self.transfer in {PQ, HLG}

    @property
    def is_known(self) -> bool:
        """Whether `to_srgb` can convert this colour space."""
        return self.primaries in PRIMARIES and self.transfer in LIKE_SRGB | {LINEAR, PQ, HLG}

    def to_srgb(self, samples: NDArray[Any]) -> NDArray[Any]:
        """Convert RGB samples of 8 or 16 bits to sRGB of 8 bits."""
        levels = np.linspace(0, 1, np.iinfo(samples.dtype).max + 1)
        if not self.is_full_range:
            levels = np.clip((levels * 255 - 16) / 219, 0, 1)
        table, to_xyz = _light(levels, self.transfer).astype(np.float32), _to_xyz(self.primaries)
        matrix = np.linalg.solve(_to_xyz(BT_709), to_xyz).T.astype(np.float32)
        result, rows = np.empty(samples.shape, np.uint8), max(STRIP_PIXELS // samples.shape[1], 1)
        for top in range(0, len(samples), rows):
            light = table[samples[top : top + rows]]
            if self.transfer == HLG:  # as a display of 1,000 nits shows it
                light *= (light @ to_xyz[1])[..., None] ** 0.2 * (1000 / WHITE_NITS)
            light = np.maximum(light @ matrix, 0)
            if self.is_hdr:
                peak = np.maximum(light.max(axis=2, keepdims=True), KNEE)
                light *= (KNEE + (1 - KNEE) * np.tanh((peak - KNEE) / (1 - KNEE))) / peak
            coded = np.where(light > 0.0031308, 1.055 * light ** (1 / 2.4) - 0.055, 12.92 * light)
            result[top : top + rows] = np.rint(255 * np.minimum(coded, 1))
        return result


def read_colour_codes(data: bytes, file_format: Format, header: Image.Image) -> ColourCodes | None:
    """Return the colour space that a file states by code points. Return None for sRGB, or if an ICC profile applies.

    `header` is the file as Pillow opened it. In PNG the code points win over a profile, and elsewhere they lose.
    """
    primaries, transfer, is_full_range = UNSPECIFIED, UNSPECIFIED, True
    if file_format is PNG:
        content = next((chunk.content for chunk in png_chunks(data) if chunk.name == b"cICP"), b"")
        if len(content) == 4:
            primaries, transfer, is_full_range = content[0], content[1], bool(content[3])
    elif header.info.get("icc_profile"):
        return None
    elif file_format is AVIF:  # Pillow does not report them
        boxes = inner_boxes(data, b"meta", b"iprp", b"ipco")
        content = next((box.content for box in boxes if box.name == b"colr" and box.begins(b"nclx")), b"")
        if len(content) >= 8:
            primaries, transfer = struct.unpack_from(">HH", content, 4)
    elif stated := header.info.get("nclx_profile"):
        primaries, transfer = stated["color_primaries"], stated["transfer_characteristics"]
    primaries = BT_709 if primaries == UNSPECIFIED else primaries
    if primaries == BT_709 and transfer in LIKE_SRGB and is_full_range:
        return None
    return ColourCodes(primaries=primaries, transfer=transfer, is_full_range=is_full_range)


def _light(levels: NDArray[Any], transfer: int) -> NDArray[Any]:
    """Convert levels from 0 to 1 to linear light. White is 1, except in HLG, where 1 is the peak."""
    if transfer == PQ:
        power = levels ** (1 / 78.84375)
        ratio = np.maximum(power - 0.8359375, 0) / (18.8515625 - 18.6875 * power)
        return np.asarray(ratio ** (1 / 0.1593017578125) * 10_000 / WHITE_NITS)
    if transfer == HLG:
        bright = (np.exp((levels - 0.55991073) / 0.17883277) + 0.28466892) / 12
        return np.asarray(np.where(levels > 0.5, bright, levels**2 / 3))
    if transfer == LINEAR:
        return levels
    return np.asarray(np.where(levels > 0.04045, ((levels + 0.055) / 1.055) ** 2.4, levels / 12.92))


def _to_xyz(primaries: int) -> NDArray[Any]:
    """Return the matrix that converts linear RGB with these primaries to CIE XYZ."""
    colours = np.array([(x / y, 1, (1 - x - y) / y) for x, y in (*PRIMARIES[primaries], D65)]).T
    return np.asarray(colours[:, :3] * np.linalg.solve(colours[:, :3], colours[:, 3]))
