"""A whole node with the default settings, and peers on loopback whose messages the test writes."""

from contextlib import AsyncExitStack

import pytest

from facechain.node.service import clock_ms
from facechain.node.sync.actions import Send
from facechain.node.wire import messages as wire
from facechain.node.wire.errors import WireError
from support.chain import ChainBuilder, make_genesis
from support.live import live_node
from support.peer import gone, peer_of, receive
from support.peer_books import DAY_MS


@pytest.fixture
def genesis():
    return make_genesis(time_ms=clock_ms() - DAY_MS)


@pytest.fixture
async def live(tmp_path, genesis):
    async with live_node(tmp_path, genesis) as running:
        yield running


@pytest.fixture
async def join(live, genesis):
    """A function that connects a peer, and returns its end once the node has asked it for headers."""

    async def connected(name):
        peer = await peers.enter_async_context(peer_of(live, genesis, name))
        await receive(peer, wire.GetHeaders)
        return peer

    async with AsyncExitStack() as peers:
        yield connected


async def test_each_key_has_one_connection(live, join):
    first = await join("twice")
    await join("once")
    await join("twice")
    assert len(live.node.hub.links) == 2
    assert (await gone(first)).reason == "duplicate-connection"


async def test_peer_cannot_set_the_clock(live, join):
    peer, before_ms = await join("liar"), clock_ms()
    await peer.send(wire.Clock(time_ms=before_ms + 2 * DAY_MS))
    await peer.send(wire.GetAddresses())
    await receive(peer, wire.Addresses)
    assert live.node.now_ms() < before_ms + DAY_MS


async def test_peer_with_an_invalid_chain_is_banned_and_another_is_not(live, genesis, join):
    await join("honest")
    peer, block = await join("forger"), ChainBuilder(genesis).forge(state_root=bytes(32))
    await peer.send(wire.Headers(sealed_headers=(block.sealed.encode(),)))
    await gone(peer)
    bans = live.node.peering.bans.active(clock_ms()).values()
    assert [ban.reason.partition(":")[0] for ban in bans] == ["bad-state-root"]
    async with peer_of(live, genesis, "forger") as again:
        with pytest.raises(WireError, match="banned"):
            await again.receive()


async def test_128_mib_may_wait_for_all_peers_together(live, join):
    await join("slow")
    await join("slower")
    hub, mebibyte = live.node.hub, wire.Statements(statements=(bytes(1 << 20),))
    slow, slower = hub.links.values()
    hub.perform([Send(slow.id, mebibyte)] * 27 + [Send(slower.id, mebibyte)] * 100)
    ended = [(slow.is_ended, slower.is_ended)]
    hub.perform([Send(slow.id, mebibyte)] * 2)
    ended.append((slow.is_ended, slower.is_ended))
    slow.give_up()
    slower.give_up()
    assert ended == [(False, False), (False, True)]
