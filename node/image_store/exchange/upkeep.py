"""Counts the published files that this node lacks, and gets its damaged and lost uploads back, in the background.

The count compares the chain with the folders, so it also notices files that were deleted behind the node's
back. It rests in proportion to its cost, so a full pass over a long chain lags behind. The work therefore follows
what has changed:

- A new set is in the total at once. It is counted by a task of its own, which waits for no other count.
- A file that arrives can only complete a set, so then the sets that are not whole are counted again.
- A full pass follows whatever can take something from a whole set, and runs from time to time anyway.

Vanished uploads are fetched from peers and kept as uploads again, even if the node caches no other images. Public
portraits count as missing only on the node to which they were uploaded.
"""

import asyncio
import itertools
import logging
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.chain.tip_changes import ChainUpdate
from facechain.node.image_store.due.catalogue import SetCatalogue
from facechain.node.image_store.due.holdings import SetCount, SetHoldings, SetTally
from facechain.node.image_store.due.operator_deletion import delete_marked
from facechain.node.image_store.exchange.sets.mirror import SetMirror
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.rehashing import BYTES_PER_SECOND, STEP_BYTES, rehash
from facechain.node.index.lazy_block import blocks_in_memory
from facechain.node.index.removals import DECISIONS, is_removal
from facechain.node.mempool import Drop

from .fetching import ImageFetcher

