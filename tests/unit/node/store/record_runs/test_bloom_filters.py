"""Filters spare visits to runs and never hide a registered hash, whichever chain is the active one."""

import random

import pytest

from facechain.consensus import pixel_hash_index as rules
from facechain.consensus.image_records import RECORD_BYTES
from facechain.node.store.memory import MemoryStore
from facechain.node.store.record_runs.bloom_filters import RunFilters
from facechain.node.store.record_runs.row_layout import CHUNK_ROWS, PlacedRecords
from facechain.node.store.record_runs.run_directory_and_merges import RunsDamaged, live_runs
from facechain.node.store.record_runs.update_and_lookup import RUN_TABLES, add_block, remove_block
from facechain.node.store.schema import Table, height_key

UNKNOWN = bytes(range(32))


class Branches:
    """A store whose chain is changed block by block; blocks of one height have as many records on every branch."""

    def __init__(self, counts):
        self.counts = counts
        self.store = MemoryStore.open()
        self.random = random.Random(1)
        self.blocks = []

    def connect(self):
        block = self.random.randbytes(32), self.random.randbytes(self.counts[len(self.blocks)] * RECORD_BYTES)
        self.blocks.append(block)
        height = len(self.blocks)

        def change(writer):
            add_block(writer, height, [PlacedRecords(0, block[1])])
            writer.put(Table.ACTIVE, height_key(height), block[0])

        self.store.transact(change)

    def disconnect(self):
        self.store.transact(lambda writer: remove_block(writer, len(self.blocks)))
        self.blocks.pop()

    def hashes(self, column):
        """Yield a hash of each block on the chain."""
        for _, packed in self.blocks:
            at = self.random.randrange(len(packed) // RECORD_BYTES) * RECORD_BYTES + column
            yield packed[at : at + 32]

    def visited(self, filters, table, digest):
        with self.store.read() as reader:
            return filters.runs_with(reader, table, digest, tip_hash=self.blocks[-1][0])


def test_a_registered_hash_is_found_before_during_and_after_the_making_of_filters(monkeypatch):
    monkeypatch.setattr(rules, "MERGE_FAN_IN", 3)
    chain, filters = (
        Branches([1, 40, 8 * CHUNK_ROWS, 2_900, 7, 7, 7, 7, 300, 1, 1]),
        RunFilters(),
    )
    for end in (3, 7, 11, 6, 11, 4, 11):
        while len(chain.blocks) > end:
            chain.disconnect()
        while len(chain.blocks) < end:
            chain.connect()
        for table, column in RUN_TABLES * 3:
            for height, digest in enumerate(chain.hashes(column), start=1):
                runs = chain.visited(filters, table, digest)
                assert any(run.first <= height <= run.last for run in runs)


def test_an_unknown_hash_leads_to_few_runs():
    chain, filters = Branches([500] * 7), RunFilters()
    for _ in chain.counts:
        chain.connect()
    for number in range(7):
        assert len(chain.visited(filters, Table.PIXEL_RUNS, UNKNOWN)) == 7 - number
    visits = sum(
        len(chain.visited(filters, Table.PIXEL_RUNS, chain.random.randbytes(32))) for _ in range(1_000)
    )
    assert visits < 7 * 1_000 / 50


def test_runs_beyond_the_memory_for_filters_are_visited():
    chain, filters = Branches([500] * 5), RunFilters(bytes_max=1_600)
    for _ in chain.counts:
        chain.connect()
    for _ in range(7):
        runs = chain.visited(filters, Table.FILE_RUNS, UNKNOWN)
    assert [run.first for run in runs] == [3, 4, 5]


def test_a_chunk_that_goes_missing_is_noticed():
    chain, filters = Branches([500] * 2), RunFilters()
    chain.connect()
    chain.connect()
    chain.visited(filters, Table.PIXEL_RUNS, UNKNOWN)
    with chain.store.read() as reader:
        assert len(live_runs(reader)) == 2
        key, _ = next(reader.scan(Table.PIXEL_RUNS))
    chain.store.transact(lambda writer: writer.delete(Table.PIXEL_RUNS, key))
    with pytest.raises(RunsDamaged):
        chain.visited(filters, Table.PIXEL_RUNS, UNKNOWN)


def test_a_run_with_a_damaged_chunk_is_visited_each_time():
    chain, filters = Branches([500]), RunFilters()
    chain.connect()
    with chain.store.read() as reader:
        key, value = next(reader.scan(Table.PIXEL_RUNS))
    chain.store.transact(lambda writer: writer.put(Table.PIXEL_RUNS, key, value[48:] + bytes(48)))
    for _ in range(3):
        assert len(chain.visited(filters, Table.PIXEL_RUNS, UNKNOWN)) == 1
