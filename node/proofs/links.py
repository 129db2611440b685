"""Links from the genesis to the newest block that administrators vouched for, collected from one snapshot.

Owns the choice of links (as few as every auditor can follow to the highest block), where their votes lie, and what is kept of them between
questions. Whoever receives them checks them (`consensus.audit.checkpoint_chain`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from threading import Lock
from types import MappingProxyType
from typing import Final

from ...consensus.audit.checkpoint_chain import MAX_KEYS, MAX_LINKS, MAX_VOTES, Board, Link
from ...consensus.audit.state_proof import EntryProof
from ...consensus.base.kv import Bucket, StateReader
from ...consensus.block import SealedHeader
from ...consensus.kinds import Role
from ...consensus.params import Genesis
from ...consensus.state import (
    ADMINISTRATORS_KEY,
    RoleEntry,
    prove_entry,
    sub_roots,
)
from ...consensus.statement import Statement
from ..blocks.index import ChainReader, RecordPlace
from ..blocks.roles import role_entries
from ..blocks.vouched import Endorsed, changed_quorums, votes_above, vouched_blocks
from ..store.meta_keys import GENESIS_KEY
from ..store.schema import Table
from .evidence import collect_evidence, collect_linked_evidence
from .kept_links import Kept, read_links, write_links
from .past_state import ROOT_KEY, STANDING, Altered, Mark, PastState
from .unavailable import EvidenceUnavailable

BLOCKS_BACK_MAX: Final = 250_000
"""How far below the tip a block may lie whose state is worked out: a month of blocks, some seconds of work, once."""

OLD_BLOCKS_BACK_MAX: Final = 4_000_000
"""The same for the blocks of older links, of which only administrators are needed: more than a year, half a minute."""

PATIENCE_SECONDS: Final = 1.0
"""How long a question waits for another one that does this work, before it is answered without links."""

CHANGES_MAX: Final = 200_000
"""Entries that may differ between such a state and the tip's; they are kept in memory, about 60 MB of them."""


