"""Recognises, by their watermarks, the marked images from which a new image was made.

The new manifest names each such source. A watermark of the same provider is replaced by the new one, and another
provider's stays beside it. If a source is only partly AI-generated, so is the new image.

Through `OwnImages`, marking code asks whether the same provider marked an image before.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Final, Protocol, runtime_checkable

from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.watermark.reading import COPY_SIDES, DecodedWatermark, read, read_in_file
from facechain.media.watermark.several_watermarks import read_all

from .manifest_parser import read_registrations

SOURCE_WATERMARKS: Final = "source_watermarks"
"""The JSON key, in facechain's entry of a C2PA manifest, for the sources' watermark codes, separated by spaces."""


class OwnImages(Protocol):
    """Recognises the images that one provider of AI images has marked. When in doubt, the methods return False."""

    def has_watermark(self, code: bytes) -> bool:
        """Return whether the provider issued this 8-byte watermark code, so that a new watermark may replace it."""

    def has_file(self, file_hash: bytes) -> bool:
        """Return whether the provider has registered, or is about to register, the file with this SHA-256."""


@runtime_checkable
class KnownComposites(OwnImages, Protocol):
    """An `OwnImages` that also knows which watermarked images are only partly AI-generated."""

    def is_composite(self, code: bytes) -> bool | None:
        """Return whether the image with this watermark code is a composite; None if that cannot be found out."""

    def record_composite(self, code: bytes) -> None:
        """Remember that the provider has given this watermark code to a composite."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SourceImages:
    """The marked images whose watermarks were found in an image that is about to be marked."""

    replaced: tuple[bytes, ...] = ()
    """The codes of the provider's own watermarks."""
    kept: tuple[DecodedWatermark, ...] = ()
    """The watermarks of other providers."""
    is_composite: bool = False
    """Whether one of the sources is only partly AI-generated."""
    notes: tuple[str, ...] = ()

    @property
    def codes(self) -> tuple[bytes, ...]:
        return (*self.replaced, *(item.code for item in self.kept))


NO_SOURCES: Final = SourceImages()


def inherited_watermarks(pixels: Pixels) -> tuple[DecodedWatermark, ...] | None:
    """Return the watermarks that an image has from its sources, or None if none is found.

    This leaves out the slow searches for small crops and collages, because it runs on every image that is marked.
    """
    return read_all(pixels, sides=COPY_SIDES[:1]) or None


def identify_sources(
    found: Sequence[DecodedWatermark],
    own: OwnImages | None,
    *,
    keeps_upright: bool,
    is_composite: bool = False,
) -> SourceImages:
    """Sort the watermarks that were `found` in an image into the provider's `own` and those of others.

    Another provider's watermark that lies where it was embedded is kept only with `keeps_upright`. Otherwise it is
    left out, and embedding then refuses the image. `is_composite` says that the new image is declared one anyway.
    """
    replaced = tuple(item.code for item in found if own is not None and own.has_watermark(item.code))
    kept = tuple(item for item in found if item.code not in replaced)
    if not keeps_upright and any(item.is_upright for item in kept):
        return SourceImages(replaced=replaced)
    answers: list[bool | None] = []
    if isinstance(own, KnownComposites) and not is_composite:
        answers = [own.is_composite(item.code) for item in found]
    notes = [
        f"It keeps another provider's watermark ({item.code.hex()}), and its manifest lists that provider's image as a source."
        for item in kept
    ]
    if any(answers):
        notes.append(
            "It is marked as partly AI-generated because it was made from a partly AI-generated image."
        )
    elif None in answers:
        notes.append(
            "It is not known whether its source image is only partly AI-generated. If it is, declare this image a composite."
        )
    return SourceImages(replaced=replaced, kept=kept, is_composite=any(answers), notes=tuple(notes))


def sources_in(registration: Mapping[str, Any]) -> tuple[bytes, ...]:
    """Return the watermark codes of the sources that facechain's entry of a C2PA manifest names."""
    return tuple(map(bytes.fromhex, re.findall("[0-9a-f]{16}", str(registration.get(SOURCE_WATERMARKS, "")))))


def read_newest_watermark(
    data: bytes, pixels: Pixels, reader: Callable[..., DecodedWatermark | None] = read
) -> DecodedWatermark | None:
    """Read a file's watermark with `read` or `read_whole`, preferring its own to one that it keeps from a source."""
    found = read_in_file(data, pixels, reader)
    if found is None or found.code not in (sources := _stated_sources(data)):
        return found
    return read_in_file(data, pixels, partial(reader, ignored=sources)) or found


def _stated_sources(data: bytes) -> set[bytes]:
    entries = read_registrations(data) if SOURCE_WATERMARKS.encode() in data else []
    return {code for entry in entries for code in sources_in(entry)}
