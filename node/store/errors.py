"""Defines the store's exceptions. Each has a stable code and a one-line message, and most have advice."""

from pathlib import Path
from typing import Final

from facechain.consensus.base.exit_codes import CodedError, ExitCode
from facechain.consensus.base.steps import Plan, Step
from facechain.node.repair_advice import DOCTOR, UNUSABLE_STORE

INTACT: Final = "intact data"
"""The value to pass as `expected` to an error about damaged data, if no particular content was expected.

The message then leaves out "instead of ...".
"""
NOTHING: Final = "nothing"
"""The value to pass as `got` if an item is missing, or as `expected` if it should not exist."""


def describe_damage(place: str, expected: object, got: object) -> str:
    """Return the sentence with which every error about damaged data begins. `place` names the item."""
    if got == NOTHING:
        return f"{place} is missing"
    if expected == NOTHING:
        return f"{place} should not exist, but does"
    if expected == INTACT:
        return f"{place} is damaged: {got}"
    return f"{place} is damaged: found {got} instead of {expected}"


class StoreError(CodedError):
    """A store operation failed, and none of the transaction's changes were kept."""

    code = "store-error"


class StoreMisuse(StoreError):
    """The caller used the store incorrectly, for example with a bad key, an unknown bucket or a nested transaction."""

    code = "store-misuse"


class StoreClosed(StoreMisuse):
    """A store was used after it was closed, or a reader after its transaction ended."""

    code = "store-closed"


class StoreBusy(StoreError):
    """The store cannot be used right now. For example, it must grow or close, but read transactions are still open."""

    code = "store-busy"


class StoreFull(StoreError):
    """The disk is full, or the store has reached its maximum size. Committed data stays readable."""

    code = "store-full"


class StoreLost(StoreError):
    """LMDB could not enlarge its memory map, and has closed the store. All committed data is on disk."""

    code = "store-lost"


class StoreCorrupt(StoreError):
    """The data file is truncated, corrupt or not an LMDB file."""

    code = "store-corrupt"
    exit_code = ExitCode.FAILED

    def __init__(self, path: Path, *, expected: str, got: str) -> None:
        without_backup = Step("if there is no backup either, rename the store/ folder and run ", DOCTOR)
        super().__init__(
            describe_damage(str(path), expected, got), advice=Plan(UNUSABLE_STORE, without_backup)
        )


class StoreLocked(StoreError):
    """The store is already open, in this process or another."""

    code = "store-locked"

    def __init__(self, path: Path, *, holder: str) -> None:
        super().__init__(
            f"{path} is in use by {holder}", advice="stop that node first, or choose another --data-dir"
        )


class StoreSchema(StoreError):
    """The store has a schema version that this release cannot use."""

    code = "store-schema"

    def __init__(self, path: Path, *, expected: int, got: int | None, oldest: int) -> None:
        if got is not None and got > expected:
            remedy = "install the newer release of facechain that wrote it"
        elif got is not None and got >= oldest:
            remedy = "start the node to migrate the store"
        else:
            remedy = UNUSABLE_STORE
        super().__init__(
            f"{path} has store schema {'none' if got is None else got}, but {expected} is needed",
            advice=remedy,
        )
