"""A node without a network: a real chain and mempool in memory, and blocks sealed on demand."""

from collections.abc import Callable, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from types import TracebackType
from typing import Any, Self

from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.block import Block, seal_header
from facechain.consensus.params import Genesis
from facechain.consensus.payloads import AnyPayload
from facechain.consensus.statement import NEVER_EXPIRES, BatchHeader, Statement, sign_statement
from facechain.node.api.base.events import EventHub, ReceiptChanged, TipChanged
from facechain.node.api.base.node_interface import PeerInfo, RuntimeStatus, StoreFailure
from facechain.node.base.clock_health import ClockTrouble
from facechain.node.chain.active_chain import ActiveChain
from facechain.node.chain.block_template import Template
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.chain.reorg_watch import ReorgWatch
from facechain.node.chain.tip_changes import ChainUpdate
from facechain.node.mempool import Drop, Mempool, MempoolLimits, Submission
from facechain.node.peers.admission import PeerAdmission
from facechain.node.peers.equivocation_watch import EquivocationWatch
from facechain.node.peers.operator_commands import PeerAdmin
from facechain.node.peers.rules.bans import BanList
from facechain.node.store.interface import Store
from facechain.node.store.memory import MemoryStore
from facechain.node.sync.equivocation import Equivocations
from support.chain import KIND_OF, PRODUCER, make_genesis, seed, solve
from support.peer_books import make_book


@dataclass
class Clock:
    """Time that moves when it is told to."""

    now_ms: int


FRIEND = PeerInfo(
    node_key=seed("friend"),
    address="192.0.2.7:7440",
    inbound=False,
    height=0,
    user_agent="facechain/0.0.1",
    connected_seconds=3.0,
)


