"""Keeps the catalogue up to date in the background, so that no request has to read many blocks."""

import asyncio
import logging
from typing import Final

from facechain.node.api.base.lanes import Lane, in_lane
from facechain.node.api.handlers.server_config_and_context import ApiContext
from facechain.node.index.block_index import BLOCKS_READ_MAX

PAUSE_SECONDS: Final = 1.0
YIELD_SECONDS: Final = 0.1
"""The pause after each step while requests are being answered, which leaves most of the time to them."""
FAILURE_PAUSE_SECONDS: Final = 60.0

_log = logging.getLogger(__name__)


async def keep_indexing(context: ApiContext) -> None:
    """Run until cancelled, and index new blocks. While blocks are arriving in a download, leave the time to that."""
    seen, indexed = context.node.chain.tree.tip, None
    with in_lane(Lane.UPKEEP):
        while True:
            previous, seen = seen, context.node.chain.tree.tip
            is_downloading = seen is not previous and context.node.status().syncing
            is_behind = seen is not indexed or context.reader.catalogue.may_have_gaps
            if is_behind and not is_downloading:
                try:
                    await _index_all(context)
                    indexed = seen
                except Exception as error:  # noqa: BLE001 - requests report the same fault, and the node goes on
                    _log.warning("could not index the chain; trying again in a minute: %s", error)
                    await asyncio.sleep(FAILURE_PAUSE_SECONDS)
            await asyncio.sleep(PAUSE_SECONDS)


async def _index_all(context: ApiContext) -> None:
    reader, is_long = context.reader, False
    while left := await reader.view(lambda snapshot: reader.catalogue.build_step(snapshot.chain)):
        if left > BLOCKS_READ_MAX and not is_long:
            _log.info(
                "indexing %d blocks; until that is done, lists will include only the newest batches", left
            )
            is_long = True
        if reader.running:
            await asyncio.sleep(YIELD_SECONDS)
    if is_long:
        _log.info("finished indexing the chain")
