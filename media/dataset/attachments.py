"""Describes the files attached to a batch besides its images, and how they are split for transfer.

The batch's clustering stage records the hash and size of at most one file of each `AttachmentKind`. A file
list names further attachments. Attachments are stored only by mirrors and by the nodes to which the author
uploads them.

Source: ``docs/formats.md``, section "Attachments".
"""

import hashlib
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from typing import IO, TYPE_CHECKING, Final, Self

from facechain.consensus.base.hashing import HASH_BYTES, sha256

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance


ATTACHMENT_BYTES_MAX: Final = 2**31
"""Size limit of one attachment, which a node must hash within the time of one request."""
PIECE_BYTES: Final = 2**22
"""The size of the pieces in which a large file is transferred. Smaller files share a request."""
FILES_PER_REQUEST: Final = 1_024
PACKED_BYTES: Final = HASH_BYTES + 8
ATTACHMENTS_RECORD: Final = 9_999_999
"""The record position that stands for a batch's attachments in an erasure request.

No image has this position.
"""

_READ_BYTES: Final = 2**18


class AttachmentKind(StrEnum):
    """The kinds of attached file that a stage can record.

    A file is recorded in two stage details that are named after its kind, such as `file_list_sha256` and
    `file_list_bytes`.
    """

    LABELS = "published_labels"
    FILE_LIST = "file_list"
    MODEL = "model_file"


@dataclass(frozen=True, slots=True, kw_only=True)
class RecordedFile:
    """The hash and size that an author has signed for a file."""

    digest: bytes
    size_bytes: int

    @classmethod
    def of(cls, data: bytes) -> Self:
        return cls(digest=sha256(data), size_bytes=len(data))

    @classmethod
    def of_pieces(cls, pieces: Iterable[bytes]) -> Self:
        """Hash a file without holding it in memory."""
        state, size_bytes = hashlib.sha256(), 0
        for piece in pieces:
            state.update(piece)
            size_bytes += len(piece)
        return cls(digest=state.digest(), size_bytes=size_bytes)

    @classmethod
    def in_stage(
        cls, details: Iterable[tuple[str, str]], kind: AttachmentKind = AttachmentKind.LABELS
    ) -> Self | None:
        """Return the hash and size that a stage's details record for the file of this kind.

        Return None if they are missing or malformed.
        """
        stated = dict(details)
        digest, size = stated.get(f"{kind}_sha256", ""), stated.get(f"{kind}_bytes", "")
        if re.fullmatch("[0-9a-f]{64}", digest) and re.fullmatch("[0-9]{1,18}", size):
            return cls(digest=bytes.fromhex(digest), size_bytes=int(size))
        return None

    def details(self, kind: AttachmentKind = AttachmentKind.LABELS) -> dict[str, str]:
        """Return the details with which a stage records the file."""
        return {f"{kind}_sha256": self.digest.hex(), f"{kind}_bytes": str(self.size_bytes)}

    def original(self, data: bytes) -> bytes | None:
        """Return the recorded file if `data` is that file, possibly with the line end that git gives it on Windows."""
        forms = (data, data.replace(b"\r\n", b"\n"))
        return next((form for form in forms if self.of(form) == self), None)

    def packed(self) -> bytes:
        """Return the hash, followed by the size as a big-endian u64."""
        return self.digest + self.size_bytes.to_bytes(PACKED_BYTES - HASH_BYTES, "big")

    @classmethod
    def unpack(cls, data: bytes) -> Self:
        """Reverse `packed`."""
        return cls(digest=data[:HASH_BYTES], size_bytes=int.from_bytes(data[HASH_BYTES:], "big"))


def recorded_files(details: Iterable[tuple[str, str]]) -> dict[AttachmentKind, RecordedFile]:
    """Return the files that a clustering stage records."""
    stated = tuple(details)
    return {kind: file for kind in AttachmentKind if (file := RecordedFile.in_stage(stated, kind))}


def recorded_list(provenance: Provenance) -> RecordedFile | None:
    """Return the hash and size of the file list of a verified batch, or None if it has no list."""
    fact = provenance.stage(provenance.header.clustering)
    return None if fact is None else RecordedFile.in_stage(fact.stage.details, AttachmentKind.FILE_LIST)


def pieces_of(file: IO[bytes]) -> Iterator[bytes]:
    """Yield the rest of an open file, a little at a time."""
    while piece := file.read(_READ_BYTES):
        yield piece


def in_requests[ItemT](
    files: Iterable[ItemT], size_of: Callable[[ItemT], int], max_bytes: int = PIECE_BYTES
) -> Iterator[list[ItemT]]:
    """Split `files` into groups that each fit into one request.

    A file larger than `max_bytes` gets a group of its own.
    """
    group, size_bytes = list[ItemT](), 0
    for file in files:
        if group and (len(group) == FILES_PER_REQUEST or size_bytes + size_of(file) > max_bytes):
            yield group
            group, size_bytes = [], 0
        group.append(file)
        size_bytes += size_of(file)
    if group:
        yield group
