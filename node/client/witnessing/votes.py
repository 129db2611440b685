"""What one administrator's key vouched for, kept for good.

Owns a file that only grows. A vote is on disk before it is signed, so whatever happens afterwards, the key can say the
same again and nothing else. A line that a crash cut short was never signed.

    votes/KEY-NETWORK.jsonl    {"height": …, "hash": …, "sequence": …, "time_ms": …}
"""

from __future__ import annotations

import fcntl
import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final, Self

from ....media.files.writing import sync_folder
from ..base.answers import AnswerError, Fields
from ..base.errors import CheckFailedError

if TYPE_CHECKING:
    from ...settings.data_dir import DataDir

FOLDER: Final = "votes"
NAME_BYTES: Final = 8
PRIVATE_MODE: Final = 0o700


@dataclass(frozen=True, slots=True, kw_only=True)
class Vote:
    """A checkpoint as it is signed; signing it again gives the same bytes."""

    height: int
    hash: bytes
    """Of the block."""
    sequence: int
    """Of the statement."""
    time_ms: int

    def encode(self) -> bytes:
        """Return a line of the file."""
        content = {
            "height": self.height,
            "hash": self.hash.hex(),
            "sequence": self.sequence,
            "time_ms": self.time_ms,
        }
        return json.dumps(content).encode() + b"\n"

    @classmethod
    def decode(cls, line: bytes, what: str) -> Self:
        """Read a line; CheckFailedError when it is none."""
        try:
            fields = Fields.of(what, json.loads(line))
            return cls(
                height=fields.number("height"),
                hash=fields.hash("hash"),
                sequence=fields.number("sequence"),
                time_ms=fields.number("time_ms"),
            )
        except (ValueError, RecursionError, AnswerError) as error:
            raise CheckFailedError(
                what,
                expected="votes, one a line",
                got="another line",
                advice="restore the file; without it the key may contradict itself",
            ) from error


class Votes:
    """The votes of one key, while no other process can add any."""

    def __init__(self, file: BinaryIO, what: str) -> None:
        """Read an open file."""
        self._file = file
        content = file.read()
        whole = content.rfind(b"\n") + 1
        if whole < len(content):
            file.truncate(whole)
        self._votes = {}
        for line in content[:whole].splitlines():
            vote = Vote.decode(line, what)
            self._votes[vote.height] = vote

    def at(self, height: int) -> Vote | None:
        """Return the vote at a height."""
        return self._votes.get(height)

    def newest_first(self) -> Iterator[Vote]:
        """Yield all votes, the highest block's first."""
        return iter(sorted(self._votes.values(), key=lambda vote: -vote.height))

    def keep(self, vote: Vote) -> None:
        """Write a vote durably; only then may it be signed. ValueError for a second block at one height."""
        before = self._votes.get(vote.height)
        if before is not None and before.hash != vote.hash:
            raise ValueError(f"block {vote.height}: expected {before.hash.hex()}, got {vote.hash.hex()}")
        self._file.write(vote.encode())
        self._file.flush()
        os.fsync(self._file.fileno())
        self._votes[vote.height] = vote


class VoteFile:
    """Where the votes of one key on one network are."""

    def __init__(self, path: Path) -> None:
        """Look at `path`, which need not exist yet."""
        self.path = path

    @classmethod
    def of(cls, data_dir: DataDir, key: bytes, network_id: bytes) -> Self:
        """Return the file in a data directory."""
        name = "-".join(part[:NAME_BYTES].hex() for part in (key, network_id))
        return cls(data_dir.root / FOLDER / f"{name}.jsonl")

    @contextmanager
    def held(self) -> Iterator[Votes]:
        """Wait until no other process is at it, and read the votes."""
        self.path.parent.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
        with self.path.open("a+b") as file:
            fcntl.flock(file, fcntl.LOCK_EX)
            sync_folder(self.path.parent)
            file.seek(0)
            yield Votes(file, str(self.path))
