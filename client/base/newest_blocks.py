"""Asks a node for its newest blocks, as `facechain node blocks` and `facechain node status --verbose` list them."""

from typing import TYPE_CHECKING, Any, Final

from .responses import BlockName, Fields

if TYPE_CHECKING:
    from .low_level_client import NodeApi

NEWEST_BLOCKS: Final = 10


async def newest_blocks(client: NodeApi, count: int) -> list[dict[str, Any]]:
    """Return the JSON summaries of up to `count` blocks, newest first, each with its nonce.

    Raises:
        AnswerError: the response is not a list of blocks.
    """
    answer = Fields.of("blocks", await client.get("/v1/blocks", {"limit": str(count)}))
    return [_summary(fields) for fields in answer.objects("blocks")]


def _summary(fields: Fields) -> dict[str, Any]:
    return {
        **fields.content,
        **{name: fields.number(name) for name in ("height", "time_ms", "images")},
        "hash": fields.hash("hash").hex(),
        "producer": fields.hash("producer").hex(),
        "pruned": fields.flag("pruned"),
        "nonce": fields.number("nonce"),
    }


async def newest_blocks_with_finality(client: NodeApi, count: int) -> list[dict[str, Any]]:
    """Return the result of `newest_blocks`, where `final` says whether the node reports each block as final."""
    checkpoint = await client.checkpoint()
    return [
        {**block, "final": is_final(block["height"], bytes.fromhex(block["hash"]), checkpoint)}
        for block in await newest_blocks(client, count)
    ]


def is_final(height: int, block_hash: bytes, checkpoint: BlockName | None) -> bool:
    """Return whether a checkpoint covers a block of the node's active chain.

    Read the checkpoint before the block. Otherwise the node may replace the block in between, and then make its
    replacement final.
    """
    if checkpoint is None:
        return False
    return height < checkpoint.height or block_hash == checkpoint.hash
