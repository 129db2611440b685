"""Maintains `Table.RUNS`, the list of the record index's sorted runs.

A run covers a range of heights, and the list depends only on the heights and record counts of the active
chain. Each block with records appends a run of level 0. Whenever the last `FAN` runs have the same level and
few enough rows in total, they are merged into one run of the next level. Entries of merged runs are kept, so
that disconnecting a block can undo a merge exactly. Protocol version 2 commits to these runs and defines the
merge rule.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import Final

from ....consensus import record_runs as rules
from ..errors import StoreError, describe_damage
from ..interface import Reader, Writer
from ..schema import Table, height_key, prefix_stop

FAN: Final = rules.MERGE_FAN_IN
MAX_RUN_ROWS: Final = rules.MAX_RUN_ROWS
is_due = rules.is_merge_due
"""Alias of the consensus rule for when runs are merged, kept for programs written for release 0.1.0."""

LIVE: Final = b"\x00"
"""Key prefix of a live (unmerged) run. The run's first height follows."""
MERGED: Final = b"\x01"
"""Key prefix of a run that was merged into a larger one. Its level and first height follow."""

_VALUE: Final = struct.Struct(">BQQ")
_LIVE_KEY_BYTES: Final = 9
_MERGED_KEY_BYTES: Final = 10


class RunsDamaged(StoreError):
    """The record index is damaged."""

    code = "store-damaged"

    def __init__(self, place: str, *, expected: str, got: str) -> None:
        super().__init__(
            f"{describe_damage(place, expected, got)}; restore a backup, or run 'facechain db reindex'"
        )


class DirectoryRun(rules.Run):
    """A directory entry for one sorted run, which has the same records in the pixel-hash and file-hash tables."""

    __slots__ = ()

    @property
    def live_key(self) -> bytes:
        """Key of this run's directory row while the run is live (not merged)."""
        return LIVE + height_key(self.first)

    @property
    def merged_key(self) -> bytes:
        """Key of this run's directory row after it was merged into a larger run."""
        return MERGED + bytes([self.level]) + height_key(self.first)

    def encode(self) -> bytes:
        """Return level u8, last height u64, rows u64; the first height is in the key."""
        return _VALUE.pack(self.level, self.last, self.rows)

    @classmethod
    def decode(cls, key: bytes, value: bytes) -> DirectoryRun:
        """Read a directory row; raises RunsDamaged."""
        if len(value) != _VALUE.size or len(key) not in {_LIVE_KEY_BYTES, _MERGED_KEY_BYTES}:
            raise RunsDamaged(
                f"run {key.hex()}", expected=f"{_VALUE.size} bytes under a key of a run", got=value.hex()
            )
        level, last, rows = _VALUE.unpack(value)
        return cls(level=level, first=int.from_bytes(key[-8:], "big"), last=last, rows=rows)


def directory_of(leaves: Iterable[DirectoryRun]) -> list[tuple[bytes, bytes]]:
    """Return the sorted directory rows that result from appending these level-0 runs and merging as required."""
    live: list[DirectoryRun] = []
    rows: dict[bytes, bytes] = {}
    for leaf in leaves:
        live.append(leaf)
        while rules.is_merge_due(group := live[-rules.MERGE_FAN_IN :]):
            rows.update((run.merged_key, run.encode()) for run in group)
            live[-rules.MERGE_FAN_IN :] = [DirectoryRun.over(group)]
    rows.update((run.live_key, run.encode()) for run in live)
    return sorted(rows.items())


def live_runs(reader: Reader) -> list[DirectoryRun]:
    """Return the runs that have not been merged into larger ones, oldest first."""
    return [
        DirectoryRun.decode(key, value) for key, value in reader.scan(Table.RUNS, start=LIVE, stop=MERGED)
    ]


def newest_runs(reader: Reader, count: int) -> list[DirectoryRun]:
    """Return the last `count` live runs, oldest first."""
    rows = reader.scan(Table.RUNS, start=LIVE, stop=MERGED, reverse=True, limit=count)
    return [DirectoryRun.decode(key, value) for key, value in rows][::-1]


def due_runs(reader: Reader) -> list[DirectoryRun]:
    """Return the newest runs, oldest first, if they are due to be merged. Otherwise return an empty list."""
    group = newest_runs(reader, rules.MERGE_FAN_IN)
    return group if rules.is_merge_due(group) else []


def put_live(writer: Writer, run: DirectoryRun) -> None:
    """Add a sorted run to the record index's list of live (not yet merged) runs."""
    writer.put(Table.RUNS, run.live_key, run.encode())


def put_merged(writer: Writer, group: Sequence[DirectoryRun]) -> DirectoryRun:
    """Record in the directory that the runs of `group` were merged, and return the merged run."""
    for run in group:
        writer.delete(Table.RUNS, run.live_key)
        writer.put(Table.RUNS, run.merged_key, run.encode())
    whole = DirectoryRun.over(group)
    put_live(writer, whole)
    return whole


def take_parts(writer: Writer, whole: DirectoryRun) -> list[DirectoryRun]:
    """Undo the merge that made the run `whole`, in the list of runs only. Return its parts, oldest first.

    Raises RunsDamaged.
    """
    prefix = MERGED + bytes([whole.level - 1])
    rows = writer.scan(
        Table.RUNS, start=prefix + height_key(whole.first), stop=prefix_stop(prefix), limit=rules.MERGE_FAN_IN
    )
    parts = [DirectoryRun.decode(key, value) for key, value in rows]
    if not parts or DirectoryRun.over(parts) != whole:
        raise RunsDamaged(f"parts of the {whole}", expected=str(whole), got=f"{len(parts)} others")
    writer.delete(Table.RUNS, whole.live_key)
    for part in parts:
        writer.delete(Table.RUNS, part.merged_key)
        put_live(writer, part)
    return parts
