"""Finds the statements that name a group, which is a batch that may be split into parts."""

from __future__ import annotations

from typing import ClassVar, Final

from ...consensus.audit.batch_groups import GroupMember, choose_parts
from ...consensus.base.hashing import HASH_BYTES
from .block_index import BlockIndex, IndexedStatement
from .chain_index import ChainReader

PREFIX_DIGITS_MIN: Final = 12
"""Fewest hex digits by which a batch can be named."""


def id_range(prefix: str) -> tuple[bytes, bytes]:
    """Return the lowest and the highest id that start with these hex digits, of which there are at most 64."""
    return bytes.fromhex(prefix.ljust(2 * HASH_BYTES, "0")), bytes.fromhex(prefix.ljust(2 * HASH_BYTES, "f"))


class GroupIndex(BlockIndex):
    """An index from a group's id to its parts on the active chain, pruned ones included."""

    TABLES: ClassVar[tuple[str, ...]] = ("members",)
    SCHEMA = """
        CREATE TABLE members (
            position INTEGER PRIMARY KEY, group_id, id, author, public, root, part_index, part_count, model, clustering
        );
        CREATE INDEX members_by_group ON members (group_id);
    """

    def members(self, chain: ChainReader, group: bytes) -> list[GroupMember]:
        """Return the statements that claim to be parts of `group`, oldest first. Raises IndexIncomplete."""
        with self._wholly(chain):
            return self._members(group)

    def groups_starting(self, chain: ChainReader, prefix: str) -> list[bytes]:
        """Return the complete groups whose id starts with these hex digits. Raises IndexIncomplete."""
        query = (
            "SELECT group_id FROM members WHERE group_id BETWEEN ? AND ? GROUP BY 1 ORDER BY min(position)"
        )
        with self._wholly(chain):
            named = self._rows(query, *id_range(prefix))
            return [group for (group,) in named if choose_parts(group, self._members(group))]

    def _members(self, group: bytes) -> list[GroupMember]:
        rows = self._rows("SELECT * FROM members WHERE group_id = ? ORDER BY 1", group)
        return [
            GroupMember(
                id=statement,
                author=author,
                public=bool(public),
                records_root=root,
                part_index=index,
                part_count=count,
                stages=tuple(stages),
            )
            for _, _, statement, author, public, root, index, count, *stages in rows
        ]

    def _add(self, chain: ChainReader, item: IndexedStatement, /) -> None:
        super()._add(chain, item)
        if (batch := item.header.batch) is not None:
            self._insert(
                "members",
                *(item.position, batch.group, item.id, item.header.author, batch.public, batch.records_root),
                *(batch.part_index, batch.part_count, batch.model, batch.clustering),
            )
