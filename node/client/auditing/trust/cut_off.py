"""Notices that a node is cut off from its network. Its proofs are still valid, but cannot show later withdrawals."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.consensus.audit.not_found_reliability import format_iso_time, why_cut_off
from facechain.node.client.base.errors import ClientError
from facechain.node.client.base.responses import Fields

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi


async def cut_off_warning(client: NodeApi | None) -> str | None:
    """Return a warning with the date of a node's evidence, if the node may have missed blocks.

    The warning is based on the status that the node reports, which is not verified.
    """
    with suppress(ClientError):
        if client is not None:
            status = (await client.status()).content
            if (cause := why_cut_off(status)) is not None:
                time = format_iso_time(Fields.of("status", status).number("tip_time_ms"))
                return (
                    f"the node at {client.api} {cause}, so its evidence is as of {time}, "
                    "and does not cover later withdrawals"
                )
    return None
