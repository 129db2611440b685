"""Builds the checkpoint chain that leads from the genesis to the newest checkpoint.

Each *link* is a checkpoint with the administrators' votes for it and a proof of who the administrators are
after it. An auditor who has only the genesis file can thus follow changes of administrators. This module
picks as few links as possible, collects their votes and caches them. Clients verify them with
`consensus.audit.checkpoint_chain`.
"""

from collections.abc import Iterable, Mapping
from collections.abc import Set as AbstractSet
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from threading import Lock
from types import MappingProxyType
from typing import Final

from facechain.consensus.audit.checkpoint_chain import (
    MAX_KEYS,
    MAX_LINKS,
    MAX_VOTES,
    AdministratorSet,
    CheckpointLink,
)
from facechain.consensus.audit.state_proof import EntryProof
from facechain.consensus.base.kv import Bucket, StateReader
from facechain.consensus.block import SealedHeader
from facechain.consensus.params import Genesis, read_known_genesis
from facechain.consensus.state import (
    ADMINISTRATORS_KEY,
    RoleEntry,
    prove_entry,
    sub_roots,
)
from facechain.consensus.statement import Statement
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.checkpoint_votes import Endorsed, votes_above
from facechain.node.store.meta_keys import GENESIS_KEY
from facechain.node.store.schema import Table

from .checkpoint_proof_file_cache import LinkCache, read_links, write_links
from .errors import EvidenceUnavailable
from .past_state import REVOCATION_BUCKETS, ROOT_KEY, OverlaidState, PastState, SavedPastState
from .vote_history import Terms, VoteHistory

BLOCKS_BACK_MAX: Final = 250_000
"""Maximum number of blocks that are undone to reconstruct the ledger state at the newest checkpoint.

That is 174 days at one block a minute, and a few seconds of work.
"""

OLD_BLOCKS_BACK_MAX: Final = 4_000_000
"""Maximum number of blocks that are undone to find out who the administrators were at an older checkpoint.

That is over seven years at one block a minute, and half a minute of work. The rest of that ledger state is not
needed.
"""

PATIENCE_SECONDS: Final = 1.0
"""How long a request for a proof waits while another request is building the chain of checkpoints.

After that, it is answered without that chain.
"""

CHANGES_MAX: Final = 200_000
"""Maximum number of entries in which a reconstructed past ledger state may differ from the current one.

That many entries take about 60 MB of memory.
"""


Linked = tuple[PastState, tuple[CheckpointLink, ...]]
"""A pair of the ledger state at the newest checkpoint, and a series of checkpoints that proves that state.

The series begins at the network's genesis, so that an auditor needs to trust nothing else.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedLink:
    """A checkpoint that was chosen for a proof file, before its votes are collected.

    Only the votes of the administrators in the field `known` count. They are the administrators that the
    proof's previous checkpoint lists or, for its first checkpoint, the genesis.
    """

    height: int
    block_hash: bytes
    known: AdministratorSet
    skipped: frozenset[AdministratorSet] = frozenset()
    """The sets of administrators in office at checkpoints that the proof leaves out just before this one.

    An auditor may already trust any of these sets, so each must have a quorum among this checkpoint's voters.
    """

    def is_signed(self, genesis: Genesis, voters: AbstractSet[bytes]) -> bool:
        """Return whether the votes of `voters` are enough to convince an auditor of this checkpoint.

        The voters must include a quorum of the administrators at the proof's previous checkpoint. They must
        also include a quorum of the administrators at each checkpoint that the proof leaves out in between.
        """
        counting = voters & self.known.keys
        return all(
            len(counting & board.keys) >= board.needed(genesis) for board in (self.known, *self.skipped)
        )

    @property
    def key(self) -> tuple[bytes, AdministratorSet]:
        """The key under which the proof of this checkpoint is cached.

        It consists of the block's hash and the set of administrators whose votes count for that block.
        """
        return self.block_hash, self.known


CheckpointPaths = dict[tuple[AdministratorSet, frozenset[AdministratorSet]], tuple[PlannedLink, ...]]
"""The working table of the search for the fewest checkpoints that lead from the genesis to the newest one.

