"""Defines the errors for chain data that is missing from the store or cannot be decoded.

A missing row must raise instead of giving an empty result, or an audit could overlook a lost withdrawal.
"""

from facechain.consensus.base.exit_codes import ExitCode
from facechain.node.repair_advice import DAMAGED_STORE
from facechain.node.store.errors import NOTHING, StoreError


class StoreDamaged(StoreError):
    """A block's header, body or undo data is missing from the store or cannot be decoded."""

    code = "store-damaged"
    exit_code = ExitCode.FAILED

    def __init__(self, block_hash: bytes, what: str, got: str = NOTHING) -> None:
        """`what` names the part of the block, and `got` says what is wrong if it is not just missing."""
        part = f"the {what} of block {block_hash.hex()}"
        message = f"{part} is missing from the store" if got == NOTHING else f"{part} is damaged: {got}"
        super().__init__(message, advice=DAMAGED_STORE)


class RowDamaged(StoreError):
    """An index row that points to a block or statement is missing or cannot be decoded."""

    code = "store-damaged"
    exit_code = ExitCode.FAILED

    def __init__(self, what: str, got: str = NOTHING) -> None:
        """`what` names the row, without "the", and `got` says what is wrong if it is not just missing."""
        fault = "is missing from the store" if got == NOTHING else f"is damaged: {got}"
        super().__init__(f"the {what} {fault}", advice=DAMAGED_STORE)
