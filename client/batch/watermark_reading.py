"""Reads an image's watermark, and the model that generated it, from its pixels and its C2PA manifests.

The manifests' signatures are not checked here, so facechain's own watermark is always read from the pixels.
Reading Adobe's TrustMark watermark would need trained models. The value of a TrustMark watermark is therefore
taken from the manifest, but only if the pixel hash in that manifest matches the image.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.audit.declared_image_kind import COVERED_FACES, STAND_INS
from facechain.media.errors import MarkError
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.watermark.registration_code import CODE_BYTES

if TYPE_CHECKING:
    from facechain.media.marks.generator_model import Model

SMALLEST_SIDE: Final = 96
"""Minimum side length, in pixels, of an image that can carry a watermark. Smaller images are not searched."""
SEED_BYTES: Final = 32


@dataclass(frozen=True, slots=True, kw_only=True)
class WatermarkFacts:
    """The watermark of a file whose C2PA manifest declares one."""

    code: bytes | None
    """The 8 bytes that the watermark carries, or None if they could not be read from the pixels.

    For a TrustMark watermark they come from the manifest, and are None if its pixel hash does not match the
    image.
    """
    seeds: tuple[bytes, ...]
    """The random seeds from which the watermark was made, according to the file's C2PA manifests; unverified."""
    fits_manifest: bool
    """Whether the file's C2PA manifest matches the image's actual pixels and watermark code."""


def examine_watermark(data: bytes, pixels: Pixels, pixel_hash: bytes) -> WatermarkFacts | None:
    """Read an image's watermark, if one of the file's C2PA manifests says that it has one; else return None."""
    if min(pixels.width, pixels.height) < SMALLEST_SIDE or b"c2pa" not in data:
        return None
    from facechain.media.marks.manifest_builder import SEED, TRUSTMARKED, WATERMARK

    named = [item for item in _registrations(data) if WATERMARK in item or TRUSTMARKED in item]
    if not named:
        return None
    newest = named[0]
    has_same_pixels = newest.get("pixel_hash") == pixel_hash.hex()
    claimed = _hex(newest, WATERMARK if WATERMARK in newest else TRUSTMARKED, CODE_BYTES)
    if WATERMARK in newest:
        code = read_code(data, pixels, may_be_cropped=not has_same_pixels)
    else:
        code = claimed if has_same_pixels else None
    return WatermarkFacts(
        code=code,
        seeds=tuple(filter(None, (_hex(item, SEED, SEED_BYTES) for item in named))),
        fits_manifest=has_same_pixels and code is not None and code == claimed,
    )


def read_model(data: bytes) -> Model | None:
    """Return the model named in the file's newest facechain manifest; None if there is none or it is invalid."""
    if b"c2pa.ai-disclosure" not in data:
        return None
    from facechain.media.marks.manifest_builder import model_in

    try:
        return model_in(next(iter(_registrations(data)), {}))
    except MarkError, TypeError, ValueError:
        return None


def read_stand_ins(data: bytes) -> str | None:
    """Return the hex id of the set of generated portraits ("stand-ins") that replaced this image's faces.

    The id is read from the newest C2PA manifest that facechain wrote into the file. Return None if it has
    none.
    """
    if STAND_INS.encode() not in data:
        return None
    try:
        digest = next(iter(_registrations(data)), {}).get(STAND_INS, "")
        return digest if re.fullmatch(r"[0-9a-f]{64}", digest) else None
    except MarkError, TypeError, ValueError:
        return None


def states_covered_faces(data: bytes) -> bool:
    """Return whether the file's newest facechain manifest says that it is a photograph with covered faces."""
    if COVERED_FACES.encode() not in data:
        return False
    from facechain.media.marks.manifest_builder import CONTENT

    return next(iter(_registrations(data)), {}).get(CONTENT) == COVERED_FACES


def read_code(data: bytes, pixels: Pixels, *, may_be_cropped: bool = False) -> bytes | None:
    """Return the code in an image's facechain watermark, or None if no watermark is found.

    If the file `data` has a rotation flag, the pixels are searched both with and without that rotation.
    """
    from facechain.media.marks.source_images import read_newest_watermark
    from facechain.media.watermark.reading import read, read_whole

    found = read_newest_watermark(data, pixels, read if may_be_cropped else read_whole)
    return None if found is None else found.code


def _registrations(data: bytes) -> list[dict[str, Any]]:
    from facechain.media.marks.manifest_parser import read_registrations

    return read_registrations(data)


def _hex(registration: Mapping[str, Any], name: str, size_bytes: int) -> bytes | None:
    text = registration.get(name)
    is_valid = isinstance(text, str) and re.fullmatch(f"[0-9a-f]{{{2 * size_bytes}}}", text)
    return bytes.fromhex(str(text)) if is_valid else None
