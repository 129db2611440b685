"""A few whole nodes in one process: the real chain state, sync and relay machines on a simulated network.

Messages are encoded and decoded as on the wire, delivered in an order that a seeded generator picks, and may be
lost with a link that is cut. Time stands still unless a test moves it.
"""

import random
from collections import deque
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from functools import lru_cache, partial

from facechain.consensus.base.errors import ConsensusError
from facechain.consensus.block import Block
from facechain.consensus.params import Genesis
from facechain.consensus.statement import Statement
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.chain_writer import open_tip
from facechain.node.chain.checkpoint_votes import votes_among
from facechain.node.chain.relayed_statements import StatementIntake
from facechain.node.chain.tip_changes import ChainUpdate
from facechain.node.mempool import DurableMempool
from facechain.node.store.memory import MemoryStore
from facechain.node.sync.actions import Action, BlockReady, DropPeer, Punish, Send, StatementReceived
from facechain.node.sync.low_work_header_check import HeaderRules, PresyncLimits
from facechain.node.sync.statement_relay import Relay
from facechain.node.sync.synchronizer import DEFAULT_LIMITS, Synchronizer, SyncLimits
from facechain.node.wire import messages as wire
from facechain.node.wire.codec import decode, encode
from support.whole_steps import accept_block

from .chain import GENESIS_TIME_MS
from .chain import seed as seed_of
from .dispatch import hand_to_machines

FAR_FUTURE_MS = GENESIS_TIME_MS * 2


def chain_with(genesis: Genesis, blocks: Iterable[Block]) -> ActiveChain:
    """Return the chain of a node that has accepted `blocks` and was restarted. It has a store of its own."""
    return ActiveChain.open(_store_with(genesis, tuple(blocks)).reopen(), genesis)


@lru_cache(maxsize=1)
def _store_with(genesis: Genesis, blocks: tuple[Block, ...]) -> MemoryStore:
    store = MemoryStore.open()
    chain = ActiveChain.open(store, genesis)
    for block in blocks:
        accept_block(chain, block, now_ms=FAR_FUTURE_MS)
    return store


@dataclass
class SimulatedNode:
    """One node; `peers` maps a connection to the node at its other end."""

    number: int
    chain: ActiveChain
    sync: Synchronizer
    relay: Relay
    pool: dict[bytes, Statement] = field(default_factory=dict)
    intake: StatementIntake | None = None
    """The real mempool's, in place of `pool`."""
    mempool: DurableMempool | None = None
    peers: dict[int, int] = field(default_factory=dict)
    sources: dict[bytes, int] = field(default_factory=dict)
    """Who delivered a block's body."""
    punished: list[tuple[int, str]] = field(default_factory=list)
    dropped: list[tuple[int, str]] = field(default_factory=list)
    sent: list[tuple[int, wire.Message]] = field(default_factory=list)

    @property
    def height(self) -> int:
        return self.chain.tree.tip.height

    @property
    def tip(self) -> bytes:
        return self.chain.tree.tip.hash

    def leaves(self) -> tuple[bytes, ...]:
        """Return what waits here for a block."""
        return tuple(self.pool) if self.mempool is None else self.mempool.pool.leaves()

    def sent_of(self, kind: type[wire.Message]) -> list[wire.Message]:
        """Return what this node sent of one type."""
        return [message for _, message in self.sent if isinstance(message, kind)]


