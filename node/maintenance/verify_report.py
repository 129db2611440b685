"""Defines the levels, the report and the shared context of `db verify`. The checks are in the `verify*` modules."""

from dataclasses import dataclass, field
from enum import IntEnum

from facechain.consensus.params import Genesis
from facechain.node.maintenance.backups.lost_uploads import LostUploads
from facechain.node.store.interface import Reader

from .progress import Progress


class Level(IntEnum):
    """The thoroughness of `db verify`. Each level includes the lower ones."""

    OPEN = 0
    """Check that the database opens, has the current schema version, and records a chain tip."""
    FILE = 1
    """Check every LMDB page, and each block header's hash, parent hash, height, work, time and signature."""
    BODIES = 2
    """Check the hashes and signatures of every block body, and of the statements in it."""
    INDEXES = 3
    """Check that the indexes, the undo data and the chain state agree with the blocks' bodies and state roots."""
    STATE = 4
    """Recompute the state and undo data by replaying every block from block 0."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Check:
    """A line of the verification report: what passed, and how many items and bytes it covered."""

    level: int
    what: str
    count: int
    size_bytes: int | None = None


@dataclass(slots=True, kw_only=True)
class VerifyReport:
    """The report of `db verify`. It is returned only if no damage was found."""

    level: Level
    network: bytes = b""
    height: int = 0
    tip: bytes = b""
    pruned_below: int = 0
    base_height: int = 0
    checks: list[Check] = field(default_factory=list)
    not_checked: list[str] = field(default_factory=list)
    lost: LostUploads | None = None
    """The uploads that the node has lost, or None if they were not checked.

    Lost uploads do not count as damage to the store.
    """

    def note(self, level: Level, what: str, count: int, size_bytes: int | None = None) -> None:
        """Add a passed check to the report."""
        self.checks.append(Check(level=level, what=what, count=count, size_bytes=size_bytes))


@dataclass(slots=True, kw_only=True)
class VerifyContext:
    """The context that the checks of `db verify` share: a store snapshot, the genesis and the report so far."""

    reader: Reader
    genesis: Genesis
    report: VerifyReport
    progress: Progress
    active: list[bytes] = field(default_factory=list)
    """The hashes of the blocks on the active chain, indexed by height."""
