"""Stores acknowledged mempool statements in `Table.MEMPOOL`, so that they survive a crash.

A statement is reported as `queued` only after its row, and those of its author's earlier statements, are
committed. All rows are validated again at start-up. When a statement leaves the pool, its row is handled in
one of three ways:

- *Buried*: the statement was confirmed or rejected. It is retried after a reorganisation, since another
  branch may accept it.
- *Parked*: the statement lacks a dependency or space. It is retried at every new tip.
- Deleted at once: the statement has expired.

Buried and parked rows are deleted after at least `KEEP_ROWS_BLOCKS` blocks. If a reorganisation disconnects
more blocks than that, their statements return to the pool and must be written again. The reorganisation's
transaction therefore records the old tip under `LEFT_TIP_KEY`. That key is removed only once the rows are
written, so a crash in between loses nothing.

Each method closes its read transaction before it writes, as the store requires. Only the thread that writes
the chain state may call these methods, so the tip cannot move between the read and the write.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, suppress
from dataclasses import dataclass
from itertools import takewhile
from typing import Final, Self

from facechain.consensus.base.errors import DecodeError, RuleViolation
from facechain.consensus.block import Block
from facechain.consensus.params import Params
from facechain.consensus.statement import Statement
from facechain.node.index.block_store import stored_block
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.lazy_block import ReadBlock, StoredBlock
from facechain.node.store.interface import Reader, Store, Writer
from facechain.node.store.schema import LEFT_TIP_KEY, Table

from .limits import (
    DEFAULT_LIMITS,
    KEEP_ROWS_BLOCKS,
    SPARE_ROWS_BLOCKS,
    Drop,
    MempoolFull,
    MempoolLimits,
    MempoolRefusal,
)
from .pending_state import TipState
from .pool import DEPENDENCY_CODES, Mempool
from .throttle import SubmissionLimits

PARKED: Final = DEPENDENCY_CODES | {"mempool-full", "sequence-gap", "follows-dropped"}
"""The error codes for which a statement is dropped from the mempool only temporarily.

Such a statement stays on disk, and is tried again after each new block.
"""
CONFIRMED: Final = "bad-sequence"
"""The error code that is assumed if a statement left the mempool without a reported reason.

Such a statement was mined. Submitting it again would give this error, because its sequence number is used up.
"""
EXPIRED: Final = "expired-statement"
"""The error code of an expired statement, which is deleted from disk at once and never retried.

A reorganisation is not expected to shorten the chain, so the statement will not become valid again.
"""


OpenTip = Callable[[], AbstractContextManager[TipState]]
"""A function that opens a read-only view of the chain's current state."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Submission:
    """The outcome of submitting one statement."""

    statement: Statement
    """The mempool's copy of the statement if the node accepted it, otherwise the statement as it was submitted."""
    queued: bool
    """Whether the node accepted the statement, which is then both in the mempool and on disk."""
    known: bool = False
    refusal: RuleViolation | MempoolRefusal | None = None


