"""Which runs a chain has, and what it commits to of them."""

import hashlib

import pytest

from facechain.consensus.base import merkle
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.kv import MissingNode
from facechain.consensus.pixel_hash_index import (
    EMPTY_ROOT,
    MAX_RUN_ROWS,
    MERGE_FAN_IN,
    NoRuns,
    RootedRun,
    Run,
    RunStack,
    index_root,
    is_merge_due,
    run_root,
    sorted_hashes,
)
from support.nodes import DictNodes


def digests(*numbers):
    return [hashlib.sha256(b"%d" % number).digest() for number in numbers]


class Blocks:
    """The pixel hashes of some blocks, and all that follows from them without any stack."""

    def __init__(self):
        self.hashes = {}
        self.asked = []

    def runs(self):
        live = []
        for height, hashes in self.hashes.items():
            live.append(Run.of_block(height, len(hashes)))
            while is_merge_due(live[-MERGE_FAN_IN:]):
                live[-MERGE_FAN_IN:] = [Run.over(live[-MERGE_FAN_IN:])]
        return live

    def root(self, run):
        self.asked.append(run)
        return run_root(
            sorted_hashes(item for at in range(run.first, run.last + 1) for item in self.hashes[at])
        )


def build(counts):
    """Add blocks with so many records each; return the stack and its source."""
    blocks, stack = Blocks(), RunStack(DictNodes())
    for height, count in enumerate(counts, start=1):
        own = digests(*range(height * 1000, height * 1000 + count))
        stack.add(height, sorted_hashes(own), blocks)
        blocks.hashes[height] = own
    return stack, blocks


def test_run_root_is_the_merkle_root_over_groups_of_sixteen_and_the_next():
    hashes = sorted(digests(*range(33)))
    leaves = [b"".join(hashes[0:17]), b"".join(hashes[16:33]), hashes[32]]
    assert run_root(b"".join(hashes)) == merkle.root([merkle.leaf_hash(leaf) for leaf in leaves])
    assert run_root(b"") == merkle.EMPTY_ROOT


def test_a_chain_without_records_has_the_empty_root():
    stack = RunStack(DictNodes())
    assert (stack.size, stack.runs(), stack.root()) == (0, (), EMPTY_ROOT)


def test_eight_runs_of_a_level_become_one_when_the_next_block_has_records():
    stack, _ = build([1] * MERGE_FAN_IN)
    assert [rooted.run.level for rooted in stack.runs()] == [0] * MERGE_FAN_IN
    stack, blocks = build([1] * (MERGE_FAN_IN + 1))
    assert [(rooted.run.level, rooted.run.rows) for rooted in stack.runs()] == [(1, MERGE_FAN_IN), (0, 1)]
    assert blocks.asked == [Run(level=1, first=1, last=MERGE_FAN_IN, rows=MERGE_FAN_IN)]


def test_a_merge_that_completes_another_asks_for_the_last_one_only():
    stack, blocks = build([1] * (MERGE_FAN_IN * MERGE_FAN_IN + 1))
    assert [rooted.run.level for rooted in stack.runs()] == [2, 0]
    assert blocks.asked[-1] == Run(
        level=2, first=1, last=MERGE_FAN_IN * MERGE_FAN_IN, rows=MERGE_FAN_IN * MERGE_FAN_IN
    )
    assert len(blocks.asked) == MERGE_FAN_IN


def test_the_stack_is_that_of_the_source_merged_one_block_later():
    for blocks_count in (1, 7, 8, 9, 17, 30):
        stack, blocks = build([1 + number % 3 for number in range(blocks_count)])
        last = blocks_count, blocks.hashes.pop(blocks_count)
        expected = [RootedRun(run, blocks.root(run)) for run in blocks.runs()]
        own = RootedRun(Run.of_block(last[0], len(last[1])), run_root(sorted_hashes(last[1])))
        assert stack.runs() == (*expected, own)
        assert stack.root() == index_root((*expected, own))


def test_large_runs_stay_apart():
    group = [Run(level=0, first=at, last=at, rows=MAX_RUN_ROWS // MERGE_FAN_IN) for at in range(MERGE_FAN_IN)]
    assert is_merge_due(group)
    assert not is_merge_due(
        [*group[1:], Run(level=0, first=9, last=9, rows=MAX_RUN_ROWS // MERGE_FAN_IN + 1)]
    )
    assert not is_merge_due([*group[1:], Run(level=1, first=9, last=9, rows=1)])
    assert not is_merge_due(group[1:])


def test_filled_from_a_source_a_stack_has_its_runs():
    _, blocks = build([2] * 20)
    nodes = DictNodes()
    stack = RunStack(nodes)
    stack.fill(blocks)
    assert [rooted.run for rooted in stack.runs()] == blocks.runs()
    stack.add(21, sorted_hashes(digests(1)), blocks)
    assert stack.root() == index_root(stack.runs())


def test_who_keeps_no_records_cannot_merge():
    stack = RunStack(DictNodes())
    for height in range(1, MERGE_FAN_IN + 1):
        stack.add(height, sorted_hashes(digests(height)), NoRuns())
    assert NoRuns().runs() == ()
    with pytest.raises(MissingNode, match="records of the run of heights 1 to 8"):
        stack.add(MERGE_FAN_IN + 1, sorted_hashes(digests(0)), NoRuns())


def test_a_damaged_stack_is_named():
    nodes = DictNodes()
    RunStack(nodes).add(1, sorted_hashes(digests(1)), NoRuns())
    nodes.delete(bytes(4))
    with pytest.raises(MissingNode, match="run number 0"):
        RunStack(nodes).root()


def test_a_run_reads_back():
    rooted = RootedRun(Run(level=3, first=5, last=9, rows=77), bytes(range(32)))
    assert RootedRun.decode(rooted.encode()) == rooted
    with pytest.raises(DecodeError, match="57 bytes"):
        RootedRun.decode(rooted.encode()[1:])
