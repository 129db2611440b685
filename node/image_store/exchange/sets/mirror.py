"""Schedules the downloads of the files that published sets lack on this node.

This runs on every node, because every node repairs its own uploads. Sets take turns. A node that is still
catching up with the chain fetches nothing, because it may not know of an erasure yet. A set that stays
incomplete is retried after growing pauses, and soon after a peer connects. Only existing connections are
used.
"""

import asyncio
import heapq
import logging
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import count
from typing import Final

from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.chain.tip_changes import ChainUpdate
from facechain.node.image_store.due.catalogue import PublishedSet, SetCatalogue
from facechain.node.image_store.due.contents import SetContents
from facechain.node.image_store.due.holdings import Obstacle
from facechain.node.index.lazy_block import blocks_in_memory
from facechain.node.mempool import Drop
from facechain.node.sync.actions import Action, PeerId, Send
from facechain.node.sync.request_timeouts import ReplyClock
from facechain.node.wire.messages import SetFiles

from .attempt import Attempt, SetProgress
from .set_writer import room_bytes
from .sources import SetSource
from .unfinished import UnfinishedFiles

FIRST_PAUSE_SECONDS: Final = 1.0
LONGEST_PAUSE_SECONDS: Final = 600.0
FILES_PER_PAUSE_SECOND: Final = 2_000
"""The pause before a retry grows by one second for this many missing files.

Otherwise, repeated requests for a million unavailable files would keep the peers busy.
"""
SETS_PER_PAUSE_SECOND: Final = 20
"""The pause before a retry also grows by one second for this many incomplete sets.

This protects the peers on a chain with many sets that no peer has.
"""
REST_FACTOR: Final = 4
"""After an attempt that stored nothing, the mirror sleeps for this multiple of the search time."""
ROOM_CHECK_SECONDS: Final = 5.0
BEHIND_SECONDS: Final = 0.5
FAILURE_PAUSE_SECONDS: Final = 30.0

_log = logging.getLogger(__name__)


@dataclass(slots=True, kw_only=True)
class _Job:
    """A set that may be incomplete. Times are monotonic seconds."""

    item: PublishedSet
    due_at: float = 0.0
    not_before: float = 0.0
    """The earliest time for the next attempt, even if a new peer connects."""
    fruitless: int = 0
    """The number of consecutive attempts that stored nothing."""
    progress: SetProgress = field(default_factory=SetProgress)


