"""Reads an image's watermark code, its seed and its generator model from the pixels and the C2PA manifests.

Manifest signatures are not checked, so facechain's own watermark is always read from the pixels. Reading a
TrustMark needs trained models, so its code is taken from the manifest, provided that this names exactly these
pixels.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from ....consensus.base.errors import DecodeError
from ....media.errors import MarkError
from ....media.pixels.pixel_hashing import Pixels
from ....media.watermark.registration_code import CODE_BYTES

if TYPE_CHECKING:
    from ....media.marks.generator_model import Model

SMALLEST_SIDE: Final = 96
"""Minimum side length, in pixels, of an image that can carry a watermark. Smaller images are not searched."""
SEED_BYTES: Final = 32


@dataclass(frozen=True, slots=True, kw_only=True)
class WatermarkFacts:
    """The watermark of a file whose C2PA manifest declares one."""

    code: bytes | None
    """The 8-byte watermark code; None if it could not be confirmed."""
    seeds: tuple[bytes, ...]
    """The seeds stated in the file's manifests, not yet checked against the code."""
    fits_manifest: bool
    """Whether the file's C2PA manifest matches the image's actual pixels and watermark code."""


def examine_watermark(data: bytes, pixels: Pixels, pixel_hash: bytes) -> WatermarkFacts | None:
    """Return a file's watermark code and seeds; None if no manifest in it declares a watermark."""
    if min(pixels.width, pixels.height) < SMALLEST_SIDE or b"c2pa" not in data:
        return None
    from ....media.marks.manifest import SEED, TRUSTMARKED, WATERMARK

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
    from ....media.marks.manifest import model_in

    try:
        return model_in(next(iter(_registrations(data)), {}))
    except (MarkError, TypeError, ValueError):
        return None


def read_code(data: bytes, pixels: Pixels, *, may_be_cropped: bool = False) -> bytes | None:
    """Read facechain's watermark code from the pixels, trying both the stored and the displayed orientation."""
    from ....media.watermark.reading import read, read_in_file, read_whole

    found = read_in_file(data, pixels, read if may_be_cropped else read_whole)
    return None if found is None else found.code


def _registrations(data: bytes) -> list[dict[str, Any]]:
    """Return facechain's registration assertion from each manifest, newest first. Other signers may add manifests."""
    from ....media.marks.manifest_store import REGISTRATION, find_store, read_assertions, split_store

    store = find_store(data)
    try:
        manifests = () if store is None else reversed(split_store(store).values())
        return [item for manifest in manifests for _, item in read_assertions(manifest, (REGISTRATION,))]
    except DecodeError:
        return []


def _hex(registration: Mapping[str, Any], name: str, size_bytes: int) -> bytes | None:
    text = registration.get(name)
    is_valid = isinstance(text, str) and re.fullmatch(f"[0-9a-f]{{{2 * size_bytes}}}", text)
    return bytes.fromhex(str(text)) if is_valid else None
