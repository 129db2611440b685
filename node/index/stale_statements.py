"""Finds statements in stale blocks, which are those outside the active chain.

They have no effect on the chain, but their authors have signed them. Calls read the store, so make them in an
executor.
"""

from collections.abc import Sequence
from threading import Lock

from facechain.consensus.chain import BlockTree
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.statement import Statement

from .chain_index import ChainReader


class StaleStatements:
    """Searches the stale blocks for statements of some kinds, and decodes each block only once. Thread-safe."""

    def __init__(self, *kinds: Kind) -> None:
        self._kinds = kinds
        self._by_block: dict[bytes, Sequence[Statement]] = {}
        self._lock = Lock()

    def find(self, tree: BlockTree, chain: ChainReader) -> list[Statement]:
        """Return those statements. A block that was never connected may be invalid, and so may they."""
        # The store is asked only about blocks off the active chain, unless the tree has another tip than `chain`.
        active = list(tree.active.recent)
        if active[-1].hash != chain.tip_hash():
            active = []
        others = [] if len(tree.nodes) == len(active) else set(tree.nodes.copy().values()).difference(active)
        ordered = sorted(others, key=lambda node: (node.height, node.hash))
        stored = (node for node in ordered if node.has_body and not node.invalid)
        stale = [node.hash for node in stored if chain.block_hash(node.height) != node.hash]
        with self._lock:
            known, self._by_block = self._by_block, {}
            for block_hash in stale:
                if block_hash in known:
                    self._by_block[block_hash] = known[block_hash]
                elif (body := chain.body(block_hash)) is not None:
                    self._by_block[block_hash] = [
                        item for item in body.statements if item.kind in self._kinds
                    ]
            return [item for items in self._by_block.values() for item in items]
