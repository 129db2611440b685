"""A node's message loop without sockets: a test hands it the peers' messages, and reads the resulting actions."""

import time

from facechain.node.peers.admission import PeerAdmission
from facechain.node.peers.message_loop import MessageLoop
from facechain.node.peers.peer_link_and_send_queue import PeerLink
from facechain.node.peers.rules.bans import BanList
from facechain.node.sync.actions import Punish, Send
from facechain.node.wire.messages import Headers
from support.chain import seed
from support.lone_node import LoneNode
from support.peer_books import make_book

HOUR_MS = 3_600_000


class UnpluggedLoop(MessageLoop):
    """Has the peers 1 and 2, and a clock that is an hour past the genesis block."""

    def __init__(self, node: LoneNode):
        admission = PeerAdmission(book=make_book(), bans=BanList(), clock_ms=node.now_ms, max_inbound=2)
        super().__init__(
            chain_writer=node.chain_writer, door=admission, clock_ms=node.now_ms, own_key=seed("own")
        )
        node.clock.now_ms += HOUR_MS
        self.node = node
        self.actions = []
        for peer in (1, 2):
            self.links[peer] = PeerLink(peer, connection=None, since=0.0, dialed=None)
            self.sync.on_connected(peer, time.monotonic())
            self.relay.on_connected(peer, ())

    def perform(self, actions):
        self.actions += actions

    async def receive(self, message, peer=1):
        """Dispatch a peer's message, and return the actions that it leads to."""
        return list(await self._dispatcher.take(self.links[peer], message))

    def disconnect(self, peer):
        if peer in self.links:
            self._forget(self.links[peer])

    def has_header(self, block):
        return self.node.chain.tree.get(block.hash) is not None


def headers_of(blocks):
    return Headers(sealed_headers=tuple(block.sealed.encode() for block in blocks))


def punished(actions):
    """Return each punished peer with its offence. Every punishment must come with an explanation."""
    found = [action for action in actions if isinstance(action, Punish)]
    assert all(action.detail for action in found)
    return [(action.peer, action.reason) for action in found]


def sent(actions, kind):
    """Return the messages of one type, each with its receiver."""
    return [
        (item.peer, item.message)
        for item in actions
        if isinstance(item, Send) and isinstance(item.message, kind)
    ]
