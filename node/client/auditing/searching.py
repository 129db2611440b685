"""Who was asked for an image that was not found, and how much of the chain that node has, by its own status.

Owns the reading of the status. What it means for the answer is the judgement of `consensus.audit.search`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..base.answers import Fields

if TYPE_CHECKING:
    from ....consensus.audit.search import Search
    from ..base.api import NodeApi


async def search_of(client: NodeApi) -> Search:
    """Return what the node says of itself now. Fields that older releases do not have are taken as no trouble."""
    from ....consensus.audit.search import Search

    status = await client.status()
    fields = Fields.of("status", status.content)
    clock = {} if fields.is_null("clock") else Fields.of("clock", status.content["clock"]).content
    return Search(
        asked=client.api,
        network_name="".join(item if item.isprintable() else "?" for item in status.name),
        network_id=status.network_id,
        height=status.height,
        time_ms=fields.number("tip_time_ms"),
        now_ms=fields.number("now_ms"),
        peers=fields.number("peers"),
        is_sole_producer=status.content.get("sole_producer") is True,
        syncing=status.syncing,
        pruned_below=fields.optional_number("pruned_below") or 0,
        clock_trouble=" ".join(str(clock.get("reason") or "").split()),
    )
