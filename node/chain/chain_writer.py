"""Drives the chain state and the mempool from the event loop, as their only writer.

One lock orders all changes, and blocks have priority over statements (see `write_lock`). The header tree is
changed on the event loop. Validation, store transactions and mempool changes run in the thread `chain-writer`
while the lock is held. Blocks that arrive during a commit are written together by the next transaction, so
catch-up and fast mining commit in groups without a timer.

A change runs to completion even if its caller is cancelled. If the store fails (a full disk, a read error),
the caller gets the error, committed data stays readable, and :meth:`ChainWriter.retry` resumes the change.

Validating on the loop would stall all peers during a large batch. Changing the header tree in the thread
would need locks in every state machine that reads it.
"""

import asyncio
import logging
from collections.abc import Callable, Coroutine, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial, wraps
from typing import Any, Concatenate, Final, Self

from facechain.consensus.base.errors import ConsensusError, RuleViolation
from facechain.consensus.block import Block, SealedHeader
from facechain.consensus.state import FixedView
from facechain.consensus.statement import Statement
from facechain.node.mempool import Drop, DurableMempool, MempoolLimits, Submission, TipState
from facechain.node.mempool.limits import DEFAULT_LIMITS
from facechain.node.mempool.pending_state import lone_sealer
from facechain.node.store.errors import StoreError
from facechain.node.store.schema import PROBE_KEY, Table

from .active_chain import ActiveChain
from .block_template import Template
from .checkpoint_votes import votes_among
from .listeners import Listeners, call_logging_errors
from .relayed_statements import Relayed, StatementIntake
from .templates_on_unwritten_blocks import SpeculativeTemplates
from .tip_changes import ChainUpdate, ExecutedPlan, UpdateAccumulator
from .write_lock import PriorityLock

OnChecked = Callable[[Block], None]
"""A callback that relays a new block to peers early, before the block is fully validated and added to the chain.

The block's proof of work, signature and body hash have been checked by then.
"""

Refused = tuple[bytes, ConsensusError]
"""Hash of a block and the rule that it broke."""


PROBE_BYTES = 2**20
"""Size of the test write with which the node checks that its store works again after a failure.

It is large enough for one statement.
"""

INLINE_STATEMENTS_MAX: Final = 4
"""If a network's blocks hold at most this many statements, the next block to mine is built on the event loop.

For such small blocks, handing the work to the writer thread would take as long as doing it. This applies only
when building on a block that was just mined.
"""

_log = logging.getLogger(__name__)


class StorePaused(StoreError):
    """The store has failed, so the node accepts no new data until an automatic retry succeeds."""

    code = "store-unavailable"

    def __init__(self, store_error: StoreError) -> None:
        super().__init__(
            "the node cannot accept new data until the store recovers, and will keep retrying: "
            f"{store_error.diagnostics()}"
        )


