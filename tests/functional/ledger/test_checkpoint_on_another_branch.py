"""Two whole nodes on two chains, and a quorum's votes on the one with less work."""

from pathlib import Path

from facechain.consensus.block import Block
from facechain.consensus.payloads import Checkpoint
from facechain.node.service import clock_ms
from support.chain import PRODUCER, ChainBuilder, keys, make_genesis
from support.live import LiveNode, live_node

ADMINISTRATORS = keys(3, start=50)
(OTHER_PRODUCER,) = keys(1, start=90)


async def add(node: LiveNode, blocks: list[Block]) -> None:
    _, refused = await node.node.chain_writer.add_blocks(blocks, lambda _block: None)
    assert not refused
    assert node.tip == blocks[-1].hash


async def test_nodes_meet_on_the_chain_that_a_quorum_vouched_for(tmp_path: Path) -> None:
    genesis = make_genesis(
        administrators=ADMINISTRATORS,
        producers=(PRODUCER, OTHER_PRODUCER),
        quorum=2,
        time_ms=clock_ms() - 3_600_000,
    )
    builder = ChainBuilder(genesis)
    trunk = builder.mine()
    light = [trunk, builder.mine(parent=trunk)]
    light.append(builder.mine(parent=light[-1]))
    place = Checkpoint(height=2, block_hash=light[1].hash)
    votes = [builder.statement(key, place, parent=light[-1]) for key in ADMINISTRATORS[:2]]
    heavy = [trunk]
    while len(heavy) < 8:
        heavy.append(builder.mine(parent=heavy[-1], key=OTHER_PRODUCER))
    async with live_node(tmp_path / "light", genesis) as first:
        await add(first, light)
        # No block holds them yet: they count all the same, there and elsewhere.
        assert all(answer.queued for answer in await first.node.submit(votes))
        async with live_node(tmp_path / "heavy", genesis) as second:
            await add(second, heavy)
            second.node.peering.book.add_manual(first.addresses.peer.host, first.addresses.peer.port)
            await second.until(lambda: second.tip == light[-1].hash, seconds=60)
            assert first.tip == light[-1].hash
            assert not second.node.status().syncing
