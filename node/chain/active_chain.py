"""Maintains a node's header tree and active chain, and moves the tip to the best valid branch.

The code is synchronous and has one writer. Only the calling thread changes `ActiveChain.tree`. The slow step,
`execute`, validates and writes blocks but uses only the store, so a caller with an event loop can run it in a
worker thread.

A write transaction covers whole blocks with their undo data, state and indexes, so a crash always leaves a
valid chain. An invalid block aborts the transaction. It is then marked invalid, and the best remaining branch
is tried.
"""

import logging
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from types import MappingProxyType

from facechain.consensus.base.errors import ConsensusError, RuleViolation, Temporary
from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.block import Block, SealedHeader
from facechain.consensus.chain import UNLIMITED_REORG, BlockTree, HeaderNode, ReorgPlan
from facechain.consensus.params import Genesis, Params
from facechain.consensus.state import StateView
from facechain.consensus.state_transition import genesis_block
from facechain.consensus.statement import Statement
from facechain.consensus.upgrade import SUPPORTED_VERSIONS, Schedule, UpgradeNeeded
from facechain.consensus.validation import NOTHING_VERIFIED, VerifiedCache, check_body, check_seal, check_time
from facechain.node.index.block_store import (
    operator_refusals,
    write_connected,
    write_header_and_body,
    write_refused,
)
from facechain.node.index.catalogue import Catalogue
from facechain.node.index.chain_index import DERIVED_BYTES, ChainReader, DerivedCache
from facechain.node.index.erasure_requests import ErasureIndex
from facechain.node.store.errors import NOTHING, StoreError
from facechain.node.store.interface import Reader, Store, Writer
from facechain.node.store.meta_keys import BASE_KEY, CHECKPOINT_KEY, GENESIS_KEY, NETWORK_KEY, PRUNED_KEY
from facechain.node.store.record_runs.absence_proof_trees import RunTrees
from facechain.node.store.record_runs.bloom_filters import RunFilters
from facechain.node.store.schema import Table
from facechain.node.sync.known_producers import is_known_producer
from facechain.node.sync.limits_and_peer_state import PendingCheckpoint

from .chain_state_queries import ChainReading
from .checkpoint_votes import CheckpointVotes
from .connect_blocks import PlanExecution
from .evicted_headers import ChainworkMark, EvictedHeaderReader, HeaderEviction
from .header_load import load_headers
from .listeners import Listeners
from .pending_blocks import PendingBlocks
from .producer_eligibility import check_producer_eligible, find_unauthorized_headers
from .reorg_to_checkpoint import CheckpointSwitch, best_tip_through
from .run_coroutines_inline import RunWork, run_here, run_synchronously
from .slow_clock_warning import ClockWatch
from .startup_check import StoredChainCorrupt, StoredHeights, check_genesis, check_tip, read_stored_height
from .tip_changes import ChainUpdate, ExecutedPlan, InvalidBlock, UpdateAccumulator

PENDING_BYTES_MAX = 64 * 2**20
"""Maximum total size of the block bodies that wait in memory to be connected. Beyond it, they are written to disk."""

MOVE_BYTES_MAX = 4 * 2**20
"""If more bytes of blocks than this wait in memory, they are written to disk before a reorganisation begins.

That keeps the database transaction of the reorganisation itself small.
"""

GROUP_BLOCKS_MAX = 256
"""Maximum number of blocks that are added to the chain in one database transaction while the node catches up."""

GROUP_BYTES_MAX = 16 * 2**20
"""Maximum total size of the block bodies that one store transaction connects while the node catches up."""

HEADERS_WAITING_MAX = 200_000
"""Maximum number of block headers kept in memory while their bodies have not arrived.

Beyond this, such headers are dropped if their branch has less work than this node's chain.
"""

_log = logging.getLogger(__name__)


class ChainMismatch(ConsensusError):
    """The store belongs to another network."""

    exit_code = ExitCode.REFUSED


@dataclass(frozen=True, slots=True, kw_only=True)
class ChainPolicy:
    """The operator's local limits on which chain to follow. They are not consensus rules."""

    max_reorg: int = UNLIMITED_REORG
    pinned: Mapping[int, bytes] = field(default_factory=lambda: MappingProxyType({}))
    """For some heights, the hash of the only block that the operator lets this node accept there."""
    minimum_chainwork: int = 0