Each value is the shortest sequence of checkpoints found so far for its key. The key has two parts. The first
is the administrators in office at the end of the sequence. The second is the sets of administrators at the
checkpoints skipped since then.
"""


def plan_links(
    genesis: Genesis,
    endorsed: Iterable[Endorsed],
    administrators: Mapping[bytes, RoleEntry],
    quorums: Mapping[int, int] = MappingProxyType({}),
    *,
    for_every_auditor: bool = False,
) -> tuple[PlannedLink, ...]:
    """Choose the fewest checkpoints that lead an auditor from the genesis to the newest one that can be proven.

    Each must be signed by a quorum of the administrators in office at the previous one. They are returned in
    order of height. There are at most `MAX_LINKS`, so after too many changes they end at an older checkpoint.

    `endorsed` lists the blocks that received votes, by ascending height. `quorums` maps the height of each
    change of the quorum to the new value.

    With `for_every_auditor`, the result also suits auditors who start from a later checkpoint than the
    genesis. A checkpoint is then left out only if a quorum of its administrators also signed the next chosen
    checkpoint (see `SeenLink.accept`).
    """
    ways: CheckpointPaths = {(AdministratorSet.of(genesis), frozenset()): ()}
    highest: tuple[PlannedLink, ...] = ()
    terms = Terms(administrators, quorums)
    for height, block_hash, voters in terms.useful(endorsed):
        after = terms.board_after(height)
        counting = [
            (known, skipped)
            for (known, skipped), way in ways.items()
            if len(voters & known.keys) >= known.needed(genesis) and len(way) < MAX_LINKS
        ]
        if not counting or len(after.keys) > MAX_KEYS:
            continue
        steps = (
            PlannedLink(
                height=height,
                block_hash=block_hash,
                known=known,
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
    return highest


def _skipping(ways: CheckpointPaths, board: AdministratorSet) -> CheckpointPaths:
    """Return the search table `ways` as it is after every sequence of checkpoints in it skips one more checkpoint.

    `board` are the administrators in office at the skipped checkpoint. The returned table requires a quorum
    of them to have signed the next checkpoint that a sequence includes.
    """
    found: CheckpointPaths = {}
    for (known, skipped), steps in ways.items():
        _keep_shorter(
            found, (known, skipped if board == known or board in skipped else skipped | {board}), steps
        )
    return found


def _keep_shorter(
    ways: CheckpointPaths,
    end: tuple[AdministratorSet, frozenset[AdministratorSet]],
    steps: tuple[PlannedLink, ...],
) -> None:
    if end not in ways or len(steps) < len(ways[end]):
        ways[end] = steps


@dataclass(frozen=True, slots=True, kw_only=True)
class _Plans:
    """The cached choice of checkpoints to include in proofs."""

    roots: tuple[bytes | None, ...]
    """The top nodes of the state's trees of votes and of roles. When they change, the choice is made again."""
    history: VoteHistory
    choices: list[tuple[PlannedLink, ...]]
    """One or two sequences of checkpoints, the preferred one first.

    The last is the shortest from the genesis. The one that also suits auditors who start from a later
    checkpoint is put before it, provided that the two differ and end at the same height.
    """