def _to_completion[**P, T](
    method: Callable[Concatenate[ChainWriter, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[ChainWriter, P], Coroutine[Any, Any, T]]:
    """Decorate a method that changes the chain or mempool, so that it finishes even if its caller is cancelled."""

    @wraps(method)
    async def shielded(chain_writer: ChainWriter, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await chain_writer._shielded(method(chain_writer, *args, **kwargs))  # noqa: SLF001

    return shielded


class ChainWriter:
    """The only writer of a chain and its mempool. Create it with :meth:`open` and use it with `async with`."""

    def __init__(self, chain: ActiveChain, mempool: DurableMempool, clock_ms: Callable[[], int]) -> None:
        self.chain = chain
        self.mempool = mempool
        self.intake = StatementIntake(chain, mempool)
        self._ahead = SpeculativeTemplates(chain, mempool)
        self.store_error: StoreError | None = None
        """The error that currently prevents writes to the store, or None if the store works."""
        self.store_error_since_ms = 0
        """When the current store failure began, in Unix milliseconds."""
        self.store_error_changed: Listeners[[]] = Listeners("reporting the store's status")
        """Notified when the store fails and when it recovers."""
        self.moved: Listeners[[ChainUpdate, Sequence[Drop]]] = Listeners("following a new tip")
        """Notified after each change of the tip, once it is durable and the mempool is updated."""
        self.relayed: Listeners[[Sequence[Relayed]]] = Listeners("relaying statements")
        """The callbacks for peers' statements that had to wait for another statement and were now tried again."""
        self.submitted: Listeners[[Sequence[Submission]]] = Listeners("announcing submitted statements")
        """Notified once a client's statements are on disk, even if that client has disconnected meanwhile."""
        self.blocks_taken: Listeners[[]] = Listeners("handling new blocks")
        """The callbacks that are called after new blocks were processed, even if the chain's tip did not change."""
        self._works = asyncio.Event()
        self._works.set()
        self._clock_ms = clock_ms
        self._turns = PriorityLock()
        self._executor = ThreadPoolExecutor(max_workers=1, thread_name_prefix="chain-writer")
        self._changes: set[asyncio.Task[Any]] = set()
        self._unapplied = UpdateAccumulator(chain.stored)
        """Tip changes that have not been applied to the mempool yet."""
        self._unreported = UpdateAccumulator(chain.stored)
        """Tip changes that have not been reported to subscribers yet."""

    @classmethod
    def open(
        cls, chain: ActiveChain, clock_ms: Callable[[], int], limits: MempoolLimits = DEFAULT_LIMITS
    ) -> Self:
        """Create the writer of `chain`, and restore the mempool from the statements saved on disk."""
        mempool = DurableMempool.open(
            chain.store, chain.params, chain.network_id, partial(open_tip, chain), limits
        )
        chain_writer = cls(chain, mempool, clock_ms)
        chain_writer._report_tolerated_error()
        chain_writer._count_votes(filter(None, map(mempool.pool.get, mempool.pool.leaves())))
        return chain_writer

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        """Wait for running changes to finish, then stop the writer thread."""
        while self._changes:
            await asyncio.wait(tuple(self._changes))
        await asyncio.to_thread(self._executor.shutdown)

    # Running changes.

    @_to_completion
    async def call[T](self, work: Callable[[], T]) -> T:
        """Run ``work`` in the writer thread while nothing else changes chain or mempool."""
        async with self._turns.of_blocks():
            return await self._run(work)

    async def _shielded[T](self, change: Coroutine[Any, Any, T]) -> T:
        """Run a change to completion even if the caller is cancelled, so that it is never left half done."""
        task = asyncio.create_task(self._noting_failure(change), name="chain change")
        self._changes.add(task)
        task.add_done_callback(self._changes.discard)
        if isinstance(outcome := await asyncio.shield(task), StoreError):
            raise outcome
        return outcome

    async def _noting_failure[T](self, change: Coroutine[Any, Any, T]) -> T | StoreError:
        """Return a store's error instead of raising it, or asyncio would log it again if the caller has left."""
        try:
            return await change
        except StoreError as error:
            self.note_store_error(error)
            return error

    def note_store_error(self, error: StoreError) -> None:
        """Record a store failure and notify listeners. New data is refused until the store recovers."""
        is_new, self.store_error = self.store_error is None, error
        if is_new:
            self._works.clear()
            self.store_error_since_ms = self._clock_ms()
            _log.critical(
                "the store has failed, so the node cannot accept new data until the store recovers: %s", error
            )
            self.store_error_changed.notify()

    def check_works(self) -> None:
        """Raise `StorePaused` if the store has failed and not yet recovered."""
        if self.store_error is not None:
            raise StorePaused(self.store_error)

    async def until_it_works(self) -> None:
        """Wait until the store works. Returns at once if it has not failed."""
        await self._works.wait()

    async def _run[T](self, work: Callable[[], T]) -> T:
        return await asyncio.get_running_loop().run_in_executor(self._executor, work)

    @_to_completion
    async def retry(self) -> None:
        """Try again to write the blocks that a database failure interrupted, and accept new data again if that works.

        Raises StoreError if the database still fails.
        """
        async with self._turns.of_blocks():
            await self._move()
            await self._run(self._probe)
            if self.store_error is not None:
                _log.warning("the store works again")
                self.store_error = None
                self._works.set()
                self.store_error_changed.notify()

    def _probe(self) -> None:
        """Test whether the store accepts writes again, by writing and deleting a row. Raises StoreError if not.

        This takes two transactions, since a single one would write nothing. A crash between them leaves the
        row behind.
        """
        self.chain.store.transact(lambda writer: writer.put(Table.META, PROBE_KEY, bytes(PROBE_BYTES)))
        self.chain.store.transact(lambda writer: writer.delete(Table.META, PROBE_KEY))

    # Blocks.

    @_to_completion
    async def add_blocks(
        self, blocks: Sequence[Block], on_checked: OnChecked
    ) -> tuple[ChainUpdate, list[Refused]]:
        """Check and add whole blocks, then move to the best tip in as few transactions as possible.

        Returns the chain update and the invalid blocks with their errors, which may include blocks from
        earlier calls.

        Raises:
            StoreError: the store failed. Subscribers are still notified of the blocks connected before that.
        """
        async with self._turns.of_blocks():
            refused, fresh = self._take_headers(blocks)
            errors = await self._run(lambda: [self._check_body(block) for block in fresh]) if fresh else []
            for block, error in zip(fresh, errors, strict=True):
                if error is None:
                    self._take_body(block, on_checked)
                else:
                    refused.append((block.hash, error))
            update = await self._move()
        return update, [*refused, *update.refused]

    def _take_headers(self, blocks: Sequence[Block]) -> tuple[list[Refused], list[Block]]:
        """Add the blocks' headers to the tree. Return the rejected blocks, and the blocks whose bodies are new."""
        refused: list[Refused] = []
        fresh: dict[bytes, Block] = {}
        for block in blocks:
            try:
                node = self.chain.accept_header(block.sealed, now_ms=self._clock_ms())
                if node.parent is not None and node.parent.invalid:
                    raise RuleViolation("bad-prevblk", expected="a valid parent", got=node.parent.hash.hex())
            except ConsensusError as error:
                refused.append((block.hash, error))
                continue
            if not node.has_body:
                fresh.setdefault(block.hash, block)
        return refused, list(fresh.values())

    def _check_body(self, block: Block) -> ConsensusError | None:
        try:
            self.chain.check_new_body(block)
        except ConsensusError as error:
            return error
        return None

    def _take_body(self, block: Block, on_checked: OnChecked) -> None:
        node = self.chain.accept_body(block)
        if node.linked and node is self.chain.tree.best_header:
            call_logging_errors(partial(on_checked, block), "relaying a block")

    async def _move(self) -> ChainUpdate:
        """Move the chain's tip to the best valid branch, then update the mempool and notify the subscribers.

        They are updated even if the database fails after only some of the blocks were connected.
        """
        try:
            checked = self.mempool.pool.checked
            return await self.chain.advance_with(self._run, verified=checked, on_settled=self._note_moved)
        finally:
            self._report_tolerated_error()
            await self._update_mempool()
            self.blocks_taken.notify()

    def _report_tolerated_error(self) -> None:
        """Mark the database as failing if `ActiveChain` has caught a database error and carried on despite it.

        The node then stops accepting new data, so that a full disk is noticed at the first failed write.
        """
        error, self.chain.tolerated_error = self.chain.tolerated_error, None
        if error is not None:
            self.note_store_error(error)

    def _note_moved(self, done: ExecutedPlan) -> None:
        for sums in (self._unapplied, self._unreported):
            sums.add(done.disconnected, done.connected)

    async def _update_mempool(self) -> None:
        """Bring the mempool up to date with the blocks that were connected or disconnected since its last update.

        Subscribers are notified of the new tip exactly once, even if updating the mempool fails.
        """
        if not self._unapplied:
            return
        update, drops = self._unapplied.update(), tuple[Drop, ...]()
        try:
            drops = await self._run(
                partial(self.mempool.on_update, connected=update.connected, disconnected=update.disconnected)
            )
            self._unapplied = UpdateAccumulator(self.chain.stored)
        finally:
            news, self._unreported = self._unreported, UpdateAccumulator(self.chain.stored)
            if news:
                self.moved.notify(news.update(), drops)
        await self._try_orphans(item for block in update.connected for item in block.body.statements)

    # Statements.

    @_to_completion
    async def submit(self, statements: Sequence[Statement]) -> tuple[Submission, ...]:
        """Add a client's statements to the mempool, and return for each whether it was accepted.

        The accepted statements are on disk by the time this returns.

        Raises:
            StoreError: the store failed, and no statement was acknowledged.
        """
        async with self._turns.of_statements():
            await self._update_mempool()
            answers = await self._run(lambda: self.mempool.submit(statements))
            self._count_votes(answer.statement for answer in answers if answer.queued)
            self.submitted.notify(answers)
            await self._try_orphans(answer.statement for answer in answers if answer.queued)
        return answers

    @_to_completion
    async def relay(self, statements: Sequence[Statement]) -> list[Relayed]:
        """Add statements from peers to the mempool. Return each with its rejection, or with None if accepted.

        Statements that were already in the mempool are omitted. A statement that needs another one which has
        not arrived yet is set aside as an orphan. The later call that delivers the missing statement retries
        the orphan, and includes it in its own result.
        """
        async with self._turns.of_statements():
            await self._update_mempool()
            results = await self._run(lambda: self.intake.relay(statements))
            await self._keep_votes(statement for statement, error in results if error is None)
        return results

    def _count_votes(self, admitted: Iterable[Statement]) -> None:
        """Count the checkpoint votes among statements that just entered the mempool.

        Waiting until they are mined would be too late: a chain with more work may arrive first.
        """
        votes = votes_among(admitted)
        if votes:
            self.chain.take_votes(votes)

    async def _keep_votes(self, admitted: Iterable[Statement]) -> None:
        """Count checkpoint votes from peers and store them, so that the checkpoint still applies after a restart."""
        votes = votes_among(admitted)
        self._count_votes(votes)
        if votes and self.store_error is None:
            try:
                await self._run(lambda: self.mempool.keep(item.leaf for item in votes))
            except StoreError as error:
                self.note_store_error(error)

    async def take_votes(self, statements: Sequence[Statement]) -> list[Statement]:
        """Count administrators' votes to make a block final (a checkpoint), when that block is on another branch.

        The mempool rejects such votes. If enough administrators have voted, the node switches to that branch.
        Returns the votes that were new.
        """
        if not votes_among(statements):
            return []
        return await self._shielded(self._take_votes(statements))

    async def _take_votes(self, statements: Sequence[Statement]) -> list[Statement]:
        async with self._turns.of_blocks():
            fresh = await self._run(lambda: self.chain.votes.select(statements))
            if fresh:
                before = self.chain.votes.final
                self.chain.take_votes(fresh)
                pending = self.chain.pending_checkpoint
                if pending is not None and pending.is_away and self.chain.votes.final != before:
                    _log.warning(
                        "administrators have signed a checkpoint for block %s, which is on another chain",
                        pending.block_hash.hex(),
                    )
                await self._move()
        return fresh

    async def _try_orphans(self, arrived: Iterable[Statement]) -> None:
        """Retry the waiting statements (orphans) that depend on one of the newly `arrived` statements."""
        if not len(self.intake.orphans):
            return
        results = await self._run(lambda: self._relay_after(arrived))
        if results:
            await self._keep_votes(statement for statement, error in results if error is None)
            self.relayed.notify(results)

    def _relay_after(self, arrived: Iterable[Statement]) -> list[Relayed]:
        freed = [item for statement in arrived for item in self.intake.orphans.take_after(statement)]
        return self.intake.relay(freed) if freed else []

    @_to_completion
    async def template(self, producer: bytes, now_ms: int) -> Template:
        """Build the next block from the mempool. Raises RuleViolation if `producer` may not sign it."""

        def build() -> Template:
            return self.chain.make_template(
                self.mempool.select(), producer=producer, now_ms=now_ms, verified=self.mempool.pool.checked
            )

        async with self._turns.of_blocks():
            await self._update_mempool()
            return await self._run(build)

    @_to_completion
    async def next_template(self, before: Template, sealed: SealedHeader, now_ms: int) -> Template | None:
        """Build the next block to mine on top of one that this node has just mined but not yet stored.

        `before` is the template of the mined block, and `sealed` is its signed header. Returns None if the
        mined block must be added to the chain first.
        """
        build = partial(self._ahead.template, before, sealed, now_ms=now_ms)
        async with self._turns.of_blocks():
            await self._update_mempool()
            if self.chain.params.max_statements <= INLINE_STATEMENTS_MAX:
                return build()
            return await self._run(build)


@contextmanager
def open_tip(chain: ActiveChain) -> Iterator[TipState]:
    """Open a snapshot of the chain's tip and its ledger state, against which the mempool validates statements."""
    tip = chain.tree.tip
    with chain.view() as state:
        yield TipState(
            height=tip.height,
            hash=tip.hash,
            state=FixedView(state.reader),
            lone_sealer=lone_sealer(tip, chain.params.spacing_ms),
        )
