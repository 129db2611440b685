"""Maintains the list of the *runs* that make up the index of registered images.

A run is a sorted list of the image hashes in a range of blocks. Its level is the number of rounds of merging
that produced it. Each block with images appends a run of level 0. Whenever the last `MERGE_FAN_IN` runs have the
same level and few enough rows in total, they are merged into one run of the next level. The list thus depends only
on how many images each block of the active chain has.

Entries of merged runs are kept, so that disconnecting a block can undo a merge exactly. Since protocol
version 2, the chain's state includes hashes of these runs, so the merge rule is part of consensus.
"""

import struct
from collections.abc import Iterable, Sequence
from typing import Final

from facechain.consensus import pixel_hash_index as rules
from facechain.node.repair_advice import DAMAGED_STORE
from facechain.node.store.errors import StoreError, describe_damage
from facechain.node.store.interface import Reader, Writer
from facechain.node.store.schema import Table, height_key, prefix_stop

LIVE: Final = b"\x00"
"""First byte of the store keys that list the image index's current runs (sorted lists of image hashes).

The height of the run's first block follows.
"""
MERGED: Final = b"\x01"
"""First byte of the store keys that remember which sorted lists of image hashes were merged into larger ones.

The rest of such a key is the number of rounds of merging that produced the list, and its first block height.
"""

_VALUE: Final = struct.Struct(">BQQ")
_LIVE_KEY_BYTES: Final = 9
_MERGED_KEY_BYTES: Final = 10


class RunsDamaged(StoreError):
    """The index of registered images is damaged."""

    code = "store-damaged"

    def __init__(self, place: str, *, expected: str, got: str) -> None:
        super().__init__(describe_damage(place, expected, got), advice=DAMAGED_STORE)


class DirectoryRun(rules.Run):
    """Describes one run of the image index: a sorted list of the image hashes in a range of blocks.

    One description serves both the table of pixel hashes and the table of file hashes.
    """

    __slots__ = ()

    @property
    def live_key(self) -> bytes:
        """The store key for the description of this sorted list of image hashes, until it is merged into a larger one."""
        return LIVE + height_key(self.first)

    @property
    def merged_key(self) -> bytes:
        """The store key for the description of this sorted list of image hashes, once it is merged into a larger one."""
        return MERGED + bytes([self.level]) + height_key(self.first)

    def encode(self) -> bytes:
        """Encode the description of this sorted list of image hashes, as a value for the store.

        It has the rounds of merging that produced the list (u8), the last block height (u64) and the number
        of rows (u64). The first block height is part of the key instead.
        """
        return _VALUE.pack(self.level, self.last, self.rows)

    @classmethod
    def decode(cls, key: bytes, value: bytes) -> DirectoryRun:
        """Decode the description of a sorted list of image hashes from its key and value in the store.

        Raises RunsDamaged if either has the wrong length.
        """
        if len(value) != _VALUE.size or len(key) not in {_LIVE_KEY_BYTES, _MERGED_KEY_BYTES}:
            raise RunsDamaged(
                f"run {key.hex()}", expected=f"{_VALUE.size} bytes under a key of a run", got=value.hex()
            )
        level, last, rows = _VALUE.unpack(value)
        return cls(level=level, first=int.from_bytes(key[-8:], "big"), last=last, rows=rows)


def directory_of(leaves: Iterable[DirectoryRun]) -> list[tuple[bytes, bytes]]:
    """Compute from scratch the (key, value) rows that list the image index's runs, sorted by key.

    A run is a sorted list of image hashes. `leaves` has one for each block with images, oldest first. They
    are merged as they would be if the blocks were connected one by one.
    """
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
    """Return the sorted runs that the image index currently consists of, oldest first."""
    return [
        DirectoryRun.decode(key, value) for key, value in reader.scan(Table.RUNS, start=LIVE, stop=MERGED)
    ]


def newest_runs(reader: Reader, count: int) -> list[DirectoryRun]:
    """Return the newest `count` of the sorted runs that the image index consists of, oldest first."""
    rows = reader.scan(Table.RUNS, start=LIVE, stop=MERGED, reverse=True, limit=count)
    return [DirectoryRun.decode(key, value) for key, value in rows][::-1]


def due_runs(reader: Reader) -> list[DirectoryRun]:
    """Return the runs (sorted lists of image hashes) that must be merged now, oldest first. There may be none."""
    group = newest_runs(reader, rules.MERGE_FAN_IN)
    return group if rules.is_merge_due(group) else []


def put_live(writer: Writer, run: DirectoryRun) -> None:
    """Add a run (a sorted list of image hashes) to the image index's list of runs that are not yet merged."""
    writer.put(Table.RUNS, run.live_key, run.encode())


def put_merged(writer: Writer, group: Sequence[DirectoryRun]) -> DirectoryRun:
    """Replace the runs in `group` by one merged run in the image index's list, and return that run.

    A run is a sorted list of image hashes. Only the list of runs changes; the hashes are not moved.
    """
    for run in group:
        writer.delete(Table.RUNS, run.live_key)
        writer.put(Table.RUNS, run.merged_key, run.encode())
    whole = DirectoryRun.over(group)
    put_live(writer, whole)
    return whole


def take_parts(writer: Writer, whole: DirectoryRun) -> list[DirectoryRun]:
    """Undo the merge that produced `whole`, a sorted list of image hashes, in the index's directory of such lists.

    Returns the lists that it was made of, oldest first. The hashes themselves are not moved. Raises
    RunsDamaged if the directory is damaged.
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
