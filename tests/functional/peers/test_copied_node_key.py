"""A node warns of a copy of its key only if a peer keeps closing its connections as duplicates."""

from contextlib import AsyncExitStack

import pytest

from facechain.node.peers.rules.duplicate_connections import REPLACED_MANY
from facechain.node.wire.errors import DisconnectReason
from facechain.node.wire.messages import GetHeaders
from support.chain import make_genesis
from support.live import live_node
from support.peer import gone, peer_of, receive


@pytest.mark.parametrize("is_closed_by_peer", [True, False])
async def test_only_connections_that_the_peer_replaces_count(tmp_path, caplog, is_closed_by_peer):
    genesis, older = make_genesis(), None
    async with live_node(tmp_path, genesis) as live, AsyncExitStack() as peers:
        for _ in range(REPLACED_MANY + 2):
            peer = await peers.enter_async_context(peer_of(live, genesis, "returning"))
            await receive(peer, GetHeaders)
            if is_closed_by_peer:
                await peer.close(DisconnectReason.DUPLICATE_CONNECTION, "another connection has your key")
                await live.until(lambda: not live.node.hub.links)
            elif older is not None:
                await gone(older)
            older = peer
    assert ("this node's key" in caplog.text) == is_closed_by_peer