POLL_SECONDS: Final = 1.0
REPEAT_SECONDS: Final = 60.0
"""Pause after which the work is repeated although nothing seems to have changed."""
REST_FACTOR: Final = 20
"""Each step of the count rests this many times as long as it computed, so it takes at most 5% of a core."""
IDLE_FACTOR: Final = 10
"""While nothing changes, the next run also waits this many times as long as the last one took."""
EXAMPLES_MAX: Final = 3
NEWEST_SETS: Final = 16
"""So many of the newest sets stay with the task for new sets, because their files may still be arriving."""
SURVEY_STEP_SECONDS: Final = 0.05
"""The survey of the uploads works for so long at a time. A stopping node waits for that."""
SURVEY_IDLE_FACTOR: Final = 100
"""The pause after a survey, or after a check of all hashes, as a multiple of the time that it took."""
REHASH_DELAY_SECONDS: Final = 10.0
"""How long after the node's start the check of all hashes begins.

The delay lets the node connect to its peers, from which it can replace damaged files.
"""
LONGEST_PAUSE_SECONDS: Final = 30 * 86_400.0
"""Upper limit for the pause before a task is repeated, even on a very large node."""
RECOVERED_AT_ONCE: Final = 4
"""Most lost uploads that are asked for singly at a time, which leaves most searches to visitors."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class MissingFiles:
    """The published files that a node lacks."""

    count: int
    unavailable: int
    """How many of them are known to be at no peer either."""
    examples: tuple[str, ...]
    """The hashes of a few unavailable files."""
    damaged: int
    """Number of damaged uploads that wait for a good copy."""
    cache: str
    """The state of the cache of fetched files: `off`, `full` or `ok`."""
    lost: int = 0
    """Number of uploads that have vanished from this node and are not back yet, encrypted ones included."""
    lost_labels: int = 0
    """Number of batches with missing or damaged labels or attachments. `lost` includes this number."""
    lost_label_batches: tuple[str, ...] = ()
    """The ids of a few of their batches."""
    labels_elsewhere: int = 0
    """Number of other authors' batches whose published labels this node lacks.

    Labels that the node is known to have lost are counted in `lost_labels` instead.
    """
    labels_elsewhere_batches: tuple[str, ...] = ()
    """The ids of the newest of those batches."""


class ImageUpkeep:
    """Keeps `missing_files` and `data_sets` current, and repairs the uploads. `run` works until it is cancelled."""

    def __init__(
        self, chain_writer: ChainWriter, folders: ImageFolders, fetcher: ImageFetcher, mirror: SetMirror
    ) -> None:
        self._folders, self._fetcher, self._mirror = folders, fetcher, mirror
        self._chain_writer = chain_writer
        self.may_lack_blocks: Callable[[], bool] = lambda: False
        """Returns whether the node is still catching up. The node sets this."""
        self.first_new_height: int | None = None
        """The first block whose uploads cannot have been lost in a restore. The node sets this if it was not restored."""
        self._started_ms = time.time_ns() // 1_000_000
        self._catalogue, self._tally = SetCatalogue(chain_writer.chain), SetTally()
        self._reading, self._counting = asyncio.Lock(), asyncio.Lock()
        self._rounds = itertools.count()
        self._new: set[bytes] = set()
        """The sets of the blocks that were read since the last count of new sets, even if they were mined before."""
        self._filled_blocks = self._full_passes = 0
        self._chain_losses = 0
        """How many reorganisations, removals and decisions there have been."""
        self._lost = 0
        """The number of lost images that the last full pass found."""
        self._logged_unavailable = 0
        self._unavailable_since: dict[bytes, float] = {}
        self._logged_damaged: set[bytes] = set()
        self.missing_files: MissingFiles | None = None
        """The latest count, or None until the first is complete."""
        self.data_sets: SetHoldings | None = None
        chain_writer.moved.subscribe(self._on_update)

    def _on_update(self, update: ChainUpdate, _drops: Sequence[Drop]) -> None:
        blocks = list(blocks_in_memory(update.connected))
        statements = [item for block in blocks for item in block.body.statements]
        if self.first_new_height is None:
            newer = (block.header.height for block in blocks if block.header.time_ms >= self._started_ms)
            self.first_new_height = min(newer, default=None)
        self._filled_blocks += bool(statements)
        self._chain_losses += len(update.disconnected) + len(update.connected) - len(blocks)
        self._chain_losses += sum(item.kind in DECISIONS or is_removal(item) for item in statements)
        found = (item for block in blocks for item in self._catalogue.public_sets_in(block))
        if new := {item.id: item.author for item in found if item.id not in self._tally.counts}:
            self._tally.expected |= new
            self._summarise()

    async def run(self) -> None:
        uploaded, on_demand = self._folders.uploaded, self._fetcher.on_demand
        async with asyncio.TaskGroup() as tasks:
            repairs = _repeat(self.repair, lambda: (len(uploaded.damaged.digests), on_demand.connected_at))
            tasks.create_task(repairs, name="repair uploads")
            surveys = _repeat(self.survey, lambda: True, idle_factor=SURVEY_IDLE_FACTOR)
            tasks.create_task(surveys, name="survey uploads")
            tasks.create_task(self._keep_rehashing(), name="rehash files")
            recoveries = _repeat(self.recover, lambda: (uploaded.listed.lost_count, on_demand.connected_at))
            tasks.create_task(recoveries, name="recover uploads")
            deletions = _repeat(
                self.delete_hidden, self._folders.hidden.changed_ns, idle_factor=SURVEY_IDLE_FACTOR
            )
            tasks.create_task(deletions, name="delete hidden files")
            tasks.create_task(_repeat(self.count_newest, self._arrivals), name="count new sets")
            tasks.create_task(_repeat(self.count_lacking, self._arrivals), name="count incomplete sets")
            await _repeat(self.count, self._losses)

    async def _keep_rehashing(self) -> None:
        await asyncio.sleep(REHASH_DELAY_SECONDS)
        await _repeat(self.rehash, lambda: True, idle_factor=SURVEY_IDLE_FACTOR)

    def _arrivals(self) -> object:
        """Return a value that changes whenever there may be a new set, or one that is not whole may have changed."""
        folders = self._folders
        files = folders.uploaded.count, folders.uploaded.attached.changes, folders.fetched.count
        searches = self._mirror.changes, len(self._fetcher.on_demand.unavailable)
        # Files may have arrived while a set was counted for the first time, or by a full pass.
        return self._filled_blocks, files, searches, len(self._tally.rounds), self._full_passes

    def _losses(self) -> object:
        """Return a value that changes whenever a set may have stopped being whole, or may be back on the chain."""
        folders, uploaded = self._folders, self._folders.uploaded
        files = uploaded.listed.lost_count, len(uploaded.damaged.digests), uploaded.attached.losses
        policy = folders.hidden.changed_ns(), self._fetcher.has_peers
        return self._chain_losses, files, folders.fetched.losses, policy

    async def survey(self) -> None:
        """Compare the list of uploads with the files."""
        steps = itertools.chain(self._folders.uploaded.survey(), self._folders.uploaded.attached.survey())
        while await asyncio.to_thread(_advance, steps):
            pass

    async def delete_hidden(self) -> None:
        """Delete what the operator has hidden with `--delete`."""
        if not await asyncio.to_thread(self._folders.hidden.to_delete):
            return
        mempool = await self._chain_writer.call(lambda: list(self._chain_writer.mempool.pool))
        steps = delete_marked(self._mirror.contents, mempool=mempool, may_lack_blocks=self.may_lack_blocks())
        while await asyncio.to_thread(_advance, steps):
            pass

    async def rehash(self) -> None:
        """Check the hash of every stored file once, within the budget of the module `rehashing`."""
        steps = rehash(self._folders)
        while cost := await asyncio.to_thread(_spend, steps):  # noqa: ASYNC110 - it rests, and waits for nothing
            await asyncio.sleep(cost / BYTES_PER_SECOND)

    async def recover(self) -> None:
        """Try once to get each lost upload back. Unlike the search by blocks, this needs no room in the cache."""

        async def fetch_each(digests: list[bytes]) -> None:
            for digest in digests:
                if (data := await self._fetcher.fetch(digest)) is not None:
                    await asyncio.to_thread(self._folders.repair, digest, data)

        async for lost in _with_rests(self._mirror.contents.lost_images()):
            if not await asyncio.to_thread(self._folders.uploaded.has_room):
                return
            async with asyncio.TaskGroup() as tasks:
                for start in range(RECOVERED_AT_ONCE):
                    tasks.create_task(fetch_each(lost[start::RECOVERED_AT_ONCE]))

    async def count(self) -> MissingFiles:
        """Count all sets and the missing files, and have the mirror or the cache fetch what is due."""
        async with self._counting:
            await self._read_new_blocks()
            contents = self._mirror.contents
            await self._count(list(reversed(self._catalogue.sets)), earlier=SetTally())
            await asyncio.to_thread(contents.note_dropped_sets)
            lost = sum([len(some) async for some in _with_rests(contents.lost_images())])
            if lost > self._lost:
                _log.warning(
                    "this node has lost %d of its uploads and is requesting them from its peers", lost
                )
            self._lost = lost
            missing = await self._publish()
            self._full_passes += 1
            return missing

    async def count_newest(self) -> None:
        """Count the new sets, and those of the `NEWEST_SETS` that are not whole. This waits for no other count."""
        if self.missing_files is None:
            return
        await self._read_new_blocks()
        ids = self._new | (self._tally.not_whole.keys() & self._newest())
        await self._count(ids, earlier=self._tally)
        self._new -= ids
        await self._publish()

    async def count_lacking(self) -> None:
        """Count the older sets that are not whole."""
        async with self._counting:
            async with self._reading:
                ids = self._tally.not_whole.keys() - self._newest()
            if ids:
                await self._count(ids, earlier=self._tally)
                await self._publish()

    def _newest(self) -> list[bytes]:
        return list(itertools.islice(reversed(self._catalogue.sets), NEWEST_SETS))

    async def _read_new_blocks(self) -> None:
        """Bring the catalogue up to date. No thread changes it until the caller's next `await`."""
        async with self._reading:
            expected = list(self._tally.expected)
            async for found in _with_rests(self._catalogue.refresh()):
                if self.missing_files is not None:  # otherwise the first full pass takes them
                    self._new.update(item.id for item in found)
        for set_id in expected:
            if set_id in self._catalogue.sets:  # the catalogue reads no block twice, even if it comes back
                self._new.add(set_id)
            else:
                self._tally.expected.pop(set_id, None)

    async def _count(self, ids: Collection[bytes], *, earlier: SetTally) -> None:
        number = next(self._rounds)
        found = SetCount(
            contents=self._mirror.contents,
            obstacle=self._mirror.obstacle,
            unavailable=self._fetcher.on_demand.unavailable,
            has_peers=self._fetcher.has_peers,
            earlier=earlier,
            first_new_height=self.first_new_height,
            known_elsewhere={item.facts.batch.id for item in self._tally.lacking() if item.is_elsewhere},
        )
        async for _ in _with_rests(found.run(ids)):
            pass
        self._tally.update(ids, found.sets, number)
        for set_id, counts in found.sets.items():
            if counts.needs_attempt:
                self._mirror.want(self._catalogue.sets[set_id])

    def was_uploaded(self, set_id: bytes) -> bool | None:
        return self._tally.was_uploaded(set_id)

    def _summarise(self) -> None:
        if self.missing_files is not None:  # before the first full pass, the total is unknown
            self.data_sets = self._tally.summary(mirror=self._folders.policy.is_mirror)

    async def _publish(self) -> MissingFiles:
        is_cache_full = await asyncio.to_thread(self._folders.fetched.is_full)
        self.missing_files = self._missing_files(is_full=is_cache_full)
        self._summarise()
        return self.missing_files

    def _missing_files(self, *, is_full: bool) -> MissingFiles:
        sets, by_height, labels, elsewhere = self._tally.lacking(), Counter[int](), list[str](), list[str]()
        for counts in sets:
            by_height.update(counts.sought)
            if counts.has_lost_attached:
                labels.append(counts.facts.batch.id.hex())
            elif counts.lacks_recorded and not counts.facts.is_mirrored and not counts.is_elsewhere:
                elsewhere.append(counts.facts.batch.id.hex())
        unavailable = [digest for counts in sets for digest in counts.unavailable]
        if not is_full:
            self._fetcher.on_lacking(+by_height)
        self._log_unavailable(unavailable)
        return MissingFiles(
            count=sum(counts.missing for counts in sets),
            unavailable=len(unavailable),
            examples=tuple(digest.hex() for digest in unavailable[:EXAMPLES_MAX]),
            damaged=len(self._folders.uploaded.damaged.digests),
            cache=("full" if is_full else "ok") if self._folders.fetched.is_wanted else "off",
            lost=self._lost + len(labels),
            lost_labels=len(labels),
            lost_label_batches=tuple(labels[:EXAMPLES_MAX]),
            labels_elsewhere=len(elsewhere),
            labels_elsewhere_batches=tuple(elsewhere[:EXAMPLES_MAX]),
        )

    def _log_unavailable(self, digests: list[bytes]) -> None:
        """Warn when more files are unavailable for a while. At first they may only be waiting for their upload."""
        now = time.monotonic()
        self._unavailable_since = {digest: self._unavailable_since.get(digest, now) for digest in digests}
        lasting = [
            digest for digest, since in self._unavailable_since.items() if now - since >= REPEAT_SECONDS
        ]
        if len(lasting) > self._logged_unavailable:
            _log.warning(
                "neither this node nor any of its peers has a copy of %d of the published files, such as %s",
                len(lasting),
                lasting[0].hex(),
            )
        self._logged_unavailable = len(lasting)

    async def repair(self) -> None:
        """Try once to replace each damaged upload with a good copy."""
        damaged = self._folders.uploaded.damaged
        await asyncio.to_thread(damaged.forget_deleted)
        # A power cut can bring back a damaged file whose replacement is stored.
        await asyncio.to_thread(self._folders.uploaded.confirm, damaged.digests.copy())
        waiting = damaged.digests.copy()
        for digest in waiting - self._logged_damaged:
            _log.warning(
                "the damaged upload %s is kept in %s until an intact copy is found",
                digest.hex(),
                damaged.folder,
            )
        self._logged_damaged = waiting
        for digest in waiting:
            data = await asyncio.to_thread(damaged.read_if_intact, digest) or await self._fetcher.fetch(
                digest
            )
            if data is not None:
                await asyncio.to_thread(self._folders.repair, digest, data)


