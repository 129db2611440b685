"""Builds and runs the components that connect the node to its peers.

They are the address book, admission control, the dialer, the listener, and the hub, which reads and answers
the peers' messages. This module also saves the address book and the bans, periodically and at shutdown.
"""

import asyncio
import contextlib
import logging
import secrets
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from random import SystemRandom

from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.image_store.due.unservable_files import WithheldFiles
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.comparison_thumbnails import References
from facechain.node.image_store.storage.mirror_policy import MirrorPolicy
from facechain.node.image_store.storage.s3_files import BucketFiles
from facechain.node.peers.rules.address_entry import Endpoint
from facechain.node.peers.rules.outbound import OutboundPlan, OutboundPolicy
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.exposure import is_closed
from facechain.node.store.errors import StoreError
from facechain.node.store.interface import Store
from facechain.node.wire.address_groups import canonical_host
from facechain.node.wire.genesis_exchange import GenesisOffer
from facechain.node.wire.handshake import LocalNode
from facechain.node.wire.limits import MAX_BLOCK_RELAY, ConnectionLimits
from facechain.node.wire.tls import open_identity
from facechain.node.wire.transport import Listener

from .admission import PeerAdmission
from .dialer import Dialer
from .message_loop import MessageLoop
from .operator_commands import PeerAdmin
from .own_hostname_resolver import follow_name
from .persistence import SECRET_BYTES, load_stored_peers, save_peer_snapshot, take_peer_snapshot

SAVE_SECONDS = 30.0

SAVE_PAUSE_SECONDS = 1.0
"""Minimum interval between saves of the address book, so that a burst of bans does not keep the disk busy."""

_log = logging.getLogger(__name__)