class ActiveChain(ChainReading):
    """The chain of one node: its headers, its store and its tip. Opened with :meth:`open`."""

    def __init__(
        self,
        store: Store,
        genesis: Genesis,
        policy: ChainPolicy,
        *,
        versions: Collection[int] = SUPPORTED_VERSIONS,
    ) -> None:
        """Set up empty fields. Use :meth:`open` to load the chain."""
        self.store = store
        self.genesis = genesis
        self.params: Params = genesis.params
        self.network_id = genesis.network_id
        self.policy = policy
        self.versions = versions
        """Protocol versions that this software knows."""
        self.schedule = Schedule()
        """Which protocol version applies from which height on, according to the state at the tip."""
        self._genesis_block, self._genesis_delta = genesis_block(genesis)
        self.tree = BlockTree(self._genesis_block.sealed, genesis.params, versions=versions)
        self.waiting = PendingBlocks()
        self.trees = RunTrees()
        """A cache of the Merkle trees over the hashes of all registered images. Each block includes their root hashes."""
        self.filters = RunFilters()
        self.erasures = ErasureIndex()
        self.catalogue = Catalogue()
        self.derived = DerivedCache(DERIVED_BYTES)
        self.headers_limit = HEADERS_WAITING_MAX
        self.tolerated_error: StoreError | None = None
        """The database error that occurred while a block was being recorded as invalid, or None if there was none.

        The chain carries on despite such an error. `ChainWriter` later reports it and resets this attribute.
        """
        self.old_headers = HeaderEviction()
        self.clock_watch = ClockWatch(genesis.params)
        self.votes = CheckpointVotes(self.params.quorum, self.network_id)
        self._switch = CheckpointSwitch(self.tree, policy.max_reorg)
        self.checkpoint_located: Listeners[[]] = Listeners("handling the header of a checkpoint")
        """Notified when a checkpoint's header arrives after its votes. If its branch is refused, no block follows."""
        self.checkpoint_height = 0
        """Height of the highest block that this node has ever accepted as final. It never undoes that block."""
        self.refused_by_operator = frozenset[bytes]()
        """Hashes of the blocks that count as invalid only because the operator refused them."""
        self.pruned_below = 0
        """The height below which this node has deleted (pruned) the block bodies, or 0 if it has them all."""
        self.base_height = 0
        """The height at which this node started from a snapshot file, or 0 if it did not.

        The blocks up to that height cannot be undone in a reorganisation.
        """

    @classmethod
    def open(
        cls,
        store: Store,
        genesis: Genesis,
        policy: ChainPolicy | None = None,
        *,
        versions: Collection[int] = SUPPORTED_VERSIONS,
    ) -> ActiveChain:
        """Load the chain from a store, or initialise an empty store with block 0.

        Raises:
            ChainMismatch: the store belongs to another network.
            StoredChainCorrupt: the stored chain is inconsistent.
            UpgradeNeeded: the store has blocks of a protocol version that is not among `versions`.
        """
        chain = cls(store, genesis, policy or ChainPolicy(), versions=versions)
        with store.read() as reader:
            stored = reader.get(Table.META, NETWORK_KEY)
            begun = reader.count(Table.HEADERS) > 0
        if stored is None and begun:
            raise StoredChainCorrupt("the store's network id", expected=chain.network_id.hex(), got=NOTHING)
        if stored is None:
            store.transact(chain._write_genesis)
        elif stored != chain.network_id:
            raise ChainMismatch(
                "wrong-network",
                f"the data directory belongs to network {stored.hex()}, not {chain.network_id.hex()}",
                advice="use another --data-dir or the genesis file of that network",
            )
        chain._load()
        if len(chain.tree.nodes) > len(chain.tree.active.recent):
            chain._refuse_unauthorized(chain.tree.active.recent)
        chain.advance()
        return chain

    def _write_genesis(self, writer: Writer) -> None:
        writer.put(Table.META, NETWORK_KEY, self.network_id)
        writer.put(Table.META, GENESIS_KEY, self.genesis.encode())
        write_header_and_body(writer, self._genesis_block)
        write_connected(writer, self._genesis_block, self._genesis_delta, ())

    def _load(self) -> None:
        """Build the header tree from the store, and run the start-up checks on the tip."""
        with self.store.read() as reader:
            check_genesis(reader.get(Table.META, GENESIS_KEY), self.network_id)
            missing_marks = load_headers(
                reader, self.tree, EvictedHeaderReader(self.store), keep=self.old_headers.keep
            )
            height, tip = self.tree.tip.height, ChainReader(reader).sealed_header(self.tree.tip.hash)
            if tip is not None and tip.header.version not in self.versions:  # not to be mistaken for damage
                raise UpgradeNeeded(tip.header.version, _first_of_version(reader, tip))
            marks = StoredHeights(
                checkpoint=read_stored_height(reader, CHECKPOINT_KEY, highest=height),
                pruned_below=read_stored_height(reader, PRUNED_KEY, highest=height),
                base=read_stored_height(reader, BASE_KEY, highest=height),
            )
            check_tip(reader, self.tree.active, marks)
            self.schedule = StateView(reader).schedule()
            self.refused_by_operator = operator_refusals(reader)
            self.votes.load(ChainReader(reader), StateView(reader))
        if missing_marks:
            self.store.transact(lambda writer: writer.put_many(Table.META, missing_marks))
        self.checkpoint_height = marks.checkpoint
        self.pruned_below = marks.pruned_below
        self.base_height = marks.base
        self._keep_final_votes()

    @property
    def lowest_fork(self) -> int:
        """The lowest height that the node can reorganise back to. Blocks up to it are final or cannot be undone."""
        return max(self.checkpoint_height, self.pruned_below - 1, self.base_height)

    # Votes of administrators.

    @property
    def pending_checkpoint(self) -> PendingCheckpoint | None:
        """The block that this node must still switch to, because administrators have voted it final (a checkpoint).

        None if there is no such block, or if its branch forks off too far back for this node to follow.
        """
        pending = self._switch.find_pending(self.votes.final, self.lowest_fork)
        return None if pending is None or pending.is_refused else pending

    def take_votes(self, votes: Iterable[Statement]) -> None:
        """Count administrators' votes to make a block final. The caller has verified their signatures.

        This does not move the tip. The next call of :meth:`advance` switches to a block that has won enough
        votes.
        """
        self.votes.add(votes)
        self.checkpoint_height = max(self.checkpoint_height, self._switch.held(self.votes.final))

    def _keep_final_votes(self, mined: Iterable[Statement] = ()) -> None:
        if 0 < (height := self.checkpoint_height) <= self.tree.tip.height:
            self.votes.on_accepted((height, self.tree.active[height].hash), mined)

    # Headers and bodies. These methods are cheap and run on the thread that changes the tree.

    def accept_header(self, sealed: SealedHeader, *, now_ms: int, seal_checked: bool = False) -> HeaderNode:
        """Check a header and add it to the tree.

        The producer's role is checked now if the parent is connected, otherwise when the parent is connected.

        Raises:
            Temporary: missing-parent, time-too-new.
            RuleViolation: any header rule, bad-seal, unauthorized-producer, below-checkpoint.
        """
        known = self.tree.get(sealed.hash)
        if known is not None:
            if known.invalid:
                raise RuleViolation(
                    "bad-prevblk", expected="a valid block", got=f"{sealed.hash.hex()}, refused before"
                )
            return known
        try:
            check_time(sealed.header, self.params, now_ms=now_ms)
        except Temporary:
            with suppress(ConsensusError):  # only an authentic header is evidence of a slow clock
                self._check_origin(sealed, seal_checked=seal_checked)
                parent = self.tree.get(sealed.header.previous)
                is_role_checked = parent is not None and self.tree.is_active(parent)
                if is_role_checked or is_known_producer(sealed.header.producer, self.tree.tip):
                    self.clock_watch.on_future_header(sealed.header, now_ms=now_ms)
            raise
        pinned = self.policy.pinned.get(sealed.height, sealed.hash)
        if pinned != sealed.hash:
            raise RuleViolation(
                "below-checkpoint",
                expected=f"block {pinned.hex()} at height {sealed.height}",
                got=sealed.hash.hex(),
            )
        self._check_origin(sealed, seal_checked=seal_checked)
        node = self.tree.restore(sealed)
        self.waiting.add_header(sealed)
        if len(self.waiting.headers) > self.headers_limit:
            self._forget_headers(node)
        if self.votes.final == (node.height, node.hash):
            self.checkpoint_located.notify()
        return node

    def _check_origin(self, sealed: SealedHeader, *, seal_checked: bool) -> None:
        """Check a header's proof of work, signature and signer's role. The work comes first, as it costs one hash."""
        self.tree.check_header(sealed)
        if not seal_checked:
            check_seal(sealed, self.network_id)
        parent = self.tree.get(sealed.header.previous)
        if parent is not None:
            check_producer_eligible(self.tree, self.store, parent, sealed.header.producer)

    def _forget_headers(self, newest: HeaderNode) -> None:
        """Free memory by dropping the headers that have no body yet and whose branch has less work than the tip.

        The header `newest`, which has just arrived, is kept.
        """
        keep = {newest.hash} | {node.hash for node in self.tree.without_body(self.tree.best_header)}
        gone = self.tree.forget_waiting(keep, below=self.tree.tip.chainwork)
        for block_hash in gone:
            self.waiting.drop(block_hash)
        # Raise the limit if the remaining headers fill it, so that not every new header triggers a scan.
        self.headers_limit = max(HEADERS_WAITING_MAX, 2 * len(self.waiting.headers))

    def check_new_body(self, block: Block) -> None:
        """Check that a body matches its header. A failure does not make the header invalid.

        Raises:
            RuleViolation: bad-merkle-root, or the body exceeds a limit.
        """
        parent = self.tree.nodes[block.header.previous]
        check_body(block.header, block.body, self.params, parent_time_ms=parent.time_ms)

    def accept_body(self, block: Block) -> HeaderNode:
        """Keep a block, whose body the caller has checked, in memory until it can be added to the chain.

        The block's header must already be in the header tree. Returns its entry there.
        """
        node = self.tree.nodes[block.hash]
        if not node.has_body:
            self.waiting.add_block(block)
            self.tree.mark_body(node)
        return node

    # Changing the tip.

    def advance(self, *, verified: VerifiedCache = NOTHING_VERIFIED) -> ChainUpdate:
        """Move the tip to the best valid branch. Unlike :meth:`advance_with`, this blocks the calling thread."""
        return run_synchronously(self.advance_with(run_here, verified=verified))

    async def advance_with(
        self,
        run: RunWork,
        *,
        verified: VerifiedCache = NOTHING_VERIFIED,
        on_settled: Callable[[ExecutedPlan], None] = lambda _done: None,
    ) -> ChainUpdate:
        """Move the tip to the best valid branch, marking the blocks that turn out to be invalid.

        `run` is an async function that runs the slow store operations, for example in a thread. `on_settled`
        is called after each committed transaction, even if a later one fails.
        """
        moves = UpdateAccumulator(self.stored)
        while (plan := self.next_plan()) is not None:
            if plan.disconnect and self.waiting.body_bytes > MOVE_BYTES_MAX:
                await self._flush(run)
            try:
                done = await run(partial(self.execute, plan, verified=verified))
            except InvalidBlock as found:
                moves.refused.append((found.node.hash, found.error))
                await self._refuse(run, found)
                continue
            self.settle(done)
            moves.add(done.disconnected, done.connected)
            on_settled(done)
        if self.wants_flush or self.old_headers.are_due(self.tree):
            marks = self.old_headers.marks(self.tree)
            await self._flush(run, marks)
            for block_hash in self.old_headers.forget(self.tree):
                self.waiting.drop(block_hash)
        return moves.update()

    async def _flush(self, run: RunWork, marks: Sequence[ChainworkMark] = ()) -> None:
        await run(lambda: self.store.transact(partial(self.flush_pending, marks=marks)))
        self.forget_flushed()

    async def _refuse(self, run: RunWork, found: InvalidBlock) -> None:
        sealed = self.mark_refused(found)
        try:
            await run(partial(self.keep_refusal, found.node.hash, sealed))
        except StoreError as error:
            _log.warning("block %s is refused until the node restarts: %s", found.node.hash.hex(), error)
            self.tolerated_error = error

    def next_plan(self) -> ReorgPlan | None:
        """Return which blocks to disconnect and connect next, or None if the tip is already the best one.

        The goal is the administrators' checkpoint, or else the branch with the most work. A plan that only
        adds blocks is limited in size. A reorganisation is planned whole, so that readers never see a tip
        with less work, unless it is too large for one transaction (see `connect_blocks`).
        """
        limits = {"checkpoint_height": self.lowest_fork, "max_reorg": self.policy.max_reorg}
        checkpoint_tip = (
            None if self.pending_checkpoint is None else best_tip_through(self.pending_checkpoint.node)
        )
        target = checkpoint_tip or self.tree.best_candidate(**limits)
        if target is None:
            return None
        plan = self.tree.plan(target)
        if plan.disconnect:
            return plan
        return ReorgPlan(fork=plan.fork, disconnect=(), connect=self._first_group(plan.connect))

    def refused_candidates(self) -> tuple[HeaderNode, ...]:
        """Return the tips of branches that this node would switch to, if they did not fork too far back.

        Such a branch has more work than the active chain, or a checkpoint that enough administrators signed.
        """
        lowest = self.lowest_fork
        found = self.tree.refused_candidates(checkpoint_height=lowest, max_reorg=self.policy.max_reorg)
        return found + self._switch.refused(self.votes.final, lowest)

    def _first_group(self, nodes: Sequence[HeaderNode]) -> tuple[HeaderNode, ...]:
        """Return as many leading blocks of `nodes` as one store transaction may connect, but at least one."""
        count, size = 0, 0
        for node in nodes[:GROUP_BLOCKS_MAX]:
            block = self.waiting.blocks.get(node.hash)
            size += 0 if block is None else block.body.byte_count()
            if count and size > GROUP_BYTES_MAX:
                break
            count += 1
        return tuple(nodes[:count])

    def execute(self, plan: ReorgPlan, *, verified: VerifiedCache = NOTHING_VERIFIED) -> ExecutedPlan:
        """Disconnect and connect the blocks that `plan` lists, validating them, in one durable transaction.

        The header tree is not changed.

        Raises:
            InvalidBlock: a block broke a rule; nothing was written.
            StoreError: the store failed or is damaged; nothing was written.
        """
        execution = PlanExecution(
            params=self.params,
            network_id=self.network_id,
            versions=self.versions,
            checkpoint_height=self.checkpoint_height,
            final=self.votes.final,
            known_votes=self.votes.known(),
            waiting=self.waiting.blocks,
            stored=self.stored,
            verified=verified,
            trees=self.trees,
        )
        return self.store.transact(lambda writer: execution.write(writer, plan))

    def settle(self, done: ExecutedPlan) -> None:
        """Update the tip, upgrade schedule and checkpoint votes in memory to match blocks just written to the store."""
        self.tree.set_tip(done.target)
        self.checkpoint_height = done.checkpoint_height
        self.schedule = done.schedule
        self.votes.on_connected(done.votes, done.administrators, done.quorum)
        self.take_votes(())
        if done.votes:
            self._keep_final_votes(done.votes)
        for block in done.connected:
            self.waiting.drop(block.hash)
        self._refuse_unauthorized([self.tree.nodes[block.hash] for block in done.connected])

    def _refuse_unauthorized(self, connected: Sequence[HeaderNode]) -> None:
        for node, error in find_unauthorized_headers(self.tree, self.store, connected):
            self.mark_refused(InvalidBlock(node, error))

    def mark_refused(self, found: InvalidBlock) -> SealedHeader | None:
        """Mark a block and its descendants as invalid in memory.

        Returns the block's signed header if the block was not in the store yet, otherwise None. Pass the
        result to :meth:`keep_refusal`, or the block is validated again after a restart.
        """
        block = self.waiting.blocks.get(found.node.hash)
        for node in self.tree.mark_invalid(found.node):
            self.waiting.drop(node.hash)
        return None if block is None else block.sealed

    def keep_refusal(self, block_hash: bytes, sealed: SealedHeader | None) -> None:
        """Record in the database that a block is invalid.

        `sealed` is the block's signed header. It may be None if the database already has that header.
        """
        self.store.transact(lambda writer: write_refused(writer, block_hash, sealed))

    @property
    def wants_flush(self) -> bool:
        """Whether pending block bodies use so much memory that they should be written to the store."""
        return self.waiting.body_bytes > PENDING_BYTES_MAX

    def flush_pending(self, writer: Writer, marks: Sequence[ChainworkMark] = ()) -> None:
        """Write the blocks that wait in memory to the database.

        `marks` are further rows to write. Each records the chain's total proof of work up to one block.
        """
        self.waiting.write(writer, self.tree.nodes)
        writer.put_many(Table.META, marks)

    def forget_flushed(self) -> None:
        """Drop from memory the blocks that :meth:`flush_pending` wrote."""
        self.waiting.drop_blocks()


def _first_of_version(reader: Reader, tip: SealedHeader) -> int:
    """Return the height of the active chain's first block that has the protocol version of `tip`."""
    chain = ChainReader(reader)

    def version_at(height: int) -> int:
        return (chain.sealed_header(chain.block_hash(height) or b"") or tip).header.version

    return bisect_left(range(tip.height), tip.header.version, key=version_at)
