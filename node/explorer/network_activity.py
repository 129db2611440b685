"""Prepares the overview on the network's page: registered images, block intervals and waiting statements."""

from itertools import islice, pairwise
from statistics import median
from typing import Any, Final

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.proof_of_work import block_work
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.node_interface import NodePort
from facechain.node.index.catalogue import Catalogue
from facechain.node.store.record_runs.update_and_lookup import checked_live_runs
from facechain.node.store.schema import Table

from .block_list import kind_label

BLOCKS_CHARTED: Final = 60
WAITING_LISTED: Final = 5


def chain_activity(snapshot: ChainSnapshot, catalogue: Catalogue) -> dict[str, Any]:
    """Return the chain's totals, the intervals of the newest blocks, and the images of the newest that have any.

    The first block has no interval, because the genesis may have been written long before mining began.
    """
    heights = range(max(snapshot.height - BLOCKS_CHARTED, 0), snapshot.height + 1)
    blocks: list[dict[str, Any]] = []
    for parent, block in pairwise(map(snapshot.header_at, heights)):
        seconds = max(block.header.time_ms - parent.header.time_ms, 0) / 1000
        blocks.append({"height": block.height, "seconds": round(seconds, 1) if parent.height else None})
    intervals = [block["seconds"] for block in blocks if block["seconds"] is not None]
    return {
        "images": sum(run.rows for run in checked_live_runs(snapshot.chain.reader, Table.PIXEL_RUNS)),
        "models": catalogue.counted(snapshot, StageType.TRAINING).total(),
        "blocks": blocks,
        "blocks_with_images": [
            {"height": height, "images": images}
            for height, images in catalogue.images_per_block(snapshot, BLOCKS_CHARTED)
        ],
        "median_seconds": round(median(intervals), 1) if intervals else None,
        "target_seconds": snapshot.genesis.params.spacing_ms / 1000,
        "hashes_per_block": block_work(snapshot.tip.header.bits),
    }


def waiting_statements(node: NodePort) -> list[dict[str, Any]]:
    """Return the first statements of the mempool. Call this on the event loop."""
    return [
        {
            "id": statement.id.hex(),
            "kind": kind_label(statement),
            "author": statement.author.hex(),
            "images": None if statement.header.batch is None else statement.header.batch.record_count,
        }
        for statement in islice(node.pool, WAITING_LISTED)
    ]
