"""Records a node's newest final block outside its store, so that the node notices when the store has lost it.

A store that was restored, emptied or cut looks like a healthy shorter chain. Without this record, a single server
would mine other blocks in place of its final ones, and delete their uploads and backups.

Some data directories have no record. There, the highest vote in `votes/` takes its place, if that
key alone is a quorum. Any other vote may be for a block that never became final.
"""

import asyncio
import json
import logging
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, Self

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.steps import step_lines
from facechain.consensus.params import Genesis
from facechain.consensus.state import StateView
from facechain.node.repair_advice import abandon_command
from facechain.node.store.errors import StoreError
from facechain.node.store.interface import Reader, Store
from facechain.node.store.meta_keys import CHECKPOINT_KEY, GENESIS_KEY, stored_number
from facechain.node.store.schema import Table, height_key
from facechain.system.data_dir import DataDir
from facechain.system.files.atomic_write import write_file

FORMAT: Final = "facechain-final-block-1"
_MALFORMED: Final = (ValueError, KeyError, TypeError, RecursionError)

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True, order=True)
class FinalBlock:
    """A block that a checkpoint has made final."""

    height: int
    hash: bytes

    @classmethod
    def from_json(cls, fields: dict[str, Any]) -> Self:
        if type(fields["height"]) is not int or not 0 <= fields["height"] < 2**63:
            raise ValueError("the height is not valid")
        return cls(height=fields["height"], hash=bytes.fromhex(fields["hash"]))

    def is_in(self, reader: Reader) -> bool:
        """Return whether the active chain of a store has this block."""
        return reader.get(Table.ACTIVE, height_key(self.height)) == self.hash


@dataclass(frozen=True, slots=True, kw_only=True)
class LostBlock(FinalBlock):
    """The newest final block of a data directory whose store lacks it."""

    is_replaced: bool = False
    """Whether the store has another block at that height."""

    def describe_loss(self) -> str:
        instead = ", and has other blocks in their place" if self.is_replaced else ""
        return (
            f"the store has lost final blocks up to {self.height}{instead}, so this node will not mine, "
            "accept new statements or delete unregistered uploads"
        )


class FinalBlockRecord:
    """What a data directory knows of its newest final block, apart from its store."""

    def __init__(self, layout: DataDir, network_id: bytes) -> None:
        self.layout, self._path, self._network_id = layout, layout.final_block_file, network_id
        self._recorded = self._read()
        self._votes = {} if self._recorded else dict(_highest_votes(layout, network_id))

    def _read(self) -> FinalBlock | None:
        """Return the recorded block. A record that is damaged, or of another network, counts as missing."""
        with suppress(FileNotFoundError, *_MALFORMED):
            fields = parse_json(self._path.read_bytes())
            if (fields["format"], fields["network"]) == (FORMAT, self._network_id.hex()):
                return FinalBlock.from_json(fields)
        return None

    def lost_in(self, reader: Reader) -> LostBlock | None:
        """Return the newest final block if a store lacks it."""
        block = self._recorded or self._voted_final(reader)
        if block is None or block.is_in(reader):
            return None
        is_replaced = reader.get(Table.ACTIVE, height_key(block.height)) is not None
        return LostBlock(height=block.height, hash=block.hash, is_replaced=is_replaced)

    def has_bound_vote(self, reader: Reader) -> bool:
        """Return whether a key in `votes/` is bound by its vote for a block that a store lacks."""
        final = stored_number(reader, CHECKPOINT_KEY)
        votes = (vote for _, vote in _highest_votes(self.layout, self._network_id))
        return any(vote.height > final and not vote.is_in(reader) for vote in votes)

    def highest_vote(self) -> int:
        """Return the height of the highest block for which a key in `votes/` has voted, or 0."""
        return max((vote.height for _, vote in _highest_votes(self.layout, self._network_id)), default=0)

    def height_in(self, reader: Reader) -> int:
        """Return the height of a store's newest final block. A restored store may have that block without its votes."""
        recorded = self._recorded.height if self._recorded and self._recorded.is_in(reader) else 0
        return max(recorded, stored_number(reader, CHECKPOINT_KEY))

    def _voted_final(self, reader: Reader) -> FinalBlock | None:
        if not self._votes:
            return None
        state = StateView(reader)
        quorum = state.quorum() or Genesis.decode(reader.get(Table.META, GENESIS_KEY) or b"").params.quorum
        if quorum > 1:
            return None
        votes = (self._votes.get(key[:8].hex()) for key in state.administrators())
        final = stored_number(reader, CHECKPOINT_KEY)
        return max((vote for vote in votes if vote and vote.height > final), default=None)

    def advance(self, reader: Reader) -> None:
        """Record the store's checkpoint if it is newer, unless the store has lost final blocks."""
        is_newer = self._recorded is None or stored_number(reader, CHECKPOINT_KEY) > self._recorded.height
        if is_newer and self.lost_in(reader) is None:
            self.reset(reader)

    def reset(self, reader: Reader) -> None:
        """Record the store's checkpoint. The node then waits for no final block that the store lacks."""
        height = stored_number(reader, CHECKPOINT_KEY)
        if (block_hash := reader.get(Table.ACTIVE, height_key(height))) is not None:
            fields = {"format": FORMAT, "network": self._network_id.hex()}
            text = json.dumps({**fields, "height": height, "hash": block_hash.hex()})
            write_file(self._path, f"{text}\n".encode(), mode=0o600)
            self._recorded = FinalBlock(height=height, hash=block_hash)


