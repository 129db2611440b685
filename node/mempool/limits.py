"""Defines the mempool's size limits, its errors, and the results of adding and dropping statements.

A statement that breaks a consensus rule is rejected with a `RuleViolation`. The errors here concern only the
current contents of this node's pool.
"""

from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.exit_codes import ReportedError
from facechain.consensus.statement import Statement

MIB: Final = 2**20


@dataclass(frozen=True, slots=True, kw_only=True)
class MempoolLimits:
    """The size limits of a mempool.

    Statements that come back from disconnected blocks may exceed them by a separate reserve.
    """

    bytes: int = 128 * MIB
    """Maximum number of bytes of encoded statements in the pool."""
    statements: int = 20_000
    author_bytes: int = 64 * MIB
    author_statements: int = 4_096
    """Maximum number of statements of one author in the pool."""
    returned_bytes: int = 64 * MIB
    """Bytes by which the pool may exceed its size limit to readmit statements that it accepted earlier.

    Such statements come from disconnected blocks after a reorganisation, or from disk after a restart.
    """
    returned_statements: int = 20_000
    """Number of statements by which the pool may exceed its limit, to take back statements that it once accepted.

    They come back from disconnected blocks after a reorganisation, or from disk after a restart.
    """
    stalled_blocks: int = 16
    """How many blocks a statement may stay in the mempool while another statement that it refers to is missing.

    After that, it is dropped.
    """
    drops: int = 10_000
    """Number of dropped statements for which the node remembers the reason, to tell clients who ask."""


DEFAULT_LIMITS: Final = MempoolLimits()

KEEP_ROWS_BLOCKS: Final = 64
"""Number of blocks for which the mempool keeps its disk copy of a statement after it was confirmed.

During that time, a crash in the middle of a reorganisation cannot lose the statement.
"""

SPARE_ROWS_BLOCKS: Final = 16
"""Number of blocks by which the mempool may delay deleting its disk copies of confirmed statements.

The delay lets one transaction delete many copies.
"""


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
            f"sequence {got} leaves a gap; first submit the author's statements starting from sequence "
            f"{expected}",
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
    """The mempool has no room for a statement now. The client may send it again after `retry_after_seconds`."""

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
    """An error code that says why the statement was dropped from the mempool.

    It is the name of a consensus rule (see `consensus.base.errors.RULES`), or one of `evicted`,
    `mempool-full`, `sequence-gap`, `sequence-taken` and `follows-dropped` (an earlier statement of the author
    was dropped).
    """
    message: str
    height: int
    """Height of the tip when the statement was dropped."""

    @classmethod
    def of(cls, statement: Statement, code: str, message: str, *, height: int) -> Drop:
        return cls(
            id=statement.id,
            leaf=statement.leaf,
            author=statement.author,
            sequence=statement.sequence,
            code=code,
            message=message,
            height=height,
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Admitted:
    """The result of successfully adding a statement to the pool."""

    statement: Statement
    """The statement as the pool holds it. If it was already there, this is the earlier copy.

    The two copies may have different signatures.
    """
    known: bool
    """Whether the statement was already in the pool."""
    evicted: tuple[Drop, ...] = ()
    """The statements that were evicted to make space for this one."""