Linked = tuple[PastState, tuple[Link, ...]]
"""The state after the last link's block, and the links."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """A block that is to become a link, and the administrators whose votes count for it."""

    height: int
    block_hash: bytes
    known: Board
    quorum: int
    skipped: frozenset[Board] = frozenset()
    """The administrators after each checkpoint since the link before. An auditor may remember any of them."""

    def is_signed(self, genesis: Genesis, voters: AbstractSet[bytes]) -> bool:
        """Tell whether voters include a quorum of the known administrators, and of all skipped ones."""
        counting = voters & self.known.keys
        return all(
            len(counting & board.keys) >= board.needed(genesis) for board in (self.known, *self.skipped)
        )

    @property
    def key(self) -> tuple[bytes, Board]:
        """What a link is kept under."""
        return self.block_hash, self.known


Ways = dict[tuple[Board, frozenset[Board]], tuple[Step, ...]]
"""Steps from the genesis, by the administrators that they lead to and those that they have skipped since."""


def plan(
    genesis: Genesis,
    endorsed: Iterable[Endorsed],
    administrators: Mapping[bytes, RoleEntry],
    quorums: Mapping[int, int] = MappingProxyType({}),
    *,
    for_every_auditor: bool = False,
) -> tuple[Step, ...]:
    """Return the fewest steps from the genesis to the highest block that can be reached, lowest first.

    ``endorsed`` ascends by height; ``quorums`` has each changed quorum by the height of the block that changed it. Of
    each set of administrators with their quorum the shortest way there is kept. With ``for_every_auditor``, a step may skip
    a checkpoint only if a quorum of the administrators after that one signed it too (`SeenLink.accept`).
    """
    ways: Ways = {(Board.of(genesis), frozenset()): ()}
    highest: tuple[Step, ...] = ()
    for height, block_hash, voters in endorsed:
        keys = frozenset(key for key, entry in administrators.items() if entry.holds_at(height + 1))
        changed = max((at for at in quorums if at <= height), default=None)
        after = Board(keys=keys, quorum=None if changed is None else quorums[changed])
        counting = [
            (known, skipped) for known, skipped in ways if len(voters & known.keys) >= known.needed(genesis)
        ]
        if height == 0 or not counting or len(keys) > MAX_KEYS:
            continue
        steps = (
            Step(
                height=height,
                block_hash=block_hash,
                known=known,
                quorum=known.needed(genesis),
                skipped=skipped,
            )
            for known, skipped in sorted(counting, key=lambda item: len(ways[item]))
        )
        step = next((item for item in steps if item.is_signed(genesis, voters)), None)
        if step is not None:
            highest = (*ways[step.known, step.skipped], step)
        if for_every_auditor:
            ways = _skipping(ways, after)
        if step is not None:
            _keep_shorter(ways, (after, frozenset()), highest)
    return highest if len(highest) <= MAX_LINKS else ()


def _skipping(ways: Ways, board: Board) -> Ways:
    """Return the ways as they are once they have skipped a checkpoint with these administrators after it."""
    found: Ways = {}
    for (known, skipped), steps in ways.items():
        _keep_shorter(
            found, (known, skipped if board == known or board in skipped else skipped | {board}), steps
        )
    return found


def _keep_shorter(ways: Ways, end: tuple[Board, frozenset[Board]], steps: tuple[Step, ...]) -> None:
    if end not in ways or len(steps) < len(ways[end]):
        ways[end] = steps


class LinkProver:
    """Proves registrations under the newest link; safe to share between threads."""

    def __init__(self, kept: Path | None = None) -> None:
        """Keep old links in a file, if one is named."""
        self._lock = Lock()
        self._file = kept
        self._planned: tuple[bytes | None, list[tuple[Step, ...]]] = (None, [])
        """The root of the entries that were planned from, and the plans, the preferred one first."""
        self._links: Kept | None = None
        self._kept: tuple[SealedHeader, Mark] | None = None
        """A block that was the tip, and the state after the last link's block as it was told from there."""

    def prove(self, chain: ChainReader, place: RecordPlace) -> bytes:
        """Return the proof file of a record: under the last link's block if that covers it, else under the tip.

        Raises:
            EvidenceUnavailable: no record is there, or its block's body was pruned.
        """
        found, _ = self.newest(chain, place.height)
        if found is None:
            return collect_evidence(chain, place).encode()
        return collect_linked_evidence(chain, place, *found).encode()

    def newest(self, chain: ChainReader, height: int = 0) -> tuple[Linked | None, bool]:
        """Return what the links lead to, None when it does not cover a height, and whether that is so at this tip.

        It is not when another question was at work on the links.
        """
        if not self._lock.acquire(timeout=PATIENCE_SECONDS):
            return None, False
        try:
            return self._covering(chain, height), True
        finally:
            self._lock.release()

    def state_at_hand(self, chain: ChainReader, block_hash: bytes) -> StateReader | None:
        """Return the state after the last link's block, if it is that block and was worked out at this tip."""
        kept = self._kept
        if kept is None or (kept[0].hash, kept[1].block.hash) != (chain.tip_hash(), block_hash):
            return None
        return Altered(chain.reader, kept[1].changed)

    def _covering(self, chain: ChainReader, height: int) -> Linked | None:
        plans = self._plans(chain)
        while plans[0] and plans[0][-1].height >= height:
            try:
                state = self._state(chain, plans[0][-1])
                return state, self._collect(chain, plans[0], state)
            except EvidenceUnavailable:
                if len(plans) == 1:
                    break
                del plans[0]
        return None

    def _plans(self, chain: ChainReader) -> list[tuple[Step, ...]]:
        """Return the steps that every auditor can follow, if they reach as high, and then the fewest that a newcomer can."""
        root = chain.reader.get(Table.PARAMETERS_TREE, ROOT_KEY)
        if self._planned[0] != root or not self._planned[1]:
            facts = (
                _genesis(chain),
                tuple(vouched_blocks(chain)),
                role_entries(chain, Role.ADMIN),
                changed_quorums(chain),
            )
            full, fewest = plan(*facts, for_every_auditor=True), plan(*facts)
            is_better = full and fewest and full != fewest and full[-1].height == fewest[-1].height
            self._planned = root, [full, fewest] if is_better else [fewest]
        return self._planned[1]

    def _state(self, chain: ChainReader, step: Step) -> PastState:
        """Return the state after a step's block, by way of the one that is kept if it is the same."""
        state = PastState(chain, STANDING)
        tip = state.block
        if self._kept is not None:
            base, mark = self._kept
            if mark.block.hash == step.block_hash and chain.block_hash(base.height) == base.hash:
                _go_back(state, base.height, BLOCKS_BACK_MAX)
                state.jump(mark.on(state.changed))
        _go_back(state, step.height, BLOCKS_BACK_MAX)
        self._kept = tip, Mark(block=state.block, changed=state.changed)
        return state

    def _collect(self, chain: ChainReader, steps: tuple[Step, ...], last: PastState) -> tuple[Link, ...]:
        """Return the links of the steps. Each is made once, and all but the last are kept for good."""
        links, state, is_new = self._links, last, False
        if links is None:
            links = {} if self._file is None else read_links(self._file, _genesis(chain))
        for step in reversed(steps):
            if step.key not in links:
                is_old = step is not steps[-1]
                state = PastState(chain) if is_old and state is last else state
                _go_back(state, step.height, OLD_BLOCKS_BACK_MAX if is_old else BLOCKS_BACK_MAX)
                links[step.key], is_new = _link(chain, step, state), is_new or is_old
            elif step.skipped and not step.is_signed(
                _genesis(chain), {vote.author for vote in links[step.key].votes}
            ):
                with suppress(EvidenceUnavailable):  # the link as it is still serves newcomers
                    links[step.key] = replace(links[step.key], votes=_votes(chain, step))
                    is_new = is_new or step is not steps[-1]
        self._links = {step.key: links[step.key] for step in steps}
        if self._file is not None and is_new:
            write_links(self._file, {step.key: links[step.key] for step in steps[:-1]})
        return tuple(self._links.values())


