"""Finds the statements that name a group, which is a batch that may be split into parts.

The index exists only in memory. It is built at the first look-up, and a later one reads only the blocks since then.
`catalogue.Catalogue` extends it with what listings need.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from threading import Lock
from typing import Any, Final, TypeVar

from ...consensus.audit.batch_groups import GroupMember, choose_parts
from ...consensus.statement import StatementHeader
from .chain_index import ChainReader, Place

T = TypeVar("T")

PREFIX_DIGITS_MIN: Final = 12
"""Fewest hex digits by which a batch can be named."""
BLOCKS_READ_MAX: Final = 200
"""Number of new blocks that are read one by one even if the index is still small."""
TIPS_KEPT: Final = 256
"""Number of earlier tips from which the index can continue after a reorganisation."""


@dataclass(slots=True, kw_only=True)
class _ReadBlock:
    height: int
    hash: bytes = b""
    """Empty until the whole block is indexed, so that the next look-up undoes a failed read."""
    extended: list[list[Any]] = field(default_factory=list)
    """For each item that the block added to the index, the list that it was appended to."""


class GroupIndex:
    """A thread-safe index from a group's id to its parts on the active chain, pruned ones included."""

    def __init__(self) -> None:
        self._groups: dict[str, list[tuple[bytes, GroupMember]]] = {}
        """Each part with its group's id, oldest first, by the first digits of that id."""
        self._blocks: list[_ReadBlock] = []
        self._tips: deque[_ReadBlock] = deque(maxlen=TIPS_KEPT)
        self._lock = Lock()

    def members(self, chain: ChainReader, group: bytes) -> list[GroupMember]:
        """Return the statements that claim to be parts of `group`, oldest first."""
        with self._at(chain):
            return self._members(group)

    def groups_starting(self, chain: ChainReader, prefix: str) -> list[bytes]:
        """Return the complete groups whose id starts with `prefix`, of at least `PREFIX_DIGITS_MIN` hex digits."""
        with self._at(chain):
            named = dict.fromkeys(group for group, _ in self._groups.get(prefix[:PREFIX_DIGITS_MIN], ()))
            return [
                group
                for group in named
                if group.hex().startswith(prefix) and choose_parts(group, self._members(group))
            ]

    def _members(self, group: bytes) -> list[GroupMember]:
        similar = self._groups.get(group.hex()[:PREFIX_DIGITS_MIN], ())
        return [member for named, member in similar if named == group]

    @contextmanager
    def _at(self, chain: ChainReader) -> Iterator[None]:
        """Lock the index and bring it to the tip of `chain`, which may be an older snapshot than the last."""
        with self._lock:
            known = self._undo_disconnected(chain)
            tip = chain.sealed_header(chain.tip_hash())
            if tip is not None and tip.height > known:
                for height in self._heights_to_read(chain, range(known + 1, tip.height + 1)):
                    self._read_block(chain, height)
                self._tips.append(_ReadBlock(height=tip.height, hash=tip.hash))
            yield

    def _undo_disconnected(self, chain: ChainReader) -> int:
        """Drop what came from blocks that `chain` lacks, and return the height up to which the index is complete."""
        known = 0
        for blocks in (self._blocks, self._tips):
            while blocks and chain.block_hash(blocks[-1].height) != blocks[-1].hash:
                for items in blocks.pop().extended:
                    items.pop()
            known = max(known, blocks[-1].height if blocks else 0)
        return known

    def _heights_to_read(self, chain: ChainReader, new: range) -> Iterable[int]:
        """Most blocks are empty. If many are new, it is faster to ask the store which ones have entries."""
        if len(new) <= max(len(self._blocks), BLOCKS_READ_MAX):
            return new
        return sorted({height for height in self._heights_in_store(chain) if height in new})

    def _heights_in_store(self, chain: ChainReader) -> Iterable[int]:
        return (place.height for place in chain.batch_places())

    def _read_block(self, chain: ChainReader, height: int) -> None:
        block = _ReadBlock(height=height)
        self._blocks.append(block)
        for index in range(len(chain.statements_at(height))):
            place = Place(height, index)
            self._add(chain, place, *chain.header_at(place))
        block.hash = chain.block_hash(height) or b""
        if not block.extended:
            self._blocks.pop()

    def _add(self, _chain: ChainReader, _place: Place, statement: bytes, header: StatementHeader, /) -> None:
        if (batch := header.batch) is not None:
            member = GroupMember(
                id=statement,
                author=header.author,
                public=batch.public,
                records_root=batch.records_root,
                part_index=batch.part_index,
                part_count=batch.part_count,
                stages=(batch.model, batch.clustering),
            )
            similar = self._groups.setdefault(batch.group.hex()[:PREFIX_DIGITS_MIN], [])
            self._append(similar, (batch.group, member))

    def _append(self, items: list[T], item: T) -> None:
        """Append an item of the block that is being read. It is removed again if that block is disconnected."""
        items.append(item)
        self._blocks[-1].extended.append(items)
