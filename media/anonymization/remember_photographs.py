"""Tells `KnownImages` that a photograph shows real people, and that its anonymised result is private."""

from collections.abc import Iterator
from contextlib import suppress

from facechain.media.marks.generated_files import says_generated
from facechain.media.pixels.limits import ImageRejected
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.privacy.facts import Fact, Row, rows_of
from facechain.media.privacy.image_hashes import ImageHashes, hashes_of

from .strip_metadata import read_bare


def photograph_rows(photograph: bytes, result: bytes | None) -> Iterator[Row]:
    """Yield the rows for a photograph in which a face was found, and for its result if something is hidden in that."""
    if not says_generated(photograph):
        hashes = ImageHashes.of_file(photograph)
        yield from hashes.real_rows()
        if len(hashes.keys) == 1:  # it cannot be registered as it is, but a smaller or repaired copy can
            with suppress(ImageRejected):
                yield from ImageHashes.of_pixels(Pixels.from_array(read_bare(photograph).rgb)).real_rows()
    if result is not None:
        yield from rows_of(Fact.ANONYMIZED, hashes_of(result))
