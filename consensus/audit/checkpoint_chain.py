"""Links: blocks that a quorum of administrators vouched for, from the genesis to today.

Owns the walk along them. Whoever knows the genesis knows the first administrators. A quorum of them signs a
checkpoint of a block; that block's state names the administrators after it; a quorum of those signs the next one. So
a few links lead to a recent block without any header between them, and all below that block stands or falls with it.

What they rest on is the administrators' word alone: a quorum of keys that once governed together can sign another
chain, also when they were revoked since. :class:`SeenLink`, what an auditor remembers, narrows that.

Source: ``docs/protocol.md``, section "Links".
"""

from __future__ import annotations

import itertools
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, Self

from ..base.encoding import U64, Value, as_array, as_bytes, as_list, as_uint, pack, split_fixed, unpack
from ..base.errors import DecodeError, ProofError
from ..base.hashing import HASH_BYTES, sha256
from ..base.kv import Bucket
from ..block import SEALED_HEADER_BYTES, SealedHeader
from ..kinds import Kind
from ..params import Genesis
from ..payloads import Checkpoint
from ..state import ADMINISTRATORS_KEY, read_administrators
from ..statement import SIGNATURE_BYTES, Statement
from ..validation import check_seal
from .state_proof import EntryProof, check_entry, check_sub_roots, read_sub_roots

MAX_LINKS: Final = 32
"""Links of one proof. One is enough while a quorum of the genesis' administrators still signs."""

MAX_VOTES: Final = 64
MAX_KEYS: Final = 256
"""Administrators that a link may name; a chain with more of them has no links."""

MAX_LINK_BYTES: Final = 32_768
"""All parts at their own limits stay below this."""

_MAX_VOTE_HEADER_BYTES: Final = 128

SEEN_MAGIC: Final = b"FCSEEN\x00\x00"
SEEN_VERSION: Final = 1
"""Version of the file that keeps a :class:`SeenLink`, u16 big-endian after the magic bytes."""

MAX_SEEN_BYTES: Final = 16_384