@dataclass
class LoneNode:
    """Satisfies `NodePort`. Enter it, `submit`, `seal`. It says that it has one peer, so that others take its word."""

    genesis: Genesis = field(default_factory=lambda: make_genesis(heartbeat_ms=0))
    limits: MempoolLimits = field(default_factory=MempoolLimits)
    deep_blocks: int = 2
    """Depth from which a reorganisation raises the alarm."""
    open_store: Callable[[], Store] = MemoryStore.open

    def __post_init__(self) -> None:
        self.clock = Clock(self.genesis.time_ms)
        self.events = EventHub()
        self.connected: list[PeerInfo] = [FRIEND]
        self.held_by: dict[bytes, int] = {}
        self.saves = 0
        door = PeerAdmission(book=make_book(), bans=BanList(), clock_ms=self.now_ms, max_inbound=0)
        self.peer_control = PeerAdmin(
            door=door, links={}, end=self._end, clock_ms=self.now_ms, save=self._save_peers
        )
        self._sequences: dict[bytes, int] = {}
        self.clock_is_wrong: ClockTrouble | None = None

    async def __aenter__(self) -> Self:
        self._stack = AsyncExitStack()
        store = self._stack.enter_context(self.open_store())
        self.chain = ActiveChain.open(store, self.genesis)
        chain_writer = ChainWriter.open(self.chain, self.now_ms, self.limits)
        self.chain_writer = await self._stack.enter_async_context(chain_writer)
        self.chain_writer.moved.subscribe(self._on_update)
        self.reorgs = ReorgWatch(
            self.chain, deep_blocks=self.deep_blocks, now_ms=self.now_ms, notify=self.events.publish
        )
        self.chain_writer.moved.subscribe(self.reorgs.on_update)
        self.chain_writer.blocks_taken.subscribe(self.reorgs.check_refused_branches)
        self.equivocations = Equivocations()
        self.watch = EquivocationWatch(
            chain=self.chain, pool=self.pool, found=self.equivocations, now_ms=self.now_ms
        )
        self.watch.notify = self.events.publish
        self.chain_writer.moved.subscribe(self.watch.on_update)
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._stack.aclose()

    @property
    def pool(self) -> Mempool:
        return self.chain_writer.mempool.pool

    def now_ms(self) -> int:
        return self.clock.now_ms

    def was_uploaded(self, _batch: bytes) -> None:
        """This node does not count its sets."""

    def status(self) -> RuntimeStatus:
        return RuntimeStatus(
            version="0.15.0",
            node_key=seed("node"),
            uptime_seconds=1.5,
            best_known_height=self.chain.tree.tip.height,
            syncing=False,
            progress=1.0,
            blocks_per_second=0.0,
            eta_seconds=None,
            mining=False,
            hash_rate=0.0,
        )

    def clock_trouble(self) -> ClockTrouble | None:
        return self.clock_is_wrong

    def store_trouble(self) -> StoreFailure | None:
        store_error = self.chain_writer.store_error
        if store_error is None:
            return None
        return StoreFailure(reason=store_error.diagnostics(), since_ms=self.chain_writer.store_error_since_ms)

    def peers(self) -> Sequence[PeerInfo]:
        return self.connected

    def holders(self, leaf: bytes) -> int:
        return self.held_by.get(leaf, 0)

    async def _save_peers(self) -> None:
        self.saves += 1

    def _end(self, *connection: object) -> None:
        raise AssertionError(f"a lone node has no connection to end, got {connection}")

    async def submit(self, statements: Sequence[Statement]) -> Sequence[Submission]:
        answers = await self.chain_writer.submit(statements)
        await self.watch.on_submitted(answers)
        return answers

    async def settled(self) -> None:
        await self.chain_writer.call(lambda: None)

    def _on_update(self, update: ChainUpdate, drops: Sequence[Drop]) -> None:
        tip = update.connected[-1]
        self.events.publish(
            TipChanged(
                height=tip.header.height,
                hash=tip.hash,
                time_ms=tip.header.time_ms,
                statements=len(tip.body.statements),
                disconnected=len(update.disconnected),
            )
        )
        for block in update.connected:
            for item in block.body.statements:
                self.events.publish(ReceiptChanged(id=item.id, receipt="sealed", height=block.header.height))
        for drop in drops:
            self.events.publish(ReceiptChanged(id=drop.id, receipt="refused", code=drop.code))

    def sign(
        self,
        key: LedgerKey,
        payload: AnyPayload,
        batch: BatchHeader | None = None,
        *,
        sequence: int | None = None,
        valid_until_height: int = NEVER_EXPIRES,
    ) -> Statement:
        """Sign a statement with the author's next sequence, counting those that were signed here before."""
        if sequence is None:
            sequence = self._sequences.get(key.public, 0)
            self._sequences[key.public] = sequence + 1
        return sign_statement(
            key,
            self.chain.network_id,
            payload=payload,
            kind=KIND_OF[type(payload)],
            sequence=sequence,
            claimed_time_ms=self.now_ms(),
            valid_until_height=valid_until_height,
            batch=batch,
        )

    async def put(self, key: LedgerKey, payload: AnyPayload, batch: BatchHeader | None = None) -> Statement:
        """Sign a statement and hand it in; AssertionError when it is refused."""
        statement = self.sign(key, payload, batch)
        (answer,) = await self.submit([statement])
        assert answer.queued, answer.refusal
        return statement

    async def seal(self, count: int = 1, *, key: LedgerKey = PRODUCER) -> Block:
        """Seal `count` blocks from the mempool, a spacing apart; return the last."""
        block: Any = None
        for _ in range(count):
            self.clock.now_ms += self.chain.params.spacing_ms
            block = await self.seal_template(self.template(key), key=key)
        assert isinstance(block, Block)
        return block

    def template(self, key: LedgerKey = PRODUCER) -> Template:
        """Build the next block from the mempool."""
        return self.chain.make_template(
            self.chain_writer.mempool.select(), producer=key.public, now_ms=self.now_ms()
        )

    async def seal_template(self, template: Template, *, key: LedgerKey = PRODUCER) -> Block:
        """Find a nonce, seal and connect."""
        block = Block(seal_header(key, self.chain.network_id, solve(template.header)), template.body)
        self.clock.now_ms = max(self.clock.now_ms, block.header.time_ms)
        _, refused = await self.chain_writer.add_blocks([block], lambda _: None)
        assert not refused, refused
        return block
