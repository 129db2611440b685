"""Keeps the indexes by which visitors find images in a data set: its clusters, its folders and its labels.

An index depends only on what the author signed, so it never goes stale. It also knows nothing of what the node
withholds. Each page decides that anew, before it uses an index.

A small index is built by the request that needs it. A large one takes seconds, so it is built in a lane of its own,
one at a time. Requests wait for it briefly, without occupying a thread, and then get a page that says what is missing.

The rest of a large set's page is also slow until the node's other caches are filled, so those pages have a lane too.
"""

import asyncio
from collections.abc import Awaitable, Callable, Hashable
from contextlib import suppress
from functools import partial
from typing import Final, Protocol, cast

from aiohttp import web

from facechain.media.dataset.attachments import AttachmentKind
from facechain.node.api.base.chain_snapshot import ChainSnapshot, SnapshotReader
from facechain.node.api.base.error_responses import ApiProblem, try_again
from facechain.node.api.base.lanes import Lane, apart_from_visitors, in_lane
from facechain.node.api.base.limits import REQUESTS_MAX
from facechain.node.api.base.shared_tasks import SharedTasks
from facechain.node.base.sized_cache import SizedCache
from facechain.node.image_store.due.attachment_status import AttachingBatch

from .set_parts import SetParts

KEPT_BYTES: Final = 64 * 2**20
"""Size limit of all indexes together. The three of a set with `IMAGES_MAX` images fit."""
IMAGES_MAX: Final = 2**20
"""A larger set cannot be filtered by folder or label."""
SMALL_IMAGES: Final = 2_000
SMALL_FILE_BYTES: Final = 2**18
"""An index of at most `SMALL_IMAGES` images, from a file of at most this size, takes a few milliseconds."""
WAIT_SECONDS: Final = 3.0
WAITING_MAX: Final = 32
"""Most indexes that wait to be built. A page that needs a further one does without it."""
LARGE_PAGES_MAX: Final = REQUESTS_MAX // 2
"""Most requests for pages of large sets at a time, so that they leave room for other visitors' requests."""
_ENTRY_BYTES: Final = 4_096


class Index(Protocol):
    """An index that can be cached."""

    @property
    def memory_bytes(self) -> int:
        """An estimate of the memory that it takes."""


_Build = Callable[[ChainSnapshot], Index | None]


class PageIndexes:
    """Gives one request the indexes that are at hand, and notes those that it must wait for."""

    def __init__(self, kept: SizedCache[Hashable, Index]) -> None:
        self._kept = kept
        self.missing: dict[Hashable, _Build] = {}
        self.built: dict[Hashable, Index | None] = {}
        """The results that this request has waited for. The cache may drop them before they are used."""

    def get[IndexT: Index](
        self,
        snapshot: ChainSnapshot,
        key: Hashable,
        build: Callable[[ChainSnapshot], IndexT | None],
        *,
        images: int,
        file_bytes: int = 0,
    ) -> IndexT | None:
        """Return an index, or None if it is not ready or its file cannot be read.

        `key` must determine the result of `build`, which returns None if a file is lost. `images` and `file_bytes`
        say how much it has to read.
        """
        if key in self.built:
            return cast("IndexT | None", self.built[key])
        if (index := self._kept.get(key)) is not None:
            return cast("IndexT", index)
        if images <= SMALL_IMAGES and file_bytes <= SMALL_FILE_BYTES:
            return _keep(self._kept, key, build(snapshot))
        self.missing[key] = build
        return None


class SetIndexes:
    """The indexes of all data sets. Use it on the event loop."""

    def __init__(self, reader: SnapshotReader) -> None:
        self._reader = reader
        self._kept = SizedCache[Hashable, Index](KEPT_BYTES)
        self._building: SharedTasks[Index | None] = SharedTasks("indexing data sets", WAITING_MAX)
        self._large_pages = 0

    async def prepare_set[T](
        self, batch: bytes, page: Callable[[PageIndexes], Awaitable[T]]
    ) -> tuple[T, bool]:
        """Like `prepare`, for a page that reads all of a batch. If the batch is large, other visitors do not wait.

        Raises:
            ApiProblem: 503 `busy`, if too many requests are waiting for pages of large sets.
        """
        if not await self._reader.view(partial(_is_large, batch)):
            return await self.prepare(page)
        if self._large_pages >= LARGE_PAGES_MAX:
            raise try_again("busy", "this node is busy showing large data sets; try again")
        self._large_pages += 1
        try:
            with apart_from_visitors(Lane.LARGE_SETS):
                return await self.prepare(page)
        finally:
            self._large_pages -= 1

    async def prepare[T](self, page: Callable[[PageIndexes], Awaitable[T]]) -> tuple[T, bool]:
        """Return the values that `page` computes, and whether an index that it needs is still being built.

        `page` is called again if an index that it lacked becomes ready within `WAIT_SECONDS`.
        """
        indexes = PageIndexes(self._kept)
        values = await page(indexes)
        await asyncio.gather(*(self._wait_for(indexes, *item) for item in indexes.missing.items()))
        if indexes.built:
            indexes.missing.clear()
            values = await page(indexes)
        return values, bool(indexes.missing)

    async def _wait_for(self, indexes: PageIndexes, key: Hashable, build: _Build) -> None:
        with suppress(ApiProblem):
            indexes.built[key] = await self._building.run(key, partial(self._build, key, build), WAIT_SECONDS)

    async def _build(self, key: Hashable, build: _Build) -> Index | None:
        if (index := self._kept.get(key)) is not None:
            return index
        with in_lane(Lane.SET_INDEXES):
            return _keep(self._kept, key, await self._reader.view(build))

    async def close(self, _app: web.Application) -> None:
        """Cancel the indexes that wait to be built."""
        await self._building.close()


INDEXES: Final[web.AppKey[SetIndexes]] = web.AppKey("set-indexes", SetIndexes)


def _is_large(batch: bytes, snapshot: ChainSnapshot) -> bool:
    """Return whether a batch has many images or a long file list. Any other id gives False."""
    if snapshot.chain.place_of(batch) is None:
        return False
    try:
        parts = SetParts.read(snapshot, batch)
    except ApiProblem:
        return False
    attaching = AttachingBatch.read(snapshot.chain, parts.ids)
    file_list = None if attaching is None else attaching.recorded.get(AttachmentKind.FILE_LIST)
    return parts.images > SMALL_IMAGES or (file_list is not None and file_list.size_bytes > SMALL_FILE_BYTES)


def _keep[IndexT: Index](
    kept: SizedCache[Hashable, Index], key: Hashable, index: IndexT | None
) -> IndexT | None:
    if index is not None:
        kept.put(key, index, _ENTRY_BYTES + index.memory_bytes)
    return index
