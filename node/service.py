"""The node's composition root: `Node` builds all components, connects them, and runs them until shutdown.

`Node.open` opens the store and the chain. `Node.run` then opens the peer port and the HTTP API, and runs the
peer connections and the miner in one task group. The chain and the mempool are changed only through
`ChainWriter`. `Node` is also the interface (`NodePort`) through which the API and the miner reach the rest.
"""

import asyncio
import contextlib
import logging
import time
from collections.abc import Collection, Iterator, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass
from functools import partial

from facechain.consensus.base.display import counted
from facechain.consensus.base.ed25519 import check_library
from facechain.consensus.base.signing import LedgerKey, NodeKey
from facechain.consensus.block import Block, SealedHeader
from facechain.consensus.enums_and_permissions import SEALING_ROLE
from facechain.consensus.params import Genesis
from facechain.consensus.statement import Statement
from facechain.consensus.upgrade import SUPPORTED_VERSIONS
from facechain.media.marks.facts.trust_lists import load_trust_lists
from facechain.node.api.auth.admin_access import AdminAccess
from facechain.node.api.auth.named_tokens import Tokens
from facechain.node.api.base.events import EventHub, ReceiptChanged, StoreChanged, TipChanged
from facechain.node.api.base.marking_interface import MarkingPort
from facechain.node.api.base.node_interface import (
    PeerInfo,
    Registrar,
    RuntimeStatus,
    StoreFailure,
    WitnessPort,
)
from facechain.node.api.base.sign_detection_results import ResultSigner
from facechain.node.api.handlers.server_config_and_context import ApiConfig
from facechain.node.base.clock_health import WATCH_SECONDS, ClockHealth, ClockTrouble
from facechain.node.base.clocks import monotonic_ms
from facechain.node.base.open_file_limit import api_connections_max
from facechain.node.chain.active_chain import ActiveChain, ChainPolicy
from facechain.node.chain.block_template import Template
from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.chain.final_block import FinalBlockRecord, FinalBlockWatch, LostBlock
from facechain.node.chain.protocol_version_watch import VersionWatch
from facechain.node.chain.reorg_watch import ReorgWatch
from facechain.node.chain.tip_changes import ChainUpdate
from facechain.node.index.lazy_block import blocks_in_memory
from facechain.node.index.removals import DECISIONS, is_removal, is_revocation_in_force
from facechain.node.index.role_holders import producers_at
from facechain.node.maintenance.backups.loss_plan import plan_for_loss
from facechain.node.mining.backends import backend_from_setting
from facechain.node.mining.catch_up import CatchUp, PeerProgress
from facechain.node.mining.controller import MinerController, MiningSituation, mining_situation
from facechain.node.mining.pacing import CONFIRMING_BLOCKS, needs_pacing
from facechain.node.mining.recent_peers import RecentPeers
from facechain.node.mining.staggered_start import has_mined_recent_blocks
from facechain.node.mining.worker_pool import MiningWorkerPool
from facechain.node.peers.networking_service import NetworkingService
from facechain.node.peers.operator_commands import PeerAdmin
from facechain.node.peers.unnamed_peers import check_peers_are_named
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.exposure import who_gets_files
from facechain.node.settings.last_start import note_bucket, note_mirror
from facechain.node.settings.value_types import Endpoint
from facechain.node.store.catch_up_marker import CATCH_UP_NAME, mark_if_lost
from facechain.node.store.errors import StoreError, StoreLost
from facechain.node.store.interface import Store
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.sync.equivocation import Equivocations
from facechain.node.sync.sync_progress import BlockRate
from facechain.node.wire.address_groups import host_and_port
from facechain.node.wire.handshake import LocalNode
from facechain.node.wire.tls import CERTIFICATE_FILE
from facechain.version import find_version

from .http_server import ApiServer
from .mempool import Drop, Mempool, Submission

RATE_WINDOW_SECONDS = 10.0
"""The period over which the reported rate of blocks per second is averaged."""

_log = logging.getLogger(__name__)