def _genesis(chain: ChainReader) -> Genesis:
    return Genesis.decode(chain.reader.get(Table.META, GENESIS_KEY) or b"")


def _go_back(state: PastState, height: int, blocks_max: int) -> None:
    """Take a state back to the block at a height; EvidenceUnavailable when that is too far, or undo data is gone."""
    if state.height - height > blocks_max:
        raise EvidenceUnavailable(f"the state after block {height}")
    while state.height > height:
        state.step_back()
        if len(state.changed) > CHANGES_MAX:
            raise EvidenceUnavailable(f"the state after block {height}")


def _link(chain: ChainReader, step: Step, state: PastState) -> Link:
    return Link(
        sealed=state.block,
        sub_roots=sub_roots(state),
        administrators=EntryProof(
            value=state.get(Bucket.ROLES, ADMINISTRATORS_KEY),
            proof=prove_entry(state, Bucket.ROLES, ADMINISTRATORS_KEY),
        ),
        votes=_votes(chain, step),
    )


def _votes(chain: ChainReader, step: Step) -> tuple[Statement, ...]:
    """Return the votes of the first blocks that hold enough of them, ascending by author."""
    found: dict[bytes, Statement] = {}
    genesis = _genesis(chain)
    for votes in votes_above(chain, step.height, step.block_hash):
        found |= {vote.author: vote for vote in votes if vote.author in step.known.keys}
        if step.is_signed(genesis, found.keys()):
            return tuple(found[author] for author in sorted(found)[:MAX_VOTES])
    raise EvidenceUnavailable(f"the votes for block {step.height}")
