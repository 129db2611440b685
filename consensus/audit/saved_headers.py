"""The file in which a light client saves its most recent headers, so that it can resume later.

The file contains no signatures or proofs, so it must never be accepted from anyone else. Decoding checks hash
links and proof of work only to detect corruption.
"""

import itertools
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base.encoding import U64, as_array, as_bytes, as_uint, pack, split_fixed, unpack
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.block import HEADER_BYTES, Header
from facechain.consensus.proof_of_work import meets_target

MAGIC: Final = b"FCKEPT\x00\x00"
VERSION: Final = 1
"""Version of the saved headers format, a big-endian u16 after the magic bytes."""

VERSION_WITH_CHECKPOINT: Final = 2
"""The version that also names the checkpoint which the headers' chain is known to have."""

MAX_HEADERS: Final = 4_096
_MAX_BYTES: Final = MAX_HEADERS * HEADER_BYTES + 256
_PREFIX_BYTES: Final = len(MAGIC) + 2


@dataclass(frozen=True, slots=True, kw_only=True)
class SavedHeaders:
    """The most recent headers of a light client, saved so that it can resume."""

    network_id: bytes
    first_time_ms: int
    """Timestamp of block 1, from which difficulty is computed. If block 1 does not exist yet, that of block 0."""
    chainwork: int
    """The chain's cumulative proof of work at the point where the light client will resume validating.

    That point is one of the saved headers. Any earlier headers are saved only as context for validating later
    ones. Work is counted from the block at which the client first started.
    """
    headers: tuple[Header, ...]
    """Consecutive headers of the best chain, ending with the tip."""
    final: tuple[int, bytes] | None = None
    """Height and hash of the newest checkpoint on that chain, which may be older than these headers."""

    def encode(self) -> bytes:
        """Return the file contents: magic bytes, version and canonical MessagePack."""
        headers = b"".join(header.encode() for header in self.headers)
        work = self.chainwork.to_bytes(HASH_BYTES, "big")
        version = VERSION if self.final is None else VERSION_WITH_CHECKPOINT
        fields = [self.network_id, self.first_time_ms, work, headers, *(self.final or ())]
        return MAGIC + version.to_bytes(2, "big") + pack(fields)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a saved headers file. Raises DecodeError if it is malformed or the headers do not form a chain."""
        has_final = data[:_PREFIX_BYTES] == MAGIC + VERSION_WITH_CHECKPOINT.to_bytes(2, "big")
        if not has_final and data[:_PREFIX_BYTES] != MAGIC + VERSION.to_bytes(2, "big"):
            raise DecodeError(
                "saved block headers",
                expected=f"a file of version {VERSION} or {VERSION_WITH_CHECKPOINT}",
                got="other content",
            )
        fields = as_array(
            unpack(data[_PREFIX_BYTES:], max_bytes=_MAX_BYTES), "saved block headers", 6 if has_final else 4
        )
        packed = as_bytes(fields[3], "headers")
        parts = split_fixed(packed, "headers", size=HEADER_BYTES, max_items=MAX_HEADERS)
        headers = tuple(Header.decode(part) for part in parts)
        for parent, child in itertools.pairwise(headers):
            if child.previous != parent.hash or not meets_target(child.hash, child.bits):
                raise DecodeError(
                    "saved block headers", expected="headers that form a chain", got=child.height
                )
        if not headers:
            raise DecodeError("saved block headers", expected="at least one", got="none")
        final = None
        if has_final:
            final = as_uint(fields[4], "height", U64), as_bytes(fields[5], "block hash", size=HASH_BYTES)
        return cls(
            network_id=as_bytes(fields[0], "network id", size=HASH_BYTES),
            first_time_ms=as_uint(fields[1], "time of block 1", U64),
            chainwork=int.from_bytes(as_bytes(fields[2], "work", size=HASH_BYTES), "big"),
            headers=headers,
            final=final,
        )
