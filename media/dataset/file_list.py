"""Reads and writes the file list, in which an author signs the path, size and hash of every file of a folder.

Its author may be anybody, so each line is checked whenever it is read. A list is read as a stream, because it can
have a million lines.

Source: ``docs/formats.md``, section "File list".
"""

from __future__ import annotations

import io
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import IO, TYPE_CHECKING, Final, NamedTuple, Self, TypeVar

from facechain.media.errors import FileRejected
from facechain.media.files.listed_paths import PATH_BYTES_MAX, why_unsafe

from .attachments import ATTACHMENT_BYTES_MAX, RecordedFile

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch

Place = TypeVar("Place", str, int)

FORMAT: Final = "facechain-file-list-1"
FILES_MAX: Final = 2**21
"""Most files in one list: the images of a full batch, and an attachment for each."""
LIST_BYTES_MAX: Final = 2**29
EXAMPLES_MAX: Final = 5

_HEADING: Final = f"{FORMAT}\n".encode()
_LINE: Final = re.compile(r"(image|attachment) ([0-9a-f]{64}) (0|[1-9][0-9]{0,9}) (.+)\n")
_LINE_BYTES_MAX: Final = PATH_BYTES_MAX + 128


class ListedFile(NamedTuple):
    """One line of a file list."""

    path: str
    digest: bytes
    size_bytes: int
    is_image: bool
    """True for a registered image, and False for an attachment."""

    @property
    def content(self) -> RecordedFile:
        return RecordedFile(digest=self.digest, size_bytes=self.size_bytes)

    def checksum_line(self) -> bytes:
        """Return the file's line for `sha256sum -c`, to which a bare `-` would mean standard input."""
        return f"{self.digest.hex()}  {'./-' if self.path == '-' else self.path}\n".encode()


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderSummary:
    """What a file list makes public."""

    files: int
    """The number of paths, of images and attachments together."""
    size_bytes: int
    attachments: int
    attachment_bytes: int
    examples: tuple[str, ...]
    """The paths of a few attachments, those nearest to the top first."""


class FileList:
    """A file list whose hash the caller has checked. Every use reads it anew, blocks, and may raise FileRejected."""

    def __init__(self, open_file: Callable[[], IO[bytes]]) -> None:
        self._open_file = open_file

    @classmethod
    def of(cls, data: bytes) -> Self:
        return cls(partial(io.BytesIO, data))

    def __iter__(self) -> Iterator[ListedFile]:
        with self._open_file() as file:
            if file.readline(_LINE_BYTES_MAX) != _HEADING:
                raise FileRejected(f"the file list is not in the format {FORMAT}", advice="update facechain")
            earlier: list[str] = []
            for number, line in enumerate(iter(partial(file.readline, _LINE_BYTES_MAX), b""), 1):
                listed = _parse(line, number)
                _check_place(listed.path, earlier)
                yield listed

    def attachments(self) -> Iterator[ListedFile]:
        return (file for file in self if not file.is_image)

    def summary(self) -> FolderSummary:
        return summarize(self)

    def image_paths(self, file_hashes: Iterable[bytes]) -> list[str]:
        """Return the path of each record, given the file hashes of all. Equal files take their paths in order.

        Raises:
            FileRejected: the list is malformed, or its images are not exactly these.
        """
        return in_record_order(((file.digest, file.path) for file in self if file.is_image), file_hashes)

    def paths_in(self, batch: RegisteredBatch) -> list[str]:
        """Return the `image_paths` of a whole batch, in the order of `batch.images()`."""
        return self.image_paths(digest for part in batch.parts for digest in part.records.file_hashes())


def in_record_order(images: Iterable[tuple[bytes, Place]], file_hashes: Iterable[bytes]) -> list[Place]:
    """Do what `FileList.image_paths` does, given each listed image's hash and its path or the offset of its line."""
    first: dict[bytes, Place] = {}
    further: dict[bytes, list[Place]] = {}
    for digest, place in images:
        if first.setdefault(digest, place) != place:
            further.setdefault(digest, []).append(place)
    for copies in further.values():
        copies.reverse()
    try:
        places = [first.pop(digest) if digest in first else further[digest].pop() for digest in file_hashes]
    except LookupError:
        raise FileRejected("the file list leaves out an image of the batch") from None
    if first or any(further.values()):
        raise FileRejected("the file list has an image that the batch does not register")
    return places


def encode_list(files: Iterable[ListedFile]) -> bytes:
    """Return the list of these files, which must be sorted by path."""
    data = io.BytesIO()
    data.write(_HEADING)
    for file in files:
        kind = "image" if file.is_image else "attachment"
        data.write(f"{kind} {file.digest.hex()} {file.size_bytes} {file.path}\n".encode())
    return data.getvalue()


def summarize(files: Iterable[ListedFile]) -> FolderSummary:
    """Count the files of a list."""
    count = size_bytes = attachments = attachment_bytes = 0
    nearest: list[tuple[int, str]] = []
    for file in files:
        count, size_bytes = count + 1, size_bytes + file.size_bytes
        if not file.is_image:
            attachments, attachment_bytes = attachments + 1, attachment_bytes + file.size_bytes
            nearest = sorted((*nearest, (file.path.count("/"), file.path)))[:EXAMPLES_MAX]
    return FolderSummary(
        files=count,
        size_bytes=size_bytes,
        attachments=attachments,
        attachment_bytes=attachment_bytes,
        examples=tuple(path for _, path in nearest),
    )


def _parse(line: bytes, number: int) -> ListedFile:
    if number > FILES_MAX:
        raise FileRejected(f"the file list has more than {FILES_MAX:,} files")
    if (found := _LINE.fullmatch(line.decode(errors="surrogateescape"))) is None:
        raise FileRejected(f"entry {number:,} of the file list is malformed")
    kind, digest, size, path = found.groups()
    if (reason := why_unsafe(path)) is not None:
        raise FileRejected(f"the path {path!a:.80} in the file list {reason}")
    if int(size) > ATTACHMENT_BYTES_MAX:
        raise FileRejected(f"{path!a:.80} in the file list has more than {ATTACHMENT_BYTES_MAX:,} bytes")
    return ListedFile(path, bytes.fromhex(digest), int(size), kind == "image")


def _check_place(path: str, earlier: list[str]) -> None:
    """Check the order, and that no file is also a folder. `earlier` has the last path and the paths that begin it."""
    if earlier and path <= earlier[-1]:
        raise FileRejected(f"the path {path!a:.80} in the file list is repeated or out of order")
    while earlier and not path.startswith(earlier[-1]):
        earlier.pop()
    if earlier and path[len(earlier[-1])] == "/":
        raise FileRejected(f"the file list has {earlier[-1]!a:.80} both as a file and as a folder")
    earlier.append(path)
