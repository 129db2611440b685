"""Files that prove that pixels are not registered on a chain up to a block.

Owns the file's form. Like the proof of a registration, it comes from anybody; :mod:`.judged_absence` checks it.

Source: ``docs/proof-files.md``, section "Proof of absence".
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, Self

from ..base.encoding import as_array, as_bytes, as_list, pack, unpack
from ..base.errors import DecodeError
from ..base.hashing import HASH_BYTES
from ..block import SEALED_HEADER_BYTES, SealedHeader
from ..params import MAX_GENESIS_BYTES
from .absence import MAX_RUNS, AbsenceProof
from .checkpoint_chain import MAX_LINK_BYTES, MAX_LINKS, Link
from .state_proof import EntryProof, read_path, read_sub_roots

MAGIC: Final = b"FCABSENT"
VERSION: Final = 1
"""Version of the file format, u16 big-endian after the magic bytes."""

MAX_FILE_BYTES: Final = 24 * 2**20
"""All parts at their own limits stay below this."""

_PREFIX: Final = MAGIC + VERSION.to_bytes(2, "big")


@dataclass(frozen=True, slots=True, kw_only=True)
class AbsenceFile:
    """A proof of absence, and what leads from the genesis to the block that it speaks of."""

    genesis: bytes
    """Encoded genesis, signatures included."""
    anchor: SealedHeader
    """The block up to which nothing has these pixels."""
    sub_roots: tuple[bytes, ...]
    """The parts of the anchor's state root."""
    genesis_path: tuple[bytes, ...]
    """Path of block 0 under the anchor's history."""
    anchor_role: EntryProof
    """Role ``producer`` of the key that sealed the anchor."""
    pixel_hash: bytes
    proof: AbsenceProof
    links: tuple[Link, ...] = ()
    """From the genesis to the anchor, which is the last one's block; empty when nothing leads there."""

    def encode(self) -> bytes:
        """Return the file: magic, version, canonical MessagePack."""
        values = [
            self.genesis,
            self.anchor.encode(),
            b"".join(self.sub_roots),
            b"".join(self.genesis_path),
            self.anchor_role.values(),
            self.pixel_hash,
            self.proof.values(),
            [link.encode() for link in self.links],
        ]
        return _PREFIX + pack(values)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Read what `encode` wrote; raises DecodeError."""
        what = "proof of absence"
        if not data.startswith(MAGIC):
            raise DecodeError(what, expected="a facechain proof of absence", got="other content")
        if not data.startswith(_PREFIX):
            version = int.from_bytes(data[len(MAGIC) : len(_PREFIX)], "big")
            raise DecodeError(f"version of the {what}", expected=VERSION, got=version)
        fields = as_array(unpack(data[len(_PREFIX) :], max_bytes=MAX_FILE_BYTES, max_items=MAX_RUNS), what, 8)
        return cls(
            genesis=as_bytes(fields[0], "genesis", max_size=MAX_GENESIS_BYTES),
            anchor=SealedHeader.decode(as_bytes(fields[1], "anchor", size=SEALED_HEADER_BYTES)),
            sub_roots=read_sub_roots(fields[2]),
            genesis_path=read_path(fields[3], "genesis path"),
            anchor_role=EntryProof.of(fields[4]),
            pixel_hash=as_bytes(fields[5], "pixel hash", size=HASH_BYTES),
            proof=AbsenceProof.of(fields[6]),
            links=tuple(
                Link.decode(as_bytes(item, "link", max_size=MAX_LINK_BYTES))
                for item in as_list(fields[7], "links", max_items=MAX_LINKS)
            ),
        )


def is_absence_file(data: bytes) -> bool:
    """Tell whether a file says that it is a proof of absence."""
    return data.startswith(MAGIC)
