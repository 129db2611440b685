"""Indexes the parts of each batch group, and the versions of each batch.

A group is a batch that may be split into parts. Each part is a statement that names the group's id.
"""

from collections.abc import Sequence
from typing import ClassVar, Final

from facechain.consensus.audit.batch_groups import GroupMember, choose_parts
from facechain.consensus.audit.batch_versions import predecessor_in, version_key
from facechain.consensus.base.hashing import HASH_BYTES

from .block_index import BlockIndex, IndexedStatement
from .chain_index import ChainReader

PREFIX_DIGITS_MIN: Final = 12
"""Fewest hex digits by which a batch can be named."""
_VERSIONS_SCHEMA: Final = (
    "CREATE TABLE IF NOT EXISTS versions (position INTEGER PRIMARY KEY, stage UNIQUE, version, replaces)",
    "CREATE INDEX IF NOT EXISTS versions_by_predecessor ON versions (replaces)",
    "CREATE INDEX IF NOT EXISTS first_members_by_clustering ON members (clustering) WHERE part_index = 0",
)


def id_range(prefix: str) -> tuple[bytes, bytes]:
    """Return the lowest and the highest id that start with these hex digits, of which there are at most 64."""
    return bytes.fromhex(prefix.ljust(2 * HASH_BYTES, "0")), bytes.fromhex(prefix.ljust(2 * HASH_BYTES, "f"))


class GroupIndex(BlockIndex):
    """An index from a group's id to its parts on the active chain, pruned ones included."""

    TABLES: ClassVar[tuple[str, ...]] = ("members", "versions")
    SCHEMA = f"""
        CREATE TABLE members (
            position INTEGER PRIMARY KEY, group_id, id, author, public, root, part_index, part_count, model, clustering
        );
        CREATE INDEX members_by_group ON members (group_id);
        {"; ".join(_VERSIONS_SCHEMA)};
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

    def replacing(
        self, chain: ChainReader, part: bytes, authors: Sequence[bytes], *, limit: int
    ) -> list[bytes]:
        """Return the first parts of these authors' newest batches that claim to replace `part`. Raises IndexIncomplete."""
        query = (
            "SELECT id FROM versions CROSS JOIN members ON clustering = stage WHERE replaces = ? AND part_index = 0 "  # noqa: S608
            f"AND author IN ({', '.join('?' * len(authors))}) ORDER BY members.position DESC LIMIT ?"
        )
        with self._wholly(chain):
            return [found for (found,) in self._rows(query, part, *authors, limit)]

    def _members(self, group: bytes) -> list[GroupMember]:
        query = "SELECT members.*, version FROM members LEFT JOIN versions ON stage = clustering WHERE group_id = ?"
        rows = self._rows(f"{query} ORDER BY 1", group)
        return [
            GroupMember(
                id=statement,
                author=author,
                public=bool(public),
                records_root=root,
                part_index=index,
                part_count=count,
                stages=tuple(stages),
                version=version or "",
            )
            for _, _, statement, author, public, root, index, count, *stages, version in rows
        ]

    def _add(self, chain: ChainReader, item: IndexedStatement, /) -> None:
        super()._add(chain, item)
        if (batch := item.header.batch) is not None:
            self._insert(
                "members",
                *(item.position, batch.group, item.id, item.header.author, batch.public, batch.records_root),
                *(batch.part_index, batch.part_count, batch.model, batch.clustering),
            )
        elif item.stage is not None and (version := version_key(item.stage.details)):
            self._insert("versions", item.position, item.id, version, predecessor_in(item.stage.details))

    def _upgrade(self, found: int, /) -> None:
        super()._upgrade(found)
        for statement in _VERSIONS_SCHEMA:
            self._rows(statement)
