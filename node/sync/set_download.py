"""Downloads some files of a published set from one peer, as a state machine without I/O.

Several requests may be open at a time, so that a high-latency connection stays busy. Small files share a
request, and a large file arrives in pieces. A file that arrives whole is checked against its hash here. If a
file is very large or its download was interrupted, its pieces are passed to the caller. The caller stores
them, and checks the file when it is complete.

Source: ``docs/wire.md``, section "Published sets".
"""

from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.node.wire.limits import MAX_FILE_CHUNK_BYTES, MAX_FILES_ASKED
from facechain.node.wire.messages import GetSetFiles, SetFiles

BUFFER_BYTES: Final = 4 << 20
"""Number of bytes of one file that are buffered in memory before they are passed to the caller."""
FIRST_GUESS_BYTES: Final = 4 << 10
"""The size that images are assumed to have until the peer has sent some."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SoughtFile:
    """A file that this node lacks."""

    digest: bytes
    size_bytes: int = 0
    """The size that the author has signed. It is 0 for an image, whose record has no size."""
    received_bytes: int = 0
    """How much of the file an earlier download has left on disk."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FilePiece:
    """Consecutive bytes of a file, which may be all of it."""

    digest: bytes
    size_bytes: int
    """The size of the whole file."""
    offset: int
    data: bytes

    @property
    def is_whole(self) -> bool:
        return len(self.data) == self.size_bytes

    @property
    def is_last(self) -> bool:
        return self.offset + len(self.data) == self.size_bytes


@dataclass(slots=True, kw_only=True)
class _Assembly:
    """A file that needs several replies."""

    digest: bytes
    size_bytes: int
    """0 while the size of an interrupted image is unknown."""
    received: int
    asked: int
    """The offset at which the next request starts."""
    buffer: bytearray = field(default_factory=bytearray)

    def take_buffer(self) -> FilePiece:
        data, self.buffer = bytes(self.buffer), bytearray()
        offset = self.received - len(data)
        return FilePiece(digest=self.digest, size_bytes=self.size_bytes, offset=offset, data=data)


