"""Counts administrators' checkpoint votes on all branches, and finds the highest block with a quorum.

Votes come from blocks and from peers. `reorg_to_checkpoint` decides whether the node must then switch branch. Only the
thread that changes the header tree may change the votes, while it holds the chain's write lock.
"""

import logging
from collections import Counter
from collections.abc import Iterable
from itertools import islice
from typing import Final

from facechain.consensus.base.encoding import as_bytes, as_list, pack, unpack
from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.state import StateView
from facechain.consensus.statement import Statement
from facechain.consensus.validation import check_payload_hash
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.checkpoint_votes import voted_blocks, votes_above
from facechain.node.store.errors import StoreError
from facechain.node.store.meta_keys import CHECKPOINT_VOTES_KEY
from facechain.node.store.schema import Table

VOTES_EACH: Final = 16
"""Maximum number of checkpoint votes that the node remembers for each administrator.

If there are more, the votes for the lowest blocks are forgotten, except for the final one, which peers may need.
"""

BLOCKS_SEARCHED_MAX: Final = 1024
"""Maximum number of blocks that the node reads at start-up to find the votes for one checkpoint."""

BlockPlace = tuple[int, bytes]
"""The height and hash of a block."""

_log = logging.getLogger(__name__)


def votes_among(statements: Iterable[Statement]) -> list[Statement]:
    """Return the statements that are checkpoint votes."""
    return [item for item in statements if item.kind is Kind.CHECKPOINT]