class NetworkingService:
    """The complete peer networking of one node. `run` works until it is cancelled.

    Call `save_last` afterwards, to store which peers to reconnect to at the next start.
    """

    def __init__(
        self,
        *,
        config: NodeConfig,
        store: Store,
        chain_writer: ChainWriter,
        own_key: bytes,
        clock_ms: Callable[[], int],
    ) -> None:
        """Load the stored address book and bans and build the components, without starting any task."""
        self._config = config
        self._limits = ConnectionLimits(max_inbound=config.max_inbound)
        self._store = store
        self._chain_writer = chain_writer
        self._clock_ms = clock_ms
        random = SystemRandom()
        memory = load_stored_peers(
            store, random=random, new_secret=partial(secrets.token_bytes, SECRET_BYTES)
        )
        if memory.store_error is not None:
            chain_writer.note_store_error(memory.store_error)
        self.book, self.bans = memory.book, memory.bans
        self.door = PeerAdmission(
            book=self.book,
            bans=self.bans,
            clock_ms=clock_ms,
            max_inbound=config.max_inbound,
            allow=config.allow,
            deny=config.deny,
            mirrors=config.mirror_peers,
            is_closed=is_closed(config),
        )
        chain_writer.chain.erasures.keep_in(config.layout.erasures)
        self.images = _open_image_folders(config, chain_writer)
        self.hub = MessageLoop(
            chain_writer=chain_writer,
            door=self.door,
            clock_ms=clock_ms,
            own_key=own_key,
            own_address=_own_address(config),
            folders=self.images,
        )
        policy = OutboundPolicy(
            connections=config.max_outbound,
            block_relay=min(MAX_BLOCK_RELAY, config.max_outbound),
            named_only=not config.max_outbound,
        )
        self._plan = OutboundPlan(self.book, random, policy, memory.anchors)
        self._last_anchors: tuple[Endpoint, ...] = ()
        self._changed = asyncio.Event()
        self.door.on_ban = self._changed.set
        self.admin = PeerAdmin(
            door=self.door, links=self.hub.links, end=self.hub.end, clock_ms=clock_ms, save=self.save_now
        )

    def listener(self, local: LocalNode) -> Listener:
        """Return the listener for inbound peers, a context manager that accepts connections while entered."""
        listen = self._config.listen
        return Listener(
            host=listen.host,
            port=listen.port,
            identity=open_identity(self._config.data_dir),
            local=local,
            on_connection=self.hub.serve,
            on_refused=self.door.on_refused,
            admits_host=self.door.admits_host,
            make_room=self.hub.make_room,
            limits=self._limits,
            genesis=GenesisOffer(
                encoded=self._chain_writer.chain.genesis.encode(), refusal=self.door.refusal_of_genesis
            ),
        )

    async def run(self, local: LocalNode) -> None:
        """Dial peers, serve their connections and periodically save the address book, until cancelled.

        Raises:
            WrongNetworkPeers: every configured peer is on another network.
        """
        dialer = Dialer(
            plan=self._plan,
            door=self.door,
            hub=self.hub,
            local=local,
            limits=self._limits,
            manual=self._config.peers,
            clock_ms=self._clock_ms,
        )
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.hub.run(), name="peer hub")
            tasks.create_task(dialer.run(), name="dialer")
            tasks.create_task(self._keep_saving(), name="address book")
            if (named := self._config.advertise) and named.port and canonical_host(named.host) is None:
                tasks.create_task(follow_name(named, self.hub.advertise), name="advertised name")
            try:
                await asyncio.Event().wait()
            finally:  # before the tasks above, and with them the connections, are cancelled
                self._last_anchors = self._plan.anchors(dialer.outbound())

    async def _keep_saving(self) -> None:
        """Save the address book and bans periodically, and promptly after a ban."""
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(SAVE_SECONDS):
                    await self._changed.wait()
            self._changed.clear()
            with contextlib.suppress(StoreError):  # the chain writer has reported it; retry next round
                await self.save_now()
            await asyncio.sleep(SAVE_PAUSE_SECONDS)

    async def save_now(self) -> None:
        """Save the address book and the bans. Raises `StoreError` if the store fails."""
        now_ms = self._clock_ms()
        for link in self.hub.links.values():
            if link.dialed is not None:
                self.book.on_alive(*link.dialed, now_ms)
                self.door.note_key(link.dialed, link.node_key)
        snapshot = take_peer_snapshot(self.book, self.bans, now_ms)
        await self._chain_writer.call(partial(save_peer_snapshot, self._store, snapshot))

    async def save_last(self) -> None:
        """At a clean shutdown, save the address book, the bans, and the peers to reconnect to at the next start."""
        snapshot = take_peer_snapshot(self.book, self.bans, self._clock_ms(), self._last_anchors)
        try:
            await self._chain_writer.call(partial(save_peer_snapshot, self._store, snapshot))
        except StoreError as error:
            _log.warning("could not save the address book: %s", error)


def _open_image_folders(config: NodeConfig, chain_writer: ChainWriter) -> ImageFolders:
    """Return the node's image storage, with its reference copies and the list of files that it must not serve."""
    if config.mirror_authors and not config.mirror:
        _log.warning("mirror_authors has no effect, because this node is not a mirror; set mirror = true")
    folders = ImageFolders.at(
        config.layout.objects,
        fetched_bytes=config.fetched_images_mib * 2**20,
        remote=BucketFiles(config.image_store, config.layout.bucket_index) if config.image_store else None,
        upload_list=config.layout.upload_list,
        policy=MirrorPolicy.of(config),
    )
    return replace(
        folders,
        keys=config.layout.keys,
        hidden=WithheldFiles(chain_writer.chain, config.layout.hidden_pictures, held=folders),
        references=References(config.layout.references, quota_bytes=config.references_mib * 2**20),
    )


def _own_address(config: NodeConfig) -> Endpoint | None:
    """Return the numeric address at which peers can reach this node, if the settings give one."""
    named = config.advertise or config.listen
    host = canonical_host(named.host)
    return None if host is None or not named.port else (host, named.port)
