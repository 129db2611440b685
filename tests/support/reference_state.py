"""The page docs/protocol.md a second time: what the state holds, and its root.

Written from the page alone, and sharing no code with the project; `reference` has the rules that change it.
"""

from dataclasses import dataclass, field
from typing import NamedTuple

from support import reference_encoding as page_encoding
from support import reference_rules as page
from support.reference_rules import (
    FOREVER,
    History,
    sha,
    u32,
    u64,
)


class Role(NamedTuple):
    """A role entry."""

    intervals: tuple[tuple[int, int], ...] = ()
    encryption: bytes | None = None
    suspect: int | None = None

    def open_since(self) -> int | None:
        return self.intervals[-1][0] if self.intervals and self.intervals[-1][1] == FOREVER else None

    def holds(self, height: int) -> bool:
        return any(start <= height < end for start, end in self.intervals)

    def opened(self, at: int, encryption: bytes | None) -> Role:
        span = ((at, FOREVER),) if self.open_since() is None else ()
        return self._replace(intervals=self.intervals + span, encryption=encryption)

    def ended(self, at: int) -> Role:
        start = self.open_since()
        if start is None:
            return self
        rest = ((start, at),) if start < at else ()
        return self._replace(intervals=self.intervals[:-1] + rest)


class Proposal(NamedTuple):
    """A role proposal's entry."""

    payload: bytes
    height: int
    approvals: tuple[bytes, ...]
    effective: int
    decisions: int | None = None


class Stage(NamedTuple):
    """A stages entry."""

    kind: int
    type: int
    height: int
    author: bytes
    retracted: int


class Run(NamedTuple):
    """The pixel hashes of some blocks, in order."""

    level: int
    first: int
    last: int
    hashes: tuple[bytes, ...]

    def entry(self) -> bytes:
        leaves = [b"".join(self.hashes[at : at + 17]) for at in range(0, len(self.hashes), 16)]
        numbers = bytes([self.level]) + u64(self.first) + u64(self.last) + u64(len(self.hashes))
        return numbers + page.merkle(leaves)


def merge(runs: tuple[Run, ...]) -> tuple[Run, ...]:
    """Merge the last eight runs as long as they have one level and are small enough."""
    last = runs[-8:]
    hashes = sorted(item for run in last for item in run.hashes)
    if len(last) < 8 or len({run.level for run in last}) > 1 or len(hashes) > 786_432:
        return runs
    return merge((*runs[:-8], Run(last[0].level + 1, last[0].first, last[-1].last, tuple(hashes))))


class Versions(NamedTuple):
    """The schedule of versions."""

    decisions: int = 0
    version: int = 1
    following: int = 1
    activation: int = 0

    def at(self, height: int) -> int:
        return self.following if height >= self.activation else self.version


@dataclass
class State:
    """The state's entries; values are immutable, so that a copy of the tables is a copy of the state."""

    network: bytes
    vouched: dict[tuple[int, bytes], bytes] = field(default_factory=dict)
    upgrades: dict[tuple[int, int, int], bytes] = field(default_factory=dict)
    versions: Versions | None = None
    checkpoint: tuple[int, bytes] | None = None
    roles: dict[tuple[int, bytes], Role] = field(default_factory=dict)
    proposals: dict[bytes, Proposal] = field(default_factory=dict)
    quorum: int | None = None
    revocations: dict[bytes, int] = field(default_factory=dict)
    sequences: dict[bytes, int] = field(default_factory=dict)
    days: dict[bytes, tuple[int, int]] = field(default_factory=dict)
    stages: dict[bytes, Stage] = field(default_factory=dict)
    said: dict[bytes, bytes] = field(default_factory=dict)
    decisions: dict[tuple[int, bytes], int] = field(default_factory=dict)
    heights: dict[bytes, tuple[int, int]] = field(default_factory=dict)
    """Withdrawal heights, by the key of the target's entry."""
    history: History = field(default_factory=History)
    runs: tuple[Run, ...] = ()
    index: bytes = page.sha(b"")

    def copy(self) -> State:
        tables = {name: value.copy() for name, value in vars(self).items() if isinstance(value, dict)}
        return State(**{**vars(self), **tables})

    def holds(self, role: int, key: bytes, height: int) -> bool:
        return self.roles.get((role, key), Role()).holds(height)

    def version(self, height: int) -> int:
        return (self.versions or Versions()).at(height)

    def administrators(self) -> list[bytes]:
        return sorted(
            key
            for (role, key), entry in self.roles.items()
            if role == page_encoding.ADMIN and entry.open_since() is not None
        )

    def root(self) -> bytes:
        parameters = {b"n": self.network}
        parameters |= {b"e" + u64(height) + block: keys for (height, block), keys in self.vouched.items()}
        for (decisions, version, at), keys in self.upgrades.items():
            parameters[b"u" + u32(decisions) + u32(version) + u64(at)] = keys
        if self.versions is not None:
            parameters[b"v"] = b"".join(map(u32, self.versions[:3])) + u64(self.versions.activation)
        if self.checkpoint is not None:
            parameters[b"c"] = u64(self.checkpoint[0]) + self.checkpoint[1]
        roles = {
            b"r" + bytes([role]) + key: page_encoding.encode(entry)
            for (role, key), entry in self.roles.items()
        }
        roles |= {
            b"p" + key: page_encoding.encode(entry[:4] if entry.decisions is None else entry)
            for key, entry in self.proposals.items()
        }
        roles |= {b"d" + bytes([role]) + key: u64(count) for (role, key), count in self.decisions.items()}
        heights = {key: u64(latest) + u64(reinstated) for key, (latest, reinstated) in self.heights.items()}
        stages = {key: value + heights.get(key, b"") for key, value in self.said.items()}
        for key, stage in self.stages.items():
            stages[key] = page_encoding.encode((*stage, heights[key]) if key in heights else stage)
        roles |= {b"s" + key: u64(height) for key, height in self.revocations.items()}
        roles[b"a"] = b"".join(self.administrators()) + bytes([self.quorum] if self.quorum else [])
        parts = {
            "parameters": _sparse(parameters),
            "roles": _sparse(roles),
            "sequences": _sparse(
                {
                    key: b"".join(map(u64, (value, *self.days.get(key, ()))))
                    for key, value in self.sequences.items()
                }
            ),
            "stages": _sparse(stages),
            "history": self.history.root(),
            "index": self.index,
        }
        return page.merkle([page_encoding.encode(part) for part in parts.items()])


def _sparse(entries: dict[bytes, bytes]) -> bytes:
    return page.sparse_root({sha(key): value for key, value in entries.items()})
