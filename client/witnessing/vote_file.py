"""Stores an administrator's checkpoint votes in an append-only file.

A vote is written to disk before it is signed, so after a crash the key can repeat its vote but never
contradict it. An incomplete last line was never signed and is discarded.

    votes/KEY-NETWORK.jsonl    {"height": …, "hash": …, "sequence": …, "time_ms": …}
    votes/abandoned/KEY-NETWORK.jsonl    the same, for votes that the operator has given up with their blocks
"""

import json
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import BinaryIO, Final, Self

from facechain.client.base.errors import CheckFailedError
from facechain.client.base.responses import AnswerError, Fields
from facechain.consensus.base.bounded_json import parse_json
from facechain.node.repair_advice import damaged_vote
from facechain.system.data_dir import DataDir
from facechain.system.file_access import sync_descriptor
from facechain.system.file_locks import lock
from facechain.system.files.atomic_write import sync_folder, write_durably
from facechain.system.files.synced import make_folders

FOLDER: Final = "votes"
ABANDONED_FOLDER: Final = "abandoned"
NAME_BYTES: Final = 8
PRIVATE_MODE: Final = 0o700
VOTES_IN_MEMORY: Final = 1_024
"""A witness keeps at least this many of its highest votes in memory. A year of load adds over 100,000."""
UNKNOWN_SEQUENCE: Final = 2**53 - 1
"""The sequence number of a vote that was learnt from the chain. No statement can have it, so none is signed twice."""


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
            fields = Fields.of(what, parse_json(line))
            return cls(
                height=fields.number("height"),
                hash=fields.hash("hash"),
                sequence=fields.number("sequence"),
                time_ms=fields.number("time_ms"),
            )
        except (ValueError, RecursionError, AnswerError) as error:
            number = _line_number(Path(what), line)
            raise CheckFailedError(
                f"{what} is damaged: one of its lines is not a vote",
                advice=None if number is None else damaged_vote(what, number),
            ) from error


def _line_number(path: Path, line: bytes) -> int | None:
    with suppress(OSError), path.open("rb") as lines:
        return next((number for number, found in enumerate(lines, start=1) if found == line), None)
    return None


class VoteLog:
    """One key's recorded checkpoint votes, backed by a vote file that the caller has locked."""

    def __init__(self, file: BinaryIO, what: str) -> None:
        """Load the votes from an open file, and truncate an incomplete last line. `what` names the file in errors."""
        self._what = what
        self._votes: dict[int, Vote] = {}
        self._lowest = 0
        """Votes below this height are only in the file."""
        self._read_bytes, self._last_line = 0, b""
        self.continue_with(file)

    def continue_with(self, file: BinaryIO) -> None:
        """Use the same file after it was opened again, and load only the votes that were added since."""
        self._file = file
        file.seek(self._read_bytes - len(self._last_line))
        if file.read(len(self._last_line)) != self._last_line:  # the file was replaced
            self._votes, self._lowest, self._read_bytes, self._last_line = {}, 0, 0, b""
            file.seek(0)
        for line in file:
            if not line.endswith(b"\n"):
                file.truncate(self._read_bytes)
                break
            self._remember(Vote.decode(line, self._what))
            self._read_bytes, self._last_line = self._read_bytes + len(line), line

    def _remember(self, vote: Vote) -> None:
        if vote.height >= self._lowest:
            self._votes[vote.height] = vote
        if len(self._votes) >= 2 * VOTES_IN_MEMORY:
            self._lowest = sorted(self._votes)[-VOTES_IN_MEMORY]
            self._votes = {height: item for height, item in self._votes.items() if height >= self._lowest}

    def _older(self) -> dict[int, Vote]:
        self._file.seek(0)
        votes = (Vote.decode(line, self._what) for line in self._file)
        return {vote.height: vote for vote in votes if vote.height < self._lowest}

    def at(self, height: int) -> Vote | None:
        """Return this key's checkpoint vote for a block height, or None if it has not voted there."""
        return (self._votes if height >= self._lowest else self._older()).get(height)

    def newest_first(self) -> Iterator[Vote]:
        """Yield all votes, from the highest block down."""
        yield from sorted(self._votes.values(), key=lambda vote: -vote.height)
        if self._lowest:
            yield from sorted(self._older().values(), key=lambda vote: -vote.height)

    def keep(self, vote: Vote) -> None:
        """Append a vote and fsync it; only then may it be signed. Raise ValueError if it contradicts an earlier one."""
        before = self.at(vote.height)
        if before is not None and before.hash != vote.hash:
            raise ValueError(f"this key already voted for {before.hash.hex()} at height {vote.height}")
        self._file.write(vote.encode())
        self._file.flush()
        sync_descriptor(self._file.fileno())
        self._remember(vote)