ARRIVAL_SECONDS = 5.0
"""How long a node may go without being up to date before it counts as catching up."""
RECENT_BLOCK_MS = 60_000
"""The age up to which a block may still be spreading through the network."""
UNANNOUNCED_BLOCKS = 8
"""How many more blocks a peer on the same chain may report than it has sent headers for."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeKeys:
    """The keys that a running node holds."""

    identity: NodeKey
    mining: LedgerKey | None
    api_token: str
    admin_token: str = ""
    """The token for the routes that change peers and bans. If it is empty, they are disabled."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenAddresses:
    """Where a running node can be reached, once its ports are open."""

    peer: Endpoint
    api: Endpoint


def clock_ms() -> int:
    """Return Unix time in milliseconds."""
    return time.time_ns() // 1_000_000


class SystemClock:
    """The real-time clock that the miner uses; tests substitute their own."""

    def now_ms(self) -> int:
        return clock_ms()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)


class Node:
    """A node with all its components. Create it with :meth:`open`, then call :meth:`run`."""

    def __init__(
        self,
        config: NodeConfig,
        keys: NodeKeys,
        store: Store,
        chain: ActiveChain,
        *,
        register: Registrar | None = None,
        marking: MarkingPort | None = None,
        witness: WitnessPort | None = None,
    ) -> None:
        """Build and connect the components, without starting them."""
        self.config = config
        self._register, self._marking = register, marking
        self._witness = witness
        self._trust_lists = load_trust_lists(config.c2pa_trust, config.c2pa_tsa_trust)
        self._keys = keys
        self.chain = chain
        self.chain_writer = ChainWriter.open(chain, clock_ms)
        self.peering = NetworkingService(
            config=config,
            store=store,
            chain_writer=self.chain_writer,
            own_key=keys.identity.public,
            clock_ms=clock_ms,
        )
        self.hub = self.peering.hub
        self.events = EventHub()
        self.workers = None
        if config.mine and keys.mining:
            self.workers = MiningWorkerPool(
                config.mining_workers,
                backend_from_setting(config.mining_backend),
                is_paced=config.mining_pacing and needs_pacing(chain.params),
            )
        self.miner = self._build_miner()
        self._recent_peers = RecentPeers(config.data_dir)
        self._start_height = chain.tree.tip.height
        self._final_blocks: FinalBlockWatch | None = None
        self._catch_up = self._build_catch_up()
        self._registered_height = 0
        """The height of the last block with a registration or a removal that was connected since the start."""
        self._is_sole_producer = False
        """Whether this node's mining key was the only key allowed to mine, when the miner last checked the chain."""
        self._key_without_role: bytes | None = None
        """The mining key, if it did not have the producer role at that check."""
        self._has_mined_recent_blocks = False
        self._first_producers = frozenset(
            grant.subject for grant in chain.genesis.grants if grant.role is SEALING_ROLE
        )
        self.clock = ClockHealth(chain.params.future_limit_ms, wall_ms=clock_ms, steady_ms=monotonic_ms)
        self._logged_clock_advice: str | None = None
        self._rate = BlockRate(RATE_WINDOW_SECONDS, time.monotonic())
        self.version_watch = VersionWatch(chain)
        self.reorgs = ReorgWatch(
            chain, deep_blocks=config.deep_reorg, now_ms=clock_ms, notify=self.events.publish
        )
        self._listening = config.listen
        self._started = time.monotonic()
        self.chain_writer.moved.subscribe(self._on_update)
        self.chain_writer.moved.subscribe(self.reorgs.on_update)
        self.chain_writer.blocks_taken.subscribe(self.reorgs.check_refused_branches)
        chain.checkpoint_located.subscribe(self.reorgs.check_refused_branches)
        self.chain_writer.blocks_taken.subscribe(self.version_watch.on_blocks)
        self.chain_writer.store_error_changed.subscribe(self._on_store_error_changed)
        self.reorgs.check_refused_branches()
        self.hub.work.equivocations.notify = self.events.publish
        if self.miner is not None:
            self.hub.work.on_admitted = self.miner.on_statements
        self.chain_writer.submitted.subscribe(self._on_submitted)
        if self.hub.images.upkeep is not None:
            self.hub.images.upkeep.may_lack_blocks = self._may_lack_blocks
            if self._catch_up.knows_its_past:
                self.hub.images.upkeep.first_new_height = self._start_height + 1

    @classmethod
    @contextlib.contextmanager
    def open(
        cls,
        config: NodeConfig,
        genesis: Genesis,
        keys: NodeKeys,
        *,
        versions: Collection[int] = SUPPORTED_VERSIONS,
        register: Registrar | None = None,
        marking: MarkingPort | None = None,
        witness: WitnessPort | None = None,
    ) -> Iterator[Node]:
        """Open the store and the chain in the data directory, and yield a node that is not yet running.

        `register` is the service that registers images uploaded to the API. `marking` is the service that
        first marks such images as AI-generated and then registers them. `witness` votes for checkpoints while the
        node runs.

        Raises:
            StoreError: the store is in use, damaged, or of another version.
            SettingsError: the node is closed to visitors, and the upgrade would cut it off from its peers.
            ChainMismatch: the store belongs to another network.
            LibraryMismatch: this machine's Ed25519 library would accept other signatures than the network.
        """
        check_library()
        policy = ChainPolicy(
            max_reorg=config.max_reorg,
            pinned={item.height: item.block_hash for item in config.checkpoints},
            minimum_chainwork=config.minimum_chainwork,
        )
        mark_if_lost(config.layout.store, has_run_before=(config.data_dir / CERTIFICATE_FILE).exists())
        with LmdbStore.open(config.layout.store) as store:
            chain = ActiveChain.open(store, genesis, policy, versions=versions)
            check_peers_are_named(config, store)
            node = cls(config, keys, store, chain, register=register, marking=marking, witness=witness)
            record = FinalBlockRecord(config.layout, chain.network_id)
            node._final_blocks = FinalBlockWatch(
                record, store, gives_up=not config.mining_catch_up, plan=partial(plan_for_loss, config.layout)
            )
            node._catch_up = node._build_catch_up()
            yield node
            node._final_blocks.update()

    @property
    def _lost_final_block(self) -> LostBlock | None:
        return None if self._final_blocks is None else self._final_blocks.lost

    def _build_catch_up(self) -> CatchUp:
        return CatchUp(
            self.config.layout.store / CATCH_UP_NAME,
            self._peer_progress,
            has_blocks=self.chain.tree.tip.height > 0,
            holds_miner=self.miner is not None and self.config.mining_catch_up,
            has_lost_blocks=self._lost_final_block is not None,
            data_dir=self.config.data_dir,
        )

    def _may_lack_blocks(self) -> bool:
        """Return whether blocks are still to come.

        A peer's claimed height counts only after a restore, so that no stranger can keep this true.
        """
        is_behind = self._lost_final_block is not None or self.hub.sync.is_behind()
        return is_behind or self._catch_up.awaits_forgotten_blocks()

    def _build_miner(self) -> MinerController | None:
        if self.workers is None or self._keys.mining is None:
            return None
        return MinerController(
            key=self._keys.mining,
            network_id=self.chain.network_id,
            params=self.chain.params,
            chain=self,
            search=self.workers,
            clock=SystemClock(),
        )

    async def run(self, stop: asyncio.Event, started: asyncio.Future[ListenAddresses] | None = None) -> None:
        """Open the ports and run until ``stop`` is set. ``started`` receives the addresses once they are open.

        Raises:
            ListenFailed: a port is taken.
            WrongNetworkPeers: no peer of `--peers` belongs to this network.
            UpgradeNeeded: the chain reached a protocol version that this node does not implement.
            StoreLost: the store's memory map could not be enlarged.
        """
        async with AsyncExitStack() as stack:
            await stack.enter_async_context(self.chain_writer)
            stack.push_async_callback(self.peering.save_last)
            local = self._local(self.config.listen.port)
            listener = await stack.enter_async_context(self.peering.listener(local))
            # Before any file moves to the bucket. A node that forgot its bucket would call those files lost.
            await asyncio.to_thread(note_bucket, self.config.layout, self.config.image_store)
            api = await stack.enter_async_context(self._api())
            listen = self._listening = Endpoint(host=self.config.listen.host, port=listener.port)
            addresses = ListenAddresses(peer=listen, api=Endpoint(host=self.config.api.host, port=api.port))
            await self._note_start(addresses)
            if started is not None:
                started.set_result(addresses)
            if self.workers is not None:
                await stack.enter_async_context(self.workers)
            stack.push_async_callback(self.hub.close)
            if self._witness is not None:
                own_api = f"http://{addresses.api.from_this_machine()}"
                await stack.enter_async_context(self._witness.running(own_api, self._keys.api_token))
            await self._work(stop, listener.port)
            self.events.close()
            _log.info("stopping at height %d", self.chain.tree.tip.height)

    async def _note_start(self, addresses: ListenAddresses) -> None:
        config = self.config
        _log.info("network %s (%s)", self.chain.genesis.name, self.chain.network_id.hex())
        _log.info("peers at %s, API at http://%s", addresses.peer, addresses.api)
        _log.info("%s", who_gets_files(config, peer=addresses.peer, api=addresses.api))
        if config.mirror:
            _log.info(
                "this node is a mirror, and will remain one until you pass --no-mirror or set mirror = false"
            )
        try:
            await asyncio.to_thread(note_mirror, config.layout, is_mirror=config.mirror)
        except OSError as error:
            _log.warning("cannot write to %s: %s", config.layout.mirror_file, error.strerror)

    async def _work(self, stop: asyncio.Event, port: int) -> None:
        """Run the node's background tasks, such as peering and mining, until ``stop`` is set or one fails."""
        try:
            async with asyncio.TaskGroup() as tasks:
                running = [
                    tasks.create_task(self.peering.run(self._local(port)), name="peers"),
                    tasks.create_task(self.version_watch.run(), name="version watch"),
                    tasks.create_task(self._watch_clock(), name="clock watch"),
                    tasks.create_task(self._watch_store(), name="store watch"),
                ]
                if self._final_blocks is not None:
                    running.append(tasks.create_task(self._final_blocks.run(), name="final blocks"))
                if self.miner is not None:
                    running.append(tasks.create_task(self._mine(self.miner), name="miner"))
                    remembering = self._catch_up.remember_peers(self._recent_peers, self._peer_keys)
                    running.append(tasks.create_task(remembering, name="recent peers"))
                else:
                    running.append(tasks.create_task(self._catch_up.without_mining(), name="catch-up"))
                await stop.wait()
                for task in running:
                    task.cancel()
        except BaseExceptionGroup as group:
            raise _first_cause(group) from group

    async def _watch_clock(self) -> None:
        """Notice and log a jump of the clock when it happens, even if nobody asks this node anything."""
        while True:
            with contextlib.suppress(StoreError):  # the advice may need old headers
                self.clock_trouble()
            await asyncio.sleep(WATCH_SECONDS)

    async def _watch_store(self) -> None:
        """Stop the node once its store is lost. Unlike a full disk, that cannot pass while the process runs."""
        while True:
            try:
                with self.chain.store.read():
                    pass
            except StoreLost:
                raise
            except StoreError:
                pass
            await asyncio.sleep(WATCH_SECONDS)

    def _local(self, port: int) -> LocalNode:
        advertised = self.config.advertise.port if self.config.advertise else port
        return LocalNode(
            key=self._keys.identity,
            network_id=self.chain.network_id,
            user_agent=f"facechain/{find_version()}",
            listen_port=advertised,
        )

    def _api(self) -> ApiServer:
        return ApiServer(
            self,
            ApiConfig(
                host=self.config.api.host,
                port=self.config.api.port,
                token=self._keys.api_token,
                read_token=self.config.api_read_token,
                detect_only=self.config.api_detect_only,
                faces=self.config.api_faces,
                tokens=Tokens(self.config.layout.tokens),
                public_url=self.config.link_address,
                mirror_urls=self.config.mirror_urls,
                operator_url=self.config.operator_url or None,
                downloads_at_once=self.config.downloads_at_once,
                download_portraits_max=self.config.download_portraits_max,
                origins=frozenset(self.config.api_origins),
                admin=AdminAccess(token=self._keys.admin_token, networks=self.config.api_admin),
                register=self._register,
                marking=self._marking,
                trust_lists=self._trust_lists,
                result_signer=ResultSigner.open(self.config, self._keys.identity),
                objects=self.config.layout.objects,
                last_restore_file=self.config.layout.last_restore_file,
                object_quota_bytes=self.config.uploaded_images_mib * 2**20,
                object_bytes_max=self.config.max_image_mib * 2**20,
                images=self.peering.images,
                on_demand=None if self.hub.images.fetcher is None else self.hub.images.fetcher.on_demand,
                links=self.config.data_dir / "links",
                catalogue=self.config.layout.catalogue,
                connections_max=api_connections_max(),
            ),
        )

    async def _mine(self, miner: MinerController) -> None:
        """Run the miner, pausing it while the store is failing."""
        await self._catch_up.before_mining(is_enabled=self.config.mining_catch_up)
        while True:
            await self.chain_writer.until_it_works()
            try:
                await miner.run()
            except StoreError as error:
                _log.warning("mining is paused until the store works again: %s", error)

    def _peer_keys(self) -> list[bytes]:
        return [link.node_key for link in self.hub.links.values() if self.hub.sync.has_status(link.id)]

    def _peer_progress(self) -> PeerProgress:
        sync, admin = self.hub.sync, self.peering.admin
        has_named, recent = bool(self.config.peers or admin.named()), self._recent_peers.keys
        links = [link for link in self.hub.links.values() if link.node_key in recent]
        links = admin.named_links() if has_named else links
        heights = [link.claimed_height for link in links if sync.has_status(link.id)]
        return PeerProgress(
            has_peers=has_named or bool(recent),
            is_answered=bool(heights),
            is_behind=max(heights, default=0) > self.chain.tree.tip.height or sync.is_behind(),
            lacks_final_block=self._lost_final_block is not None,
            absent=len(recent.difference(self._peer_keys())),
            is_sufficient=has_named or self.chain.tree.tip.height > self._start_height,
        )

    def _on_update(self, update: ChainUpdate, drops: Sequence[Drop]) -> None:
        tip = self.chain.tree.tip
        self._rate.note(len(update.connected), time.monotonic())
        statements = len(update.connected[-1].body.statements) if update.connected else 0
        self.events.publish(
            TipChanged(
                height=tip.height,
                hash=tip.hash,
                time_ms=tip.time_ms,
                statements=statements,
                disconnected=len(update.disconnected),
            )
        )
        for block in blocks_in_memory(update.connected):
            for statement in block.body.statements:
                if self._awaits_votes(statement):
                    self._registered_height = block.header.height
                self.events.publish(
                    ReceiptChanged(id=statement.id, receipt="sealed", height=block.header.height)
                )
        for drop in drops:
            self.events.publish(ReceiptChanged(id=drop.id, receipt="refused", code=drop.code))
        if update.disconnected:
            _log.warning(
                "reorganised: %d blocks removed, %d added, tip %d %s",
                len(update.disconnected),
                len(update.connected),
                tip.height,
                tip.hash.hex(),
            )
        else:
            _log.info("tip %d %s (%s)", tip.height, tip.hash.hex()[:16], counted(statements, "statement"))
        self.version_watch.on_tip()
        if self._final_blocks is not None:
            self._final_blocks.on_tip()
        if self.miner is not None:
            self.miner.on_new_tip(tip.hash)

    def _on_store_error_changed(self) -> None:
        store_error = self.store_trouble()
        reason = None if store_error is None else store_error.reason
        self.events.publish(StoreChanged(ok=store_error is None, reason=reason))

    # The interface that the HTTP API and the miner use.

    @property
    def pool(self) -> Mempool:
        """The mempool, which callers must not modify."""
        return self.chain_writer.mempool.pool

    def now_ms(self) -> int:
        """Return Unix time in milliseconds."""
        return clock_ms()

    @property
    def equivocations(self) -> Equivocations:
        """The evidence that a key signed two conflicting blocks, or two statements with the same sequence number."""
        return self.hub.sync.equivocations

    @property
    def peer_control(self) -> PeerAdmin:
        """The operator's interface for managing peers and bans."""
        return self.peering.admin

    def holders(self, leaf: bytes) -> int:
        """Return how many peers are known to have a statement. `leaf` is the hash of its header and signature."""
        return self.hub.relay.holders(leaf)

    async def settled(self) -> None:
        """Wait until any update of the chain and the mempool that is in progress has finished."""
        await self.chain_writer.call(lambda: None)

    async def submit(self, statements: Sequence[Statement]) -> Sequence[Submission]:
        """Add statements to the mempool, which is saved on disk, and announce the new ones to peers.

        Raises:
            StoreError: the store is failing, so no statement was accepted.
        """
        self.chain_writer.check_works()
        answers = await self.chain_writer.submit(statements)
        await self.hub.work.equivocations.on_submitted(answers)
        return answers

    def _on_submitted(self, answers: Sequence[Submission]) -> None:
        self.hub.announce_statements(item.statement for item in answers if item.queued and not item.known)
        if self.miner is not None and answers:
            self.miner.on_statements()

    async def mining_situation(self, producer: bytes) -> MiningSituation:
        """Return what the miner must know about the chain, such as its tip and whether the key ``producer`` may mine.

        Waits while the store is failing.
        """
        await self.chain_writer.until_it_works()
        now_ms = clock_ms()  # read before the check, so that a later jump of the clock cannot date a block
        clock = self.clock_trouble()

        def read_situation() -> MiningSituation:
            with self.chain.snapshot() as reader:
                producers = producers_at(reader, self.chain.tree.tip.height + 1)
            self._is_sole_producer = producers == {producer}
            self._key_without_role = None if producer in producers else producer
            self._has_mined_recent_blocks = has_mined_recent_blocks(self.chain.tree.tip, producer, producers)
            with self.chain.view() as view:
                return mining_situation(
                    self.chain.tree,
                    view,
                    self.chain.params,
                    producer=producer,
                    has_statements=bool(self.pool),
                    is_clock_wrong=clock is not None and clock.pauses_mining,
                    now_ms=now_ms,
                    first_producers=self._first_producers,
                    hashes_per_second=0.0 if self.workers is None else self.workers.hashes_per_second,
                    takes_several=True,
                    pacing=self.config.mining_pacing,
                    is_confirming=self._registered_height
                    > max(self.chain.checkpoint_height, self.chain.tree.tip.height - CONFIRMING_BLOCKS),
                )

        return await self.chain_writer.call(read_situation)

    def _awaits_votes(self, statement: Statement) -> bool:
        """Return whether witnesses vote for the block of a statement that was just mined."""
        if statement.kind not in DECISIONS:
            return statement.header.batch is not None or is_removal(statement)
        with self.chain.view() as view:
            return is_revocation_in_force(view, statement)

    async def build_template(self, *, producer: bytes, now_ms: int) -> Template:
        """Build the next block without its nonce and signature. Raise ConsensusError if none can be valid."""
        return await self.chain_writer.template(producer, now_ms)

    async def build_next(self, before: Template, sealed: SealedHeader, *, now_ms: int) -> Template | None:
        """Build a block on top of the just mined template `before`, whose signed header is `sealed`.

        Returns None if the mined block must be added to the chain first.
        """
        return await self.chain_writer.next_template(before, sealed, now_ms)

    async def submit_block(self, block: Block) -> ChainUpdate:
        """Add a block that this node mined to the chain."""
        return await self.submit_blocks([block])

    async def submit_blocks(self, blocks: Sequence[Block]) -> ChainUpdate:
        """Add consecutive blocks that this node mined to the chain."""
        return await self.hub.submit_blocks(blocks)

    def was_uploaded(self, batch: bytes) -> bool | None:
        upkeep = self.hub.images.upkeep
        return None if upkeep is None else upkeep.was_uploaded(batch)

    def status(self) -> RuntimeStatus:
        """Return the node's runtime status: version, uptime, synchronisation progress and mining."""
        sync, now = self.hub.sync, time.monotonic()
        behind, lost = sync.behind(), self._lost_final_block
        is_held_up = lost is not None or bool(self.chain.clock_watch.ahead_ms(clock_ms()))
        return RuntimeStatus(
            version=find_version(),
            node_key=self._keys.identity.public,
            uptime_seconds=now - self._started,
            best_known_height=behind.height,
            lost_final_block=lost,
            syncing=is_held_up or sync.is_behind(),
            catching_up=is_held_up or self._is_block_overdue(now),
            progress=behind.progress,
            blocks_per_second=self._rate.per_second(now),
            eta_seconds=self._rate.eta_seconds(behind.blocks, now),
            behind_by=max(behind.blocks, lost.height - self.chain.tree.tip.height if lost else 0),
            bodies_missing=behind.bodies,
            headers_checked=behind.checked_height,
            relay=sync.counts,
            missing_files=None if self.hub.images.upkeep is None else self.hub.images.upkeep.missing_files,
            data_sets=None if self.hub.images.upkeep is None else self.hub.images.upkeep.data_sets,
            mining=self.miner is not None,
            may_mine=self.miner is None or not self.miner.is_barred,
            mining_key_without_role=self._key_without_role,
            mining_waits=self._catch_up.is_waiting,
            peer_address=self.config.advertise or self._listening,
            sole_producer=self._is_sole_producer,
            mined_recent_blocks=self._has_mined_recent_blocks,
            recent_peers=len(self._recent_peers.keys),
            following_peers=self._count_following_peers(),
            witness=None if self._witness is None else self._witness.status,
            hash_rate=0.0
            if self.workers is None or self._key_without_role
            else self.workers.hashes_per_second,
            mining_failure=None if self.workers is None else self.workers.backend_failure,
        )

    def _is_block_overdue(self, now: float) -> bool:
        """Return whether this node lacks a block that is not simply on its way from a peer."""
        missing, since = self.hub.sync.missing_block(), self.hub.sync.up_to_date_at
        if missing is None:
            return False
        return (
            since is None or now - since > ARRIVAL_SECONDS or clock_ms() - missing.time_ms > RECENT_BLOCK_MS
        )

    def _count_following_peers(self) -> int:
        """Count the peers on this node's chain, allowing for the blocks that are still on their way in either direction."""
        tree, count = self.chain.tree, 0
        for link in self.hub.links.values():
            best = self.hub.sync.chain_of(link.id)[1]
            if best is None or not (tree.is_active(best) or tree.is_ancestor(tree.tip, best)):
                continue
            if link.connection.is_silent:
                continue
            is_far_behind = (
                tree.tip.height - best.height > 1 and tree.tip.time_ms - best.time_ms > RECENT_BLOCK_MS
            )
            count += link.claimed_height <= best.height + UNANNOUNCED_BLOCKS and not is_far_behind
        return count

    def store_trouble(self) -> StoreFailure | None:
        """Return why the store cannot be written; None if it works."""
        store_error = self.chain_writer.store_error
        if store_error is None:
            return None
        return StoreFailure(reason=store_error.diagnostics(), since_ms=self.chain_writer.store_error_since_ms)

    def clock_trouble(self) -> ClockTrouble | None:
        """Return the current problem with this machine's clock, or None. Log it when it changes."""
        found = self.clock.trouble(
            tip_ms=self.chain.tree.tip.time_ms,
            blocks_ahead_ms=self.chain.clock_watch.ahead_ms(clock_ms()),
            peers_ahead_ms=self.hub.clocks.median_ms(at_least=1),
            chain=(self.chain.tree.tip.height, lambda height: self.chain.tree.active[height].time_ms),
            lowest_rollback=self.chain.lowest_fork,
        )
        advice = None if found is None else found.advice
        if found is not None and advice != self._logged_clock_advice:
            _log.warning("%s%s", found, "; mining is paused" if found.pauses_mining and self.miner else "")
        self._logged_clock_advice = advice
        return found

    def peers(self) -> Sequence[PeerInfo]:
        """Return the connected peers."""
        now = time.monotonic()
        return [
            PeerInfo(
                node_key=link.node_key,
                address=host_and_port(*link.connection.remote),
                inbound=link.dialed is None,
                kind=link.kind_name,
                height=max(link.claimed_height, self.hub.sync.best_height(link.id)),
                user_agent=link.connection.peer.user_agent,
                connected_seconds=now - link.since,
                bytes_received=sum(link.connection.session.received_bytes.values()),
                bytes_sent=sum(link.connection.session.sent_bytes.values()),
                ping_ms=_milliseconds(link.connection.session.round_trip_seconds),
                announces_with_leaves=self.hub.sync.announces_with_leaves(link.id),
                pruned_below=self.hub.sync.pruned_below(link.id),
                split=self.hub.work.splits.split_from(*self.hub.sync.chain_of(link.id)),
            )
            for link in self.hub.links.values()
        ]


def _milliseconds(seconds: float | None) -> float | None:
    return None if seconds is None else 1000 * seconds


def _first_cause(group: BaseExceptionGroup[BaseException]) -> BaseException:
    """Return the first exception inside nested groups."""
    first: BaseException = group
    while isinstance(first, BaseExceptionGroup):
        first = first.exceptions[0]
    return first
