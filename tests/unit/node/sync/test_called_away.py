"""After a partition a quorum vouched in the half with less work: the votes travel, then its headers and bodies."""

from dataclasses import replace

import pytest

from facechain.consensus.block import Block
from facechain.consensus.payloads import Checkpoint
from facechain.node.sync.synchronizer import DEFAULT_LIMITS
from support.chain import PRODUCER, ChainBuilder, keys, make_genesis
from support.gossip import Gossip

ADMINISTRATORS = keys(3, start=50)
(OTHER_PRODUCER,) = keys(1, start=90)
GENESIS = make_genesis(
    administrators=ADMINISTRATORS, producers=(PRODUCER, OTHER_PRODUCER), quorum=2, heartbeat_ms=0
)
SEEK_SECONDS = 10.0


def branches(light: int, heavy: int) -> tuple[ChainBuilder, list[Block], list[Block]]:
    """Return a builder and two chains from block 1 on; the light one's third block has a quorum."""
    builder = ChainBuilder(GENESIS)
    first = [builder.mine() for _ in range(3)]
    place = Checkpoint(height=3, block_hash=first[-1].hash)
    first.append(builder.mine([builder.statement(key, place) for key in ADMINISTRATORS[:2]]))
    first += [builder.mine() for _ in range(light - len(first))]
    second = [builder.mine(parent=builder.genesis_block, key=OTHER_PRODUCER)]
    while len(second) < heavy:
        second.append(builder.mine(parent=second[-1], key=OTHER_PRODUCER))
    return builder, first, second


@pytest.mark.slow
@pytest.mark.parametrize(
    "light, heavy, margin",
    [(6, 12, DEFAULT_LIMITS.margin_blocks), (6, 24, 4)],
    ids=["near", "headers of too little work"],
)
def test_the_half_with_more_work_comes_over(light: int, heavy: int, margin: int) -> None:
    builder, first, second = branches(light, heavy)
    net = Gossip(GENESIS, 5, real_pools=True, limits=replace(DEFAULT_LIMITS, margin_blocks=margin))
    net.give(0, *first)
    net.give(2, *second)
    for left, right in ((0, 1), (2, 3), (3, 4)):
        net.connect(left, right)
    net.run()
    assert [node.height for node in net.nodes] == [light, light, heavy, heavy, heavy]
    # The two halves are a line: who comes over tells those behind.
    net.connect(1, 2)
    for _ in range(6):
        net.run()
        net.tick(SEEK_SECONDS)
    assert {node.tip for node in net.nodes} == {first[-1].hash}
    # New blocks reach everybody, although all know a chain with more work.
    following = builder.mine(parent=first[-1])
    net.give(4, following)
    for _ in range(3):
        net.run()
        net.tick(1.0)
    assert {node.tip for node in net.nodes} == {following.hash}
    assert not any(node.punished or node.dropped for node in net.nodes)
    assert not any(node.sync.is_behind() for node in net.nodes)


def test_a_newcomer_does_not_stay_where_its_first_peer_stands() -> None:
    _, first, second = branches(6, 12)
    net = Gossip(GENESIS, 3, real_pools=True)
    net.give(0, *first)
    net.give(1, *second)
    net.connect(2, 1)
    net.run()
    assert net.nodes[2].height == 12
    net.connect(2, 0)
    for _ in range(4):
        net.tick(SEEK_SECONDS)
    assert {node.tip for node in net.nodes} == {first[-1].hash}