class VoteFile:
    """The file that records one key's checkpoint votes on one network."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._log: VoteLog | None = None

    @classmethod
    def of(cls, data_dir: DataDir, key: bytes, network_id: bytes) -> Self:
        """Return the vote file for a key and network in a data directory."""
        name = "-".join(part[:NAME_BYTES].hex() for part in (key, network_id))
        return cls(data_dir.root / FOLDER / f"{name}.jsonl")

    @classmethod
    def all_of(cls, data_dir: DataDir, network_id: bytes) -> list[Self]:
        """Return the vote files of all keys that have voted on a network from a data directory."""
        paths = (data_dir.root / FOLDER).glob(f"*-{network_id[:NAME_BYTES].hex()}.jsonl")
        return [cls(path) for path in sorted(paths)]

    @property
    def data_dir(self) -> DataDir:
        """The data directory that has this file."""
        return DataDir(root=self.path.parent.parent)

    @property
    def key_prefix(self) -> str:
        """The first digits of the key, as in the file's name."""
        return self.path.name.partition("-")[0]

    @property
    def abandoned_path(self) -> Path:
        """The file that keeps the votes which `abandon` has taken out of this one."""
        return self.path.parent / ABANDONED_FOLDER / self.path.name

    @contextmanager
    def held(self) -> Iterator[VoteLog]:
        """Lock the file against other processes, waiting if necessary, and yield its votes."""
        with self._locked() as file:
            if self._log is None:
                self._log = VoteLog(file, str(self.path))
            else:
                self._log.continue_with(file)
            yield self._log

    @contextmanager
    def _locked(self) -> Iterator[BinaryIO]:
        make_folders(self.path.parent, mode=PRIVATE_MODE)
        while True:
            with self.path.open("a+b") as file:
                lock(file.fileno(), wait=True)
                if os.path.samestat(os.fstat(file.fileno()), self.path.stat()):  # else `abandon` replaced it
                    sync_descriptor(file.fileno())  # a killed process may have left its last vote unsynced
                    sync_folder(self.path.parent)
                    yield file
                    return

    def read(self) -> list[Vote]:
        """Return the votes in the order of the file, without locking or changing it."""
        return _read(self.path)

    def abandoned(self) -> list[Vote]:
        """Return the votes that were given up."""
        return _read(self.abandoned_path)

    def abandon(self, is_lost: Callable[[Vote], bool]) -> None:
        """Move the votes that `is_lost` selects to the file of abandoned votes. They no longer bind the key."""
        with self._locked():
            votes = self.read()
            record = dict.fromkeys((*self.abandoned(), *filter(is_lost, votes)))
            write_durably(self.abandoned_path, b"".join(vote.encode() for vote in record))
            write_durably(self.path, b"".join(vote.encode() for vote in votes if not is_lost(vote)))


def _read(path: Path) -> list[Vote]:
    try:
        with path.open("rb") as lines:
            return [Vote.decode(line, str(path)) for line in lines if line.endswith(b"\n")]
    except FileNotFoundError:
        return []
