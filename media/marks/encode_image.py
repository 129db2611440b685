"""Encodes an in-memory image (a PIL image or an array) as a new file, optionally with a watermark.

Of the image's metadata, only the colour profile is kept.

The arrays and tensors that image pipelines return are converted without importing their libraries.
"""

from dataclasses import dataclass, replace
from types import MappingProxyType
from typing import Any, Final, Self

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.media.errors import MarkError
from facechain.media.formats.identification import JPEG, PNG, WEBP, Format
from facechain.media.pixels.frames import open_checked
from facechain.media.pixels.limits import check_size
from facechain.media.reencoding.edit_helpers import encoded
from facechain.media.reencoding.edit_result import EditedFile
from facechain.media.reencoding.replace_png_pixels import encode_png
from facechain.media.watermark.embedding import Replaced, check_readable, embed_unchecked
from facechain.media.watermark.reading import DecodedWatermark
from facechain.media.watermark.strength import WatermarkStrength

FORMATS: Final = MappingProxyType({"png": PNG, "jpeg": JPEG, "jpg": JPEG, "webp": WEBP})
DEFAULT_QUALITIES: Final = MappingProxyType({JPEG: 75, WEBP: 80})
"""Pillow's default quality for each lossy format."""
QUALITIES: Final = range(1, 101)
RAISED_QUALITIES: Final = (50, 75, 90)
"""The encoder qualities to try in turn if the watermark does not survive a lower one."""

_CHANNELS: Final = (1, 3, 4)


@dataclass(frozen=True, slots=True, kw_only=True)
class Encoding:
    """The format and quality in which a new image file is written."""

    format: Format = PNG
    quality: int | None = None
    """The encoder quality from 1 to 100, or None for a lossless format."""

    @classmethod
    def of(cls, name: str, quality: int | None = None) -> Self:
        """Parse a format name such as "png" and a quality. Raise MarkError if either is not supported."""
        image_format = FORMATS.get(name.lower())
        if image_format is None:
            raise MarkError(f"the format {name!a} is not supported", advice="choose png, jpeg or webp")
        if quality is not None and image_format is PNG:
            raise MarkError(
                "PNG is lossless, so it has no quality setting",
                advice="omit the quality, or choose jpeg or webp",
            )
        if quality is not None and quality not in QUALITIES:
            raise MarkError(f"the quality {quality} is out of range", advice="choose a value from 1 to 100")
        return cls(format=image_format, quality=quality or DEFAULT_QUALITIES.get(image_format))

    def encode(self, image: Image.Image) -> bytes:
        """Return the bytes of an image file in this format and quality. The image must be RGB or RGBA."""
        profile = image.info.get("icc_profile")
        if self.format is PNG:
            return encode_png(image, icc_profile=profile)
        if self.format is JPEG and image.mode == "RGBA":
            raise MarkError(
                "the image has transparency, which JPEG does not support", advice="choose png or webp"
            )
        try:
            return encoded(image, self.format.decoder, quality=self.quality, icc_profile=profile)
        except (OSError, ValueError) as error:  # such as a side that is too long for the format
            raise MarkError(f"cannot write the image as {self.format.name}: {error}") from error


def plain_image(given: object) -> Image.Image:
    """Convert a PIL image, an array or a tensor to a new RGB image, or to RGBA if it has transparent pixels.

    `image_of` lists the accepted shapes and types.

    Raises:
        MarkError: the input is of another type, or has more than 8 bits per sample.
        ImageRejected: the image is empty or too large.
    """
    image = image_of(given)
    check_size(*image.size)
    if image.mode.startswith(("I", "F")):
        raise MarkError(
            f"an image of mode {image.mode} would lose precision",
            advice="save it as a PNG and pass the bytes",
        )
    try:
        plain = image.convert("RGBA" if image.has_transparency_data else "RGB")
    except (OSError, ValueError) as error:  # Pillow decodes an opened file lazily, so it can fail here
        raise MarkError(f"cannot convert the image to RGB: {error}") from error
    if plain.mode == "RGBA" and plain.getchannel("A").getextrema() == (255, 255):
        plain = plain.convert("RGB")
    plain.info = {
        "icc_profile": image.info.get("icc_profile") if image.mode in {"RGB", "RGBA", "P"} else None
    }
    return plain


