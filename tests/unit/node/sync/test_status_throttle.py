"""A node's peers learn that it has followed, whoever told it of the block."""

from facechain.node.sync.status_throttle import StatusThrottle
from facechain.node.wire import messages as wire
from support.chain import ChainBuilder, make_genesis
from support.gossip import Gossip


def test_a_new_tip_is_told_once_and_not_too_often() -> None:
    news = StatusThrottle(b"first", 10.0)
    assert not news.is_due(b"first", 5.0)
    assert news.is_due(b"second", 6.0)
    assert not news.is_due(b"second", 100.0)
    assert news.is_due(b"third", 101.0)
    assert not news.is_due(b"fourth", 110.9)
    assert news.is_due(b"fourth", 111.0)


def test_the_miner_learns_the_height_of_its_followers() -> None:
    builder = ChainBuilder(make_genesis())
    net = Gossip(builder.genesis, 2)
    net.connect(0, 1)
    net.run()
    net.give(0, builder.mine(), builder.mine())
    net.run()
    miner, follower = net.nodes
    assert follower.height == 2
    assert miner.sync.best_height(1) == 0
    net.tick(1.0)
    net.run()
    assert miner.sync.best_height(1) == 2
    *_, told = follower.sent_of(wire.Status)
    assert isinstance(told, wire.Status)
    assert (told.height, told.tip_hash) == (2, follower.tip)