def _highest_votes(layout: DataDir, network_id: bytes) -> Iterator[tuple[str, FinalBlock]]:
    """Yield the start of each key in `votes/`, with its highest vote that was not abandoned."""
    for path in (layout.root / "votes").glob(f"*-{network_id[:8].hex()}.jsonl"):
        if votes := _votes_in(path) - _votes_in(path.parent / "abandoned" / path.name):
            yield path.name.partition("-")[0], max(votes)


def _votes_in(path: Path) -> set[FinalBlock]:
    """Return the readable votes. The witness reports damage, and may run as another user."""
    votes = set()
    with suppress(OSError), path.open("rb") as lines:
        for line in lines:
            with suppress(*_MALFORMED):
                if line.endswith(b"\n"):  # an incomplete line was never signed
                    votes.add(FinalBlock.from_json(parse_json(line)))
    return votes


class FinalBlockWatch:
    """Keeps the record of a running node up to date."""

    def __init__(
        self,
        record: FinalBlockRecord,
        store: Store,
        *,
        gives_up: bool,
        plan: Callable[[LostBlock, Reader], str],
    ) -> None:
        """Compare the store with the record. With `gives_up`, the node goes on without the blocks that it has lost.

        `plan` returns the steps that the log shows for a loss.
        """
        self._record, self._store, self._plan, self._moved = record, store, plan, asyncio.Event()
        with store.read() as reader:
            self.lost = record.lost_in(reader)
            """The newest final block, while the store lacks it."""
            if self.lost and gives_up:
                self._go_on_without(self.lost, reader)
            elif self.lost:
                self._log_loss(self.lost, reader)

    def _go_on_without(self, lost: LostBlock, reader: Reader) -> None:
        self._record.reset(reader)
        self.lost = None
        _log.warning("abandoned the lost final blocks up to %d, because mining_catch_up is off", lost.height)
        if self._record.has_bound_vote(reader):
            _log.warning(
                "a key in votes/ has voted for those blocks, so it cannot vote for any others; to release "
                "it, stop the node and run `%s`",
                abandon_command(self._record.layout.root),
            )

    def _log_loss(self, lost: LostBlock, reader: Reader) -> None:
        for line in (lost.describe_loss(), *step_lines(self._plan(lost, reader))):
            _log.warning("%s", line)

    def on_tip(self) -> None:
        self._moved.set()

    async def run(self) -> None:
        """Follow the chain until cancelled."""
        while True:
            self._moved.clear()
            update = asyncio.ensure_future(asyncio.to_thread(self.update))
            try:
                await asyncio.shield(update)
            finally:
                await update  # the store must not close while the thread reads it
            await self._moved.wait()

    def update(self) -> None:
        """Notice that the lost blocks are back or replaced, and record a newer checkpoint. This waits for the disk."""
        try:
            with self._store.read() as reader:
                if self.lost and (lost := self._record.lost_in(reader)) != self.lost:
                    if lost is None:
                        _log.info("the final blocks up to %d have been recovered", self.lost.height)
                    else:
                        self._log_loss(lost, reader)
                    self.lost = lost
                self._record.advance(reader)
        except (OSError, StoreError) as error:
            _log.warning("cannot record the newest final block: %s", error)
