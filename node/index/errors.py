"""Defines the errors for chain data that is missing from the store or cannot be decoded.

A missing row must raise instead of giving an empty result, or an audit could overlook a lost withdrawal.
"""

from __future__ import annotations

from facechain.consensus.base.exit_codes import ExitCode
from facechain.node.repair_advice import DAMAGED_STORE
from facechain.node.store.errors import StoreError


class StoreDamaged(StoreError):
    """A block's header, body or undo data is missing from the store or cannot be decoded."""

    code = "store-damaged"
    exit_code = ExitCode.FAILED

    def __init__(self, block_hash: bytes, what: str, got: str = "nothing") -> None:
        """`what` names the damaged part of the block, and `got` describes what was read instead."""
        super().__init__(
            f"cannot read the {what} of block {block_hash.hex()} from the store (found {got})",
            advice=DAMAGED_STORE,
        )


class RowDamaged(StoreError):
    """An index row that points to a block or statement is missing or cannot be decoded."""

    code = "store-damaged"
    exit_code = ExitCode.FAILED

    def __init__(self, what: str, got: str = "nothing") -> None:
        """`what` names the damaged row, and `got` describes what was read instead."""
        super().__init__(f"{what} is missing or damaged (found {got})", advice=DAMAGED_STORE)
