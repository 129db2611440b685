"""The indexed search gives the answers of a linear scan, whatever happens to the chain."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pytest

from facechain.consensus.block import Block
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.index import multi_index_hashing, perceptual_index, perceptual_index_segment
from facechain.node.index.chain_index import ChainReader
from facechain.node.index.hamming_scan import HashQuery, find_near
from facechain.node.index.multi_index_hashing import MultiIndex
from facechain.node.index.perceptual_index import HashIndex
from facechain.node.maintenance.prune import prune_store
from facechain.node.store.memory import MemoryStore
from support.chain import SUBMITTER, ChainBuilder, make_batch, make_genesis
from support.whole_steps import accept_block

NOW_MS = 2 * make_genesis().time_ms
BATCH = 5


def flipped(phash: bytes, bits) -> bytes:
    return (int.from_bytes(phash, "little") ^ sum(1 << int(bit) for bit in bits)).to_bytes(32, "little")


@pytest.fixture(scope="module")
def many() -> tuple[np.ndarray, MultiIndex]:
    hashes = np.random.default_rng(1).integers(0, 2**64, (300_000, 4), np.uint64)
    return hashes, MultiIndex(hashes)


@pytest.mark.parametrize("distance", [0, 1, 11, 12, 13, 39, 40, 47, 48])
def test_the_tables_miss_nothing_however_the_differing_bits_are_spread(many, distance: int) -> None:
    hashes, tables = many
    random = np.random.default_rng(distance)
    key_starts = [64 * word + 21 * part for word in range(4) for part in range(3)]
    evenly = [key_starts[number % 12] + number // 12 for number in range(distance)]
    backwards = [key_starts[-1 - number % 12] + number // 12 for number in range(distance)]
    for bits in (
        evenly,
        backwards,
        range(distance),
        *(random.permutation(256)[:distance] for _ in range(20)),
    ):
        row = int(random.integers(len(hashes)))
        phash = flipped(hashes[row].tobytes(), bits)
        assert set(zip(*tables.within(phash, distance), strict=True)) == {(row, distance)}
        if distance:
            assert len(tables.within(phash, distance - 1)[0]) == 0


def test_a_wide_search_and_a_crowded_bucket_are_left_to_a_scan(many) -> None:
    hashes, tables = many
    assert tables.within(hashes[0].tobytes(), 256) is None
    assert MultiIndex(np.tile(hashes[0], (1_000, 1))).within(hashes[0].tobytes(), 0) is None


class Chain:
    def __init__(self, store: MemoryStore) -> None:
        self.store, self.builder, self.index = store, ChainBuilder(make_genesis()), HashIndex()
        self.state = ActiveChain.open(store, self.builder.genesis)
        self.seen: set[bytes] = set()

    def grow(self, count: int, tag: str, parent: Block | None = None) -> list[Block]:
        blocks = []
        for number in range(count):
            payload, header = make_batch(BATCH, name=f"{tag}{number}")
            batch = self.builder.statement(SUBMITTER, payload, batch=header, parent=parent)
            parent = self.builder.mine([batch], parent=parent)
            accept_block(self.state, parent, now_ms=NOW_MS)
            blocks.append(parent)
        return blocks

    def check(self) -> int:
        with self.state.snapshot() as reader:
            return self.check_on(reader)

    def check_on(self, reader: ChainReader) -> int:
        """Ask for every hash that any branch has had, and return how many images were searched."""
        self.seen |= {column[-32:] for _, column in reader.phashes()}
        near = [HashQuery(phash=flipped(phash, range(7)), max_distance=20) for phash in sorted(self.seen)]
        for wanted, limit in (
            (near, 999),
            (near, 3),
            ([*near[:2], HashQuery(phash=bytes(32), max_distance=256)], 9),
        ):
            expected, scanned = find_near(reader.phashes(), wanted, limit=limit)
            assert expected
            assert self.index.search(reader, wanted, limit=limit) == (expected, scanned)
            oldest = sorted(find_near(reader.phashes(), wanted, limit=999)[0], key=lambda near: near.place)
            assert self.index.search(reader, wanted, limit=limit, oldest=True)[0] == oldest[:limit]
        return scanned


@pytest.fixture
def chain(monkeypatch: pytest.MonkeyPatch) -> Iterator[Chain]:
    monkeypatch.setattr(perceptual_index, "SEGMENT_HASHES_MIN", 2 * BATCH)
    monkeypatch.setattr(perceptual_index_segment, "TABLES_FROM_HASHES", 4 * BATCH)
    monkeypatch.setattr(multi_index_hashing, "HASHES_PER_CANDIDATE", 0)
    with MemoryStore.open() as store:
        yield Chain(store)


@pytest.mark.slow
def test_every_image_is_found_while_the_chain_grows(chain: Chain) -> None:
    for number in range(1, 21):
        chain.grow(1, f"block {number}")
        assert chain.check() == BATCH * number
        assert BATCH * number - chain.index.indexed < 2 * BATCH


@pytest.mark.parametrize("depth", [1, 2, 3, 7, 13])
def test_a_reorganisation_takes_images_away_and_brings_others(chain: Chain, depth: int) -> None:
    blocks = chain.grow(12, "old")
    chain.check()
    blocks += chain.grow(2, "newer")
    chain.check()
    branch = chain.grow(depth + 1, "branch", parent=blocks[-1 - depth])
    assert chain.state.tree.tip.hash == branch[-1].hash
    assert chain.check() == 15 * BATCH


@pytest.mark.slow
def test_an_older_snapshot_does_not_see_newer_images(chain: Chain) -> None:
    chain.grow(5, "old")
    with chain.state.snapshot() as before, ThreadPoolExecutor(1) as other:
        other.submit(chain.grow, 6, "new").result()
        assert other.submit(chain.check).result() == 11 * BATCH
        assert chain.check_on(before) == 5 * BATCH
    assert chain.check() == 11 * BATCH


def test_images_beyond_the_memory_limit_are_scanned(chain: Chain, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(perceptual_index, "INDEXED_HASHES_MAX", 6 * BATCH + 1)
    chain.grow(10, "many")
    assert (chain.check(), chain.index.indexed) == (10 * BATCH, 6 * BATCH)


def test_pruned_images_are_still_searched(chain: Chain) -> None:
    chain.grow(8, "pruned")
    assert prune_store(chain.store, 2).pruned_below > 1
    assert chain.check() == 8 * BATCH


@pytest.mark.slow
def test_searches_at_the_same_time_agree(chain: Chain) -> None:
    chain.grow(10, "shared")
    chain.check()
    chain.index = HashIndex()
    with ThreadPoolExecutor(4) as threads:
        assert list(threads.map(lambda _: chain.check(), range(8))) == [10 * BATCH] * 8
