"""A node without peers knows all registrations if, and only if, nobody else can make blocks."""

from pathlib import Path

from facechain.client import AsyncNodeClient
from facechain.consensus.enums_and_permissions import Role
from facechain.node.service import clock_ms
from support.chain import ADMIN, PRODUCER, STRANGER, ChainBuilder, make_genesis
from support.live import LiveNode, live_node
from support.statements import grant

UNKNOWN = "ab" * 32


async def results(node: LiveNode) -> set[str]:
    """Return what an auditor concludes of an unknown image, and what the node's API says."""
    async with AsyncNodeClient(str(node.addresses.api)) as client:
        answer = await client.api.call("POST", "/v1/look-ups", content={"hashes": [UNKNOWN]})
        return {(await client.audit(UNKNOWN)).result, answer["images"][0]["result"]}


async def test_an_unknown_image_is_not_found_until_there_is_a_second_producer(tmp_path: Path) -> None:
    genesis = make_genesis(
        producers=(PRODUCER,), time_ms=clock_ms() - 60_000, spacing_ms=200, heartbeat_ms=150
    )
    async with live_node(tmp_path, genesis) as idle:
        assert await results(idle) == {"cannot-tell"}, "the producer's key may be mining elsewhere"
    async with live_node(tmp_path, genesis, mining=PRODUCER) as node:
        await node.until(lambda: node.height > 0)
        assert await results(node) == {"not-found"}
        await node.node.submit([ChainBuilder(genesis).statement(ADMIN, grant(Role.PRODUCER, STRANGER))])
        await node.until(lambda: not node.node.status().sole_producer)
        assert await results(node) == {"cannot-tell"}
