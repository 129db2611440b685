"""The checkpoint chain: a short proof that a recent block is final, starting from the genesis alone.

The genesis names the first administrators. A quorum of them signs a checkpoint of a block, and that block's
state names the next set of administrators, who sign the next checkpoint, and so on. Each such step is a
*link*. A few links authenticate a recent block, and all its ancestors, without the headers in between.

The proof relies only on administrators' signatures. A quorum of former administrators could therefore sign a
different chain even after being revoked (a long-range attack). An auditor limits this risk by remembering the
newest link that it has verified (:class:`SeenLink`).

Source: ``docs/protocol.md``, section "Links".
"""

import itertools
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base.encoding import (
    U64,
    Value,
    as_array,
    as_bytes,
    as_list,
    as_uint,
    pack,
    split_fixed,
    unpack,
)
from facechain.consensus.base.errors import DecodeError, ProofError
from facechain.consensus.base.hashing import HASH_BYTES, sha256
from facechain.consensus.base.kv import Bucket
from facechain.consensus.block import SEALED_HEADER_BYTES, SealedHeader
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.params import Genesis
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.state import ADMINISTRATORS_KEY, read_administrators
from facechain.consensus.statement import SIGNATURE_BYTES, Statement
from facechain.consensus.validation import check_seal

from .state_proof import EntryProof, check_entry, check_sub_roots, read_sub_roots

MAX_LINKS: Final = 32
"""Maximum number of checkpoints (blocks that administrators signed as final) in one proof.

One checkpoint is enough if a quorum of the network's original administrators signed it.
"""

MAX_VOTES: Final = 64
MAX_KEYS: Final = 256
"""Maximum number of administrators that a checkpoint in a proof can list.

A network with more administrators cannot provide proofs that are based on checkpoints.
"""

MAX_LINK_BYTES: Final = 32_768
"""Size limit of one checkpoint in a proof, with its block header, votes and list of administrators.

The limit allows every field to have its maximum size.
"""

_MAX_VOTE_HEADER_BYTES: Final = 128

SEEN_MAGIC: Final = b"FCSEEN\x00\x00"
SEEN_VERSION: Final = 1
"""Format version of the file in which an auditor saves the newest checkpoint that it has verified.

It is written as a big-endian u16 after the magic bytes.
"""

MAX_SEEN_BYTES: Final = 16_384


@dataclass(frozen=True, slots=True, kw_only=True)
class AdministratorSet:
    """The set of administrators as of some block, and the quorum of them that must agree."""

    keys: frozenset[bytes]
    quorum: int | None = None
    """Number of administrators who must agree, or None if the quorum of the genesis still applies."""

    @classmethod
    def of(cls, genesis: Genesis) -> Self:
        """Return the initial administrators, as named in the genesis."""
        return cls(keys=frozenset(genesis.administrators))

    @classmethod
    def decode(cls, value: bytes) -> Self:
        """Decode the administrators' entry of the chain state. Raises DecodeError if it is malformed."""
        packed, quorum = read_administrators(value)
        keys = split_fixed(packed, "administrators", size=HASH_BYTES, max_items=MAX_KEYS)
        return cls(keys=frozenset(keys), quorum=quorum)

    def encode(self) -> bytes:
        """Return the administrators and quorum as they are encoded in the chain state."""
        return b"".join(sorted(self.keys)) + (b"" if self.quorum is None else bytes([self.quorum]))

    def needed(self, genesis: Genesis) -> int:
        """Return how many of these administrators must agree."""
        return self.quorum or genesis.params.quorum


