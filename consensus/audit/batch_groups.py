"""Chooses the statements that make up a batch which was split into parts.

The parts name their group, whose id is a hash of their records. No consensus rule checks that name, so any author
can put it on a statement. A set of parts counts only if its records give the id.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from facechain.consensus.statement import group_id


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupMember:
    """A statement that claims to be a part of a group."""

    id: bytes
    author: bytes
    public: bool
    records_root: bytes
    part_index: int
    part_count: int
    stages: tuple[bytes, ...] = ()
    """The ids of its model's and its clustering's stage, which tell one author's registrations apart."""
    version: str = ""
    """The part's `version_key`. Parts of different versions are never combined."""


def choose_parts(
    group: bytes, members: Sequence[GroupMember], part: bytes | None = None
) -> tuple[bytes, ...]:
    """Return the ids of the group's parts in order, or nothing if some are missing. `members` come oldest first.

    The oldest registration is chosen, or the one that includes `part`. Another key's statement only fills a gap,
    which a key rotation during the submission leaves.
    """
    tried = set()
    for first in members:
        registration = (first.author, first.public, first.part_count, first.version)
        if registration in tried or part not in {None, first.id}:
            continue
        tried.add(registration)
        chosen = {first.part_index: first}
        own = [member for member in members if member.author == first.author]
        alike = [member for member in own if part is not None and member.stages == first.stages]
        for member in (*alike, *own, *members):
            if (member.public, member.part_count, member.version) == registration[1:]:
                chosen.setdefault(member.part_index, member)
        parts = [chosen[index] for index in sorted(chosen)]
        if len(parts) == first.part_count and group_id(item.records_root for item in parts) == group:
            return tuple(item.id for item in parts)
    return ()