@dataclass(frozen=True, slots=True, kw_only=True)
class Board:
    """The administrators after a block, and how many of them decide."""

    keys: frozenset[bytes]
    quorum: int | None = None
    """None while it is that of the genesis."""

    @classmethod
    def of(cls, genesis: Genesis) -> Self:
        """Return the first one."""
        return cls(keys=frozenset(genesis.administrators))

    @classmethod
    def decode(cls, value: bytes) -> Self:
        """Read the state's entry; raises DecodeError."""
        packed, quorum = read_administrators(value)
        keys = split_fixed(packed, "administrators", size=HASH_BYTES, max_items=MAX_KEYS)
        return cls(keys=frozenset(keys), quorum=quorum)

    def encode(self) -> bytes:
        """Return the state's entry."""
        return b"".join(sorted(self.keys)) + (b"" if self.quorum is None else bytes([self.quorum]))

    def needed(self, genesis: Genesis) -> int:
        """Return how many of them decide."""
        return self.quorum or genesis.params.quorum


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """A block, who vouched for it, and who are the administrators after it."""

    sealed: SealedHeader
    sub_roots: tuple[bytes, ...]
    """The parts of the block's state root."""
    administrators: EntryProof
    """The state's list of administrators after the block."""
    votes: tuple[Statement, ...]
    """Checkpoint statements that name the block, ascending by author."""

    def encode(self) -> bytes:
        """Return canonical MessagePack. Payloads are left out, since they follow from the block."""
        votes = [[vote.header_bytes, vote.signature] for vote in self.votes]
        return pack([self.sealed.encode(), b"".join(self.sub_roots), self.administrators.values(), votes])

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Read what `encode` wrote; raises DecodeError."""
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
        """The keys that the entry lists, checked or not; raises DecodeError."""
        return self.board_after.keys

    @property
    def board_after(self) -> Board:
        """What the entry says, checked or not; raises DecodeError."""
        return Board.decode(self.administrators.value or b"")

    def check(self, genesis: Genesis, known: frozenset[bytes], quorum: int | None = None) -> None:
        """Check that a quorum of the administrators known so far vouches for the block, and who follow them.

        ``quorum`` is how many of them decide: as in the genesis unless it was changed.

        Raises:
            ProofError, RuleViolation, DecodeError: a vote, the seal or the state's entry does not hold.
        """
        check_seal(self.sealed, genesis.network_id)
        self._check_votes(genesis, known, quorum)
        check_sub_roots(self.sealed.header.state_root, self.sub_roots, f"block {self.sealed.height}")
        check_entry(self.sub_roots, Bucket.ROLES, ADMINISTRATORS_KEY, self.administrators)

    def _check_votes(self, genesis: Genesis, known: frozenset[bytes], quorum: int | None) -> None:
        """Every vote must count, so that nothing in a link can be changed unnoticed."""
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
        """Check that enough of some administrators are among those who voted; raises ProofError."""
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


def check_links(genesis: Genesis, links: Sequence[Link]) -> frozenset[bytes]:
    """Walk from the genesis along the links; return the administrators after the last one.

    Raises:
        ProofError, RuleViolation, DecodeError: a link does not hold, or is not above the one before it.
    """
    known, height = Board.of(genesis), 0
    for link in links:
        if link.sealed.height <= height:
            raise ProofError("link", expected=f"a block above {height}", got=link.sealed.height)
        link.check(genesis, known.keys, known.quorum)
        known, height = link.board_after, link.sealed.height
    return known.keys


class MissingLinks(ProofError):
    """Links are valid from the genesis, but do not show that the administrators remembered since agree.

    An honest proof that skips a change of administrators looks the same as one forged by retired administrators. Such
    links contradict nothing, and vouch for nothing.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class SeenLink:
    """The newest link of a network that somebody verified, to be remembered for the next time."""

    network_id: bytes
    height: int
    block_hash: bytes
    time_ms: int
    """The block's time."""
    administrators: frozenset[bytes]
    """Those after the block."""
    quorum: int | None = None
    """How many of them decide; None while it is as in the genesis."""

    @classmethod
    def of(cls, genesis: Genesis, link: Link) -> Self:
        """Remember a link that :func:`check_links` has accepted."""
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
    def board(self) -> Board:
        """The administrators after the block, and how many of them decide."""
        return Board(keys=self.administrators, quorum=self.quorum)

    def accept(self, genesis: Genesis, links: Sequence[Link]) -> Self:
        """Return what to remember after seeing more links that :func:`check_links` has accepted.

        Raises:
            ProofError: they contradict this one: they are of another network, or have another block at its height.
            MissingLinks: they end above it, and no quorums lead from the administrators after this one to their end.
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

    def age_ms(self, now_ms: int) -> int:
        """Return how long ago the block was made, 0 when its time is ahead of the clock."""
        return max(0, now_ms - self.time_ms)

    def encode(self) -> bytes:
        """Return the content of a file: magic, version, canonical MessagePack."""
        values = [self.network_id, self.height, self.block_hash, self.time_ms, self.board.encode()]
        return SEEN_MAGIC + SEEN_VERSION.to_bytes(2, "big") + pack(values)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        """Read what `encode` wrote; raises DecodeError."""
        start = len(SEEN_MAGIC) + 2
        if not data.startswith(SEEN_MAGIC) or len(data) < start:
            raise DecodeError("link file", expected="a facechain link file", got="other content")
        version = int.from_bytes(data[len(SEEN_MAGIC) : start], "big")
        if version != SEEN_VERSION:
            raise DecodeError("link file version", expected=SEEN_VERSION, got=version)
        fields = as_array(unpack(data[start:], max_bytes=MAX_SEEN_BYTES), "link file", 5)
        board = Board.decode(as_bytes(fields[4], "administrators"))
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