def _advance(steps: Iterator[None]) -> bool:
    """Take steps for a short time, and return whether more may remain."""
    until = time.monotonic() + SURVEY_STEP_SECONDS
    return any(time.monotonic() > until for _ in steps)


def _spend(costs: Iterator[int]) -> int:
    """Advance `costs` until its values add up to `STEP_BYTES`, and return their sum.

    Return 0 if the iterator was already exhausted.
    """
    spent = 0
    for cost in costs:
        spent += cost
        if spent >= STEP_BYTES:
            break
    return spent


async def _with_rests[T](steps: Iterator[T]) -> AsyncIterator[T]:
    """Take each step in a thread, and rest in proportion to its processor time."""

    def timed_step() -> tuple[T, float] | None:
        begun = time.thread_time()
        step = next(steps, None)
        return None if step is None else (step, time.thread_time() - begun)

    while timed := await asyncio.to_thread(timed_step):
        yield timed[0]
        await asyncio.sleep(REST_FACTOR * timed[1])


async def _repeat(
    work: Callable[[], Awaitable[object]], state: Callable[[], object], *, idle_factor: int = IDLE_FACTOR
) -> None:
    """Run `work` whenever `state()` has changed, and from time to time if it has not."""
    seen, due = None, 0.0
    while True:
        begun = time.monotonic()
        if state() != seen or begun >= due:
            seen = state()
            try:
                await work()
            except Exception as error:  # noqa: BLE001 - a failure with images must not stop the node
                _log.warning("the image files could not be checked: %r", error)
            due = (
                begun + REPEAT_SECONDS + min(idle_factor * (time.monotonic() - begun), LONGEST_PAUSE_SECONDS)
            )
        await asyncio.sleep(POLL_SECONDS)
