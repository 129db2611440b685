"""Implements the in-memory mempool, which is bounded in size and does no I/O.

Each author's statements are queued by sequence number without gaps, starting at the number that the chain
expects next. A new statement is fully validated: signature, payload, role and expiry in the next block,
sequence number, and its effect on top of all pooled statements.

When the pool is full, a new statement may evict others, except *acknowledged* ones (those saved to disk).
Eviction takes the highest sequence number of the author who uses the most bytes, as long as that author uses
at least as much as the new statement's author would. If nothing can be evicted, `MempoolFull` says how long
to wait. Statements returned by a reorganisation or reloaded from the store have reserved space.

One thread at a time may change the pool, while others may use `leaves`, `get`, `get_by_id`, `of_author`,
`batches_with`, `offered_sequence` and iteration.
"""

from collections.abc import Callable, Collection, Iterable, Iterator

from facechain.consensus.base.errors import RuleViolation
from facechain.consensus.block import Block
from facechain.consensus.enums_and_permissions import PERMISSIONS
from facechain.consensus.image_records import Record
from facechain.consensus.params import Params
from facechain.consensus.payloads import ImageBatch, RoleApproval
from facechain.consensus.state_transition import CheckedStatement
from facechain.consensus.statement import Statement
from facechain.consensus.validation import check_statement
from facechain.node.base.bounded_dict import put_bounded
from facechain.node.index.chain_index import references

from .author_queue import AuthorQueue, PoolEntry
from .limits import (
    DEFAULT_LIMITS,
    Admitted,
    Drop,
    MempoolFull,
    MempoolLimits,
    MempoolRefusal,
    SequenceGap,
    SequenceTaken,
)
from .pending_state import PendingChanges, TipState, apply_statement, check_version
from .selection import BlockCapacity, select_statements
from .throttle import Allowance, SubmissionLimits
from .waiting_files import WaitingFiles

DEPENDENCY_CODES = frozenset({"unknown-reference", "unknown-proposal"})
"""Error codes that mean only that a statement refers to another one that has not arrived yet."""

STALE_INDEX_BYTES = 2**20
"""The index of files is rebuilt once it covers twice the mempool's bytes and this many more, which bounds its memory."""