def write_new_file(
    image: Image.Image,
    encoding: Encoding,
    code: bytes | None,
    *,
    strength: WatermarkStrength = WatermarkStrength.NORMAL,
    replaces: Replaced = None,
    beside: tuple[DecodedWatermark, ...] = (),
) -> tuple[EditedFile, Image.Image]:
    """Encode an RGB image as a file, and return the file together with the image that it decodes to.

    If `code` is given, those bytes are embedded as a watermark. The watermark is read back from the file, and
    the encoder's quality is raised if it did not survive. The other arguments are as in `embedding.embed`.

    Raises:
        MarkError: the image cannot carry a watermark, or already has one.
    """
    if code is not None:
        info = image.info
        image = embed_unchecked(image, code, strength=strength, replaces=replaces, beside=beside)
        image.info = info
    higher = [quality for quality in RAISED_QUALITIES if quality > (encoding.quality or QUALITIES[-1])]
    notes: tuple[str, ...] = ()
    while True:
        data = encoding.encode(image)
        shown = image if encoding.format is PNG else open_checked(data)
        try:
            if code is not None:
                check_readable(shown.convert("L"), code, beside)
            return EditedFile(data=data, notes=notes), shown
        except MarkError:
            if not higher:
                raise
        encoding = replace(encoding, quality=higher.pop(0))
        notes = (f"It was encoded at quality {encoding.quality} to preserve the watermark.",)


def image_of(given: object) -> Image.Image:
    """Return the one image in a PIL image, an array or a tensor, or in a batch or list of one.

    An array has the shape (height, width), or 1, 3 or 4 channels as its first or last axis. It holds uint8, or
    floats from 0 to 1. A PyTorch tensor may be on any device, and of any float type such as bfloat16.

    Raises:
        MarkError: the input is of another type, shape or range, or holds several images.
    """
    if isinstance(given, list | tuple) and given:
        _check_single(len(given))
        given = given[0]
    if isinstance(given, Image.Image):
        return given
    samples = _channels_last(_to_numpy(given))
    if samples.dtype.kind == "f":
        low, high = float(samples.min()), float(samples.max())
        if not -0.5 < low <= high < 1.5:  # decoders overshoot a little; other scales and NaN are mistakes
            raise MarkError(
                f"the array's values are out of range ({low:g} to {high:g})",
                advice="scale them to the range 0 to 1",
            )
        samples = np.rint(samples.clip(0, 1).astype(np.float32) * 255).astype(np.uint8)
    if samples.dtype != np.uint8:
        raise MarkError(f"the array's type {samples.dtype} is not supported", advice="use uint8 or floats")
    return Image.fromarray(np.ascontiguousarray(samples))


def _to_numpy(given: Any) -> NDArray[Any]:
    if not hasattr(given, "__array__"):
        raise MarkError(
            f"a value of type {type(given).__name__} cannot be marked",
            advice="pass a PIL image, an array or the bytes of an image file",
        )
    try:
        if hasattr(given, "detach"):  # PyTorch
            given = given.detach().cpu()
            given = given.float() if given.is_floating_point() else given
        samples = np.asarray(given)
    except (TypeError, RuntimeError) as error:
        raise MarkError(f"cannot read the array: {error}") from error
    return samples.astype(np.float32) if samples.dtype.name == "bfloat16" else samples


def _channels_last(samples: NDArray[Any]) -> NDArray[Any]:
    """Return the samples of one image in the shape (height, width) or (height, width, 3 or 4)."""
    shape = samples.shape
    if samples.ndim == 4 and samples.size:
        _check_single(len(samples))
        samples = samples[0]
    if samples.ndim == 3 and samples.shape[2] not in _CHANNELS and samples.shape[0] in _CHANNELS:
        samples = samples.transpose(1, 2, 0)
    if samples.ndim == 3 and samples.shape[2] == 1:
        samples = samples[..., 0]
    if not samples.size or not (samples.ndim == 2 or (samples.ndim == 3 and samples.shape[2] in _CHANNELS)):
        raise MarkError(
            f"the array is not a single image: its shape is {shape}, not (height, width, channels) or "
            "(channels, height, width)"
        )
    return samples


def _check_single(count: int) -> None:
    if count != 1:
        raise MarkError(
            f"the input is a batch of {count} images, not a single image", advice="mark each image separately"
        )
