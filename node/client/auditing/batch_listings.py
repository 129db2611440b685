"""Asks a node for the parts of a batch, and for its withdrawn and erased images. The answers are not verified here.

Nodes up to release 0.5.0 have no routes for these questions. Their general listings give the same answers more slowly.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from ....consensus.audit.batch_groups import GroupMember, choose_parts
from ....consensus.enums_and_permissions import Kind
from ....consensus.withhold_or_erase_requests import FileState
from ..base.errors import NotFoundError
from ..base.responses import Fields

if TYPE_CHECKING:
    from ....consensus.image_records import Records
    from ..base.low_level_client import NodeApi

SEARCHED_PAGES_MAX: Final = 2_000
"""Most pages of batches that are read from an old node, so that one which invents batches cannot go on for ever."""


async def list_parts(client: NodeApi, batch: bytes) -> tuple[bytes, ...]:
    """Return the ids of all parts, given that of one or of the group. Return none unless all are on the chain."""
    try:
        return Fields.of("parts", await client.get(f"/v1/batches/{batch.hex()}/parts")).hashes("parts")
    except NotFoundError as error:
        return await _search_parts(client, batch) if _is_unknown_route(error) else ()


async def list_withdrawals(
    client: NodeApi, part: bytes, records: Records
) -> tuple[frozenset[int], frozenset[int]]:
    """Return the positions of a part's withdrawn images, and those of its erased images."""
    try:
        answer = Fields.of("withdrawals", await client.get(f"/v1/batches/{part.hex()}/withdrawals"))
        return frozenset(answer.numbers("withdrawn")), frozenset(answer.numbers("erased"))
    except NotFoundError as error:
        if not _is_unknown_route(error):
            raise
    withdrawn = [
        image.index
        async for image in client.batch_images(part, record_count=len(records))
        if image.result == "withdrawn"
    ]
    files = await client.find(records.file_hashes())
    erased = (index for index, file in enumerate(files) if file.file_state is FileState.ERASED)
    return frozenset(withdrawn), frozenset(erased)


async def _search_parts(client: NodeApi, batch: bytes) -> tuple[bytes, ...]:
    members: dict[bytes, list[GroupMember]] = {}
    group, part = batch, None
    try:
        async for step in client.steps(Kind.IMAGE_BATCH.label, pages_max=SEARCHED_PAGES_MAX):
            if step.content.get("batch") is None:  # pruned
                continue
            header = Fields.of("batch", step.content["batch"])
            if step.id == batch:
                group, part = header.hash("group"), batch
            member = GroupMember(
                id=step.id,
                author=step.author,
                public=header.flag("public"),
                records_root=header.hash("records_root"),
                part_index=header.number("part_index"),
                part_count=header.number("part_count"),
            )
            members.setdefault(header.hash("group"), []).append(member)
    except NotFoundError:  # release 0.1.0 has no listings
        return ()
    return choose_parts(group, members.get(group, [])[::-1], part)


def _is_unknown_route(error: NotFoundError) -> bool:
    return error.message.startswith("no-such-path")
