"""Records in the data directory which files `fetch` wrote, since it may repair or delete only those.

A file is recognised by its path, its modification time and its inode. On mounts that renumber inodes, its
change time (ctime) is used instead of the inode. A file that the user has changed or added is therefore not
recognised, and neither are the files in a copy of the folder.

Before a fetch writes files, it syncs their paths to the record. A power cut can lose the record's later
lines, and truncate those files. The next fetch may then complete the files, but never deletes them.

Source: ``docs/formats.md``, section "Written files".
"""

import json
import os
import struct
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path
from typing import IO, Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import sha256
from facechain.system.files.atomic_write import write_durably

FORMAT: Final = "facechain-written-1"

_SUFFIX: Final = ".written"
_NAME_DIGITS: Final = 16
_STAMP: Final = struct.Struct("<qQq?")
"""A file's time of modification, its inode, its time of change, and whether `fetch` certainly wrote it.

They are packed, because a folder may have half a million files.
"""


class WrittenFiles:
    """The record of one batch in one folder. Call `open` before it is used, and `close` at the end."""

    def __init__(self, records: Path | None = None, batch: bytes = b"") -> None:
        """Set up the record of `batch`, to be stored in the folder `records`.

        If `records` is None or is not writable, the record is kept only in memory, for this run.
        """
        self._records, self._batch = records, batch
        self._stamps: dict[str, bytes] = {}
        self._heading: dict[str, object] = {}
        self._file: Path | None = None
        self._journal: IO[bytes] | None = None
        self._has_news = False
        self.error: OSError | None = None
        """Why the record could not be saved."""

    def open(
        self, root: str, absent: Iterable[str], state_of: Callable[[str], os.stat_result | None]
    ) -> None:
        """Load the record of the folder `root`, and record that the `absent` paths will be written."""
        if self._records is None:
            return
        moved = None
        if self._file is None:
            name = f"{self._batch.hex()}-{sha256(os.fsencode(root)).hex()[:_NAME_DIGITS]}{_SUFFIX}"
            self._file = self._records / name
            self._heading = {"format": FORMAT, "folder": root, "inode": Path(root).stat().st_ino}
            moved = self._record_before_move(self._records)
            self._load(moved or self._file, state_of)
        self._end_journal()
        if (planned := [_line([path]) for path in absent]) or moved is not None:
            try:
                write_durably(self._file, b"".join(chain(self._lines(), planned)))
                self._journal = self._file.open("ab", buffering=0)
                if moved is not None:
                    moved.unlink()
            except OSError as error:
                self.error = error

    def _record_before_move(self, records: Path) -> Path | None:
        """Return the record that this folder had under another path, if it was moved within its disk."""
        for file in records.glob(f"{self._batch.hex()}-*{_SUFFIX}"):
            with suppress(OSError, ValueError, KeyError, TypeError), file.open("rb") as lines:
                heading = parse_json(lines.readline())
                if heading["inode"] != self._heading["inode"]:
                    continue
                if not os.path.isdir(heading["folder"]) or os.path.islink(heading["folder"]):  # noqa: PTH112, PTH114 - never raise
                    return file
        return None

    def _load(self, file: Path, state_of: Callable[[str], os.stat_result | None]) -> None:
        """Read a record up to its first damaged line."""
        planned = set()
        with suppress(OSError, ValueError, KeyError, TypeError, struct.error), file.open("rb") as lines:
            if parse_json(lines.readline())["format"] != FORMAT:
                return
            for path, *stamp in map(json.loads, lines):
                if stamp:
                    self._stamps[path] = _STAMP.pack(*stamp)
                    planned.discard(path)
                else:
                    planned.add(str(path))
        for path in planned:
            if (state := state_of(path)) is not None:
                self._stamps[path] = _stamp(state, is_certain=False)

    def _lines(self) -> Iterator[bytes]:
        yield _line(self._heading)
        for path, stamp in self._stamps.items():
            yield _line([path, *_STAMP.unpack(stamp)])

    def add(self, path: str, state: os.stat_result) -> None:
        """Record a file that was just written. The entry survives a killed process, but maybe not a power cut."""
        self._stamps[path] = stamp = _stamp(state, is_certain=True)
        self._has_news = True
        try:
            if self._journal is not None:
                self._journal.write(_line([path, *_STAMP.unpack(stamp)]))
        except OSError as error:
            self.error = error

    def is_written(self, path: str, state: os.stat_result) -> bool:
        """Return whether `fetch` wrote this file, and nobody has changed it since."""
        if not self.may_be_written(path, state):
            return False
        modified_ns, _, _, is_certain = _STAMP.unpack(self._stamps[path])
        return bool(is_certain and state.st_mtime_ns == modified_ns)

    def may_be_written(self, path: str, state: os.stat_result) -> bool:
        """Return whether `fetch` wrote a file, or may have been writing it when the power failed."""
        if path not in self._stamps:
            return False
        modified_ns, inode, changed_ns, _ = _STAMP.unpack(self._stamps[path])
        if state.st_mtime_ns > modified_ns:
            return False
        if (
            state.st_mtime_ns < modified_ns and state.st_ctime_ns > changed_ns
        ):  # as after `cp -p` over the file
            return False
        return bool(_inode(state) == inode or state.st_ctime_ns == changed_ns)

    def close(self) -> None:
        """Save the list of written files to disk. Paths that the fetch planned but never wrote are left out."""
        if self._file is not None and (self._has_news or self._journal is not None):
            self._end_journal()
            try:
                write_durably(self._file, b"".join(self._lines()))
            except OSError as error:
                self.error = error

    def _end_journal(self) -> None:
        journal, self._journal = self._journal, None
        if journal is not None:
            with suppress(OSError):
                journal.close()


def _stamp(state: os.stat_result, *, is_certain: bool) -> bytes:
    return _STAMP.pack(state.st_mtime_ns, _inode(state), state.st_ctime_ns, is_certain)


def _inode(state: os.stat_result) -> int:
    return state.st_ino % 2**64  # on Windows, it may have 128 bits


def _line(value: object) -> bytes:
    return f"{json.dumps(value)}\n".encode()