class Mempool:
    """The in-memory pool of valid statements that wait for a block."""

    def __init__(self, params: Params, network_id: bytes, limits: MempoolLimits = DEFAULT_LIMITS) -> None:
        """Create an empty mempool. Raises ValueError if `limits` leave no room for the largest possible statement."""
        if min(limits.bytes, limits.author_bytes) < params.max_statement_bytes:
            raise ValueError(
                f"the mempool's limits of {limits.bytes} bytes in total and {limits.author_bytes} per author "
                f"must be at least {params.max_statement_bytes}, the size of the largest statement"
            )
        self.params = params
        self.limits = limits
        self.allowance = Allowance(spacing_ms=params.spacing_ms)
        """Throttles submissions from this node's clients."""
        self.size_bytes = 0
        self.retry_after_seconds = max(1, -(-params.spacing_ms // 1_000))
        self._network_id = network_id
        self._entries: dict[bytes, PoolEntry] = {}
        self.checked: dict[bytes, CheckedStatement] = {}
        """Each statement in the mempool, decoded and validated, by its hash. Callers must not modify this."""
        self.arriving: frozenset[bytes] = frozenset()
        """The ids of a client's new statements that are not on disk yet. No receipt may be given for them."""
        self._by_id: dict[bytes, PoolEntry] = {}
        self._files = WaitingFiles()
        self._authors: dict[bytes, AuthorQueue] = {}
        self._pending = PendingChanges(params)
        self._arrivals = 0
        self._tip_hash: bytes | None = None
        self._stalled: dict[bytes, int] = {}
        """Maps the hash of each statement that refers to a missing one to the height at which it began to wait."""
        self._drops: dict[bytes, Drop] = {}
        self._offered: dict[bytes, int] = {}
        """The next sequence number of each author seen so far. Authors need a role, which bounds their number."""

    # Queries

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, leaf: object) -> bool:
        return leaf in self._entries

    def __iter__(self) -> Iterator[Statement]:
        """Yield all statements in the order of arrival."""
        return (entry.statement for entry in tuple(self._entries.values()))

    def leaves(self) -> tuple[bytes, ...]:
        """Return the leaf hashes of all statements in the order of arrival."""
        return tuple(self._entries)

    def get(self, leaf: bytes) -> Statement | None:
        """Return the statement with this leaf hash, H(header ‖ signature), or None."""
        entry = self._entries.get(leaf)
        return None if entry is None else entry.statement

    def get_by_id(self, statement_id: bytes) -> Statement | None:
        """Return the pooled statement with this id (the hash of its header), or None."""
        entry = self._by_id.get(statement_id)
        return None if entry is None else entry.statement

    def batches_with(self, file_hash: bytes) -> list[tuple[Statement, Record]]:
        """Return each pooled batch that registers a file, with its first record of that file."""
        batches = {}
        for leaf, position in self._files.candidates(file_hash):
            entry = self._entries.get(leaf)
            if entry is not None and isinstance(payload := entry.checked.payload, ImageBatch):
                record = payload.records[position]
                if record.file_hash == file_hash:
                    batches[leaf] = entry.statement, record
        return list(batches.values())

    def of_author(self, author: bytes) -> tuple[Statement, ...]:
        """Return an author's pooled statements by sequence number."""
        queue = self._authors.get(author)
        return () if queue is None else tuple(entry.statement for entry in tuple(queue.entries))

    def dropped(self, statement_id: bytes) -> Drop | None:
        """Return why a statement was dropped, or None if it was not dropped recently."""
        return self._drops.get(statement_id)

    def next_sequence(self, author: bytes, tip: TipState) -> int:
        """Return the sequence number that the author's next statement must have."""
        queue = self._authors.get(author)
        return queue.following if queue else tip.state.next_sequence(author)

    def offered_sequence(self, author: bytes) -> int:
        """Return the author's next sequence number as of the last complete change, or 0 for an author not seen yet.

        Other threads must use this instead of `next_sequence`. Their snapshot of the chain may lack a block whose
        statements have already left the pool, and a reorganisation empties the pool for a moment.
        """
        return self._offered.get(author, 0)

    def _offer_sequences(self, authors: Iterable[bytes], tip: TipState) -> None:
        self._offered.update({author: self.next_sequence(author, tip) for author in authors})

    # Admission

    def backpressure(
        self, author: bytes | None, limits: SubmissionLimits, *, coming: int = 0
    ) -> MempoolFull | None:
        """Return the error for a client that must wait before submitting, or None if it may submit now.

        `author` is the key that signed the client's statement, or None if that is not known yet. `coming`
        counts the statements that clients have already submitted but that are not in the pool yet.
        """
        crowded = len(self._entries) >= limits.all
        if not crowded and self.allowance.room(author, limits, coming=coming) > 0:
            return None
        return self.wait(limits)

    def wait(self, limits: SubmissionLimits) -> MempoolFull:
        """Return the `MempoolFull` error that asks a throttled client to retry later."""
        crowded = len(self._entries) >= limits.all
        return MempoolFull(
            what="statements" if crowded else "submitted statements",
            limit=limits.all if crowded else limits.own,
            retry_after_seconds=max(self.retry_after_seconds, limits.retry_seconds),
        )

    def room(self, now: float) -> SubmissionLimits:
        """Return how many statements may wait before clients are told to retry later. `now` is monotonic seconds."""
        return self.allowance.limits(len(self._entries), now)

    def add(self, item: Statement | CheckedStatement, tip: TipState) -> Admitted:
        """Validate and add one statement. If the pool already has it, return an `Admitted` whose `known` is true.

        Raises:
            RuleViolation: the statement would break a consensus rule in the next block.
            SequenceGap: earlier statements of the author are missing.
            SequenceTaken: another statement has this sequence number.
            MempoolFull: the pool has no space now.
        """
        self._check_tip(tip)
        statement = _statement_of(item)
        known = self._by_id.get(statement.id)
        if known is not None:
            return Admitted(statement=known.statement, known=True)
        admitted = self._admit(item, tip, lambda size: self._evictions_for(statement.author, size))
        self._offer_sequences((statement.author, *(drop.author for drop in admitted.evicted)), tip)
        self._trim_file_index()
        return admitted

    def _trim_file_index(self) -> None:
        """Replace the index of files if most of its batches have left the pool."""
        if self._files.indexed_bytes > 2 * self.size_bytes + STALE_INDEX_BYTES:
            files = WaitingFiles()
            for entry in self._entries.values():
                _index_files(files, entry)
            self._files = files

    def _admit(
        self, item: Statement | CheckedStatement, tip: TipState, room: Callable[[int], tuple[PoolEntry, ...]]
    ) -> Admitted:
        """Validate and add a statement. The callback `room` takes its size, and returns the entries to evict for it."""
        statement = _statement_of(item)
        self._check_sequence(statement, tip)
        transition = self._pending.begin(tip)
        transition.check_standing(statement)
        size = statement.size_bytes
        victims = room(size)
        checked = (
            check_statement(item, self.params, self._network_id) if isinstance(item, Statement) else item
        )
        check_version(checked, transition)
        apply_statement(transition, checked)
        evicted = tuple(self._evict(entry, tip) for entry in victims)
        self._arrivals += 1
        entry = PoolEntry(
            checked=checked,
            size_bytes=size,
            arrival=self._arrivals,
            keys=self._pending.keep(statement.leaf, transition),
        )
        _index_files(self._files, entry)
        self._entries[statement.leaf] = self._by_id[statement.id] = entry
        self.checked[statement.leaf] = checked
        self._authors.setdefault(statement.author, AuthorQueue()).append(entry)
        self.size_bytes += size
        self._drops.pop(statement.id, None)
        return Admitted(statement=statement, known=False, evicted=evicted)

    def _check_tip(self, tip: TipState) -> None:
        if self._tip_hash is None:
            self._tip_hash = tip.hash
        if tip.hash != self._tip_hash:
            raise ValueError(
                f"the mempool is at tip {self._tip_hash.hex()}, not {tip.hash.hex()}; call on_update first"
            )

    def _check_sequence(self, statement: Statement, tip: TipState) -> None:
        following = self.next_sequence(statement.author, tip)
        if statement.sequence > following:
            raise SequenceGap(expected=following, got=statement.sequence)
        if statement.sequence == following:
            return
        queue = self._authors.get(statement.author)
        if queue and (index := statement.sequence - queue.entries[0].statement.sequence) >= 0:
            held = queue.entries[index].statement.id
            raise SequenceTaken(sequence=statement.sequence, held=held, following=following)
        raise RuleViolation(
            "bad-sequence", expected=f"sequence {following}", got=f"sequence {statement.sequence}"
        )

    def _evictions_for(self, author: bytes, size: int) -> tuple[PoolEntry, ...]:
        """Return the entries to evict so that `author` can add `size` bytes, or raise MempoolFull."""
        limits = self.limits
        queue = self._authors.get(author, AuthorQueue())
        if len(queue) >= limits.author_statements:
            raise self._full("statements per author", limits.author_statements)
        if queue.size_bytes + size > limits.author_bytes:
            raise self._full("bytes per author", limits.author_bytes)
        spare_bytes = limits.bytes - self.size_bytes
        spare_count = limits.statements - len(self._entries)
        if spare_bytes >= size and spare_count >= 1:
            return ()
        victims: list[PoolEntry] = []
        tails = {key: other.evictable() for key, other in self._authors.items() if key != author}
        held = {key: self._authors[key].size_bytes for key in tails}
        while spare_bytes < size or spare_count < 1:
            heaviest = max(held, key=lambda key: held[key], default=None)
            if heaviest is None or held[heaviest] < queue.size_bytes + size:
                raise self._full("bytes", limits.bytes) if spare_bytes < size else self.full()
            entry = next(tails[heaviest], None)
            if entry is None:
                del held[heaviest]
                continue
            victims.append(entry)
            held[heaviest] -= entry.size_bytes
            spare_bytes += entry.size_bytes
            spare_count += 1
        return tuple(victims)

    def full(self) -> MempoolFull:
        """Return the error for a pool that has reached its limit on the number of statements."""
        return self._full("statements", self.limits.statements)

    def _full(self, what: str, limit: int) -> MempoolFull:
        return MempoolFull(what=what, limit=limit, retry_after_seconds=self.retry_after_seconds)

    def _reserved_room(self, size: int) -> tuple[PoolEntry, ...]:
        """Raise MempoolFull unless there is space for a statement that comes back after a reorganisation or restart.

        Such a statement may use a reserve beyond the mempool's normal limits. It never displaces another, so
        the returned tuple of entries to evict is always empty.
        """
        limits = self.limits
        if self.size_bytes + size > limits.bytes + limits.returned_bytes:
            raise self._full("bytes", limits.bytes + limits.returned_bytes)
        if len(self._entries) >= limits.statements + limits.returned_statements:
            raise self._full("statements", limits.statements + limits.returned_statements)
        return ()

    # Acknowledgement

    def acknowledged_with(self, leaves: Iterable[bytes]) -> tuple[Statement, ...]:
        """Return the statements to write to disk in order to save those with the hashes `leaves`.

        That includes their authors' earlier pooled statements, which they need to be valid after a restart.
        """
        highest: dict[bytes, int] = {}
        for statement in filter(None, map(self.get, leaves)):
            highest[statement.author] = max(highest.get(statement.author, 0), statement.sequence)
        return tuple(
            entry.statement
            for author, sequence in highest.items()
            for entry in self._authors[author].up_to(sequence)
        )

    def acknowledge(self, leaves: Iterable[bytes]) -> None:
        """Mark statements as saved to disk, which protects them from eviction until they are mined or invalid."""
        for statement in filter(None, map(self.get, leaves)):
            queue = self._authors[statement.author]
            queue.protected = max(queue.protected, statement.sequence + 1)

    def take_back(self, statement_ids: Collection[bytes]) -> None:
        """Remove the statements that were added last, because they could not be saved, and free their numbers."""
        for author, queue in self._authors.items():
            while queue.entries and queue.entries[-1].statement.id in statement_ids:
                entry = queue.pop_last()
                self._forget(entry)
                self._offered[author] = entry.statement.sequence
        self._forget_empty()

    def restore(self, statements: Iterable[Statement], tip: TipState) -> tuple[Drop, ...]:
        """Put statements from disk, sorted by sequence number, back into the mempool. Return why any were rejected."""
        self._check_tip(tip)
        drops = self._readmit(statements, tip)
        self._offer_sequences(self._authors, tip)
        return drops

    # Following the chain

    def on_update(
        self,
        *,
        connected: Iterable[Block],
        disconnected: Iterable[Block],
        tip: TipState,
        now: float | None = None,
    ) -> tuple[Drop, ...]:
        """Update the pool for a new tip, and return the statements that were dropped.

        Confirmed statements are removed, those of disconnected blocks return, and invalid ones are dropped.
        The blocks may be in any order. `now`, in monotonic seconds, is used to measure the confirmation rate.
        """
        self._tip_hash = tip.hash
        confirmed = {item.id: item.author for block in connected for item in block.body.statements}
        affected = {*self._authors, *confirmed.values()}
        gone = sorted(disconnected, key=lambda block: block.header.height)
        returned, drops = self._returned(gone, confirmed, tip)
        for queue in self._authors.values():
            drops += self._remove_confirmed(queue, confirmed, tip)
        if now is not None:
            self.allowance.on_block(len(confirmed), now)
        self._forget_empty()
        if gone:
            drops += self._rebuild(returned, tip)
            affected.update(self._offered, self._authors)
        for queue in self._authors.values():
            drops += self._drop_invalid(queue, tip)
        self._forget_empty()
        alive = {queue.entries[0].statement.leaf for queue in self._authors.values()}
        self._stalled = {leaf: height for leaf, height in self._stalled.items() if leaf in alive}
        self._offer_sequences(affected, tip)
        self._trim_file_index()
        return tuple(drops)

    def _returned(
        self, gone: Iterable[Block], confirmed: Collection[bytes], tip: TipState
    ) -> tuple[list[Statement], list[Drop]]:
        """Decide which statements of the disconnected blocks `gone` can go back into the mempool.

        Returns the statements that fit, and a record for each one that is dropped for lack of space.
        Statements whose ids are in `confirmed` are in the new blocks too, and are skipped.
        """
        limits = self.limits
        bytes_left = limits.bytes + limits.returned_bytes
        count_left = limits.statements + limits.returned_statements
        returned: list[Statement] = []
        lost: list[Drop] = []
        for item in (item for block in gone for item in block.body.statements):
            if item.id in confirmed:
                continue
            if item.size_bytes > bytes_left or not count_left:
                count_left = 0  # later statements may depend on this one
                full = self._full("bytes", limits.bytes + limits.returned_bytes)
                lost.append(self._drop(item, tip, full.code, full.message))
                continue
            bytes_left -= item.size_bytes
            count_left -= 1
            returned.append(item)
        return returned, lost

    def _remove_confirmed(
        self, queue: AuthorQueue, confirmed: Collection[bytes], tip: TipState
    ) -> Iterator[Drop]:
        """Remove from one author's queue the statements whose sequence numbers have been used by mined statements.

        If a removed statement is not itself among the mined ones (`confirmed`), a record of its loss is
        yielded.
        """
        base = tip.state.next_sequence(queue.entries[0].statement.author)
        while queue.entries and queue.entries[0].statement.sequence < base:
            entry = queue.pop_first()
            self._forget(entry)
            if entry.statement.id not in confirmed:
                yield self._drop(
                    entry.statement,
                    tip,
                    "sequence-taken",
                    "a statement in a block has already used this sequence number",
                )

    def _rebuild(self, returned: list[Statement], tip: TipState) -> tuple[Drop, ...]:
        """Refill the mempool after a reorganisation, and return a record for each statement that is no longer valid.

        The statements of the disconnected blocks (`returned`) are added first, then those that were already
        waiting.
        """
        waiting = [entry.checked for entry in sorted(self._entries.values(), key=lambda item: item.arrival)]
        acknowledged = {author: queue.protected for author, queue in self._authors.items()}
        self._entries.clear()
        self.checked.clear()
        self._by_id.clear()
        self._authors.clear()
        self._pending.clear()
        self.size_bytes = 0
        drops = self._readmit([*returned, *waiting], tip)
        self.allowance.keep(self._entries)
        for author, queue in self._authors.items():
            queue.protected = min(acknowledged.get(author, 0), queue.following)
        return drops

    def _readmit(self, items: Iterable[Statement | CheckedStatement], tip: TipState) -> tuple[Drop, ...]:
        """Validate statements and put them back into the mempool. Return a record for each one that is rejected.

        A statement that depends on one further down in `items` is tried again after that one.
        """
        drops: list[Drop] = []
        waiting = list(items)
        while True:
            again: list[tuple[Statement | CheckedStatement, RuleViolation | MempoolRefusal]] = []
            for item in waiting:
                statement = _statement_of(item)
                if statement.id in self._by_id:
                    continue
                try:
                    self._admit(item, tip, self._reserved_room)
                except (RuleViolation, MempoolRefusal) as error:
                    if error.code in DEPENDENCY_CODES or isinstance(error, SequenceGap):
                        again.append((item, error))
                    else:
                        drops.append(self._drop(statement, tip, error.code, error.message))
            if not again or len(again) == len(waiting):
                break
            waiting = [item for item, _ in again]
        drops += (self._drop(_statement_of(item), tip, error.code, error.message) for item, error in again)
        return tuple(drops)

    def _drop_invalid(self, queue: AuthorQueue, tip: TipState) -> tuple[Drop, ...]:
        """Drop an author's first statement that is no longer valid at the tip, and all of that author's later ones."""
        first = queue.entries[0].statement
        held = tip.state.roles_at(first.author, tip.height + 1)
        for index, entry in enumerate(queue.entries):
            header = entry.statement.header
            if header.valid_until_height <= tip.height:
                message = (
                    f"it was not included in a block by its last valid height, {header.valid_until_height}"
                )
                return self._drop_from(queue, index, tip, "expired-statement", message)
            if not held & PERMISSIONS[header.kind]:
                message = f"the author has no role for {header.kind.label} at height {tip.height + 1}"
                return self._drop_from(queue, index, tip, "unauthorized-author", message)
        try:
            PendingChanges(self.params).apply(tip, queue.entries[0].checked)
        except RuleViolation as error:
            return self._on_unusable(queue, tip, error)
        self._stalled.pop(first.leaf, None)
        return ()

    def _on_unusable(self, queue: AuthorQueue, tip: TipState, error: RuleViolation) -> tuple[Drop, ...]:
        """Handle an author whose first waiting statement fails with `error`, and return what is dropped.

        Normally all of the author's statements are dropped. The exception is a first statement that merely
        refers to one which is not mined yet. The author's statements then stay while that one is in the
        mempool, or else for a limited number of blocks.
        """
        entry = queue.entries[0]
        payload = entry.checked.payload
        if isinstance(payload, RoleApproval) and tip.state.proposal(payload.proposal) is not None:
            # The proposal is decided or void. Waiting would only hold up the administrator's checkpoint votes.
            return self._drop_from(queue, 0, tip, error.code, error.message)
        if error.code in DEPENDENCY_CODES and any(item in self._by_id for item in references(entry.checked)):
            return ()
        if error.code in DEPENDENCY_CODES:
            since = self._stalled.setdefault(entry.statement.leaf, tip.height)
            if tip.height - since < self.limits.stalled_blocks:
                return ()
        return self._drop_from(queue, 0, tip, error.code, error.message)

    def _drop_from(
        self, queue: AuthorQueue, index: int, tip: TipState, code: str, message: str
    ) -> tuple[Drop, ...]:
        """Drop the statements in an author's queue from `index` on, since sequence numbers must have no gaps."""
        cause = queue.entries[index].statement
        drops = []
        while len(queue) > index:
            entry = queue.pop_last()
            self._forget(entry)
            if entry.statement is cause:
                drops.append(self._drop(cause, tip, code, message))
            else:
                why = f"the earlier statement {cause.id.hex()} was dropped ({code})"
                drops.append(self._drop(entry.statement, tip, "follows-dropped", why))
        return tuple(reversed(drops))

    def _evict(self, entry: PoolEntry, tip: TipState) -> Drop:
        author = entry.statement.author
        self._authors[author].pop_last()
        self._forget(entry)
        if not self._authors[author]:
            del self._authors[author]
        return self._drop(entry.statement, tip, "evicted", "the mempool was full; submit the statement again")

    def _forget(self, entry: PoolEntry) -> None:
        """Remove an entry from the pool's indexes and totals, after it was taken off its author's queue."""
        del self._entries[entry.statement.leaf], self.checked[entry.statement.leaf]
        del self._by_id[entry.statement.id]
        self._pending.forget(entry.statement.leaf, entry.keys)
        self.allowance.on_left(entry.statement.leaf)
        self.size_bytes -= entry.size_bytes

    def _forget_empty(self) -> None:
        for author in [author for author, queue in self._authors.items() if not queue]:
            del self._authors[author]

    def _drop(self, statement: Statement, tip: TipState, code: str, message: str) -> Drop:
        drop = Drop.of(statement, code, message, height=tip.height)
        put_bounded(self._drops, statement.id, drop, self.limits.drops, refresh=True)
        return drop

    # For the miner

    def select(
        self,
        tip: TipState,
        *,
        max_bytes: int | None = None,
        max_statements: int | None = None,
        max_author_bytes: int | None = None,
    ) -> tuple[Statement, ...]:
        """Select statements for the next block, in a valid order. The limits default to the network's."""
        self._check_tip(tip)
        params = self.params
        room = BlockCapacity(
            max_bytes=params.max_body_bytes if max_bytes is None else max_bytes,
            max_statements=params.max_statements if max_statements is None else max_statements,
            max_author_bytes=params.max_author_bytes if max_author_bytes is None else max_author_bytes,
        )
        return select_statements(self._authors.values(), PendingChanges(params), tip, room)


def _index_files(files: WaitingFiles, entry: PoolEntry) -> None:
    if isinstance(payload := entry.checked.payload, ImageBatch):
        files.add(entry.statement.leaf, payload.records, entry.size_bytes)


def _statement_of(item: Statement | CheckedStatement) -> Statement:
    return item.statement if isinstance(item, CheckedStatement) else item
