"""Stores an administrator's checkpoint votes in an append-only file.

A vote is written to disk before it is signed, so after a crash the key can repeat its vote but never
contradict it. An incomplete last line was never signed and is discarded.

    votes/KEY-NETWORK.jsonl    {"height": …, "hash": …, "sequence": …, "time_ms": …}
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, Final, Self

from ....media.files.atomic_write import sync_folder
from ....media.system.file_access import sync_descriptor
from ....media.system.file_locks import lock
from ..base.errors import CheckFailedError
from ..base.responses import AnswerError, Fields

if TYPE_CHECKING:
    from ...settings.data_dir import DataDir

FOLDER: Final = "votes"
NAME_BYTES: Final = 8
PRIVATE_MODE: Final = 0o700


@dataclass(frozen=True, slots=True, kw_only=True)
class Vote:
    """An administrator's vote to make a block final (a checkpoint).

    It has all the fields needed to sign exactly the same vote again.
    """

    height: int
    hash: bytes
    """The hash of the block that is voted for."""
    sequence: int
    """The sequence number of the signed statement that carries this vote. Each key numbers its statements in order."""
    time_ms: int

    def encode(self) -> bytes:
        """Return the vote as one JSON line of the vote file."""
        return json.dumps(asdict(self) | {"hash": self.hash.hex()}).encode() + b"\n"

    @classmethod
    def decode(cls, line: bytes, what: str) -> Self:
        """Parse one line of the vote file named `what`. Raise CheckFailedError if it is malformed."""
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
                f"{what} is damaged: one of its lines is not a vote",
                advice="restore the file; without it the key may contradict itself",
            ).with_values(expected="votes, one a line", got="another line") from error


class VoteLog:
    """One key's recorded checkpoint votes, backed by a vote file that the caller has locked."""

    def __init__(self, file: BinaryIO, what: str) -> None:
        """Load the votes from an open file, and truncate an incomplete last line. `what` names the file in errors."""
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
        """Return this key's checkpoint vote for a block height, or None if it has not voted there."""
        return self._votes.get(height)

    def newest_first(self) -> Iterator[Vote]:
        """Yield all votes, from the highest block down."""
        return iter(sorted(self._votes.values(), key=lambda vote: -vote.height))

    def keep(self, vote: Vote) -> None:
        """Append a vote and fsync it; only then may it be signed. Raise ValueError if it contradicts an earlier one."""
        before = self._votes.get(vote.height)
        if before is not None and before.hash != vote.hash:
            raise ValueError(f"this key already voted for {before.hash.hex()} at height {vote.height}")
        self._file.write(vote.encode())
        self._file.flush()
        sync_descriptor(self._file.fileno())
        self._votes[vote.height] = vote


class VoteFile:
    """The file that records one key's checkpoint votes on one network."""

    def __init__(self, path: Path) -> None:
        self.path = path

    @classmethod
    def of(cls, data_dir: DataDir, key: bytes, network_id: bytes) -> Self:
        """Return the vote file for a key and network in a data directory."""
        name = "-".join(part[:NAME_BYTES].hex() for part in (key, network_id))
        return cls(data_dir.root / FOLDER / f"{name}.jsonl")

    @contextmanager
    def held(self) -> Iterator[VoteLog]:
        """Lock the file against other processes, waiting if necessary, and yield its votes."""
        self.path.parent.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
        with self.path.open("a+b") as file:
            lock(file.fileno(), wait=True)
            sync_folder(self.path.parent)
            file.seek(0)
            yield VoteLog(file, str(self.path))
