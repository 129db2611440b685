"""Reads and writes the file list, in which an author signs the path, size and hash of every file of a folder.

Its author may be anybody, so each line is checked whenever it is read. A list is read as a stream, because it can
have a million lines.

Source: ``docs/formats.md``, section "File list".
"""

import io
import re
from collections.abc import Callable, Container, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import IO, TYPE_CHECKING, Final, NamedTuple, Self

from facechain.media.files.listed_paths import PATH_BYTES_MAX, why_unsafe
from facechain.system.errors import FileRejected

from .attachments import ATTACHMENT_BYTES_MAX, RecordedFile

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch


FORMAT: Final = "facechain-file-list-1"
FORMAT_WITH_SHARDS: Final = "facechain-file-list-2"
"""The format of a list with shards."""
FILES_MAX: Final = 2**21
"""The maximum number of files in a list. It allows a full batch of images with one attachment each."""
LIST_BYTES_MAX: Final = 2**29
EXAMPLES_MAX: Final = 5

_HEADING: Final = f"{FORMAT}\n".encode()
_HEADING_WITH_SHARDS: Final = f"{FORMAT_WITH_SHARDS}\n".encode()
_LINES: Final = {
    _HEADING: re.compile(r"(image|attachment) ([0-9a-f]{64}) (0|[1-9][0-9]{0,9}) (.+)\n"),
    _HEADING_WITH_SHARDS: re.compile(
        r"(image|attachment|shard|image-in-shard) ([0-9a-f]{64}) (0|[1-9][0-9]{0,14}) (.+)\n"
    ),
}
_LINE_BYTES_MAX: Final = PATH_BYTES_MAX + 128


class ListedFile(NamedTuple):
    """One line of a file list."""

    path: str
    digest: bytes
    size_bytes: int
    is_image: bool
    """True for a registered image, and False for an attachment or a shard."""
    is_shard: bool = False
    """True for a shard: an archive or table of images, which the author hosts and nodes do not."""
    is_packed: bool = False
    """True for an image inside a shard. Its path begins with the shard's."""

    @classmethod
    def of_line(cls, kind: str, digest: str, size: str, path: str) -> Self:
        """Convert the four fields of a valid line."""
        is_packed = kind == "image-in-shard"
        return cls(
            path, bytes.fromhex(digest), int(size), is_packed or kind == "image", kind == "shard", is_packed
        )

    @property
    def kind(self) -> str:
        """The first field of the line."""
        if self.is_image:
            return "image-in-shard" if self.is_packed else "image"
        return "shard" if self.is_shard else "attachment"

    @property
    def is_attachment(self) -> bool:
        return not (self.is_image or self.is_shard)

    @property
    def content(self) -> RecordedFile:
        return RecordedFile(digest=self.digest, size_bytes=self.size_bytes)

    def checksum_line(self) -> bytes:
        """Return the file's line for `sha256sum -c`.

        A file named `-` is written as `./-`, because a bare `-` would mean standard input.
        """
        return f"{self.digest.hex()}  {'./-' if self.path == '-' else self.path}\n".encode()


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderSummary:
    """The counts and sizes of the files in a file list, which show what publishing it makes public."""

    files: int
    """The total number of images, attachments and shards. A shard counts as one file."""
    size_bytes: int
    attachments: int
    attachment_bytes: int
    examples: tuple[str, ...]
    """The paths of a few attachments, starting with the least deeply nested."""
    shards: int = 0
    shard_bytes: int = 0


class FileList:
    """A file list whose hash the caller has already checked.

    Every use reads the list again, with blocking I/O, and may raise FileRejected.
    """

    def __init__(self, open_file: Callable[[], IO[bytes]]) -> None:
        self._open_file = open_file

    @classmethod
    def of(cls, data: bytes) -> Self:
        return cls(partial(io.BytesIO, data))

    def __iter__(self) -> Iterator[ListedFile]:
        """Yield the files of the folder, without the images inside its shards."""
        return (file for file in self.lines() if not file.is_packed)

    def lines(self) -> Iterator[ListedFile]:
        """Yield the files of the folder, and the images inside its shards."""
        with self._open_file() as file:
            if (pattern := _LINES.get(file.readline(_LINE_BYTES_MAX))) is None:
                raise FileRejected(
                    f"the file list is not in the format {FORMAT} or {FORMAT_WITH_SHARDS}",
                    advice="update facechain",
                )
            earlier: list[ListedFile] = []
            for number, line in enumerate(iter(partial(file.readline, _LINE_BYTES_MAX), b""), 1):
                listed = _parse(pattern, line, number)
                _check_place(listed, earlier)
                yield listed

    def attachments(self) -> Iterator[ListedFile]:
        return (file for file in self if file.is_attachment)

    def shards(self) -> Iterator[ListedFile]:
        with self._open_file() as stream:
            may_have_shards = stream.readline(_LINE_BYTES_MAX) != _HEADING
        if may_have_shards:
            yield from (file for file in self if file.is_shard)

    def summary(self) -> FolderSummary:
        return summarize(self)

    def image_paths(self, file_hashes: Iterable[bytes]) -> list[str]:
        """Return the path of each record of a batch, given the records' file hashes in order.

        Records with the same hash are assigned the matching paths in the order of the list.

        Raises:
            FileRejected: the list is malformed, or its images are not exactly these.
        """
        return in_record_order(
            ((file.digest, file.path) for file in self.lines() if file.is_image), file_hashes
        )

    def paths_in(self, batch: RegisteredBatch) -> list[str]:
        """Return the `image_paths` of a whole batch, in the order of `batch.images()`."""
        return self.image_paths(digest for part in batch.parts for digest in part.records.file_hashes())


