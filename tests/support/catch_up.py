"""A node that catches up from peers which answer one question after the other, each in its own time.

Both ends are the real machines; the clock is the test's. A peer here serves a whole chain and what waits in its mempool.
"""

import random
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from facechain.consensus.block import Block
from facechain.consensus.params import Genesis
from facechain.consensus.statement import Statement
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.store.memory import MemoryStore
from facechain.node.sync.actions import Action, BlockReady, DropPeer, PeerId, Punish, Send
from facechain.node.sync.statement_relay import DEFAULT_LIMITS as DEFAULT_RELAY_LIMITS
from facechain.node.sync.statement_relay import Relay, RelayLimits
from facechain.node.sync.synchronizer import DEFAULT_LIMITS, Synchronizer, SyncLimits
from facechain.node.wire import messages as wire
from support.whole_steps import accept_block

from .dispatch import hand_to_machines
from .gossip import FAR_FUTURE_MS, chain_with

TICK_SECONDS = 0.25
US: PeerId = 99
"""The connection to the node that catches up, as its peers see it."""


@dataclass
class ServingPeer:
    """A peer whose answers take `seconds` each, at least and at most."""

    sync: Synchronizer
    relay: Relay
    seconds: tuple[float, float]
    is_answered: Callable[[wire.Message], bool] = lambda _question: True
    """False for what it passes over: no honest peer does."""
    questions: deque[wire.Message] = field(default_factory=deque)
    free_at: float = 0.0
    """When its next answer is ready."""


class CatchUp:
    """A node that catches up from scripted peers; `run` lets time pass until the node has the chain."""

    def __init__(
        self,
        genesis: Genesis,
        blocks: Sequence[Block],
        pace: Sequence[tuple[float, float]],
        *,
        seed: int = 0,
        limits: SyncLimits = DEFAULT_LIMITS,
        relay_limits: RelayLimits = DEFAULT_RELAY_LIMITS,
        waiting: Iterable[Statement] = (),
    ) -> None:
        self.now = 0.0
        self.ended: dict[PeerId, tuple[float, str]] = {}
        """Peers that were dropped or punished: when, and why."""
        self.height = len(blocks)
        self._random = random.Random(seed)
        served = chain_with(genesis, blocks)
        pool = {statement.leaf: statement for statement in waiting}
        known = pool | {item.leaf: item for block in blocks for item in block.body.statements}
        self.chain = ActiveChain.open(MemoryStore.open(), genesis)
        self.sync = Synchronizer(self.chain, lambda _leaf: None, limits)
        self.relay = Relay(lambda _leaf: None, relay_limits, counts=self.sync.counts, clocks=self.sync.clocks)
        self.peers: dict[PeerId, ServingPeer] = {}
        for peer, seconds in enumerate(pace, 1):
            theirs = ServingPeer(Synchronizer(served, known.get), Relay(known.get), seconds)
            theirs.sync.on_connected(US, 0.0)
            self.peers[peer] = theirs
            self.take(self.sync.on_connected(peer, 0.0))
            self.take(self.relay.on_connected(peer, ()))
            self.deliver(peer, [Send(US, theirs.sync.status()), *theirs.relay.on_connected(US, pool)])

    @property
    def is_done(self) -> bool:
        return self.chain.tree.tip.height == self.height

    def run(self, seconds: float) -> None:
        """Let at most so many seconds pass; end when the node has the chain or no peer."""
        until = self.now + seconds
        while self.peers and not self.is_done and self.now < until:
            self.now += TICK_SECONDS
            self.take(self.sync.on_tick(self.now))
            self.take(self.relay.on_tick(self.now))
            for peer in list(self.peers):
                self._answer(peer)

    def _answer(self, peer: PeerId) -> None:
        """Let a peer answer its oldest question when it had the time for it."""
        theirs = self.peers.get(peer)
        if theirs is None or self.now < theirs.free_at:
            return
        while theirs.questions:
            message = theirs.questions.popleft()
            if not theirs.is_answered(message):
                continue
            answers = hand_to_machines(
                theirs.sync, theirs.relay, US, message, now=self.now, now_ms=FAR_FUTURE_MS
            )
            if answers:
                theirs.free_at = self.now + self._random.uniform(*theirs.seconds)
                self.deliver(peer, answers)
                return

    def deliver(self, peer: PeerId, answers: Iterable[Action]) -> None:
        """Hand what a peer sends to the node's machines."""
        for answer in answers:
            if isinstance(answer, Send) and peer in self.peers:
                self.take(
                    hand_to_machines(
                        self.sync, self.relay, peer, answer.message, now=self.now, now_ms=FAR_FUTURE_MS
                    )
                    or ()
                )

    def take(self, actions: Iterable[Action]) -> None:
        """Carry out what the node's machines want done."""
        for action in actions:
            match action:
                case Send():
                    if action.peer in self.peers:
                        self.peers[action.peer].questions.append(action.message)
                case BlockReady():
                    accept_block(self.chain, action.block, now_ms=FAR_FUTURE_MS)
                    self.take(self.sync.on_tip_changed(self.now))
                case Punish() | DropPeer():
                    if self.peers.pop(action.peer, None) is not None:
                        self.ended[action.peer] = (self.now, action.detail)
                        self.take(self.sync.on_disconnected(action.peer, self.now))
                        self.take(self.relay.on_disconnected(action.peer, self.now))
