"""Finds statements in stale blocks, which are those outside the active chain.

They have no effect on the chain, but their authors have signed them. Calls read the store, so make them in an
executor.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from threading import Lock

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.chain import BlockTree
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Retract
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import Erasure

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


@dataclass(frozen=True, slots=True, kw_only=True)
class StaleWithdrawal:
    """A withdrawal or an erasure request. Whether its author was entitled to it is not checked."""

    target: bytes
    record: int | None
    author: bytes
    is_erasure: bool


class StaleWithdrawals:
    """Searches the stale blocks of the block tree. Thread-safe.

    Withdrawals and erasure requests in those blocks have no effect. But a client that registers a lost batch again
    must know of them, or it would publish what somebody had taken back.
    """

    def __init__(self) -> None:
        self._statements = StaleStatements(Kind.RETRACT, Kind.CANCEL)

    def of(self, target: bytes, tree: BlockTree, chain: ChainReader) -> list[StaleWithdrawal]:
        """Return the distinct withdrawals and erasure requests that name the batch or stage `target`."""
        found = _withdrawals_in(self._statements.find(tree, chain))
        return list(dict.fromkeys(item for item in found if item.target == target))


def _withdrawals_in(statements: Sequence[Statement]) -> Iterator[StaleWithdrawal]:
    for statement in statements:
        with suppress(ConsensusError):  # a block that was never connected may be invalid
            payload, author = statement.decode_payload(), statement.author
            if isinstance(payload, Retract):
                yield StaleWithdrawal(
                    target=payload.target, record=payload.record, author=author, is_erasure=False
                )
            elif (request := Erasure.read(payload)) is not None:
                yield StaleWithdrawal(
                    target=request.batch, record=request.record, author=author, is_erasure=True
                )