class SetDownload:
    """Decides what to request next from one peer, and checks the peer's replies.

    Replies must be passed to `on_reply` in the order of the requests.
    """

    def __init__(self, batch: bytes, files: Iterable[SoughtFile], *, image_bytes_max: int) -> None:
        """`batch` is the field of `GetSetFiles`. Each file must be listed only once."""
        self._batch, self._image_bytes_max = batch, image_bytes_max
        self._waiting = deque(files)
        self._asked_whole: dict[bytes, SoughtFile] = {}
        self._assemblies: dict[bytes, _Assembly] = {}
        self._guess_bytes = FIRST_GUESS_BYTES
        self.lacking: set[bytes] = set()
        """The files that the peer lacks, or offers with a size that this node does not accept."""
        self.has_oversized = False
        """Whether the peer has offered an image of more than `image_bytes_max`."""

    def next_request(self) -> GetSetFiles | None:
        """Return another request, or None if all that remains has been asked for."""
        for file in self._assemblies.values():
            if file.asked < (file.size_bytes or file.received + 1):
                start, file.asked = file.asked, file.asked + MAX_FILE_CHUNK_BYTES
                return GetSetFiles(batch=self._batch, files=(file.digest,), start=start)
        if not self._waiting:
            return None
        if _comes_in_pieces(self._waiting[0]):
            first = self._waiting.popleft()
            self._assemble(first.digest, first.size_bytes, first.received_bytes)
            return self.next_request()
        return GetSetFiles(batch=self._batch, files=tuple(self._take_small_files()), start=0)

    def _assemble(self, digest: bytes, size_bytes: int, offset: int) -> _Assembly:
        file = _Assembly(digest=digest, size_bytes=size_bytes, received=offset, asked=offset)
        self._assemblies[digest] = file
        return file

    def _take_small_files(self) -> Iterator[bytes]:
        """Take about as many waiting files as one reply can hold."""
        free_bytes = MAX_FILE_CHUNK_BYTES
        for _ in range(min(len(self._waiting), MAX_FILES_ASKED)):
            if free_bytes <= 0 or _comes_in_pieces(self._waiting[0]):
                return
            file = self._waiting.popleft()
            self._asked_whole[file.digest] = file
            free_bytes -= file.size_bytes or self._guess_bytes
            yield file.digest

    def on_reply(self, request: GetSetFiles, reply: SetFiles) -> list[FilePiece]:
        """Return what the caller must store, in order. Raise DecodeError if no honest peer would send this reply."""
        contents = _split(request, reply)
        if request.files[0] not in self._asked_whole:
            return self._on_piece(request, contents[0] if contents else None)
        asked = [self._asked_whole.pop(digest) for digest in request.files]
        self._waiting.extendleft(reversed(asked[len(contents) :]))
        if contents:
            self._guess_bytes = sum(size for size, _ in contents) // len(contents)
        pieces = []
        for file, (size_bytes, data) in zip(asked, contents, strict=False):
            if self._accepts(file.digest, size_bytes, expected=file.size_bytes):
                pieces += self._add(self._assemble(file.digest, size_bytes, 0), data)
        return pieces

    def _on_piece(self, request: GetSetFiles, content: tuple[int, bytes] | None) -> list[FilePiece]:
        file = self._assemblies.get(request.files[0])
        if file is None or request.start != file.received:  # an earlier piece was refused
            return []
        if content is None:
            file.asked = file.received
            return []
        size_bytes, data = content
        if not self._accepts(file.digest, size_bytes, expected=file.size_bytes):
            del self._assemblies[file.digest]
            return []
        if size_bytes <= file.received:  # an earlier peer sent more than the image has
            self._assemble(file.digest, size_bytes, 0)
            return []
        file.size_bytes = size_bytes
        return self._add(file, data)

    def _accepts(self, digest: bytes, size_bytes: int, *, expected: int) -> bool:
        """Return whether to accept a file with the size that the peer states.

        An unexpected size is not a protocol violation, because the author may have signed a wrong size.
        """
        if expected:
            is_accepted = size_bytes == expected
        else:
            is_accepted = 0 < size_bytes <= self._image_bytes_max
            self.has_oversized |= size_bytes > self._image_bytes_max
        if not is_accepted:
            self.lacking.add(digest)
        return is_accepted

    def _add(self, file: _Assembly, data: bytes) -> list[FilePiece]:
        file.buffer += data
        file.received += len(data)
        file.asked = max(file.asked, file.received)
        if file.received == file.size_bytes:
            del self._assemblies[file.digest]
        elif len(file.buffer) < BUFFER_BYTES:
            return []
        piece = file.take_buffer()
        if piece.is_whole and (got := sha256(piece.data)) != piece.digest:
            raise DecodeError(
                "SetFiles.data", expected=f"a file with hash {piece.digest.hex()}", got=got.hex()
            )
        return [piece]

    def take_unfinished(self) -> list[FilePiece]:
        """Return the bytes that are still in memory, so that a later download can continue after them."""
        return [file.take_buffer() for file in self._assemblies.values() if file.buffer]


def _comes_in_pieces(file: SoughtFile) -> bool:
    return file.received_bytes > 0 or file.size_bytes > MAX_FILE_CHUNK_BYTES


def _split(request: GetSetFiles, reply: SetFiles) -> list[tuple[int, bytes]]:
    """Return the stated size and the sent bytes of each file that the reply covers."""
    sizes = [int.from_bytes(size, "big") for size in reply.sizes]
    if len(sizes) > len(request.files):
        raise DecodeError("SetFiles.sizes", expected=f"at most {len(request.files)} sizes", got=len(sizes))
    contents, end = list[tuple[int, bytes]](), 0
    for size in sizes:
        length = size if contents else min(max(size - request.start, 0), MAX_FILE_CHUNK_BYTES)
        contents.append((size, reply.data[end : end + length]))
        end += length
    if end != len(reply.data):
        raise DecodeError("SetFiles.data", expected=f"{end} bytes", got=len(reply.data))
    return contents
