"""Gives each API request a consistent snapshot of the chain, and reads it off the event loop.

A whole response is computed from one `ChainSnapshot` in one executor call, so no read transaction stays open
across an `await`.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, Final, cast

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.block import SealedHeader
from facechain.consensus.params import Genesis
from facechain.consensus.state import StateView
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.image_store.storage.operator_hidden import HiddenImages, HiddenStatements
from facechain.node.index.block_index import IndexIncomplete
from facechain.node.index.catalogue import Catalogue
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.errors import RowDamaged
from facechain.node.index.perceptual_index import HashIndex
from facechain.node.index.removals import is_removal
from facechain.node.index.watermark_index import WatermarkIndex
from facechain.node.proofs.batch_cache import BatchCache
from facechain.node.proofs.file_serving_status import FileStates
from facechain.node.proofs.left_out_images import KEPT_BYTES, LeftOutReader, PartImagesCache
from facechain.node.proofs.revocation_status import RevocationReader

from .batched_store_reads import GroupedReads
from .error_responses import try_again
from .hidden_text import HiddenText, HiddenTextIndex
from .lanes import LANE, Lane
from .limits import (
    BLOCK_COUNTS_KEPT,
    INDEX_RETRY_SECONDS,
    INDEX_WAIT_SECONDS,
    READER_THREADS,
    TRANSFER_THREADS,
)

_READER_THREADS: Final = {
    Lane.VISITORS: READER_THREADS,
    Lane.AUTHORS: READER_THREADS,
    Lane.STATUS: 1,
    Lane.UPKEEP: 1,
    Lane.DOWNLOADS: 1,
    Lane.FACE_FILTERS: 1,
    Lane.SET_INDEXES: 1,
    Lane.LARGE_SETS: READER_THREADS,
    Lane.LOSSES: 1,
    Lane.WITHDRAWALS: 1,
    Lane.UPLOADED_PROOFS: 1,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class BlockCounts:
    """The numbers of statements, images and bytes in a block body."""

    statements: int
    images: int
    size_bytes: int
    removals: int = 0
    """How many of the statements withdraw, erase or rotate a key."""


class CountsCache:
    """Caches each block's numbers of statements, images and bytes, by block hash.

    Blocks never change, so entries stay valid. The oldest entries are evicted when the cache is full.
    """

    def __init__(self) -> None:
        self._counts: dict[bytes, BlockCounts] = {}

    def get(self, chain: ChainReader, block_hash: bytes) -> BlockCounts | None:
        """Return a block's statement, image and byte counts, or None if its body is not stored."""
        known = self._counts.get(block_hash)
        if known is not None:
            return known
        body = chain.body(block_hash)
        if body is None:
            return None
        batches = [item.header.batch for item in body.statements if item.header.batch is not None]
        counts = BlockCounts(
            statements=len(body.statements),
            images=sum(batch.record_count for batch in batches),
            size_bytes=body.byte_count(),
            removals=sum(map(is_removal, body.statements)),
        )
        self._counts[block_hash] = counts
        if len(self._counts) > BLOCK_COUNTS_KEPT:
            self._counts.pop(next(iter(self._counts.copy())), None)
        return counts


class TipCache:
    """Keeps one response that depends only on the chain and on what is hidden, until either changes."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._kept: tuple[object, dict[str, Any]] | None = None

    def get(self, version: object, compute: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        """Return the response for a snapshot's `version`. Callers share it, and must not change it."""
        with self._lock:
            if self._kept is None or self._kept[0] != version:
                self._kept = version, compute()
            return self._kept[1]


