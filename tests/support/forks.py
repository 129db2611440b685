"""Copies of one server that go separate ways, and a reader who keeps a data directory while visiting them."""

import shutil
from contextlib import ExitStack

from facechain.client import NodeClient, verify_proof
from facechain.client.auditing.trust.trust_store import TrustStore
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.payloads import Checkpoint
from facechain.consensus.state import StateView
from support.api_thread import ApiThread
from support.chain import ADMIN, PRODUCER, SUBMITTER, keys, make_genesis
from support.pictures import make_picture, picture_batch
from support.statements import grant, revoke
from support.submitting import PAST_MS

GENESIS = make_genesis(heartbeat_ms=0, time_ms=PAST_MS, version=3)
NETWORK = GENESIS.network_id.hex()
NEW_ADMIN, NEW_PRODUCER = keys(2, start=900)


class Server(ApiThread):
    admin, producer = ADMIN, PRODUCER

    def __init__(self, objects):
        super().__init__(GENESIS, objects=objects)
        self.objects, self.blocks = objects, []

    def __enter__(self):
        super().__enter__()
        self.node.chain_writer.moved.subscribe(lambda update, _: self.blocks.extend(update.connected))
        return self

    @property
    def height(self):
        return self.node.chain.tree.tip.height

    def seal(self, count=1):
        self._call(self.node.seal(count, key=self.producer))

    def put(self, key, *payload):
        with self.node.chain.snapshot() as chain:
            self.node._sequences[key.public] = StateView(chain.reader).next_sequence(key.public)
        self._call(self.node.put(key, *payload))
        self.seal()

    def register(self, number):
        picture = make_picture(number)
        self.put(SUBMITTER, *picture_batch([picture]))
        return picture

    def finalize(self, key=None):
        self.put(key or self.admin, Checkpoint(height=self.height, block_hash=self.block_hash(self.height)))

    def replace_keys(self):
        """Retire the first administrator and the first producer, and make that final."""
        self.put(ADMIN, grant(Role.PRODUCER, NEW_PRODUCER))
        self.put(ADMIN, grant(Role.ADMIN, NEW_ADMIN))
        self.finalize()
        self.admin, self.producer = NEW_ADMIN, NEW_PRODUCER
        self.seal()
        self.put(NEW_ADMIN, revoke(Role.PRODUCER, PRODUCER))
        self.put(NEW_ADMIN, revoke(Role.ADMIN, ADMIN))
        self.finalize()


class Servers(ExitStack):
    def __init__(self, folder):
        super().__init__()
        self.folder, self.count = folder, 0

    def new(self, copy_of=None):
        self.count += 1
        objects = self.folder / f"server-{self.count}" / "objects"
        objects.mkdir(parents=True)
        if copy_of is not None:
            shutil.copytree(copy_of.objects, objects, dirs_exist_ok=True)
        server = self.enter_context(Server(objects))
        if copy_of is not None:
            server.node.clock.now_ms = copy_of.node.clock.now_ms + self.count
            server._call(server.node.chain_writer.add_blocks(copy_of.blocks, lambda _: None))
        return server


class Reader:
    def __init__(self, folder):
        self.folder = folder

    def at(self, server):
        return NodeClient(server.url, network=NETWORK, data_dir=self.folder)

    def audit(self, server, picture):
        with self.at(server) as node:
            return node.audit(picture.pixel_hash.hex())

    def proof(self, server, picture):
        with self.at(server) as node:
            return node.proof(picture.pixel_hash.hex()).content

    def verify(self, picture, proof, **options):
        return verify_proof(picture.data, proof, network=NETWORK, data_dir=self.folder, **options)

    @property
    def trusted(self):
        return TrustStore(self.folder / "audits", GENESIS.network_id).own(GENESIS)

    @property
    def files(self):
        return {path.name: path.read_bytes() for path in (self.folder / "audits").iterdir()}
