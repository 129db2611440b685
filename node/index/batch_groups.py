"""Finds the statements that name a group, which is a batch that may be split into parts.

The index exists only in memory. It is built at the first look-up and updated at each later one.
"""

from __future__ import annotations

from threading import Lock
from typing import NamedTuple

from ...consensus.audit.batch_groups import GroupMember
from .chain_index import ChainReader


class _Entry(NamedTuple):
    height: int
    block_hash: bytes | None
    group: bytes
    member: GroupMember


class GroupIndex:
    """A thread-safe index from a group's id to its parts on the active chain, pruned ones included."""

    def __init__(self) -> None:
        self._entries: list[_Entry] = []
        self._tip = b""
        self._lock = Lock()

    def members(self, chain: ChainReader, group: bytes) -> list[GroupMember]:
        """Return the statements that claim to be parts of `group`, oldest first."""
        with self._lock:
            if chain.tip_hash() != self._tip:
                self._follow(chain)
            return [entry.member for entry in self._entries if entry.group == group]

    def _follow(self, chain: ChainReader) -> None:
        """Drop the batches of disconnected blocks, and add those of new ones."""
        entries = self._entries
        while entries and chain.block_hash(entries[-1].height) != entries[-1].block_hash:
            entries.pop()
        known = entries[-1].height if entries else -1
        for place in sorted(place for place in chain.batch_places() if place.height > known):
            statement, header = chain.header_at(place)
            if (batch := header.batch) is not None:
                member = GroupMember(
                    id=statement,
                    author=header.author,
                    public=batch.public,
                    records_root=batch.records_root,
                    part_index=batch.part_index,
                    part_count=batch.part_count,
                )
                entries.append(_Entry(place.height, chain.block_hash(place.height), batch.group, member))
        self._tip = chain.tip_hash()
