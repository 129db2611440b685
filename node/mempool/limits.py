"""Defines the mempool's size limits, its errors, and the results of adding and dropping statements.

A statement that breaks a consensus rule is rejected with a `RuleViolation`. The errors here concern only the
current contents of this node's pool.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from ...consensus.base.exit_codes import ReportedError
from ...consensus.statement import Statement

MIB: Final = 2**20


@dataclass(frozen=True, slots=True, kw_only=True)
class MempoolLimits:
    """The size limits of a mempool. Statements that a reorganisation returns have a separate reserve."""

    bytes: int = 128 * MIB
    """Maximum number of bytes of encoded statements in the pool."""
    statements: int = 20_000
    author_bytes: int = 64 * MIB
    author_statements: int = 4_096
    """Maximum number of statements of one author in the pool."""
    returned_bytes: int = 64 * MIB
    """Extra space beyond `bytes`, reserved for statements from disconnected blocks or reloaded from the store."""
    returned_statements: int = 20_000
    """Extra capacity beyond `statements`, reserved for statements from disconnected blocks or the store."""
    stalled_blocks: int = 16
    """Number of blocks after which an author's next statement is dropped if it still references an unknown one."""
    drops: int = 10_000
    """Number of recently dropped statements whose reasons are remembered for receipts."""


DEFAULT_LIMITS: Final = MempoolLimits()

KEEP_ROWS_BLOCKS: Final = 64
"""Confirmations after which a statement's stored mempool row may be deleted.

Until then, a crash in the middle of a reorganisation cannot lose the statement.
"""

SPARE_ROWS_BLOCKS: Final = 16
"""Extra blocks for which a stored mempool row may remain, so that deletions are batched into few transactions."""


class MempoolRefusal(ReportedError):
    """The mempool cannot accept a statement now, although the statement may be valid."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(code, message)
        self.code = code
        self.message = message

    def __str__(self) -> str:
        return " ".join(f"{self.code}: {self.message}".split())


class SequenceGap(MempoolRefusal):
    """The author's earlier statements are missing from the mempool, and must be submitted first."""

    def __init__(self, *, expected: int, got: int) -> None:
        super().__init__(
            "sequence-gap",
            f"sequence {got} leaves a gap; first submit the author's statements from sequence {expected} on",
        )
        self.expected = expected
        self.got = got


class SequenceTaken(MempoolRefusal):
    """The pool already has another statement of this author with the same sequence number."""

    def __init__(self, *, sequence: int, held: bytes, following: int) -> None:
        super().__init__(
            "sequence-taken",
            f"sequence {sequence} is already used by statement {held.hex()}; "
            f"sign with sequence {following}, or wait for a block",
        )
        self.sequence = sequence
        self.held = held
        self.following = following


class MempoolFull(MempoolRefusal):
    """Back-pressure: the same statement may be sent again after `retry_after_seconds`."""

    def __init__(self, *, what: str, limit: int, retry_after_seconds: int) -> None:
        super().__init__(
            "mempool-full",
            f"the mempool has reached its limit of {limit} {what}; try again in {retry_after_seconds} s",
        )
        self.retry_after_seconds = retry_after_seconds


@dataclass(frozen=True, slots=True, kw_only=True)
class Drop:
    """A record of why a statement left the pool without being confirmed."""

    id: bytes
    leaf: bytes
    author: bytes
    sequence: int
    code: str
    """The reason for the drop, as an error code.

    It is a rule of `consensus.base.errors.RULES`, or `evicted`, `mempool-full`, `sequence-gap`,
    `sequence-taken` or `follows-dropped` (an earlier statement of the author was dropped).
    """
    message: str
    height: int
    """Height of the tip when the statement was dropped."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Admitted:
    """The result of successfully adding a statement to the pool."""

    statement: Statement
    """The pool's copy of the statement. If `known`, its signature may differ from the submitted one."""
    known: bool
    """Whether the statement was already in the pool."""
    evicted: tuple[Drop, ...] = ()
    """The statements that were evicted to make space for this one."""
