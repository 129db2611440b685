"""Downloads from peers the registered images that this node lacks.

Block sync has priority over images, newer blocks' images come first, and images that no peer had are retried
later. `missing` determines what is needed, `sync.image_fetch` chooses the peers, and `fetched_cache` stores
the files.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from heapq import nlargest
from typing import Final

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.block import Block
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Retract
from facechain.consensus.statement import Statement
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.chain.tip_changes import ChainUpdate
from facechain.node.image_store.due.block_images import acceptable_images
from facechain.node.image_store.due.find_missing_images import MissingImages
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.index.lazy_block import blocks_in_memory
from facechain.node.mempool import Drop
from facechain.node.store.errors import StoreError
from facechain.node.sync.actions import Action, PeerId
from facechain.node.sync.image_fetch import FileDelivery, FileFetch, WantedFiles
from facechain.node.sync.image_fetch_schedule import PENDING_RETRIES_MAX, ImageFetchSchedule
from facechain.node.sync.request_timeouts import ReplyClock
from facechain.node.wire.messages import Files, HeldFiles

from .on_demand import FetchBusy, OnDemandFetcher

SEARCHES_MAX: Final = 4
"""Maximum number of groups of missing images that are requested from peers at the same time.

The images of a newly arrived block are requested even beyond this limit.
"""

TICK_SECONDS: Final = 0.5
"""Interval between checks for overdue peer responses, and for whether block sync has caught up."""

FIT_SECONDS: Final = 60.0
"""Interval between checks of the cache's disk use. Fetching also pauses this long after an error."""

_log = logging.getLogger(__name__)


