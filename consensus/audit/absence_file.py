"""The format of the file which proves that an image's pixels are not registered, up to a certain block.

Such a file may come from anyone and is untrusted until :mod:`.verify_absence` has checked it.

Source: ``docs/formats.md``, section "Proof of absence".
"""

from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base.encoding import as_array, as_bytes, as_list, pack, unpack
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.block import SEALED_HEADER_BYTES, SealedHeader
from facechain.consensus.params import MAX_GENESIS_BYTES

from .absence import MAX_RUNS, AbsenceProof
from .checkpoint_chain import MAX_LINK_BYTES, MAX_LINKS, CheckpointLink
from .state_proof import EntryProof, read_path, read_sub_roots

MAGIC: Final = b"FCABSENT"
VERSION: Final = 1
"""Version of the file format, u16 big-endian after the magic bytes."""

MAX_FILE_BYTES: Final = 24 * 2**20
"""Size limit of a file that proves an image is not registered. The largest valid proof fits within it."""

_PREFIX: Final = MAGIC + VERSION.to_bytes(2, "big")


@dataclass(frozen=True, slots=True, kw_only=True)
class AbsenceFile:
    """The contents of a file which proves that an image was not registered up to a certain block.

    The file also has the evidence that this block descends from the network's genesis.
    """

    genesis: bytes
    """The encoded genesis, which defines the network, including its administrators' signatures."""
    anchor: SealedHeader
    """Header of the block up to which the pixel hash is not registered."""
    sub_roots: tuple[bytes, ...]
    """The six Merkle roots (of roles, block hashes and so on) that are hashed into a block's state root.

    They belong to the block up to which this file proves that the image is not registered.
    """
    genesis_path: tuple[bytes, ...]
    """Merkle proof that the block `anchor` descends from block 0.

    `anchor` is the block as of which the file proves that the image is not registered.
    """
    anchor_role: EntryProof
    """Proof that the key that signed the newest block in this file (`anchor`) was allowed to mine blocks."""
    pixel_hash: bytes
    proof: AbsenceProof
    links: tuple[CheckpointLink, ...] = ()
    """Checkpoints signed by administrators, which show that the block `anchor` is final.

    They lead from the genesis to that block. Empty if the administrators have not signed that block.
    """

    def encode(self) -> bytes:
        """Return the contents of the proof-of-absence file: magic bytes, format version and canonical MessagePack."""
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
        """Decode a proof-of-absence file. Raises DecodeError if it is malformed or of an unknown version."""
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
                CheckpointLink.decode(as_bytes(item, "link", max_size=MAX_LINK_BYTES))
                for item in as_list(fields[7], "links", max_items=MAX_LINKS)
            ),
        )


def is_absence_file(data: bytes) -> bool:
    """Return whether the data starts with the magic bytes of a proof-of-absence file."""
    return data.startswith(MAGIC)
