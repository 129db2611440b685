"""A real node with its data directory, which mines, meets its peer and checks its files only when it is told to.

Nothing that matters happens by a timer, so the steps alone decide how a history goes.
"""

import asyncio
import json
import os
import threading
from contextlib import AsyncExitStack, ExitStack, closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from unittest.mock import patch

from facechain.consensus.block import Block, seal_header
from facechain.node.base.clock_health import SETTLE_MS
from facechain.node.chain.slow_clock_warning import RECENT_MS
from facechain.node.image_store.exchange import on_demand, upkeep
from facechain.node.image_store.exchange.sets import mirror
from facechain.node.mining import catch_up
from facechain.node.peers import dialer
from facechain.node.settings.last_start import note_start
from facechain.node.wire.length_prefixed_files import split_objects
from facechain.system.data_dir import DataDir
from histories.world.clocks import NodeLoop, node_on
from histories.world.hidden import Hidden
from support.chain import solve
from support.live import live_node
from support.live_folders import paths_in

PATIENCE_SECONDS = 60
PAUSES = {
    upkeep: {"POLL_SECONDS": 3_600, "REHASH_DELAY_SECONDS": 3_600, "REST_FACTOR": 0},
    mirror: {"FIRST_PAUSE_SECONDS": 3_600, "BEHIND_SECONDS": 0.01, "REST_FACTOR": 0},
    on_demand: {"ROUND_PAUSES_SECONDS": (0.0,)},
    catch_up: {"REDIAL_SECONDS": 3_600},  # until `end_wait_for_peers`
    dialer: {"POLL_SECONDS": 0.02},
}


@contextmanager
def node_thread():
    """Yield a function that runs a coroutine in the thread of all nodes."""
    with ExitStack() as stack:
        for module, values in PAUSES.items():
            stack.enter_context(patch.multiple(module, **values))
        loop = stack.enter_context(asyncio.Runner(loop_factory=NodeLoop)).get_loop()
        thread = threading.Thread(target=loop.run_forever, daemon=True)
        thread.start()
        stack.callback(thread.join)
        stack.callback(loop.call_soon_threadsafe, loop.stop)
        yield lambda work: asyncio.run_coroutine_threadsafe(work, loop).result(2 * PATIENCE_SECONDS)


async def until(condition):
    async with asyncio.timeout(PATIENCE_SECONDS):
        while not condition():  # noqa: ASYNC110 - no event covers these conditions
            await asyncio.sleep(0.002)


