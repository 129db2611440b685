"""Computes the hashes by which an image is remembered and recognised."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple, Self

from facechain.consensus.base.hashing import sha256
from facechain.media.pixels.perceptual_hashing import detailed_hashes
from facechain.media.pixels.pixel_hashing import ImageRejected, Pixels, decode_image, pixel_hash

from .facts import Fact, Row, rows_of


class ImageHashes(NamedTuple):
    """The hashes of one image."""

    keys: Sequence[bytes]
    """Its pixel hash and its file hash, as far as it has them."""
    fingerprint: bytes = b""
    """Its perceptual hash. Without one, only exact copies are recognised."""

    @classmethod
    def of_pixels(cls, pixels: Pixels, *file_hash: bytes) -> Self:
        return cls((pixel_hash(pixels), *file_hash), detailed_hashes(pixels.to_array()[None])[0])

    @classmethod
    def of_file(cls, data: bytes) -> Self:
        with suppress(ImageRejected):
            return cls.of_pixels(decode_image(data), sha256(data))
        return cls((sha256(data),))

    def real_rows(self) -> Iterator[Row]:
        """Yield the rows that say that the image shows a real person."""
        yield from rows_of(Fact.REAL, self.keys)
        if self.fingerprint:
            yield self.keys[0], Fact.FINGERPRINT, self.fingerprint


def hashes_of(data: bytes) -> list[bytes]:
    """Return the pixel hash and the file hash of an image, or only the latter if it cannot be decoded."""
    with suppress(ImageRejected):
        return [pixel_hash(decode_image(data)), sha256(data)]
    return [sha256(data)]
