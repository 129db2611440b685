"""Encodes the proof files of many images as one response, in which the bytes that they share are sent only once.

About nine tenths of a proof file are the same for all images of a batch. The response is a MessagePack array with
one entry for each image: nil, or the array of its proof files. A file is either a byte string, or an array of pieces.
A piece is a byte string, or the number of an earlier one that it repeats, counted from 0 among all pieces that are
byte strings.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from facechain.consensus.base.encoding import Value, as_bytes, as_list, pack, unpack
from facechain.consensus.base.errors import DecodeError

PROOFS_MAX: Final = 16
"""Most proof files for one image. An audit never examines more registrations than this."""

PIECES_MAX: Final = 4
"""Most pieces in one proof file."""


def encode_proof_lists(entries: Iterable[Iterable[Sequence[bytes]] | None]) -> bytes:
    """Encode the proof files of each image. Each file is given as its pieces."""
    numbers: dict[bytes, int] = {}

    def once(piece: bytes) -> bytes | int:
        if piece in numbers:
            return numbers[piece]
        numbers[piece] = len(numbers)
        return piece

    return pack(
        [None if files is None else [list(map(once, pieces)) for pieces in files] for files in entries]
    )


def decode_proof_lists(data: bytes, *, images: int, max_bytes: int) -> tuple[tuple[bytes, ...] | None, ...]:
    """Return the whole proof files of up to `images` images.

    Raises:
        DecodeError: the data is malformed, or it or the files together have more than `max_bytes` bytes.
    """
    earlier: list[bytes] = []
    size_bytes = 0

    def whole(file: Value) -> bytes:
        nonlocal size_bytes
        if isinstance(file, bytes):
            return file
        pieces = []
        for piece in as_list(file, "proof", max_items=PIECES_MAX):
            if isinstance(piece, int) and piece < len(earlier):
                pieces.append(earlier[piece])
            else:
                earlier.append(as_bytes(piece, "piece of a proof"))
                pieces.append(earlier[-1])
        size_bytes += sum(map(len, pieces))
        if size_bytes > max_bytes:
            raise DecodeError("proofs", expected=f"at most {max_bytes} bytes", got="more")
        return b"".join(pieces)

    value = unpack(data, max_bytes=max_bytes, max_items=images * PROOFS_MAX)
    return tuple(
        None if files is None else tuple(map(whole, as_list(files, "proofs", max_items=PROOFS_MAX)))
        for files in as_list(value, "evidence", max_items=images)
    )