class LinkProver:
    """Builds proof files that an auditor can verify with only the genesis file. Thread-safe.

    Such a file includes a series of checkpoints from the genesis to the newest one. This object caches that
    series.
    """

    def __init__(self, kept: Path | None = None) -> None:
        """`kept`, if given, is the file in which the proofs of old checkpoints are saved across restarts."""
        self._lock = Lock()
        self._file = kept
        self._planning = Lock()
        self._planned: _Plans | None = None
        self._links: LinkCache | None = None
        self._kept: tuple[SealedHeader, SavedPastState] | None = None
        """A cached copy of the ledger state at the newest checkpoint, or None.

        It is paired with the header of the block that was the chain's tip when the copy was made.
        """

    def newest(self, chain: ChainReader, height: int = 0) -> tuple[Linked | None, bool]:
        """Return what a proof needs about the newest checkpoint, and whether that answer may be cached.

        The first value is the ledger state at the checkpoint, with the checkpoints that lead to it. It is
        None if this node cannot prove a checkpoint at or above `height`. The second value is False only if
        the call gave up waiting for another request. Otherwise the answer holds until the tip changes.
        """
        if not self._lock.acquire(timeout=PATIENCE_SECONDS):
            return None, False
        try:
            return self._covering(chain, height), True
        finally:
            self._lock.release()

    def state_at_hand(self, chain: ChainReader, block_hash: bytes) -> StateReader | None:
        """Return the ledger state after `block_hash` if it is cached, otherwise None.

        Only the newest checkpoint's state is cached, and only until the tip changes.
        """
        kept = self._kept
        if kept is None or (kept[0].hash, kept[1].block.hash) != (chain.tip_hash(), block_hash):
            return None
        return OverlaidState(chain.reader, kept[1].changed)

    def _covering(self, chain: ChainReader, height: int) -> Linked | None:
        plans = self._plans(chain).choices
        while plans[0] and plans[0][-1].height >= height:
            try:
                state = self._state(chain, plans[0][-1])
                return state, self._collect(chain, plans[0], state)
            except EvidenceUnavailable:
                if len(plans) == 1:
                    break
                del plans[0]
        return None

    def reach(self, chain: ChainReader) -> tuple[VoteHistory, tuple[PlannedLink, ...]]:
        """Return the chain's votes, and the fewest checkpoints that lead as far as those allow. No proof is built."""
        planned = self._plans(chain)
        return planned.history, planned.choices[-1]

    def _plans(self, chain: ChainReader) -> _Plans:
        roots = tuple(chain.reader.get(tree, ROOT_KEY) for tree in (Table.PARAMETERS_TREE, Table.ROLES_TREE))
        with self._planning:
            if self._planned is None or self._planned.roots != roots:
                history = VoteHistory.read(chain, None if self._planned is None else self._planned.history)
                facts = _genesis(chain), history.endorsed, history.administrators, history.quorums
                full, fewest = plan_links(*facts, for_every_auditor=True), plan_links(*facts)
                is_better = full and fewest and full != fewest and full[-1].height == fewest[-1].height
                self._planned = _Plans(
                    roots=roots, history=history, choices=[full, fewest] if is_better else [fewest]
                )
            return self._planned

    def _state(self, chain: ChainReader, step: PlannedLink) -> PastState:
        """Return the ledger state after the checkpoint `step`, reusing the cached state if it is for that block."""
        state = PastState(chain, REVOCATION_BUCKETS)
        tip = state.block
        if self._kept is not None:
            base, mark = self._kept
            if mark.block.hash == step.block_hash and chain.block_hash(base.height) == base.hash:
                _rewind(state, base.height, BLOCKS_BACK_MAX)
                state.jump(mark.on(state.changed))
        _rewind(state, step.height, BLOCKS_BACK_MAX)
        self._kept = tip, SavedPastState(block=state.block, changed=state.changed)
        return state

    def _collect(
        self, chain: ChainReader, steps: tuple[PlannedLink, ...], last: PastState
    ) -> tuple[CheckpointLink, ...]:
        """Return the proof of each checkpoint in `steps`, building those that are not cached.

        `last` is the ledger state at the newest one. The proofs of the older ones are also saved to disk.
        """
        links, state, is_new = self._links, last, False
        if links is None:
            links = {} if self._file is None else read_links(self._file, _genesis(chain))
        for step in reversed(steps):
            if step.key not in links:
                is_old = step is not steps[-1]
                state = PastState(chain) if is_old and state is last else state
                _rewind(state, step.height, OLD_BLOCKS_BACK_MAX if is_old else BLOCKS_BACK_MAX)
                links[step.key], is_new = _link(chain, step, state), is_new or is_old
            elif step.skipped and not step.is_signed(
                _genesis(chain), {vote.author for vote in links[step.key].votes}
            ):
                # If votes are missing, the old link still serves auditors who start from the genesis.
                with suppress(EvidenceUnavailable):
                    links[step.key] = replace(links[step.key], votes=_votes(chain, step))
                    is_new = is_new or step is not steps[-1]
        self._links = {step.key: links[step.key] for step in steps}
        if self._file is not None and is_new:
            write_links(self._file, {step.key: links[step.key] for step in steps[:-1]})
        return tuple(self._links.values())


def _genesis(chain: ChainReader) -> Genesis:
    return read_known_genesis(chain.reader.get(Table.META, GENESIS_KEY) or b"")


def _rewind(state: PastState, height: int, blocks_max: int) -> None:
    """Turn `state` back to what it was after the block at `height`.

    Raises EvidenceUnavailable if that would undo more than `blocks_max` blocks or take too much memory, or if
    undo data is missing.
    """
    if state.height - height > blocks_max:
        raise EvidenceUnavailable(f"the state after block {height}")
    while state.height > height:
        state.step_back()
        if len(state.changed) > CHANGES_MAX:
            raise EvidenceUnavailable(f"the state after block {height}")


def _link(chain: ChainReader, step: PlannedLink, state: PastState) -> CheckpointLink:
    return CheckpointLink(
        sealed=state.block,
        sub_roots=sub_roots(state),
        administrators=EntryProof(
            value=state.get(Bucket.ROLES, ADMINISTRATORS_KEY),
            proof=prove_entry(state, Bucket.ROLES, ADMINISTRATORS_KEY),
        ),
        votes=_votes(chain, step),
    )


def _votes(chain: ChainReader, step: PlannedLink) -> tuple[Statement, ...]:
    """Return enough administrators' votes to confirm the checkpoint `step`, sorted by author.

    The votes are read from the blocks after the checkpointed one. Raises EvidenceUnavailable if there are too
    few.
    """
    found: dict[bytes, Statement] = {}
    genesis = _genesis(chain)
    for votes in votes_above(chain, step.height, step.block_hash):
        found |= {vote.author: vote for vote in votes if vote.author in step.known.keys}
        if step.is_signed(genesis, found.keys()):
            return tuple(found[author] for author in sorted(found)[:MAX_VOTES])
    raise EvidenceUnavailable(f"the votes for block {step.height}")
