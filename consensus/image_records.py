"""Image records: the 70 bytes that the chain stores for each registered image.

A batch keeps its records in one packed byte string, so hundreds of thousands of images need no Python object
each. :class:`Records` extracts single records, Merkle leaves and inclusion proofs from it.

Source: ``docs/protocol.md``, section "Records".
"""

import struct
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.base.merkle import Tree, inclusion_proof, leaf_hash, root
from facechain.consensus.base.short_repr import short_repr

RECORD_BYTES = 70
NO_CLUSTER = 0xFFFF
"""Cluster number of an image that was not clustered."""

_LAYOUT = struct.Struct(">32s32sIH")


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """What the chain stores about one registered image: its two hashes, its generator index and its cluster."""

    pixel_hash: bytes
    """SHA-256 of the image's size and pixels; see :func:`facechain.media.pixels.pixel_hashing.pixel_hash`."""
    file_hash: bytes
    """SHA-256 of the registered file's bytes."""
    generator_index: int
    """Index (u32) that determines the image's latent vector, together with the batch seed."""
    cluster: int
    """The image's k-means cluster (u16), or :data:`NO_CLUSTER` if the batch was not clustered."""

    def encode(self) -> bytes:
        """Return the 70 bytes: pixel hash, file hash, index (u32), cluster (u16), big-endian."""
        return _LAYOUT.pack(self.pixel_hash, self.file_hash, self.generator_index, self.cluster)

    @classmethod
    def decode(cls, data: bytes) -> Record:
        """Decode a record. Any 70 bytes decode successfully.

        Raises:
            DecodeError: ``data`` is not 70 bytes long.
        """
        if len(data) != RECORD_BYTES:
            raise DecodeError("record", expected=f"{RECORD_BYTES} bytes", got=f"{len(data)} bytes")
        pixel, file, index, cluster = _LAYOUT.unpack(data)
        return cls(pixel_hash=pixel, file_hash=file, generator_index=index, cluster=cluster)


@short_repr("packed")
@dataclass(frozen=True, slots=True)
class Records:
    """The records of a batch's images, kept in one byte string (`packed`) with 70 bytes per image."""

    packed: bytes

    def __post_init__(self) -> None:
        """Raise DecodeError unless the length is a whole number of records."""
        if len(self.packed) % RECORD_BYTES:
            raise DecodeError(
                "records", expected=f"a multiple of {RECORD_BYTES} bytes", got=f"{len(self.packed)} bytes"
            )

    @classmethod
    def of(cls, records: Iterable[Record]) -> Records:
        """Pack individual records into one array."""
        return cls(b"".join(record.encode() for record in records))

    def __len__(self) -> int:
        return len(self.packed) // RECORD_BYTES

    def __getitem__(self, index: int) -> Record:
        """Return record ``index``; negative indices are not accepted."""
        return Record.decode(self.raw(index))

    def __iter__(self) -> Iterator[Record]:
        return (self[index] for index in range(len(self)))

    def pixel_hashes(self) -> Iterator[bytes]:
        """Yield the pixel hash of every record."""
        return (self.packed[start : start + HASH_BYTES] for start in range(0, len(self.packed), RECORD_BYTES))

    def raw(self, index: int) -> bytes:
        """Return the 70 bytes of record ``index``."""
        if not 0 <= index < len(self):
            raise IndexError(f"record index {index} is out of range for a batch of {len(self)}")
        return self.packed[index * RECORD_BYTES : (index + 1) * RECORD_BYTES]

    def file_hashes(self) -> list[bytes]:
        """Return the file hash of every record."""
        packed = self.packed
        return [packed[start : start + 32] for start in range(32, len(packed), RECORD_BYTES)]

    def leaf_hashes(self) -> list[bytes]:
        """Return the RFC 6962 leaf hash of every record."""
        packed = self.packed
        return [
            leaf_hash(packed[start : start + RECORD_BYTES]) for start in range(0, len(packed), RECORD_BYTES)
        ]

    def root(self) -> bytes:
        """Return the Merkle root over these image records, which is stored in their batch's signed header."""
        return root(self.leaf_hashes())

    def prove(self, index: int) -> tuple[bytes, ...]:
        """Return the RFC 6962 inclusion proof of record ``index``."""
        return inclusion_proof(self.leaf_hashes(), index)

    def tree(self) -> Tree:
        """Return the whole Merkle tree over the records. Use it to make many inclusion proofs quickly."""
        return Tree(self.leaf_hashes())