class ImageFetcher:
    """Fetches the registered images that this node lacks. `run` works until it is cancelled."""

    def __init__(
        self,
        *,
        chain_writer: ChainWriter,
        folders: ImageFolders,
        clocks: Mapping[PeerId, ReplyClock],
        is_behind: Callable[[], bool],
        perform: Callable[[Iterable[Action]], None],
    ) -> None:
        """Prepare to download missing images from peers, and subscribe to changes of the chain.

        `is_behind` returns whether the node is still downloading blocks, which take priority. `perform`
        carries out network actions, such as sending a request to a peer.
        """
        self._chain_writer = chain_writer
        self._folders = folders
        self._is_behind = is_behind
        self._perform = perform
        self._fetch = FileFetch(clocks)
        self._agenda = ImageFetchSchedule()
        self._missing = MissingImages(chain_writer.chain, folders)
        self.on_demand = OnDemandFetcher(
            folders=folders,
            missing=self._missing,
            has_peers=lambda: self._fetch.has_peers,
            ask_peers=self._ask_peers,
            is_arriving=self._fetch.is_arriving,
        )
        self._wake = asyncio.Event()
        self._paused_until = self._fit_at = 0.0
        self._is_scanned = False
        """Whether the cache folder has been scanned since start-up."""
        self._has_news = False
        """Whether a new block has arrived whose images have not been requested yet. They go before older images."""
        self._keeping: set[asyncio.Task[None]] = set()
        self._awaited: dict[bytes, asyncio.Future[bytes | None]] = {}
        """The images that are being fetched on demand: file hash -> future that receives the file or None."""
        self._withdrawn: list[Retract] = []
        self._decisions: list[Statement] = []
        """New proposals and approvals. If they reinstate images, those are fetched again."""
        self._disconnected: list[Block] = []
        """The blocks that a reorganisation removed from the chain, and whose cached images have yet to be deleted."""
        chain_writer.moved.subscribe(self._on_update)

    # Events.

    def on_connected(self, peer: PeerId) -> None:
        """Use a new peer as a source of images."""
        self.on_demand.connected_at = time.monotonic()
        self._fetch.on_connected(peer)
        self._agenda.on_peer(time.monotonic())
        self._wake.set()

    def on_disconnected(self, peer: PeerId) -> Sequence[Action]:
        """Forget a peer, and request its outstanding files from others."""
        self._wake.set()
        return self._fetch.on_disconnected(peer, time.monotonic())

    def on_held_files(self, peer: PeerId, message: HeldFiles) -> Sequence[Action]:
        """Handle a peer's list of the files that it has."""
        self._wake.set()
        return self._fetch.on_held_files(peer, message, time.monotonic())

    def on_files(self, peer: PeerId, message: Files) -> Sequence[Action]:
        """Handle files from a peer. They are stored in the background while its next messages are read."""
        actions, delivery = self._fetch.on_files(peer, message, time.monotonic())
        if not actions:
            task = asyncio.create_task(self._take(peer, delivery), name=f"peer {peer} images")
            self._keeping.add(task)
            task.add_done_callback(self._keeping.discard)
        return actions

    def _on_update(self, update: ChainUpdate, _drops: Sequence[Drop]) -> None:
        if update.connected:
            first, last = update.connected[0].header, update.connected[-1].header
            age = time.time() - last.time_ms / 1_000
            self._agenda.on_news(first.height, last.height, age=age, now=time.monotonic())
            self._missing.portrait_searches.on_new_blocks(first.height)
        for block in blocks_in_memory(update.connected):
            retracts = (item.decode_payload() for item in block.body.statements if item.kind is Kind.RETRACT)
            self._withdrawn += [item for item in retracts if isinstance(item, Retract)]
            self._decisions += [
                item
                for item in block.body.statements
                if item.kind in {Kind.ROLE_PROPOSAL, Kind.ROLE_APPROVAL}
            ]
        self._disconnected += blocks_in_memory(update.disconnected)
        self._wake.set()

    async def fetch(self, digest: bytes) -> bytes | None:
        """Return a registered image from local storage or else from a peer, or None if it is unavailable."""
        data = await asyncio.to_thread(self._folders.get, digest)
        if data is None:
            with contextlib.suppress(FetchBusy):
                return await self.on_demand.fetch(digest)
        return data

    def on_lacking(self, files_by_height: Mapping[int, int]) -> None:
        """Search again later for the files that these blocks lack."""
        for height in nlargest(PENDING_RETRIES_MAX, files_by_height):
            self._agenda.on_lacking(height, left=files_by_height[height], now=time.monotonic())

    async def _ask_peers(self, wanted: WantedFiles) -> bytes | None:
        """Ask one peer after another for a single file, and return it once it is stored."""
        digest = wanted.missing[0]
        self._awaited[digest] = waiting = asyncio.Future[bytes | None]()
        try:
            self._want(wanted)
            self._wake.set()
            return await waiting
        finally:
            self._awaited.pop(digest, None)
            self._fetch.cancel(wanted)

    def _answer(self, digest: bytes, data: bytes | None) -> None:
        waiting = self._awaited.pop(digest, None)
        if waiting is not None and not waiting.done():
            waiting.set_result(data)

    # The background task.

    async def run(self) -> None:
        """Fetch missing images until cancelled."""
        try:
            while True:
                if time.monotonic() >= self._paused_until:
                    await self._step_safely()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(self._idle_seconds()):
                        await self._wake.wait()
                self._wake.clear()
        finally:
            await self.on_demand.close()
            if self._keeping:
                await asyncio.wait(self._keeping)

    @property
    def has_peers(self) -> bool:
        return self._fetch.has_peers

    @property
    def _fills_cache(self) -> bool:
        return self._fetch.has_peers and self._folders.fetched.is_wanted

    def _schedule_all_blocks(self) -> None:
        chain = self._chain_writer.chain
        self._agenda.on_blocks(max(chain.pruned_below, 1), chain.tree.tip.height)

    def _idle_seconds(self) -> float:
        """Return how long the fetcher may sleep if no event wakes it."""
        now = time.monotonic()
        if now < self._paused_until:
            return self._paused_until - now
        if self._fetch.searches:
            return TICK_SECONDS
        due = self._agenda.seconds_until_next(now) if self._fills_cache else None
        if due is None:
            return FIT_SECONDS
        return max(due, TICK_SECONDS) if self._is_behind() else due

    async def _step_safely(self) -> None:
        try:
            if not self._is_scanned:
                await asyncio.to_thread(self._folders.fetched.count_files)
                self._schedule_all_blocks()
                self._is_scanned = True
            await self._clean()
            await self._step()
        except (OSError, StoreError, ConsensusError) as error:
            self._pause(error)
        except Exception as error:  # noqa: BLE001 - a failure with images must not stop the node
            _log.exception("unexpected error while fetching images")
            self._pause(error)

    def _pause(self, error: Exception) -> None:
        """Pause fetching images for a minute after an error, and schedule all blocks to be checked again afterwards."""
        _log.warning("fetching images is paused for %g s: %s", FIT_SECONDS, error)
        self._paused_until = time.monotonic() + FIT_SECONDS
        self._fetch.drop(range(self._chain_writer.chain.tree.tip.height + 1))
        self._schedule_all_blocks()

    async def _clean(self) -> None:
        """Remove cached images that were withdrawn, were in disconnected blocks, or exceed the quota."""
        left, self._disconnected = self._disconnected, []
        if left:
            await asyncio.to_thread(self._missing.forget, left, self._chain_writer.mempool.pool)
        withdrawn, self._withdrawn = self._withdrawn, []
        for height in await asyncio.to_thread(self._missing.withdraw, withdrawn) if withdrawn else ():
            self._fetch.drop(range(height, height + 1))
            # Check the block again shortly, because some of its files may still be in transit.
            self._agenda.on_searched(height, got=1, left=1, now=time.monotonic())
        decisions, self._decisions = self._decisions, []
        if decisions and (heights := await asyncio.to_thread(self._missing.reinstated, decisions)):
            self._agenda.on_blocks(min(heights), self._chain_writer.chain.tree.tip.height)
        if time.monotonic() >= self._fit_at:
            self._fit_at = time.monotonic() + FIT_SECONDS
            await asyncio.to_thread(self._folders.fetched.fit)

    async def _step(self) -> None:
        """Time out overdue requests, and start searches for more missing images."""
        self._perform(self._fetch.on_tick(time.monotonic()))
        self._note_finished()
        self._has_news |= self._agenda.take_news(time.monotonic())
        while self._fills_cache and not self._is_behind():
            if self._fetch.searches - len(self._awaited) >= SEARCHES_MAX and not self._has_news:
                return
            found = await self._next()
            if found is None:
                return
            for wanted in found:
                self._want(wanted)

    def _want(self, wanted: WantedFiles) -> None:
        self._perform(self._fetch.want(wanted, time.monotonic()))
        self._note_finished()

    def _note_finished(self) -> None:
        while self._fetch.finished:
            item = self._fetch.finished.pop()
            if not item.wanted.is_single:
                now = time.monotonic()
                self._agenda.on_searched(item.wanted.height, got=item.got, left=item.left, now=now)
                if item.wanted.has_portraits:
                    self._missing.portrait_searches.on_searched(item.wanted.height, got=item.got, now=now)
                if not item.got:
                    self.on_demand.note_unavailable(item.wanted.missing.values())
            elif item.left:
                self._answer(item.wanted.missing[0], None)

    async def _next(self) -> Sequence[WantedFiles] | None:
        """Return the missing images of the next block that is due to be examined, or None if no block is due."""
        height = None if self._has_news else self._agenda.next_due(time.monotonic())
        self._has_news = False
        if height is not None:
            found = await asyncio.to_thread(self._missing.at, height)
        else:
            heights = self._agenda.next_range()
            if heights is None:
                return None
            found, highest = await asyncio.to_thread(self._missing.newest, *heights)
            self._agenda.put_back(heights[0], highest)
        if found and not await asyncio.to_thread(self._folders.fetched.room_for, found[0].time_s):
            self._forget(found[0])
            return ()
        return () if found and self._is_early(found) else found

    def _is_early(self, found: Sequence[WantedFiles]) -> bool:
        return self._agenda.leaves_time(
            found[0].height,
            missing=sum(len(wanted.missing) for wanted in found),
            age=time.time() - found[0].time_s,
            now=time.monotonic(),
        )

    def _forget(self, wanted: WantedFiles) -> None:
        """Stop downloading the images of the block at `wanted.height` and of all older blocks.

        This is called when the cache is full, because newer images have priority.
        """
        self._agenda.forget(wanted.height + 1)
        self._fetch.drop(range(wanted.height + 1))

    async def _take(self, peer: PeerId, delivery: FileDelivery | None) -> None:
        """Store the files that a peer sent, then request more from it."""
        try:
            if delivery is not None:
                await self._keep(delivery)
        except (OSError, StoreError, ConsensusError) as error:
            self._pause(error)
        finally:
            self._perform(self._fetch.on_kept(peer, time.monotonic()))
            self._note_finished()
            self._wake.set()

    async def _keep(self, delivery: FileDelivery) -> None:
        images = await asyncio.to_thread(acceptable_images, delivery.files, delivery.wanted.private)
        # Check again, since a file may have been erased or withdrawn while it was in transit.
        allowed = await asyncio.to_thread(self._missing.allowed, images)
        wanted_still = {digest: images[digest] for digest in allowed}
        for digest in delivery.files:
            if digest not in images:
                self._missing.refuse(digest)
            self.on_demand.unavailable.pop(digest, None)
        try:
            fits = await asyncio.to_thread(self._store, wanted_still, delivery.wanted)
        finally:  # a caller gets its file even if the disk fails
            for digest in delivery.files:
                self._answer(digest, wanted_still.get(digest))
        if not fits and not delivery.wanted.is_single:
            self._forget(delivery.wanted)

    def _store(self, images: Mapping[bytes, bytes], wanted: WantedFiles) -> bool:
        """Replace damaged and lost uploads, and cache the other files. Return whether those fitted."""
        self._folders.repair_all(images)
        others = {digest: data for digest, data in images.items() if digest not in self._folders.uploaded}
        fits = self._folders.fetched.keep(others, wanted.time_s)
        if not fits and wanted.is_single:
            for digest, data in others.items():
                self._folders.recent.add(digest, data)
        return fits
