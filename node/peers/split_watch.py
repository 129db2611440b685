"""Finds the peers that follow a branch which this node will never switch to, for `facechain doctor`.

Two nodes whose final blocks conflict stay connected, but neither follows the other. Each announces the votes
for its own final block, so both can detect the conflict. A peer's own claim is not enough. A split is
reported only if one of these is true:

1. A quorum of this chain's administrators has signed a block that conflicts with this node's final block.
2. This node has the branch, and refuses it only because it forks off too far back (see `reorg_watch`).

The report ends when the peer disconnects or returns to this chain. Nothing here affects which branch the node
follows.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from itertools import takewhile
from typing import Final

from facechain.consensus.chain import HeaderNode
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.statement import Statement
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.checkpoint_votes import VOTES_EACH, BlockPlace, votes_among
from facechain.node.index.checkpoint_votes import changed_quorums
from facechain.node.store.errors import StoreError

BRANCHES_CACHED: Final = 64
"""Number of other branches' tips whose result is cached, so that status requests need not walk them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Split:
    """How a peer's chain differs from this node's."""

    fork_height: int | None
    """The height of the last block that both chains share.

    None if the peer's branch has too little work for this node to store its headers.
    """
    final_height: int | None
    """The height of a final block on the peer's branch that conflicts with this node's final block.

    None if no such block is proven.
    """


class SplitWatch:
    """Compares the chains of peers with this node's final block. Use it only on the event loop's thread."""

    def __init__(self, chain: ActiveChain) -> None:
        self._chain = chain
        self._votes: dict[bytes, dict[bytes, Statement]] = {}
        """Each administrator's most recent votes for other branches, by payload.

        They are kept here because the chain keeps only the votes for the highest blocks.
        """
        self._cache: dict[object, Split | None] = {}

    async def on_refused(self, statements: Iterable[Statement]) -> None:
        """Keep any authentic votes for other branches that peers have sent and the mempool has refused."""
        new = [
            vote for vote in votes_among(statements) if vote.payload not in self._votes.get(vote.author, ())
        ]
        if not new:
            return
        for vote in await asyncio.to_thread(lambda: list(filter(self._chain.votes.is_authentic, new))):
            block = Checkpoint.decode(vote.payload)
            if not self._is_active((block.height, block.block_hash)):
                put_bounded(self._votes.setdefault(vote.author, {}), vote.payload, vote, VOTES_EACH)

    def split_from(self, tip_hash: bytes, best: HeaderNode | None) -> Split | None:
        """Return the proven split from a peer, or None.

        `tip_hash` is the tip that the peer has reported, if any. `best` is the best header that it has sent.
        """
        tree = self._chain.tree
        if not tip_hash:
            return None
        if (tip := tree.get(tip_hash)) is not None:
            return None if tree.is_active(tip) else self._of_branch(tip)
        if best is not None and not tree.is_active(best):
            return self._of_branch(best)
        final = self._chain.checkpoint_height
        if best is not None and best.height >= final:
            return None
        voted = [place for place in self._final_blocks(1) if place[0] <= final and not self._is_active(place)]
        heights: list[int] = []
        with suppress(StoreError):
            heights += (
                place[0] for place in voted if place in self._final_blocks(self._quorum_after(place[0]))
            )
        return Split(fork_height=None, final_height=max(heights)) if heights else None

    def _of_branch(self, tip: HeaderNode) -> Split | None:
        votes = frozenset(vote.leaf for vote in (*self._chain.votes.known(), *self._kept()))
        key = tip.hash, tip.linked, self._chain.tree.tip.hash, self._chain.lowest_fork, votes
        if key not in self._cache:
            put_bounded(self._cache, key, self._compare(tip), BRANCHES_CACHED)
        return self._cache[key]

    def _compare(self, tip: HeaderNode) -> Split | None:
        chain, tree = self._chain, self._chain.tree
        branch = list(takewhile(lambda node: not tree.is_active(node), tip.ancestors()))
        fork_height = tip.height - len(branch)
        final_blocks = frozenset[BlockPlace]()
        if fork_height < chain.checkpoint_height:
            with suppress(StoreError):  # the status must still be able to report a failing store
                final_blocks = self._final_blocks(self._quorum_after(fork_height))
        final = next((node.height for node in branch if (node.height, node.hash) in final_blocks), None)
        if final is not None:  # 1
            return Split(fork_height=fork_height, final_height=final)
        if any(tree.is_ancestor(branch[-1], refused) for refused in chain.refused_candidates()):  # 2
            return Split(fork_height=fork_height, final_height=None)
        return None

    def _quorum_after(self, height: int) -> int:
        """Return the quorum that applies to a branch which forks off at `height`.

        Later changes on this chain are ignored, so raising the quorum here does not end a split.
        """
        changes = {0: self._chain.params.quorum}
        with self._chain.snapshot() as reader:
            changes |= changed_quorums(reader)
        return changes[max(start for start in changes if start <= height)]

    def _final_blocks(self, quorum: int) -> frozenset[BlockPlace]:
        return self._chain.votes.with_quorum(self._kept(), quorum)

    def _kept(self) -> list[Statement]:
        return [vote for kept in self._votes.values() for vote in kept.values()]

    def _is_active(self, place: BlockPlace) -> bool:
        tree, (height, block_hash) = self._chain.tree, place
        return height <= tree.tip.height and tree.active[height].hash == block_hash
