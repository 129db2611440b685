"""What an image file says about its watermark (the 8 bytes, and the seed that they stand for) and about its model.

Manifests are read without checking a signature, so nothing here rests on their word. Our own watermark is read from the
pixels. A TrustMark needs trained models, so it is taken from a manifest that was made for exactly these pixels.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from ....consensus.base.errors import DecodeError
from ....media.errors import MarkError
from ....media.pixels.image import Pixels
from ....media.watermark_code import CODE_BYTES

if TYPE_CHECKING:
    from ....media.marks.model import Model

SMALLEST_SIDE: Final = 96
"""No watermark is read from an image with a shorter side, so its manifest is not looked for."""
SEED_BYTES: Final = 32


@dataclass(frozen=True, slots=True, kw_only=True)
class WatermarkFacts:
    """Of a file with a manifest that names a watermark."""

    code: bytes | None
    """What the watermark says; None when it could not be confirmed."""
    seeds: tuple[bytes, ...]
    """Those that the file's manifests offer. Whether one fits the code is not checked yet."""
    fits_manifest: bool
    """Whether the manifest names these pixels and this code."""


def examine_watermark(data: bytes, pixels: Pixels, pixel_hash: bytes) -> WatermarkFacts | None:
    """Return what is known of a file's watermark; None when no manifest in it names one."""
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
    """Return the model that the newest manifest of ours names; None without one that a stage could hold."""
    if b"c2pa.ai-disclosure" not in data:
        return None
    from ....media.marks.manifest import model_in

    try:
        return model_in(next(iter(_registrations(data)), {}))
    except (MarkError, TypeError, ValueError):
        return None


def read_code(data: bytes, pixels: Pixels, *, may_be_cropped: bool = False) -> bytes | None:
    """Return what our own watermark in a file says, whether it was set as the image is stored or as it is displayed."""
    from ....media.watermark.reading import read, read_in_file, read_whole

    found = read_in_file(data, pixels, read if may_be_cropped else read_whole)
    return None if found is None else found.code


def _registrations(data: bytes) -> list[dict[str, Any]]:
    """Return our assertion of each manifest, newest first: another signer may have added a manifest to ours."""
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
