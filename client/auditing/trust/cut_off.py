"""Notices that a node is cut off from its network. Its proofs are still valid, but cannot show later withdrawals."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.client.base.errors import ClientError
from facechain.client.base.responses import Fields
from facechain.consensus.audit.not_found_reliability import why_cut_off
from facechain.consensus.base.display import time_text

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

    from .trust_store import TrustStore


async def cut_off_warning(client: NodeApi | None, trust_store: TrustStore | None = None) -> str | None:
    """Return a warning with the date of a node's evidence, if the node may have missed blocks.

    It may if its status says so, and it has if its chain ends below the checkpoint in `trust_store`.
    """
    with suppress(ClientError):
        if client is not None:
            own = None if trust_store is None else trust_store.own()
            status = await client.status()
            causes = [why_cut_off(status.content)]
            if own is not None and own.network_id == status.network_id and own.is_ahead_of(status.height):
                causes.append("is behind")
            if cause := " and ".join(filter(None, causes)):
                time = time_text(Fields.of("status", status.content).number("tip_time_ms"))
                return (
                    f"the node at {client.api} {cause}, so its evidence dates from {time} and does not "
                    "cover later withdrawals"
                )
    return None
