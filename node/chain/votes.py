"""What administrators vouch for, whichever chain it is on.

Owns the newest votes of each administrator, from blocks and from peers, and the highest block that a quorum of them
names. What follows for the node is `calling`'s. Changed only by the thread that owns the header tree, while it holds
the chain.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Iterable
from itertools import islice
from typing import Final

from ...consensus.base.errors import ConsensusError
from ...consensus.kinds import Kind
from ...consensus.payloads import Checkpoint
from ...consensus.state import StateView
from ...consensus.statement import Statement
from ...consensus.validation import check_payload_hash
from ..blocks.index import ChainReader
from ..blocks.vouched import votes_above, vouched_blocks
from ..store.errors import StoreError

VOTES_EACH: Final = 16
"""Of one administrator; those for the highest blocks stay."""

BLOCKS_SEARCHED_MAX: Final = 1024
"""Above a block, for the votes for it."""

BlockPlace = tuple[int, bytes]
"""Height and hash."""

_log = logging.getLogger(__name__)


def votes_among(statements: Iterable[Statement]) -> list[Statement]:
    """Return the checkpoints among statements."""
    return [item for item in statements if item.kind is Kind.CHECKPOINT]


class Votes:
    """The newest checkpoint votes of each administrator, and the highest block with a quorum."""

    def __init__(self, quorum: int, network_id: bytes) -> None:
        """Begin with none."""
        self._first_quorum = self._quorum = quorum
        self._network_id = network_id
        self._administrators: frozenset[bytes] = frozenset()
        self._votes: dict[bytes, dict[BlockPlace, Statement]] = {}
        """By author."""
        self._by_leaf: dict[bytes, Statement] = {}
        """The same; peers ask for many leaves, few of which are votes."""
        self.final: BlockPlace | None = None
        """The highest block that a quorum of the present administrators was seen to vouch for."""

    def load(self, chain: ChainReader, state: StateView) -> None:
        """Begin with the votes in blocks: for the checkpoint in force, and above it for those that lack a quorum.

        Whoever was parted from this node may know none of them, and the vote that completes one may come yet.
        """
        found: list[Statement] = []
        self._quorum = state.quorum() or self._quorum
        try:
            checkpoint = state.checkpoint()
            lowest = 0 if checkpoint is None else checkpoint[0] + 1
            places = {
                (height, block_hash): len(voters)
                for height, block_hash, voters in vouched_blocks(chain, newest=VOTES_EACH)
                if height >= lowest
            }
            if checkpoint is not None:
                places[checkpoint] = self._needed(state.administrators())
            for place, count in places.items():
                found += _votes_for(chain, place, count)
        except (StoreError, ConsensusError) as error:  # others can tell; this node works without them
            _log.warning("the votes in blocks are not all read: %s", error)
        self.on_connected(found, state.administrators(), state.quorum())

    def on_connected(
        self, votes: Iterable[Statement], administrators: Iterable[bytes], quorum: int | None = None
    ) -> None:
        """Take the votes in blocks that were connected, and the administrators after them with a changed quorum."""
        standing, needed = frozenset(administrators), quorum or self._first_quorum
        if needed != self._quorum:
            self._quorum = needed
            self._count()
        if standing != self._administrators:
            # What others said who have no say any more must not hide what these say.
            self._administrators, self.final = standing, None
            self._votes = {author: kept for author, kept in self._votes.items() if author in standing}
            self._count()
        self.add(votes)

    def select(self, statements: Iterable[Statement]) -> list[Statement]:
        """Return the votes that are new here and that an administrator signed. Changes nothing."""
        return [item for item in votes_among(statements) if self._is_news(item) and self._is_signed(item)]

    def _is_news(self, vote: Statement) -> bool:
        """Tell whether a vote would be kept; an old one costs no check of its signature."""
        place = _place(vote)
        if place is None or vote.author not in self._administrators:
            return False
        kept = self._votes.get(vote.author, {})
        return place not in kept and (len(kept) < VOTES_EACH or place > min(kept))

    def _is_signed(self, vote: Statement) -> bool:
        try:
            check_payload_hash(vote)
        except ConsensusError:
            return False
        return vote.has_valid_signature(self._network_id)

    def add(self, votes: Iterable[Statement]) -> None:
        """Keep votes that were checked, and count anew if there are any."""
        places = [(vote, place) for vote in votes if (place := _place(vote)) is not None]
        for vote, place in places:
            if vote.author in self._administrators:
                kept = self._votes.setdefault(vote.author, {})
                kept.setdefault(place, vote)
                if len(kept) > VOTES_EACH:
                    del kept[min(kept)]
        if places:
            self._count()

    def _needed(self, administrators: Iterable[bytes]) -> int:
        """Return a quorum that is also a majority, so that no two chains can have one."""
        return max(self._quorum, len(tuple(administrators)) // 2 + 1)

    def _count(self) -> None:
        self._by_leaf = {vote.leaf: vote for kept in self._votes.values() for vote in kept.values()}
        voters = Counter(place for kept in self._votes.values() for place in kept)
        needed = self._needed(self._administrators)
        vouched = [place for place, count in voters.items() if count >= needed]
        self.final = max((*vouched, *(() if self.final is None else (self.final,))), default=None)

    def get(self, leaf: bytes) -> Statement | None:
        """Return a vote by leaf."""
        return self._by_leaf.get(leaf)

    def told(self) -> tuple[bytes, ...]:
        """Return the leaves of the votes for the final block: what peers are offered."""
        if self.final is None:
            return ()
        return tuple(kept[self.final].leaf for kept in self._votes.values() if self.final in kept)


def _votes_for(chain: ChainReader, place: BlockPlace, count: int) -> list[Statement]:
    """Return at least `count` votes for a block, as far as they lie near above it."""
    found: list[Statement] = []
    for votes in islice(votes_above(chain, *place), BLOCKS_SEARCHED_MAX):
        found += votes
        if len(found) >= count:
            break
    return found


def _place(vote: Statement) -> BlockPlace | None:
    """Return the block that a statement vouches for, if it does."""
    try:
        payload = vote.decode_payload()
    except ConsensusError:
        return None
    return (payload.height, payload.block_hash) if isinstance(payload, Checkpoint) else None