class CheckpointVotes:
    """The newest checkpoint votes of each administrator, and the highest block with a quorum."""

    def __init__(self, quorum: int, network_id: bytes) -> None:
        self._first_quorum = self._quorum = quorum
        self._network_id = network_id
        self._administrators: frozenset[bytes] = frozenset()
        self._votes: dict[bytes, dict[BlockPlace, Statement]] = {}
        """Maps each administrator's public key to that administrator's votes, keyed by the block that was voted for."""
        self._by_leaf: dict[bytes, Statement] = {}
        """All known checkpoint votes, keyed by their Merkle leaf hash, which is how peers request a statement."""
        self.final: BlockPlace | None = None
        """The highest block for which a quorum of the current administrators is known to have voted."""
        self._accepted: dict[bytes, Statement] = {}
        """The votes for this node's own final block, by leaf hash.

        They prove to a peer on another branch that the two branches conflict.
        """

    def load(self, chain: ChainReader, state: StateView) -> None:
        """Reload the checkpoint votes that still matter from the stored blocks, at start-up.

        These are the votes for the current checkpoint, and those for higher blocks that have too few votes so
        far. Peers that were cut off from this node may need them, and a later vote may complete a quorum.
        """
        collected: list[Statement] = []
        self._quorum = state.quorum() or self._quorum
        try:
            checkpoint = state.checkpoint()
            lowest = 0 if checkpoint is None else checkpoint[0] + 1
            places = {
                (height, block_hash): len(voters)
                for height, block_hash, voters in voted_blocks(chain, newest=VOTES_EACH)
                if height >= lowest
            }
            if checkpoint is not None:
                places[checkpoint] = self._needed(state.administrators())
            for place, count in places.items():
                collected += _votes_for(chain, place, count)
            if kept := chain.reader.get(Table.META, CHECKPOINT_VOTES_KEY):
                collected += filter(self._is_signed, _decode_votes(kept))
        except (StoreError, ConsensusError) as error:
            # Peers can supply the votes, and the node works without them.
            _log.warning("could not read all checkpoint votes from stored blocks: %s", error)
        self.on_connected(collected, state.administrators(), state.quorum())

    def on_accepted(self, place: BlockPlace, mined: Iterable[Statement] = ()) -> None:
        """Keep the votes for this node's final block.

        Later votes for higher blocks on other branches never evict them.
        """
        payload = Checkpoint(height=place[0], block_hash=place[1]).encode()
        votes = (*self._accepted.values(), *mined, *self.known())
        by_author = {vote.author: vote for vote in votes if vote.payload == payload}
        self._accepted = {vote.leaf: vote for vote in by_author.values()}

    def is_authentic(self, vote: Statement) -> bool:
        """Return whether a statement is a vote with the valid signature of a current administrator."""
        return vote.author in self._administrators and _place(vote) is not None and self._is_signed(vote)

    def with_quorum(self, more: Iterable[Statement], quorum: int | None = None) -> frozenset[BlockPlace]:
        """Return the blocks on any branch that have a quorum, counting the known votes and those in `more`.

        `quorum` defaults to the current quorum, and applies even if it is not a majority. The caller must
        have verified the signatures.
        """
        cast = {(_place(vote), vote.author) for vote in (*self.known(), *more)}
        voters = Counter(place for place, author in cast if place and author in self._administrators)
        return frozenset(place for place, count in voters.items() if count >= (quorum or self._quorum))

    def on_connected(
        self, votes: Iterable[Statement], administrators: Iterable[bytes], quorum: int | None = None
    ) -> None:
        """Count the checkpoint votes in newly connected blocks.

        `administrators` and `quorum` (how many of them must agree) are the values at the new tip. They
        replace the previous ones.
        """
        current, needed = frozenset(administrators), quorum or self._first_quorum
        if needed != self._quorum:
            self._quorum = needed
            self._count()
        if current != self._administrators:
            # Votes of former administrators must not outrank those of the current ones.
            self._administrators, self.final = current, None
            self._votes = {author: kept for author, kept in self._votes.items() if author in current}
            self._count()
        self.add(votes)

    def select(self, statements: Iterable[Statement]) -> list[Statement]:
        """Return the votes that are new and validly signed by an administrator, without adding them."""
        return [item for item in votes_among(statements) if self._is_new(item) and self._is_signed(item)]

    def _is_new(self, vote: Statement) -> bool:
        """Return whether a checkpoint vote is by an administrator, not yet known and recent enough to be kept.

        This is checked before the signature, because it is cheaper.
        """
        place = _place(vote)
        if place is None or vote.author not in self._administrators:
            return False
        kept = self._votes.get(vote.author, {})
        return place not in kept and (len(kept) < VOTES_EACH or place > min(kept.keys() - {self.final}))

    def _is_signed(self, vote: Statement) -> bool:
        try:
            check_payload_hash(vote)
        except ConsensusError:
            return False
        return vote.has_valid_signature(self._network_id)

    def add(self, votes: Iterable[Statement]) -> None:
        """Count administrators' votes to make a block final. The caller has verified their signatures.

        If a higher block now has enough votes, the attribute `final` is set to it.
        """
        places = [(vote, place) for vote in votes if (place := _place(vote)) is not None]
        for vote, place in places:
            if vote.author in self._administrators:
                kept = self._votes.setdefault(vote.author, {})
                kept.setdefault(place, vote)
                if len(kept) > VOTES_EACH:
                    del kept[min(kept.keys() - {self.final})]
        if places:
            self._count()

    def _needed(self, administrators: Iterable[bytes]) -> int:
        """Return how many administrators must vote for a block to make it a checkpoint.

        That is the network's quorum, but at least a majority, so that two branches cannot both win.
        """
        return max(self._quorum, len(tuple(administrators)) // 2 + 1)

    def _count(self) -> None:
        self._by_leaf = {vote.leaf: vote for kept in self._votes.values() for vote in kept.values()}
        voters = Counter(place for kept in self._votes.values() for place in kept)
        needed = self._needed(self._administrators)
        with_quorum = [place for place, count in voters.items() if count >= needed]
        self.final = max((*with_quorum, *(() if self.final is None else (self.final,))), default=None)

    def get(self, leaf: bytes) -> Statement | None:
        """Return the checkpoint vote whose statement has this Merkle leaf hash, or None if it is unknown."""
        return self._by_leaf.get(leaf) or self._accepted.get(leaf)

    def known(self) -> tuple[Statement, ...]:
        """Return the remembered votes, for blocks of any branch. Any thread may call this."""
        return tuple(self._by_leaf.values())

    def told(self) -> tuple[bytes, ...]:
        """Return the hashes of the votes to announce to peers.

        These are the votes for the highest block that has a quorum, and those for this node's final block.
        """
        final = self.final
        highest = [kept[final].leaf for kept in self._votes.values() if final is not None and final in kept]
        return tuple(dict.fromkeys((*highest, *self._accepted)))


def encode_votes(votes: Iterable[Statement], place: BlockPlace) -> bytes | None:
    """Return the votes for one block as the store keeps them under `CHECKPOINT_VOTES_KEY`, or None if there are none."""
    chosen = sorted(vote.encode() for vote in votes if _place(vote) == place)
    return pack([*chosen]) if chosen else None


def _decode_votes(data: bytes) -> list[Statement]:
    items = as_list(unpack(data, max_bytes=len(data)), "checkpoint votes", max_items=len(data))
    return [Statement.decode(as_bytes(item, "checkpoint vote")) for item in items]


def _votes_for(chain: ChainReader, place: BlockPlace, count: int) -> list[Statement]:
    """Collect the checkpoint votes for the block `place` from the blocks above it.

    The search stops once it has `count` votes, or after `BLOCKS_SEARCHED_MAX` blocks.
    """
    collected: list[Statement] = []
    for votes in islice(votes_above(chain, *place), BLOCKS_SEARCHED_MAX):
        collected += votes
        if len(collected) >= count:
            break
    return collected


def _place(vote: Statement) -> BlockPlace | None:
    """Return the height and hash that a checkpoint vote names, or None for any other statement."""
    try:
        payload = vote.decode_payload()
    except ConsensusError:
        return None
    return (payload.height, payload.block_hash) if isinstance(payload, Checkpoint) else None
