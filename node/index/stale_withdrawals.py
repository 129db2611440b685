"""Finds the withdrawals and erasure requests in stale blocks, which are those outside the active chain.

They have no effect. But a client that registers a lost batch again must know of them, or it would publish what
somebody had taken back. Calls read the store, so make them in an executor.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from threading import Lock

from ...consensus.base.errors import ConsensusError
from ...consensus.block import Body
from ...consensus.chain import BlockTree
from ...consensus.enums_and_permissions import Kind
from ...consensus.payloads import Retract
from ...consensus.withhold_or_erase_requests import Erasure
from .chain_index import ChainReader


@dataclass(frozen=True, slots=True, kw_only=True)
class StaleWithdrawal:
    """A withdrawal or an erasure request. Whether its author was entitled to it is not checked."""

    target: bytes
    record: int | None
    author: bytes
    is_erasure: bool


class StaleWithdrawals:
    """Searches the stale blocks of the block tree, and decodes each of them only once. Thread-safe."""

    def __init__(self) -> None:
        self._by_block: dict[bytes, Sequence[StaleWithdrawal]] = {}
        self._lock = Lock()

    def of(self, target: bytes, tree: BlockTree, chain: ChainReader) -> list[StaleWithdrawal]:
        """Return the distinct withdrawals and erasure requests that name the batch or stage `target`."""
        stored = (node for node in tree.nodes.copy().values() if node.has_body and not node.invalid)
        stale = [node.hash for node in stored if chain.block_hash(node.height) != node.hash]
        with self._lock:
            known, self._by_block = self._by_block, {}
            for block_hash in stale:
                if block_hash in known:
                    self._by_block[block_hash] = known[block_hash]
                elif (body := chain.body(block_hash)) is not None:
                    self._by_block[block_hash] = tuple(_withdrawals_in(body))
            found = (item for items in self._by_block.values() for item in items if item.target == target)
            return list(dict.fromkeys(found))


def _withdrawals_in(body: Body) -> Iterator[StaleWithdrawal]:
    for statement in (item for item in body.statements if item.kind in {Kind.RETRACT, Kind.CANCEL}):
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
