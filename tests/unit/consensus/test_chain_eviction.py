"""The header tree drops old headers from memory, and reads them from a store when it needs them again."""

import pytest

from facechain.consensus.chain import BlockTree
from facechain.consensus.header_tree_node import StoredHeaderNode
from facechain.consensus.proof_of_work import block_work
from support.chain import easy_params
from support.trees import TreeBuilder
from support.whole_steps import chain_tips

HEIGHT = 8


class ListedHeaders:
    """A `StoredHeaders` that keeps the active chain in a list."""

    def __init__(self, headers):
        self._headers = list(headers)

    def find(self, block_hash, *, below):
        hashes = self.hashes(0, below)
        if block_hash not in hashes:
            return None
        return StoredHeaderNode(self, height=hashes.index(block_hash), block_hash=block_hash)

    def hashes(self, start, stop):
        return [block_hash for block_hash, _ in self.encoded(start, stop)]

    def encoded(self, start, stop):
        return [(item.hash, item.header.encode()) for item in self._headers if start <= item.height < stop]

    def chainwork(self, height):
        return sum(block_work(item.header.bits) for item in self._headers[1 : height + 1])


@pytest.fixture
def build() -> TreeBuilder:
    """An active chain of `HEIGHT` blocks, all of them both in memory and stored."""
    build = TreeBuilder()
    build.tree.set_tip(build.line(0, HEIGHT)[-1])
    build.tree.begin_at(ListedHeaders(build.made), 0)
    return build


def heights_in_memory(tree: BlockTree) -> list[int]:
    return sorted(node.height for node in tree.nodes.values() if tree.is_active(node))


@pytest.mark.parametrize("height", [0, 1, 5])
def test_tree_begins_at_a_stored_block(build: TreeBuilder, height: int) -> None:
    tree = BlockTree(build.made[0], easy_params())
    tree.begin_at(ListedHeaders(build.made), height)
    assert heights_in_memory(tree) == [height]
    assert tree.best_header is tree.tip
    assert tree.locator() == build.tree.locator(build.tree.active[height])


def test_eviction_keeps_the_tip_and_the_blocks_just_below_it(build: TreeBuilder) -> None:
    for keep in (HEIGHT, 5, 2, 0):
        assert build.tree.forget_past(keep) == ()
        assert heights_in_memory(build.tree) == list(range(HEIGHT - keep, HEIGHT + 1))


def test_tree_without_a_store_keeps_every_header() -> None:
    build = TreeBuilder()
    build.tree.set_tip(build.line(0, 3)[-1])
    assert build.tree.forget_past(1) == ()
    assert heights_in_memory(build.tree) == [0, 1, 2, 3]


def test_only_branches_that_fork_below_the_kept_headers_are_dropped(build: TreeBuilder) -> None:
    deep, shallow = build.line(4, HEIGHT - 4), build.add(5)
    assert deep[-1].chainwork == build.tree.tip.chainwork
    assert set(build.tree.forget_past(3)) == {node.hash for node in deep}
    assert chain_tips(build.tree) == (build.tree.tip, shallow)


def test_branch_with_more_work_stays_until_it_proves_invalid(build: TreeBuilder) -> None:
    better, best = build.line(3, 3, heavy=True), build.line(6, 3, heavy=True)
    assert build.tree.best_header is best[-1]
    assert build.tree.forget_past(1) == ()
    assert heights_in_memory(build.tree)[0] == 3
    build.tree.mark_invalid(better[0])
    assert set(build.tree.forget_past(1)) == {node.hash for node in better}
    assert heights_in_memory(build.tree)[0] == 6


def test_evicted_header_keeps_its_ancestors_but_refers_to_no_other_node(build: TreeBuilder) -> None:
    parent, node = build.tree.active[3:5]
    before = [(item.hash, item.height, item.time_ms) for item in node.ancestors()]
    build.tree.forget_past(2)
    assert node.children() == []
    assert node.parent is not parent
    assert node.parent.height == parent.height
    assert [(item.hash, item.height, item.time_ms) for item in node.ancestors()] == before


def test_fork_at_an_evicted_header_reloads_the_chain_above_it(build: TreeBuilder) -> None:
    tree = build.tree
    tree.forget_past(1)
    side = build.add(2)
    assert heights_in_memory(tree) == list(range(2, HEIGHT + 1))
    assert chain_tips(tree) == (tree.tip, side)
    assert [node.height for node in tree.tip.ancestors()] == list(range(HEIGHT, -1, -1))


@pytest.mark.parametrize("height", [4, 5, 6])
def test_tip_moves_back_to_any_block_around_the_oldest_in_memory(build: TreeBuilder, height: int) -> None:
    tree, old_tip = build.tree, build.tree.tip
    tree.forget_past(3)
    tree.set_tip(tree.active[height])
    assert tree.tip.hash == build.made[height].hash
    assert tree.best_candidate() is old_tip


def test_restoring_a_header_without_its_parent_names_the_parent(build: TreeBuilder) -> None:
    missing, orphan = build.make(HEIGHT), build.make(HEIGHT + 1)
    for tree in (build.tree, TreeBuilder().tree):
        with pytest.raises(KeyError) as caught:
            tree.restore(orphan)
        assert caught.value.args == (missing.hash,)
