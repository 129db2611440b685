"""Notices that a node is cut off from its network. Its proofs are still valid, but cannot show later withdrawals."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import ClientError
from facechain.client.base.responses import Fields
from facechain.consensus.audit.lacking_blocks import without_pass
from facechain.consensus.audit.not_found_reliability import why_cut_off, why_lacking_blocks
from facechain.consensus.base.display import time_text

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.audit.judgement import Judgement

    from .trust_store import TrustStore

RETRY_DELAYS_SECONDS: Final = (0.25, 0.75, 1.0, 1.0)
"""The pauses after which a node that lacks blocks is asked again, since it may be about to get them."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CutOff:
    """Why a node's evidence may be out of date."""

    text: str
    """A sentence with the cause and the date of the evidence."""
    lacks_blocks: bool
    """True if the node is behind, is catching up or has lost its peers. False if its tip is merely old."""

    def apply(self, judgement: Judgement) -> Judgement:
        """Turn a pass into *cannot tell* if the node lacks blocks. Every other result stands."""
        return without_pass(judgement) if self.lacks_blocks else judgement


async def find_cut_off(client: NodeApi | None, trust_store: TrustStore | None = None) -> CutOff | None:
    """Return why a node may have missed blocks, after giving it a few seconds to get them. None if it is up to date.

    Call this before the evidence is fetched, so that the evidence is at least as new as the answer.
    """
    cut_off = await ask_cut_off(client, trust_store)
    for seconds in RETRY_DELAYS_SECONDS:
        if cut_off is None or not cut_off.lacks_blocks:
            break
        await asyncio.sleep(seconds)
        cut_off = await ask_cut_off(client, trust_store)
    return cut_off


async def ask_again(
    earlier: CutOff | None, client: NodeApi | None, trust_store: TrustStore | None
) -> CutOff | None:
    """Repeat `find_cut_off` during an audit. A lack of blocks stands, because evidence may have been fetched meanwhile."""
    return (
        earlier if earlier is not None and earlier.lacks_blocks else await find_cut_off(client, trust_store)
    )


async def cut_off_warning(client: NodeApi | None, trust_store: TrustStore | None = None) -> str | None:
    """Return at once a warning with the date of a node's evidence, if the node may have missed blocks."""
    cut_off = await ask_cut_off(client, trust_store)
    return None if cut_off is None else cut_off.text


async def ask_cut_off(client: NodeApi | None, trust_store: TrustStore | None) -> CutOff | None:
    """Read the node's status, and compare its height with the reader's checkpoint."""
    if client is None:
        return None
    try:
        own = None if trust_store is None else trust_store.own()
        status = await client.status()
        time = time_text(Fields.of("status", status.content).number("tip_time_ms"))
    except (
        ClientError
    ):  # a node that only checks images has no status, and the audit reports any other failure
        return None
    is_behind = own is not None and own.network_id == status.network_id and own.is_ahead_of(status.height)
    cause = " and ".join(filter(None, (why_cut_off(status.content), "is behind" if is_behind else None)))
    if not cause:
        return None
    return CutOff(
        text=f"the node at {client.api} {cause}, so its evidence dates from {time} and does not cover later withdrawals",
        lacks_blocks=is_behind or why_lacking_blocks(status.content) is not None,
    )