class SetMirror:
    """Downloads the missing files of mirrored sets, and the uploads that this node has lost.

    `run` works until it is cancelled.
    """

    def __init__(
        self,
        chain_writer: ChainWriter,
        contents: SetContents,
        *,
        clocks: Mapping[PeerId, ReplyClock],
        is_behind: Callable[[], bool],
        perform: Callable[[Iterable[Action]], None],
    ) -> None:
        """The keyword arguments are those of `ImageFetcher`."""
        self.contents, self._folders = contents, contents.folders
        self._clocks, self._is_behind, self._perform = clocks, is_behind, perform
        self._catalogue = SetCatalogue(chain_writer.chain)
        self._sources: dict[PeerId, SetSource] = {}
        self._unfinished = UnfinishedFiles(contents.folders.uploaded.attached)
        self._jobs: dict[bytes, _Job] = {}
        self._queue: list[tuple[float, int, bytes]] = []
        """A heap of the jobs' due times. An entry is skipped if its job has since been rescheduled."""
        self._order = count()
        self._wake = asyncio.Event()
        self._has_new_blocks = self._folders.policy.is_mirror
        self._has_news = False
        self.changes = 0
        """A counter that increases whenever a set's `obstacle` changes."""
        if self._folders.policy.is_mirror:
            chain_writer.moved.subscribe(self._on_update)

    def _on_update(self, update: ChainUpdate, _drops: Sequence[Drop]) -> None:
        empty = sum(not block.body.statements for block in blocks_in_memory(update.connected))
        if len(update.connected) > empty:
            self._has_new_blocks = True
            self._wake.set()

    def on_connected(self, peer: PeerId, *, is_named: bool) -> None:
        """Use a new peer as a source."""
        self._sources[peer] = SetSource(
            peer,
            send=lambda message: self._perform([Send(peer, message)]),
            clock=self._clocks.get(peer) or ReplyClock(),
            is_named=is_named,
        )
        self.retry_soon()

    def on_disconnected(self, peer: PeerId) -> None:
        if (source := self._sources.pop(peer, None)) is not None:
            source.on_disconnected()

    def on_set_files(self, peer: PeerId, message: SetFiles) -> None:
        if (source := self._sources.get(peer)) is not None:
            source.on_reply(message)

    def retry_soon(self) -> None:
        """Try all incomplete sets again, because there is a new peer."""
        self._has_news = bool(self._jobs)
        if self._has_news:
            self._wake.set()

    def want(self, item: PublishedSet) -> None:
        """Schedule the completion or repair of a set, unless it is already scheduled."""
        if item.id not in self._jobs:
            self._jobs[item.id] = job = _Job(item=item)
            self._schedule(job, -next(self._order))  # before all repetitions, and the newest set first
            self._wake.set()

    def obstacle(self, set_id: bytes) -> Obstacle:
        """Return why a set is still incomplete."""
        job = self._jobs.get(set_id)
        return Obstacle.WAITING if job is None else job.progress.obstacle

    def _schedule(self, job: _Job, due_at: float) -> None:
        job.due_at = due_at
        heapq.heappush(self._queue, (due_at, next(self._order), job.item.id))

    async def run(self) -> None:
        while True:
            self._wake.clear()
            try:
                pause_seconds = await self._step()
            except Exception as error:  # noqa: BLE001 - a failure with files must not stop the node
                _log.warning("fetching data sets is paused for %g s: %r", FAILURE_PAUSE_SECONDS, error)
                await asyncio.sleep(FAILURE_PAUSE_SECONDS)
                continue
            with suppress(TimeoutError):
                async with asyncio.timeout(pause_seconds):
                    await self._wake.wait()

    async def _step(self) -> float | None:
        """Make the attempt that is due, if any. Return how long to wait for the next, or None if there is no work."""
        if not self._has_new_blocks and not self._jobs:
            return None
        if (
            self._is_behind() or not self._folders.uploaded.is_surveyed
        ):  # until then, the used space is unknown
            await asyncio.sleep(BEHIND_SECONDS)
            return 0.0
        await self._take_news()
        if (job := self._first_job()) is None:
            return None
        if (pause_seconds := job.due_at - time.monotonic()) > 0:
            return pause_seconds
        self._schedule(job, time.monotonic() + LONGEST_PAUSE_SECONDS)  # in case the attempt fails
        await self._try(job)
        return 0.0

    async def _take_news(self) -> None:
        if self._has_news:
            self._has_news = False
            for job in self._jobs.values():
                if job.not_before < job.due_at:
                    job.fruitless = 0
                    self._schedule(job, job.not_before)
        if self._has_new_blocks:
            self._has_new_blocks = False
            steps = self._catalogue.refresh()
            while (found := await asyncio.to_thread(lambda: next(steps, None))) is not None:
                for item in found:
                    self.want(item)

    def _first_job(self) -> _Job | None:
        while self._queue:
            due_at, _, set_id = self._queue[0]
            if (job := self._jobs.get(set_id)) is not None and job.due_at == due_at:
                return job
            heapq.heappop(self._queue)
        return None

    def _has_other_work(self) -> bool:
        job = self._first_job()
        return (
            self._has_new_blocks or self._is_behind() or (job is not None and job.due_at <= time.monotonic())
        )

    async def _try(self, job: _Job) -> None:
        progress, before = job.progress, job.progress.obstacle
        if before is Obstacle.NO_ROOM and await asyncio.to_thread(self._still_lacks_room, job):
            self._schedule(job, time.monotonic() + ROOM_CHECK_SECONDS)
            return
        attempt = Attempt(
            self.contents,
            progress,
            unfinished=self._unfinished,
            sources=self._sources,
            perform=self._perform,
            must_yield=self._has_other_work,
        )
        await attempt.run(job.item.id)
        self.changes += progress.obstacle is not before
        if progress.obstacle is Obstacle.NO_ROOM and before is not Obstacle.NO_ROOM:
            _log.warning(
                "there is no room for data set %s, so this node has stopped fetching it, but has not deleted "
                "anything; raise "
                "uploaded_images_mib or free up disk space (the node always leaves 1 GiB free)",
                job.item.id.hex(),
            )
        self._plan_next(job, attempt)
        if not attempt.stored:
            await asyncio.sleep(REST_FACTOR * attempt.search_seconds)

    def _still_lacks_room(self, job: _Job) -> bool:
        """Return whether the set still lacks the space that the last attempt needed.

        After a long pause this returns False, so that a real attempt is made. The set may have become
        smaller.
        """
        if time.monotonic() > job.not_before + LONGEST_PAUSE_SECONDS:
            return False
        return room_bytes(self._folders, job.item.author) < job.progress.needed_bytes

    def _plan_next(self, job: _Job, attempt: Attempt) -> None:
        now = time.monotonic()
        if not attempt.left:
            del self._jobs[job.item.id]
            if attempt.stored:
                _log.info("fetched the missing files of data set %s", job.item.id.hex())
        elif attempt.is_interrupted:
            job.not_before, job.fruitless = now, 0
            self._schedule(job, now)
        else:
            job.fruitless = 0 if attempt.stored else min(job.fruitless + 1, 20)
            shortest_seconds = FIRST_PAUSE_SECONDS + attempt.left / FILES_PER_PAUSE_SECOND
            shortest_seconds += len(self._jobs) / SETS_PER_PAUSE_SECOND
            longest_seconds = max(LONGEST_PAUSE_SECONDS, 20 * shortest_seconds)
            job.not_before = now + shortest_seconds
            self._schedule(job, now + min(shortest_seconds * 1.5**job.fruitless, longest_seconds))
