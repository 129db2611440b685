"""Reads one frame of an image without losing its alpha channel or 16-bit precision, which Pillow may drop.

"Samples" are the pixel values: uint8 or uint16 arrays of shape (height, width, 3 or 4), with alpha that is
not premultiplied. A large frame is read in strips, so that no second copy of it is needed.
"""

import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

from .limits import ImageRejected
from .open_image import GREY_16, TIFF_BITS, is_negative

if TYPE_CHECKING:
    from numpy.typing import NDArray
    from PIL.Image import Image, Transpose
    from PIL.ImageFile import ImageFile

type Samples = NDArray[Any]
type Box = tuple[int, int, int, int]
"""A rectangle as (left, top, right, bottom)."""

STRIP_PIXELS: Final = 2**15
"""Number of pixels processed at a time in a large frame.

Such a strip of rows fits the CPU cache, and the allocator can reuse its memory.
"""

RGBA: Final = 4
"""The number of channels in an array with alpha."""

OPAQUE: Final = 255
"""The alpha value of a fully opaque 8-bit pixel."""

TIFF_PLANAR: Final = 284
"""The TIFF tag PlanarConfiguration. The value 2 means that each channel is stored separately."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Frame:
    """A still image, a page, or the whole canvas at one moment of an animation."""

    width: int
    height: int
    crop: Callable[[Box], Samples]
    """A function that returns the samples inside a rectangle."""
    duration_ms: float | None = None
    """How long the frame is displayed; None unless it is part of an animation."""

    @classmethod
    def of(cls, samples: Samples) -> Frame:
        """Wrap an array of samples as a frame."""
        height, width = samples.shape[:2]
        return cls(width=width, height=height, crop=lambda box: samples[box[1] : box[3], box[0] : box[2]])

    def strips(self) -> Iterator[Samples]:
        """Yield the frame's samples from top to bottom, in strips of about `STRIP_PIXELS`."""
        rows = max(1, STRIP_PIXELS // self.width)
        for top in range(0, self.height, rows):
            yield self.crop((0, top, self.width, min(top + rows, self.height)))

    def samples(self) -> Samples:
        """Return all samples in a new array."""
        import numpy as np

        corner = self.crop((0, 0, 1, 1))
        result, top = np.empty((self.height, self.width, corner.shape[2]), corner.dtype), 0
        for strip in self.strips():
            result[top : top + len(strip)] = strip
            top += len(strip)
        return result


def frame_of(picture: ImageFile, reopen: Callable[[], ImageFile]) -> Frame:
    """Decode the current frame of an open image, keeping its alpha and all bits of 16-bit samples.

    `reopen` must open the same frame again, because 16-bit colour has to be decoded twice.

    Raises:
        ImageRejected: ``image-depth``, for samples that cannot be read without loss.
    """
    tags = getattr(picture, "tag_v2", {})
    bits = max(map(int, tags.get(TIFF_BITS, (8,))))
    if picture.mode.startswith(GREY_16):
        return _deep_grey(picture, bits)
    if picture.mode in {"I", "F"} or (bits > 8 and (picture.mode == "CMYK" or tags.get(TIFF_PLANAR) == 2)):
        raise ImageRejected(
            "image-depth",
            expected="unsigned samples of 8 bits, or of 16 bits in grey or interleaved RGB",
            got=f"a TIFF with other samples of {bits} bits",
        )
    layout = _layout(picture) if picture.format in {"PNG", "TIFF"} else ""
    return _deep_colour(picture, reopen, layout) if ";16" in layout else shallow_frame(picture)


def shallow_frame(picture: Image) -> Frame:
    """Decode a frame with Pillow's own conversion to 8-bit RGB or RGBA."""
    import numpy as np

    picture.load()
    mode = "RGBA" if picture.has_transparency_data else "RGB"

    def crop(box: Box) -> Samples:
        part = picture if box == (0, 0, *picture.size) else picture.crop(box)
        return np.asarray(part if part.mode == mode else part.convert(mode))

    return Frame(width=picture.width, height=picture.height, crop=crop)


def _deep_grey(picture: ImageFile, bits: int) -> Frame:
    import numpy as np

    picture.load()
    # When inverting a WhiteIsZero image, low bytes that are only padding must stay 0.
    inversion = (0xFFFF if (np.asarray(picture) & 0xFF).any() else 0xFF00) if is_negative(picture) else 0

    def crop(box: Box) -> Samples:
        grey: Samples = np.asarray(picture.crop(box)).astype(np.uint16)
        if bits == 12:
            grey = grey << 4 | grey >> 8
        return np.repeat((grey ^ inversion)[..., None], 3, axis=2)

    return Frame(width=picture.width, height=picture.height, crop=crop)


def _deep_colour(picture: ImageFile, reopen: Callable[[], ImageFile], layout: str) -> Frame:
    """Decode an image with 16 bits per colour channel at full precision.

    Pillow keeps only the high byte of each value. The low bytes are obtained by decoding the image a second
    time with the opposite byte order.
    """
    import numpy as np

    if layout == "LA;16B":  # 16-bit grey and alpha fit into the four bytes of one RGBA pixel
        pairs = _load_as(picture, "RGBA")
        return Frame(
            width=pairs.width,
            height=pairs.height,
            crop=lambda box: np.asarray(pairs.crop(box)).view(">u2")[..., [0, 0, 0, 1]].astype(np.uint16),
        )
    channels, order = layout.split(";16")
    is_little = order == "L" or (order == "N" and sys.byteorder == "little")
    high = _load_as(picture, layout.upper())
    low = _load_as(reopen(), f"{channels.upper()};16{'B' if is_little else 'L'}")

    def crop(box: Box) -> Samples:
        samples: Samples = np.asarray(high.crop(box)).astype(np.uint16) << 8 | np.asarray(low.crop(box))
        if channels == "RGBa":  # premultiplied
            alpha = np.maximum(samples[..., 3:], 1)
            samples[..., :3] = np.minimum(samples[..., :3].astype(np.uint32) * 0xFFFF // alpha, 0xFFFF)
        return samples

    return Frame(width=high.width, height=high.height, crop=crop)


def _layout(picture: ImageFile) -> str:
    """Return Pillow's "raw mode" for a PNG or TIFF, which names the layout of its samples."""
    arguments = picture.tile[0].args if picture.tile else ""
    return str(arguments[0] if isinstance(arguments, tuple) else arguments)


def _load_as(picture: ImageFile, layout: str) -> ImageFile:
    picture.tile = [
        tile._replace(args=(layout, *tile.args[1:]) if isinstance(tile.args, tuple) else layout)
        for tile in picture.tile
    ]
    picture.load()
    return picture


def turned(frame: Frame, turn: Transpose | None) -> Frame:
    """Return a view of a frame that is rotated or flipped lazily, as it is read."""
    if turn is None:
        return frame
    swaps = turn.name in {"TRANSPOSE", "TRANSVERSE", "ROTATE_90", "ROTATE_270"}
    down = -1 if turn.name in {"FLIP_TOP_BOTTOM", "ROTATE_180", "ROTATE_90", "TRANSVERSE"} else 1
    across = -1 if turn.name in {"FLIP_LEFT_RIGHT", "ROTATE_180", "ROTATE_270", "TRANSVERSE"} else 1
    width, height = (frame.height, frame.width) if swaps else (frame.width, frame.height)

    def crop(box: Box) -> Samples:
        left, right = (box[0], box[2]) if across > 0 else (width - box[2], width - box[0])
        top, bottom = (box[1], box[3]) if down > 0 else (height - box[3], height - box[1])
        if swaps:
            return frame.crop((top, left, bottom, right)).swapaxes(0, 1)[::down, ::across]
        return frame.crop((left, top, right, bottom))[::down, ::across]

    return replace(frame, width=width, height=height, crop=crop)


def with_alpha(samples: Samples) -> Samples:
    """Return an RGBA copy of the samples, adding an opaque alpha channel if they have none."""
    import numpy as np

    result = np.full((*samples.shape[:2], RGBA), np.iinfo(samples.dtype).max, samples.dtype)
    for channel in range(samples.shape[2]):  # several times as fast as one assignment
        result[..., channel] = samples[..., channel]
    return result


def flatten(samples: Samples) -> Samples:
    """Convert samples to 8-bit RGB by taking their high bytes and compositing them onto white."""
    import numpy as np

    if samples.dtype != np.uint8:
        samples = (samples >> 8).astype(np.uint8)
    if samples.shape[2] < RGBA:
        return samples
    alpha = samples[..., 3].astype(np.uint16)
    result = np.empty((*samples.shape[:2], 3), np.uint8)
    for channel in range(3):
        result[..., channel] = OPAQUE - ((OPAQUE - samples[..., channel]) * alpha + OPAQUE // 2) // OPAQUE
    return result