class Gossip:
    """The network; `run` delivers until nothing is under way."""

    def __init__(
        self,
        genesis: Genesis,
        count: int,
        *,
        seed: int = 0,
        limits: SyncLimits = DEFAULT_LIMITS,
        real_pools: bool = False,
        presync: PresyncLimits | None = None,
        chains: Sequence[Sequence[Block]] = (),
    ) -> None:
        """`chains` are the blocks that the first nodes start with. The other nodes start empty."""
        self._chains = dict(enumerate(chains))
        self._presync = presync or PresyncLimits()
        self.now = 0.0
        self.now_ms = FAR_FUTURE_MS
        self._random = random.Random(seed)
        self._under_way: dict[tuple[int, int], deque[bytes]] = {}
        make = self._real_node if real_pools else self._node
        self.nodes = [make(number, genesis, limits) for number in range(count)]

    def _chain(self, number: int, genesis: Genesis) -> ActiveChain:
        blocks = self._chains.get(number)
        return chain_with(genesis, blocks) if blocks else ActiveChain.open(MemoryStore.open(), genesis)

    def _real_node(self, number: int, genesis: Genesis, limits: SyncLimits) -> SimulatedNode:
        chain = self._chain(number, genesis)
        mempool = DurableMempool.open(chain.store, chain.params, chain.network_id, partial(open_tip, chain))
        intake = StatementIntake(chain, mempool)

        def find(leaf: bytes) -> Statement | None:
            return intake.find(leaf) or chain.votes.get(leaf)

        sync = Synchronizer(chain, find, limits, self._rules(genesis, number))
        relay = Relay(find, counts=sync.counts)
        return SimulatedNode(number, chain, sync, relay, intake=intake, mempool=mempool)

    def _node(self, number: int, genesis: Genesis, limits: SyncLimits) -> SimulatedNode:
        chain = self._chain(number, genesis)
        pool = {item.leaf: item for block in self._chains.get(number, ()) for item in block.body.statements}
        sync = Synchronizer(chain, pool.get, limits, self._rules(genesis, number))
        return SimulatedNode(number, chain, sync, Relay(pool.get, counts=sync.counts), pool)

    def _rules(self, genesis: Genesis, number: int) -> HeaderRules:
        return HeaderRules(params=genesis.params, salt=seed_of(f"salt {number}"), limits=self._presync)

    def connect(self, left: int, right: int) -> None:
        """Open a connection; peer ids are the other node's number."""
        for here, there in ((left, right), (right, left)):
            node = self.nodes[here]
            node.peers[there] = there
            self.perform(node, node.sync.on_connected(there, self.now))
            self.perform(node, node.relay.on_connected(there, (*node.leaves(), *node.chain.votes.told())))

    def cut(self, left: int, right: int) -> None:
        """Lose a connection and all that is under way on it."""
        for here, there in ((left, right), (right, left)):
            node = self.nodes[here]
            self._under_way.pop((here, there), None)
            if node.peers.pop(there, None) is not None:
                self.perform(node, node.sync.on_disconnected(there, self.now))
                self.perform(node, node.relay.on_disconnected(there, self.now))

    def give(self, number: int, *blocks: Block) -> None:
        """Hand blocks to a node as its own miner would."""
        node = self.nodes[number]
        for block in blocks:
            self._connect(node, BlockReady(block, -1))

    def submit(self, number: int, *statements: Statement) -> None:
        """Hand statements to a node as a submitter would."""
        self._admit(self.nodes[number], statements)

    def perform(self, node: SimulatedNode, actions: Iterable[Action]) -> None:
        for action in actions:
            match action:
                case Send():
                    if action.peer in node.peers:
                        node.sent.append((action.peer, action.message))
                        queue = self._under_way.setdefault((node.number, action.peer), deque())
                        queue.append(encode(action.message))
                case BlockReady():
                    self._connect(node, action)
                case StatementReceived():
                    self._admit(node, (action.statement,))
                case Punish():
                    node.punished.append((action.peer, action.reason))
                    self.cut(node.number, action.peer)
                case DropPeer():
                    node.dropped.append((action.peer, action.reason))
                    self.cut(node.number, action.peer)

    def _admit(self, node: SimulatedNode, statements: Iterable[Statement]) -> None:
        if node.intake is None:
            node.pool.update({statement.leaf: statement for statement in statements})
            taken = list(statements)
        else:
            results = node.intake.relay(statements)
            taken = [statement for statement, error in results if error is None]
            refused = [] if node.sync.is_behind() else [item for item, error in results if error is not None]
            votes = node.chain.votes.select(refused)
            node.chain.take_votes([*votes, *votes_among(taken)])
            node.chain.advance()
            taken += votes
        node.relay.on_checked(statements)
        for statement in taken:
            node.relay.on_accepted(statement)
        self.perform(node, node.relay.flush())

    def _connect(self, node: SimulatedNode, ready: BlockReady) -> None:
        node.sources[ready.block.hash] = ready.peer
        try:
            update = accept_block(node.chain, ready.block, now_ms=self.now_ms)
        except ConsensusError as error:
            node.punished.append((ready.peer, error.code))
            return
        node.punished += [(node.sources[refused], reason.code) for refused, reason in update.refused]
        if update.connected:
            self.perform(node, node.sync.announce(update.connected[-1]))
        if node.mempool is not None:
            node.mempool.on_update(connected=update.connected, disconnected=update.disconnected)
        for block in update.connected:
            for statement in block.body.statements:
                node.pool.setdefault(statement.leaf, statement)
        self.perform(node, node.sync.on_tip_changed(self.now))
        self._offer_returned(node, update)

    def _offer_returned(self, node: SimulatedNode, update: ChainUpdate) -> None:
        """Tell peers of statements that a reorganisation put back into the pool, as the hub does."""
        waiting = set(node.leaves())
        for block in update.disconnected:
            for statement in block.body.statements:
                if statement.leaf in waiting:
                    node.relay.on_accepted(statement)
        self.perform(node, node.relay.flush())

    def run(self, steps: int = 100_000, *, all_delivered: bool = True) -> None:
        """Deliver messages in random order (in order on each connection) until all, or `steps`, are delivered."""
        for _ in range(steps):
            busy = sorted(link for link, queue in self._under_way.items() if queue)
            if not busy:
                return
            sender, receiver = self._random.choice(busy)
            self._deliver(sender, receiver, self._under_way[sender, receiver].popleft())
        if not all_delivered:
            return
        raise AssertionError(f"messages are still under way after {steps} steps")

    def tick(self, seconds: float) -> None:
        """Let time pass and the machines act on their deadlines, then deliver."""
        self.now += seconds
        for node in self.nodes:
            self.perform(node, node.sync.on_tick(self.now))
            self.perform(node, node.relay.on_tick(self.now))
            node.relay.offer_again(node.chain.votes.told())
            self.perform(node, node.relay.flush())
        self.run()

    def _deliver(self, sender: int, receiver: int, frame: bytes) -> None:
        node = self.nodes[receiver]
        if sender not in node.peers:
            return
        message = decode(frame)
        actions = hand_to_machines(node.sync, node.relay, sender, message, now=self.now, now_ms=self.now_ms)
        if actions is None:
            raise AssertionError(f"no machine takes {message}")
        self.perform(node, actions)