class NeedsSlowRead(Exception):
    """Raised when a chain query that was expected to be fast turns out to need slow work.

    Fast queries may run on the event loop, which slow work would block. The query must be run again in a
    thread.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class ChainSnapshot:
    """A consistent, read-only view of the active chain and the state at its tip, with shared caches."""

    chain: ChainReader
    state: StateView
    genesis: Genesis
    tip: SealedHeader
    counts: CountsCache
    batches: BatchCache = field(default_factory=BatchCache)
    commitments: WatermarkIndex = field(default_factory=WatermarkIndex)
    hashes: HashIndex = field(default_factory=HashIndex)
    files: FileStates = field(default_factory=FileStates)
    part_images: PartImagesCache = field(default_factory=lambda: PartImagesCache(KEPT_BYTES))
    catalogue: Catalogue = field(default_factory=Catalogue)
    proposals: TipCache = field(default_factory=TipCache)
    hidden_text: HiddenTextIndex = field(default_factory=HiddenTextIndex)
    hidden_ids: frozenset[bytes] = frozenset()
    """The ids of the statements that the operator has hidden."""
    hidden_files: HiddenImages = field(default_factory=HiddenImages)
    is_quick: bool = False
    """Whether queries on this snapshot must be fast, reading only a few database rows.

    Such queries may run directly on the event loop, where slow work would delay every other request.
    """

    def take_time(self) -> None:
        """Announce that the current query is about to do slow work, such as decoding a whole batch of images.

        Queries that are expected to be fast may run on the event loop, which slow work would block. For such
        a query this raises `NeedsSlowRead`, so that it is run again in a thread.
        """
        if self.is_quick:
            raise NeedsSlowRead

    @property
    def version(self) -> tuple[bytes, frozenset[bytes]]:
        """A value that changes with the tip, and with what the operator has hidden."""
        return self.tip.hash, self.hidden_ids

    @property
    def text(self) -> HiddenText:
        """The rule that every title, name and reason must pass before it is shown."""
        self.take_time()
        return self.hidden_text.at(self.chain, self.hidden_ids)

    def revocations(self) -> RevocationReader:
        """Return a new reader of revocation statuses, whose reasons and stages may be shown."""
        return RevocationReader(self.chain, self.state, self.text)

    def left_out(self) -> LeftOutReader:
        """Return a new `LeftOutReader`, which finds the images that this node omits from a batch."""
        return LeftOutReader(
            self.chain,
            batches=self.batches,
            files=self.files,
            cache=self.part_images,
            hidden_ids=self.hidden_ids,
        )

    @property
    def height(self) -> int:
        """Height of the tip."""
        return self.tip.height

    @property
    def quorum(self) -> int:
        """How many administrators must approve a decision, such as granting a role, as of the next block."""
        return self.state.quorum() or self.genesis.params.quorum

    def confirmations(self, height: int) -> int:
        """Return the confirmations of the block at `height`: the blocks from it to the tip, counting both."""
        return self.tip.height - height + 1

    def header_at(self, height: int) -> SealedHeader:
        """Return the active chain's header at a height that is not above the tip.

        Raises:
            RowDamaged: the header is missing from the store.
        """
        block_hash = self.chain.block_hash(height)
        sealed = None if block_hash is None else self.chain.sealed_header(block_hash)
        if sealed is None:
            raise RowDamaged(f"header of block {height}")
        return sealed


class SnapshotReader:
    """Runs the API's chain reads and other blocking work in thread pools. Each `Lane` has its own."""

    def __init__(
        self,
        chain: ActiveChain,
        hidden: HiddenStatements | None = None,
        hidden_files: HiddenImages | None = None,
    ) -> None:
        self._chain = chain
        self.hidden = hidden or HiddenStatements()
        self.hidden_files = hidden_files or HiddenImages()
        self._hidden_text = HiddenTextIndex()
        self._counts = CountsCache()
        self.batches = BatchCache()
        self._hashes = HashIndex()
        self._files = FileStates()
        self._part_images = PartImagesCache(KEPT_BYTES)
        self.catalogue = chain.catalogue
        self._proposals = TipCache()
        self.running = 0
        """Number of calls of `run` that have not returned."""
        self._readers = {
            lane: ThreadPoolExecutor(threads, thread_name_prefix=f"api-read-{lane}")
            for lane, threads in _READER_THREADS.items()
        }
        self._transfers = {
            lane: ThreadPoolExecutor(TRANSFER_THREADS, thread_name_prefix=f"api-transfer-{lane}")
            for lane in Lane
        }
        self._quick = ThreadPoolExecutor(1, thread_name_prefix="api-quick")
        self._fast_reads = GroupedReads(self._quick, self._run_fast_batch)
        self._tip = chain.tree.tip
        self._tip_header: SealedHeader | None = None

    async def view[T](self, compute: Callable[[ChainSnapshot], T]) -> T:
        """Call `compute` with a snapshot of the current chain in a reader thread, and return its result.

        `compute` must not decode data from the client, because any `DecodeError` is reported as damage to the
        node's database (`RowDamaged`). If it needs blocks that are not indexed yet, it is called again until they
        are, and occupies no thread in between.

        Raises:
            ApiProblem: 503 `indexing`, if that takes too long.
        """
        deadline = time.monotonic() + INDEX_WAIT_SECONDS
        while True:
            try:
                return await self.run(lambda: self._compute(compute))
            except DecodeError as error:
                raise RowDamaged("stored data", error.diagnostics()) from error
            except IndexIncomplete as error:
                if time.monotonic() >= deadline:
                    raise try_again(error.code, str(error)) from error
            await asyncio.sleep(INDEX_RETRY_SECONDS)

    async def quick_view[T](self, compute: Callable[[ChainSnapshot], T]) -> T | None:
        """Run the query `compute` on a snapshot of the chain, expecting it to read only a few database rows.

        This is cheap, because concurrent queries share one snapshot and may skip the thread pool.

        Returns the query's result, or None if the query turns out to need slow work. The caller should then
        repeat it with the method `view`, which always uses a thread.
        """
        if self._chain.tree.tip is not self._tip:
            self._tip = self._chain.tree.tip
            self._fast_reads.expect_slow()  # the first read after a block may have to build an index filter
        try:
            return cast("T | None", await self._fast_reads.ask(compute))
        except DecodeError as error:
            raise RowDamaged("stored data", error.diagnostics()) from error

    async def run[T](self, work: Callable[[], T]) -> T:
        """Run a blocking function, such as one that reads files, in the API's thread pool, and return its result."""
        self.running += 1
        try:
            return await asyncio.get_running_loop().run_in_executor(self._readers[LANE.get()], work)
        finally:
            self.running -= 1

    async def transfer[T](self, work: Callable[[], T]) -> T:
        """Run `work`, which stores or fetches image files, and return its result.

        It runs in a separate thread pool, so that a slow S3 bucket does not delay chain reads.
        """
        return await asyncio.get_running_loop().run_in_executor(self._transfers[LANE.get()], work)

    def _compute[T](self, compute: Callable[[ChainSnapshot], T]) -> T:
        with self._snapshot(is_quick=False) as snapshot:
            return compute(snapshot)

    def _run_fast_batch(self, group: Sequence[Callable[[ChainSnapshot], object]]) -> list[object]:
        """Run several small chain queries on one shared snapshot, and return their results in order.

        A query that fails gives its exception as its result. A query that turns out to need slow work gives
        None.
        """
        with self._snapshot(is_quick=True) as snapshot:
            return [_run_fast(compute, snapshot) for compute in group]

    @contextmanager
    def _snapshot(self, *, is_quick: bool) -> Iterator[ChainSnapshot]:
        with self._chain.snapshot() as chain:
            tip = self._tip_header
            if tip is None or tip.hash != chain.tip_hash():
                tip = self._tip_header = chain.sealed_header(chain.tip_hash())
            if tip is None:
                raise RowDamaged("header of the tip")
            yield ChainSnapshot(
                chain=chain,
                state=StateView(chain.reader),
                genesis=self._chain.genesis,
                tip=tip,
                counts=self._counts,
                batches=self.batches,
                commitments=self.catalogue,
                hashes=self._hashes,
                files=self._files,
                part_images=self._part_images,
                catalogue=self.catalogue,
                proposals=self._proposals,
                hidden_text=self._hidden_text,
                hidden_ids=self.hidden.ids(),
                hidden_files=self.hidden_files,
                is_quick=is_quick,
            )

    def close(self) -> None:
        """Wait for running reads to finish, and stop the threads."""
        self._quick.shutdown()
        for lane in Lane:
            self._transfers[lane].shutdown(cancel_futures=True)
            self._readers[lane].shutdown()


def _run_fast(compute: Callable[[ChainSnapshot], object], snapshot: ChainSnapshot) -> object:
    try:
        return compute(snapshot)
    except NeedsSlowRead:
        return None
    except Exception as error:  # noqa: BLE001 - re-raised in the request that asked
        return error