@dataclass(frozen=True, slots=True, kw_only=True)
class CheckpointLink:
    """Proof that the administrators declared one block final, and of who the administrators were then.

    A series of these, the checkpoint chain, leads an auditor from the genesis to a recent block.
    """

    sealed: SealedHeader
    sub_roots: tuple[bytes, ...]
    """The six Merkle roots (of roles, block hashes and so on) that make up the checkpointed block's state root."""
    administrators: EntryProof
    """Merkle proof of who the administrators are in the ledger state after the checkpointed block."""
    votes: tuple[Statement, ...]
    """The signed votes with which administrators declared this block final, sorted by their keys."""

    def encode(self) -> bytes:
        """Encode this step of a checkpoint chain as canonical MessagePack.

        The payloads of the administrators' votes are omitted, since they can be rebuilt from the block's
        header.
        """
        votes = [[vote.header_bytes, vote.signature] for vote in self.votes]
        return pack([self.sealed.encode(), b"".join(self.sub_roots), self.administrators.values(), votes])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a checkpoint with its votes and its list of administrators. Raises DecodeError if it is malformed."""
        fields = as_array(unpack(data, max_bytes=MAX_LINK_BYTES), "link", 4)
        sealed = SealedHeader.decode(as_bytes(fields[0], "sealed header", size=SEALED_HEADER_BYTES))
        payload = Checkpoint(height=sealed.height, block_hash=sealed.hash).encode()
        return cls(
            sealed=sealed,
            sub_roots=read_sub_roots(fields[1]),
            administrators=EntryProof.of(fields[2]),
            votes=tuple(_vote(item, payload) for item in as_list(fields[3], "votes", max_items=MAX_VOTES)),
        )

    @property
    def administrators_after(self) -> frozenset[bytes]:
        """The administrators' public keys after the checkpointed block.

        They are unverified until `check` passes. Raises DecodeError if the list is malformed.
        """
        return self.board_after.keys

    @property
    def board_after(self) -> AdministratorSet:
        """The administrators after the checkpointed block, and how many of them must agree.

        Do not trust this value until the method `check` has passed. Raises DecodeError if it is malformed.
        """
        return AdministratorSet.decode(self.administrators.value or b"")

    def check(self, genesis: Genesis, known: frozenset[bytes], quorum: int | None = None) -> None:
        """Verify that enough trusted administrators declared this block final.

        ``known`` has the public keys of the trusted administrators. ``quorum`` is the number of votes needed,
        and defaults to the number set in the genesis. This also verifies the block's own list of
        administrators, which the caller can then trust for the next checkpoint.

        Raises:
            ProofError, RuleViolation, DecodeError: a vote, the block's signature or the proof of that list is
                invalid.
        """
        check_seal(self.sealed, genesis.network_id)
        self._check_votes(genesis, known, quorum)
        check_sub_roots(self.sealed.header.state_root, self.sub_roots, f"block {self.sealed.height}")
        check_entry(self.sub_roots, Bucket.ROLES, ADMINISTRATORS_KEY, self.administrators)

    def _check_votes(self, genesis: Genesis, known: frozenset[bytes], quorum: int | None) -> None:
        """Raise ProofError unless a quorum of the `known` administrators voted for this checkpoint.

        Every vote must be valid, even beyond the quorum, so that no byte of the proof can be altered
        unnoticed.
        """
        what = f"vote for block {self.sealed.height}"
        wanted = sha256(Checkpoint(height=self.sealed.height, block_hash=self.sealed.hash).encode())
        for vote in self.votes:
            if vote.kind is not Kind.CHECKPOINT or vote.header.payload_hash != wanted:
                raise ProofError(what, expected="a checkpoint of it", got="another statement")
            if vote.author not in known:
                raise ProofError(what, expected="one by an administrator known so far", got=vote.author.hex())
            if not vote.has_valid_signature(genesis.network_id):
                raise ProofError(what, expected=f"a signature by {vote.author.hex()}", got="another")
        if any(left.author >= right.author for left, right in itertools.pairwise(self.votes)):
            raise ProofError(what, expected="one of each administrator, ascending", got="another order")
        self.check_quorum(genesis, known, quorum)

    def check_quorum(self, genesis: Genesis, known: frozenset[bytes], quorum: int | None = None) -> None:
        """Raise ProofError unless enough of the ``known`` administrators voted for this checkpoint.

        ``quorum`` is the number of votes needed, and defaults to that of the genesis. Signatures are not
        checked.
        """
        count, needed = len(known & {vote.author for vote in self.votes}), quorum or genesis.params.quorum
        if count < needed:
            raise ProofError(
                f"votes for block {self.sealed.height}",
                expected=f"{needed} of the administrators known so far",
                got=count,
            )


def _vote(value: Value, payload: bytes) -> Statement:
    header, signature = as_array(value, "vote", 2)
    return Statement(
        as_bytes(header, "statement header", max_size=_MAX_VOTE_HEADER_BYTES),
        as_bytes(signature, "signature", size=SIGNATURE_BYTES),
        payload,
    )


def check_links(genesis: Genesis, links: Sequence[CheckpointLink]) -> frozenset[bytes]:
    """Verify a series of checkpoints, each signed by the administrators that the previous one lists.

    The first must be signed by the administrators in the genesis. Return the public keys of the
    administrators that the last checkpoint lists.

    Raises:
        ProofError, RuleViolation, DecodeError: a checkpoint is invalid, or not higher than the previous one.
    """
    known, height = AdministratorSet.of(genesis), 0
    for link in links:
        if link.sealed.height <= height:
            raise ProofError("link", expected=f"a block above {height}", got=link.sealed.height)
        link.check(genesis, known.keys, known.quorum)
        known, height = link.board_after, link.sealed.height
    return known.keys


class MissingLinks(ProofError):
    """A proof's checkpoints are valid, but were not signed by the administrators that the auditor knows.

    This happens when an honest proof skips a change of administrators. It also happens when former
    administrators forge a proof, and the two cases look the same. The proof is therefore not reported as
    false, but its checkpoints are not trusted.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class SeenLink:
    """The newest checkpoint of a network that an auditor has verified, stored to check later proofs against."""

    network_id: bytes
    height: int
    block_hash: bytes
    time_ms: int
    """Timestamp of the checkpointed block."""
    administrators: frozenset[bytes]
    """Public keys of the administrators as of the checkpointed block."""
    quorum: int | None = None
    """Number of administrators who must agree, or None if the quorum of the genesis still applies."""

    @classmethod
    def of(cls, genesis: Genesis, link: CheckpointLink) -> Self:
        """Return what an auditor stores about a verified checkpoint. :func:`check_links` must have accepted `link`."""
        after = link.board_after
        return cls(
            network_id=genesis.network_id,
            height=link.sealed.height,
            block_hash=link.sealed.hash,
            time_ms=link.sealed.header.time_ms,
            administrators=after.keys,
            quorum=after.quorum,
        )

    @property
    def board(self) -> AdministratorSet:
        """The administrators as of the checkpointed block, with their quorum."""
        return AdministratorSet(keys=self.administrators, quorum=self.quorum)

    def accept(self, genesis: Genesis, links: Sequence[CheckpointLink]) -> Self:
        """Return the checkpoint that the auditor should save after reading a proof.

        `self` is the checkpoint that it saved earlier. The result is the proof's newest trustworthy
        checkpoint, or `self` if the proof has no newer one. `links` are the proof's checkpoints, which
        :func:`check_links` must already have accepted.

        Raises:
            ProofError: the proof is for another network, or has a different block at the saved checkpoint's
                height.
            MissingLinks: the proof has newer checkpoints, but their votes cannot be traced back to the
                administrators of the saved checkpoint.
        """
        if genesis.network_id != self.network_id:
            raise ProofError("network", expected=self.network_id.hex(), got=genesis.network_id.hex())
        newest, lacking = self, None
        for link in links:
            if link.sealed.height == self.height and link.sealed.hash != self.block_hash:
                raise ProofError(
                    f"block {self.height}, seen before",
                    expected=self.block_hash.hex(),
                    got=link.sealed.hash.hex(),
                )
            if link.sealed.height > self.height:
                try:
                    link.check_quorum(genesis, newest.administrators, newest.quorum)
                except ProofError as error:
                    lacking = error  # a later link may still have their votes
                else:
                    newest, lacking = self.of(genesis, link), None
        if lacking is not None:
            raise MissingLinks(lacking.what, expected=lacking.expected, got=lacking.got)
        return newest

    def encode(self) -> bytes:
        """Encode this checkpoint for the auditor to save in a file: magic bytes, version and canonical MessagePack."""
        values = [self.network_id, self.height, self.block_hash, self.time_ms, self.board.encode()]
        return SEEN_MAGIC + SEEN_VERSION.to_bytes(2, "big") + pack(values)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Decode a stored checkpoint. Raises DecodeError if the file is malformed or of another version."""
        start = len(SEEN_MAGIC) + 2
        if not data.startswith(SEEN_MAGIC) or len(data) < start:
            raise DecodeError("link file", expected="a facechain link file", got="other content")
        version = int.from_bytes(data[len(SEEN_MAGIC) : start], "big")
        if version != SEEN_VERSION:
            raise DecodeError("link file version", expected=SEEN_VERSION, got=version)
        fields = as_array(unpack(data[start:], max_bytes=MAX_SEEN_BYTES), "link file", 5)
        board = AdministratorSet.decode(as_bytes(fields[4], "administrators"))
        seen = cls(
            network_id=as_bytes(fields[0], "network id", size=HASH_BYTES),
            height=as_uint(fields[1], "height", U64),
            block_hash=as_bytes(fields[2], "block hash", size=HASH_BYTES),
            time_ms=as_uint(fields[3], "time", U64),
            administrators=board.keys,
            quorum=board.quorum,
        )
        if board.encode() != fields[4]:
            raise DecodeError(
                "administrators", expected="strictly ascending order", got="unordered or repeated keys"
            )
        return seen