class Server:
    def __init__(self, name, genesis, call, *, has_peer):
        self.name, self.genesis, self._call, self.has_peer = name, genesis, call, has_peer
        self.folder = Path(name).absolute()
        self.layout = DataDir(root=self.folder)
        self.node = self.backup = self._last_tip = None
        self.is_pruned = self.is_in_repair = False
        self.hidden, self.deleted = Hidden(), set()
        self.stored, self.checked = set(), None
        """The images on disk, and the node's state, when the node was last compared with the model."""
        self.destroyed = set()
        """The relative paths of the uploads that a step has deleted or changed."""
        self.authors = set()
        """The holders who have keys in this data directory, or have uploaded to it."""
        self.given = set()
        """The numbers of the sets that were uploaded to this disk in full."""
        self._running = AsyncExitStack()

    def call(self, work):
        with node_on(self.folder):
            return self._call(work)

    def start(self):
        settings = {"mirror": self.name == "second", "max_outbound": 0, "fetched_images_mib": 0}
        live = self.call(self._running.enter_async_context(live_node(self.folder, self.genesis, **settings)))
        self.node, self.addresses, api = live.node, live.addresses, str(live.addresses.api)
        self.url, self._upkeep = f"http://{api}", live.node.hub.images.upkeep
        note_start(self.layout, api, has_peers=self.has_peer)
        self.layout.run_file.write_text(json.dumps({"pid": os.getpid(), "api": api}))
        self.call(until(lambda: self._upkeep.data_sets and self.node.peering.images.uploaded.is_surveyed))

    def stop(self):
        self._last_tip = self.node and self.tip
        self.call(self._running.aclose())
        self.node = None
        for path in (
            self.layout.run_file,
            self.layout.store / "instance.lock",
        ):  # they name a process that lives on
            path.unlink(missing_ok=True)

    def end_wait_for_peers(self):
        """Let the seconds pass in which a restored node expects a peer to bring its blocks back."""
        self.node._catch_up._started -= catch_up.REDIAL_SECONDS

    def let_a_minute_pass(self):
        """Age the node's memory of its clock's last jump, and of the last block from the future."""

        async def age():
            self.node.clock_trouble()
            self.node.clock._jumped_at_ms -= SETTLE_MS
            if seen := self.node.chain.clock_watch._last_seen:
                self.node.chain.clock_watch._last_seen = tuple(time_ms - RECENT_MS for time_ms in seen)
            self.node.clock_trouble()

        self.call(age())

    @contextmanager
    def stopped(self):
        self.stop()
        yield
        self.start()

    @property
    def tip(self):
        return self.node.chain.tree.tip.hash if self.node else self._last_tip

    @property
    def waiting(self):
        return self.call(self.node.chain_writer.call(lambda: list(self.node.pool)))

    @property
    def uploads(self):
        """The stored images, lists and attachments."""
        return [path for path in paths_in(self.layout.objects, "**/" + "?" * 64) if path.is_file()]

    @property
    def images_on_disk(self):
        """The hashes of the stored images, without attached and damaged copies."""
        return {bytes.fromhex(path.name) for path in self.layout.objects.glob("??/" + "?" * 64)}

    def get(self, path, posted=None, content_type="application/json"):
        """Return what a visitor gets at `path`, or None."""
        with closing(HTTPConnection("127.0.0.1", self.addresses.api.port)) as connection:
            connection.request("POST" if posted else "GET", path, posted, {"Content-Type": content_type})
            answer = connection.getresponse()
            content = answer.read()
        return content if answer.status == 200 else None

    def download(self, images):
        """Return those of the images that a visitor gets in one request."""
        wanted = b"".join(image.file_hash for image in images)
        body = self.get("/v1/objects/download", wanted, "application/octet-stream")
        files = split_objects(body, max_objects=len(images), max_bytes=len(body))
        return {image for image, file in zip(images, files, strict=True) if file == image.data}

    def look_up(self, digests):
        answer = self.get("/v1/look-ups", json.dumps({"hashes": [digest.hex() for digest in digests]}))
        return json.loads(answer)["images"]

    def file_state(self, digest):
        return (self.look_up([digest])[0].get("file") or {}).get("state")

    def status(self):
        self.node._final_blocks.update()
        return json.loads(self.get("/v1/status"))

    def mine(self, key):
        with node_on(self.folder):
            now_ms = self.node.now_ms()
        template = self.call(self.node.build_template(producer=key.public, now_ms=now_ms))
        block = Block(seal_header(key, self.genesis.network_id, solve(template.header)), template.body)
        self.call(self.node.submit_block(block))
        return block

    def receive(self, blocks):
        self.call(self.node.chain_writer.add_blocks(blocks, lambda _: None))

    def finish_erasing(self):
        """Wait until the task that deletes erased files waits for the next block."""
        wake = self.node.hub.images._eraser._wake
        self.call(until(lambda: wake._waiters and not wake.is_set()))

    def count_files(self):
        self.finish_erasing()
        self.call(self._upkeep.count())

    def settle(self):
        """Do one round of the node's background work on files."""
        self.finish_erasing()
        self.call(self._settle())

    async def _settle(self):
        work, sets = self._upkeep, self._upkeep._mirror
        for task in (work.delete_hidden, work.survey, work.rehash, work.repair, work.recover, work.count):
            await task()
        for job in sets._jobs.values():
            job.fruitless = job.not_before = 0
        sets.retry_soon()
        await until(lambda: sets._is_behind() or all(job.not_before for job in sets._jobs.values()))
        await work.count()

    @contextmanager
    def connected_to(self, other):
        """Connect to a node that has the same chain, and let both exchange files."""
        address, hubs = ("127.0.0.1", other.addresses.peer.port), (self.node.hub, other.node.hub)
        self.call(self.node.peer_control.add(*address))
        self.call(until(lambda: all(any(map(hub.sync.has_status, hub.links)) for hub in hubs)))
        self.settle()
        other.settle()
        yield
        self.call(self.node.peer_control.remove(*address))
        self.call(until(lambda: not any(hub.links for hub in hubs)))