def shard_holding(path: str, shards: Container[str]) -> str | None:
    """Return the shard in `shards` that contains `path`, or None."""
    while path := path.rpartition("/")[0]:
        if path in shards:
            return path
    return None


def in_record_order[Place: (str, int)](
    images: Iterable[tuple[bytes, Place]], file_hashes: Iterable[bytes]
) -> list[Place]:
    """Return the location of each listed image, in the order of the records' `file_hashes`.

    `images` pairs each image's hash with its location, which is a path or the offset of its line in the list.
    Duplicates and errors are handled as in `FileList.image_paths`.
    """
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
        raise FileRejected("the file list is missing one of the batch's images") from None
    if first or any(further.values()):
        raise FileRejected("the file list includes an image that is not registered in the batch")
    return places


def encode_list(files: Iterable[ListedFile]) -> bytes:
    """Encode `files` as a file list. They must be sorted by path."""
    data = io.BytesIO()
    data.write(_HEADING)
    for file in files:
        data.write(f"{file.kind} {file.digest.hex()} {file.size_bytes} {file.path}\n".encode())
        if file.is_shard:
            data.seek(0)
            data.write(_HEADING_WITH_SHARDS)  # both headings have the same length
            data.seek(0, io.SEEK_END)
    return data.getvalue()


def summarize(files: Iterable[ListedFile]) -> FolderSummary:
    """Count the files of a list."""
    count = size_bytes = attachments = attachment_bytes = shards = shard_bytes = 0
    nearest: list[tuple[int, str]] = []
    for file in files:
        count, size_bytes = count + 1, size_bytes + file.size_bytes
        if file.is_shard:
            shards, shard_bytes = shards + 1, shard_bytes + file.size_bytes
        elif not file.is_image:
            attachments, attachment_bytes = attachments + 1, attachment_bytes + file.size_bytes
            nearest = sorted((*nearest, (file.path.count("/"), file.path)))[:EXAMPLES_MAX]
    return FolderSummary(
        files=count,
        size_bytes=size_bytes,
        attachments=attachments,
        attachment_bytes=attachment_bytes,
        examples=tuple(path for _, path in nearest),
        shards=shards,
        shard_bytes=shard_bytes,
    )


def _parse(pattern: re.Pattern[str], line: bytes, number: int) -> ListedFile:
    if number > FILES_MAX:
        raise FileRejected(f"the file list has more than {FILES_MAX:,} files")
    if (found := pattern.fullmatch(line.decode(errors="surrogateescape"))) is None:
        raise FileRejected(f"entry {number:,} of the file list is malformed")
    kind, digest, size, path = found.groups()
    if (reason := why_unsafe(path)) is not None:
        raise FileRejected(f"the path {path!a:.80} in the file list {reason}")
    if kind != "shard" and int(size) > ATTACHMENT_BYTES_MAX:
        raise FileRejected(f"{path!a:.80} in the file list is larger than {ATTACHMENT_BYTES_MAX:,} bytes")
    return ListedFile.of_line(kind, digest, size, path)


def _check_place(file: ListedFile, earlier: list[ListedFile]) -> None:
    """Check a file's path against the entries before it in the list.

    Paths must be in ascending order, and no path may be both a file and a folder. A packed image must be
    inside a shard, and no other file may be.

    `earlier` holds the previous entry and the entries whose paths are prefixes of its path. It is updated in
    place.
    """
    path = file.path
    if earlier and path <= earlier[-1].path:
        raise FileRejected(f"the path {path!a:.80} in the file list is repeated or out of order")
    while earlier and not path.startswith(earlier[-1].path):
        earlier.pop()
    around = [other for other in earlier if path[len(other.path)] == "/"] if earlier else earlier
    for other in around:
        if not (file.is_packed and other.is_shard):
            raise FileRejected(f"{other.path!a:.80} appears in the file list both as a file and as a folder")
    if file.is_packed and not around:
        raise FileRejected(f"the file list has no shard for the image {path!a:.80}")
    earlier.append(file)
