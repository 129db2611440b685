"""Decides whether an image file is the one that a record registers. Audits and the explorer use this rule.

A file hash alone is not enough, because a record may pair the pixel hash of one image with the file of another.
"""

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from facechain.consensus.image_records import Record


class HashedImage(Protocol):
    """The hashes of an image file, as in `AuditedImage`."""

    @property
    def file_hash(self) -> bytes:
        """The SHA-256 of the file."""

    @property
    def pixel_hash(self) -> bytes | None:
        """The hash of the decoded pixels, or None if the file has none."""

    @property
    def is_lossy(self) -> bool:
        """Whether another decoder may get other pixels from the file."""


def is_file_of(image: HashedImage, record: Record) -> bool:
    """Return whether a file has a record's pixels, or is its file in a format that decoders may read differently."""
    return image.pixel_hash == record.pixel_hash or (image.is_lossy and image.file_hash == record.file_hash)
