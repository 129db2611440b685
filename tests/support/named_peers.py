"""Reads the state of a live node's configured peers, as the commands do."""

from facechain.client.base.low_level_client import NodeApi


async def named_peers(node):
    async with NodeApi(f"http://{node.addresses.api}") as client:
        return (await client.get("/v1/peers"))["named"]