class DurableMempool:
    """A mempool that saves the statements accepted from clients to disk, so that they survive a restart."""

    def __init__(self, pool: Mempool, store: Store, open_tip: OpenTip) -> None:
        self.pool = pool
        self._store = store
        self.open_tip = open_tip
        self._rows: set[bytes] = set()
        """The hashes of all mempool statements that have a copy on disk."""
        self._live: set[bytes] = set()
        """Hashes of the statements that are saved on disk and were also in the in-memory mempool at its last update."""
        self._buried: dict[bytes, int] = {}
        """Confirmed or rejected statements that stay on disk in case a reorganisation makes them pending again.

        Maps each statement's leaf hash to the tip's height when it left the pool.
        """
        self._parked: dict[bytes, int] = {}
        """Statements that left the pool for now, and are retried at each new tip.

        Either the pool was full, or a statement that they depend on is missing. Maps each statement's leaf
        hash to the tip's height when it left the pool.
        """

    @classmethod
    def open(
        cls,
        store: Store,
        params: Params,
        network_id: bytes,
        open_tip: OpenTip,
        limits: MempoolLimits = DEFAULT_LIMITS,
    ) -> Self:
        """Create the mempool and reload its stored statements, dropping those that are no longer valid."""
        durable = cls(Mempool(params, network_id, limits), store, open_tip)
        durable._reload()
        return durable

    def submit(self, statements: Sequence[Statement]) -> tuple[Submission, ...]:
        """Add a client's statements. Those marked `queued` in the result are on disk.

        Results are in the order of `statements`. All rows are written in one transaction. If that fails, the
        store's error is raised and the new statements leave the pool again. A client that found them there
        would take them for saved, and would not send them again.
        """
        pool = self.pool
        pool.arriving = frozenset(item.id for item in statements if pool.get_by_id(item.id) is None)
        try:
            with self.open_tip() as tip:
                answers = self._admit_all(statements, tip)
            # A later statement of the submission may have displaced an earlier one of another author.
            answers = [self._still_held(answer) for answer in answers]
            self._persist([answer.statement.leaf for answer in answers if answer.queued])
        except Exception:
            pool.take_back(pool.arriving)
            raise
        finally:
            pool.arriving = frozenset()
        return tuple(answers)

    def keep(self, leaves: Iterable[bytes]) -> None:
        """Save mempool statements that came from peers to disk, and protect them from eviction.

        `leaves` are the statements' hashes. Normally only the statements of this node's own clients are
        saved.
        """
        self._persist([leaf for leaf in leaves if leaf in self.pool])

    def select(self, *, blocks: int = 1) -> tuple[Statement, ...]:
        """Select statements for the next `blocks` blocks, in an order in which they are valid."""
        params = self.pool.params
        with self.open_tip() as tip:
            return self.pool.select(
                tip,
                max_bytes=blocks * params.max_body_bytes,
                max_statements=blocks * params.max_statements,
                max_author_bytes=blocks * params.max_author_bytes,
            )

    def next_sequence(self, author: bytes) -> int:
        """Return the sequence number for the author's next statement, counting those that wait in the mempool."""
        with self.open_tip() as tip:
            return self.pool.next_sequence(author, tip)

    def on_update(self, *, connected: Iterable[Block], disconnected: Iterable[Block]) -> tuple[Drop, ...]:
        """Update the mempool and its copy on disk after blocks were connected or disconnected.

        Return a record for each statement that was dropped from the pool. See `Mempool.on_update`.
        """
        gone = tuple(disconnected)
        # Statements that the old branch confirmed or rejected may be valid on the new one.
        buried = set(self._buried) if gone else set()
        waiting = self._read({*self._parked, *buried})
        with self.open_tip() as tip:
            drops = self.pool.on_update(connected=connected, disconnected=gone, tip=tip, now=time.monotonic())
            back = [statement for statement in waiting if statement.leaf not in self.pool]
            tried = self.pool.restore(back, tip)
            height = tip.height
        self._settle_rows((*drops, *tried), height, everything=bool(gone))
        returned = self._rows if gone else [statement.leaf for statement in back]
        self._persist([leaf for leaf in returned if leaf in self.pool])
        if len(gone) > KEEP_ROWS_BLOCKS:
            # Not only those that were added just now: this call may repeat one whose write failed.
            self._persist([item.leaf for block in gone for item in block.body.statements])
        if gone:
            self._forget_left_tip()
        return drops + tuple(drop for drop in tried if drop.leaf not in buried)

    def _admit_all(self, statements: Sequence[Statement], tip: TipState) -> list[Submission]:
        """Try to add each statement to the pool in order, and return the outcomes.

        Once one is refused because the pool is full, the same author's later ones get that error too.
        Otherwise they would get a misleading error about a gap in the sequence numbers.
        """
        limits = self.pool.room(time.monotonic())
        throttled: dict[bytes, MempoolFull] = {}
        answers: list[Submission] = []
        for statement in statements:
            answer = self._admit(statement, tip, limits, throttled.get(statement.author))
            if isinstance(answer.refusal, MempoolFull):
                throttled[statement.author] = answer.refusal
            answers.append(answer)
        return answers

    def _admit(
        self, statement: Statement, tip: TipState, limits: SubmissionLimits, full: MempoolFull | None
    ) -> Submission:
        pool = self.pool
        if pool.get_by_id(statement.id) is None:
            full = full or pool.backpressure(statement.author, limits)
            if full is not None:
                return Submission(statement=statement, queued=False, refusal=full)
        try:
            admitted = pool.add(statement, tip)
        except (RuleViolation, MempoolRefusal) as error:
            return Submission(statement=statement, queued=False, refusal=error)
        pool.allowance.on_taken(admitted.statement.leaf, statement.author)
        return Submission(statement=admitted.statement, queued=True, known=admitted.known)

    def _still_held(self, answer: Submission) -> Submission:
        if not answer.queued or answer.statement.leaf in self.pool:
            return answer
        return Submission(statement=answer.statement, queued=False, refusal=self.pool.full())

    def _persist(self, leaves: Sequence[bytes]) -> None:
        """Write the statements with the hashes `leaves` to disk, and protect them from eviction.

        Their authors' earlier pooled statements are included, because the later ones depend on them.
        """
        rows = {
            item.leaf: item.encode()
            for item in self.pool.acknowledged_with(leaves)
            if item.leaf not in self._rows
        }
        if rows:
            self._store.transact(lambda writer: writer.put_many(Table.MEMPOOL, sorted(rows.items())))
            self._rows.update(rows)
            self._live.update(rows)
        self.pool.acknowledge(leaves)

    def _settle_rows(self, drops: Iterable[Drop], height: int, *, everything: bool) -> None:
        """Decide what happens to the disk copy of each statement that has left the pool.

        It is deleted, kept for a retry at the next tip, or kept in case of a reorganisation. Copies of the
        last kind are reconsidered only if `everything` is set.
        """
        reasons = {drop.leaf: drop.code for drop in drops if drop.leaf in self._rows}
        gone = set()
        for leaf in set(self._rows) if everything else {*self._live, *self._parked}:
            if leaf in self.pool:
                self._buried.pop(leaf, None)
                self._parked.pop(leaf, None)
                self._live.add(leaf)
                continue
            self._live.discard(leaf)
            code = reasons.get(leaf, CONFIRMED)
            if code in PARKED:
                self._buried.pop(leaf, None)
                self._parked.setdefault(leaf, height)
            else:
                self._parked.pop(leaf, None)
                self._buried.setdefault(leaf, height)
            if code == EXPIRED:
                gone.add(leaf)
        self._delete(gone | self._due_for_deletion(height))

    def _due_for_deletion(self, height: int) -> set[bytes]:
        """Return the hashes of the statements that left the pool so long ago that their disk copies can be deleted.

        So that one transaction deletes many copies, the result stays empty until the oldest has waited
        `SPARE_ROWS_BLOCKS` blocks longer than necessary. The search relies on the entries being ordered by
        height, which holds except after a reorganisation.
        """
        tables = [table for table in (self._buried, self._parked) if table]
        if all(
            next(iter(table.values())) + KEEP_ROWS_BLOCKS + SPARE_ROWS_BLOCKS > height for table in tables
        ):
            return set()
        return {
            leaf
            for table in tables
            for leaf, _ in takewhile(lambda row: row[1] + KEEP_ROWS_BLOCKS <= height, table.items())
        }

    def _delete(self, leaves: set[bytes]) -> None:
        def remove(writer: Writer) -> None:
            for leaf in leaves:
                writer.delete(Table.MEMPOOL, leaf)

        if leaves:
            self._store.transact(remove)
            self._rows -= leaves
            self._live -= leaves
            for leaf in leaves:
                self._buried.pop(leaf, None)
                self._parked.pop(leaf, None)

    def _read(self, leaves: Iterable[bytes]) -> list[Statement]:
        """Load stored statements by leaf hash, sorted by sequence number."""
        with self._store.read() as reader:
            values = [value for leaf in leaves if (value := reader.get(Table.MEMPOOL, leaf)) is not None]
        return sorted((Statement.decode(value) for value in values), key=lambda item: item.sequence)

    def _reload(self) -> None:
        with self._store.read() as reader:
            rows = list(reader.scan(Table.MEMPOOL))
            left = _left_branch(reader, self._read_block)
        statements = []
        damaged = set()
        for leaf, value in rows:
            try:
                statements.append(Statement.decode(value))
            except DecodeError:
                damaged.add(leaf)
        self._rows = {leaf for leaf, _ in rows}
        self._delete(damaged)
        statements.sort(key=lambda item: item.sequence)
        with self.open_tip() as tip:
            drops = self.pool.on_update(connected=(), disconnected=left, tip=tip)
            drops += self.pool.restore(statements, tip)
            height = tip.height
        self._settle_rows(drops, height, everything=True)
        self._persist(self.pool.leaves())
        self._forget_left_tip()

    def _forget_left_tip(self) -> None:
        """Delete the database entry that names the old tip of a deep reorganisation.

        The entry lets the mempool recover the disconnected blocks' statements after a crash. It is not needed
        once those statements are saved.
        """
        with self._store.read() as reader:
            marked = reader.get(Table.META, LEFT_TIP_KEY) is not None
        if marked:
            self._store.transact(lambda writer: writer.delete(Table.META, LEFT_TIP_KEY))

    def _read_block(self, block_hash: bytes) -> Block:
        with self._store.read() as reader:
            return stored_block(reader, block_hash)


def stored_statements(reader: Reader, start: bytes = b"") -> Iterator[tuple[bytes, Statement]]:
    """Yield the leaf hash and the statement of each row, from the hash `start` on.

    Damaged rows are skipped, because the node deletes them at start-up.
    """
    for leaf, row in reader.scan(Table.MEMPOOL, start=start):
        with suppress(DecodeError):
            yield leaf, Statement.decode(row)


def _left_branch(reader: Reader, read: ReadBlock) -> tuple[Block, ...]:
    """Return the blocks that a deep reorganisation disconnected, so that their statements can be recovered.

    The result is empty unless the node stopped between that reorganisation and the mempool's update.
    """
    chain, blocks = ChainReader(reader), list[Block]()
    block_hash = reader.get(Table.META, LEFT_TIP_KEY)
    while block_hash is not None and reader.get(Table.BODIES, block_hash) is not None:
        sealed = chain.sealed_header(block_hash)
        if sealed is None or chain.block_hash(sealed.height) == block_hash:
            break
        blocks.append(StoredBlock(sealed, read))
        block_hash = sealed.header.previous
    return tuple(blocks)
