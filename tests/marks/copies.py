"""What becomes of a marked face on its way through the world: saved anew, made smaller, cut."""

import io
from collections.abc import Callable, Mapping
from types import MappingProxyType
from typing import Any

from PIL import Image


def plain(data: bytes) -> Image.Image:
    """Return the pixels of a file and nothing else of it."""
    with Image.open(io.BytesIO(data)) as opened:
        return Image.frombytes("RGB", opened.size, opened.convert("RGB").tobytes())


def saved(picture: Image.Image, form: str = "JPEG", **options: Any) -> bytes:
    """Return a picture as a file."""
    buffer = io.BytesIO()
    picture.save(buffer, form, **options)
    return buffer.getvalue()


def _half(picture: Image.Image) -> Image.Image:
    return picture.resize((picture.width // 2, picture.height // 2), Image.Resampling.BICUBIC)


def _cut(picture: Image.Image, share: float) -> Image.Image:
    left, top = round(picture.width * share), round(picture.height * share)
    return picture.crop((left, top, picture.width - left, picture.height - top))


COPIES: Mapping[str, Callable[[Image.Image], bytes]] = MappingProxyType(
    {
        "strip": lambda picture: saved(picture, "PNG"),
        "jpeg75": lambda picture: saved(picture, quality=75),
        "half_size": lambda picture: saved(_half(picture), quality=90),
        "crop_3": lambda picture: saved(_cut(picture, 0.03), quality=90),
        "crop_20": lambda picture: saved(_cut(picture, 0.2), quality=90),
    }
)
"""Copies by the names that the check gives them; the crops take so many percent off each side."""
