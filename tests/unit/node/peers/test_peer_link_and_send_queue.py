"""What leaves first over a connection."""

import time

from facechain.node.service import clock_ms
from facechain.node.wire.messages import Clock, Files, GetFiles, Inventory
from support.chain import make_genesis
from support.live import live_node
from support.peer import peer_of, receive


async def test_images_wait_for_everything_else(tmp_path):
    genesis = make_genesis(time_ms=clock_ms() - 60_000)
    news = Inventory(leaves=(bytes(32),))
    image = Files(files=(bytes(32),), size=10**6, data=bytes(200_000))
    async with live_node(tmp_path, genesis) as node, peer_of(node, genesis) as peer:
        await node.until(lambda: node.node.hub.links)
        (link,) = node.node.hub.links.values()
        await receive(peer, Clock)
        for _ in range(2):
            peer.session.outgoing(GetFiles(files=(bytes(32),), start=0), time.monotonic())
        for message in (image, image, news):
            assert link.queue(message)
        assert [await receive(peer, Inventory | Files) for _ in range(3)] == [news, image, image]
