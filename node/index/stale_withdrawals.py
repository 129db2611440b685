"""Finds the withdrawals and erasure requests in stale blocks, which are those outside the active chain.

They have no effect. But a client that registers a lost batch again must know of them, or it would publish what
somebody had taken back. Calls read the store, so make them in an executor.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.chain import BlockTree
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Retract
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import Erasure

from .chain_index import ChainReader
from .stale_statements import StaleStatements


@dataclass(frozen=True, slots=True, kw_only=True)
class StaleWithdrawal:
    """A withdrawal or an erasure request. Whether its author was entitled to it is not checked."""

    target: bytes
    record: int | None
    author: bytes
    is_erasure: bool


class StaleWithdrawals:
    """Searches the stale blocks of the block tree. Thread-safe."""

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
