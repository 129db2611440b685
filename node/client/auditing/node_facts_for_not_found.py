"""Collects facts about a node that reported an image as not registered: its height, peers, clock and pruning.

`consensus.audit.not_found_reliability` uses these facts to decide whether that answer is reliable.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from ..base.responses import Fields

if TYPE_CHECKING:
    from ....consensus.audit.not_found_reliability import Search
    from ..base.low_level_client import NodeApi


async def search_of(client: NodeApi) -> Search:
    """Fetch the facts that show whether a node's "not registered" is reliable, such as its height and peer count.

    Facts that a node of an older release does not report get harmless defaults.
    """
    from ....consensus.audit.not_found_reliability import Search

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
