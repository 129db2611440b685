"""Checks, before anything is signed, whether the author's daily quota will delay a batch."""

import asyncio
import math
from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import ClientError
from facechain.client.base.responses import DailyQuota
from facechain.client.submitting.outbox.batch_splitting import STATEMENT_OVERHEAD_BYTES, Part
from facechain.consensus.upgrade import blocks_of_days

from .reuse import reusable

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Draft
    from facechain.consensus.params import Params

ASK_SECONDS: Final = 5.0
"""How long to wait for the node's answer about the quota.

The wait is short because only a warning depends on it, and a dry run does not otherwise need the node.
"""
STAGE_OVERHEAD_BYTES: Final = 256
"""The approximate size of a stage's statement without its payload."""
_HOUR_MS: Final = 3_600_000


async def quota_warnings(
    client: NodeApi | None, keys: Sequence[bytes], draft: Draft, parts: Sequence[Part], params: Params
) -> list[str]:
    """Return a warning if the parts that the node lacks do not all fit into what is left of today's quota.

    `keys` begins with the key that signs. Without a node that says what this key has used, or without a key, the
    whole quota counts as left.
    """
    if not params.max_author_day_bytes:
        return []
    stage_bytes = _stage_bytes(draft)
    if client is None or not keys[0]:
        return _warnings(parts, stage_bytes, None, params)
    with suppress(ClientError, TimeoutError):
        async with asyncio.timeout(ASK_SECONDS):
            quota = (await client.account(keys[0])).quota
        if not _warnings(parts, stage_bytes, quota, params):
            return []
        lacking = [part for part in parts if not await reusable(client, keys, draft, parts, part)]
        return _warnings(lacking, stage_bytes if len(lacking) == len(parts) else 0, quota, params)
    return _warnings(parts, stage_bytes, None, params)


def _warnings(parts: Sequence[Part], stage_bytes: int, quota: DailyQuota | None, params: Params) -> list[str]:
    day_bytes = params.max_author_day_bytes
    quota = quota or DailyQuota(left_bytes=day_bytes, blocks_to_reset=blocks_of_days(1, params.spacing_ms))
    today, *later = _images_by_day(parts, quota.left_bytes - stage_bytes, day_bytes)
    if not later:
        return []
    hours = math.ceil(quota.blocks_to_reset * params.spacing_ms / _HOUR_MS)
    repeats = "" if len(later) == 1 else f", and then once a day ({len(later)} runs in all)"
    warning = (
        f"the daily quota will delay this batch: today this key can register only {today:,} of the "
        f"{today + sum(later):,} remaining images, and the batch cannot be fetched until it is complete. To "
        f"register the rest, run `facechain submit --resume` in about {hours} h{repeats}"
    )
    return [warning]


def _stage_bytes(draft: Draft) -> int:
    ids = {stage.label: bytes(32) for stage in draft.stages}
    return sum(len(stage.payload(ids).encode()) + STAGE_OVERHEAD_BYTES for stage in draft.stages)


def _size_bytes(part: Part) -> int:
    return len(part.payload.encode()) + STATEMENT_OVERHEAD_BYTES


def _images_by_day(parts: Sequence[Part], left_bytes: int, day_bytes: int) -> list[int]:
    days = [0]
    for part in parts:
        if (size_bytes := _size_bytes(part)) > left_bytes:
            days.append(0)
            left_bytes = day_bytes
        days[-1] += len(part.payload.records)
        left_bytes -= size_bytes
    return days
