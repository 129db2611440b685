"""The servers, keys and readers of one history, and the record of all that has happened in it."""

import itertools
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from facechain.consensus.enums_and_permissions import Kind, Role
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from histories.model import Chain
from histories.promises.names import PROMISES, Violation
from histories.world.clocks import Clocks
from histories.world.commands import facechain
from histories.world.server import Server
from support.chain import keys, make_genesis
from support.submitting import PAST_MS

NETWORKS = ("single", "mirrored", "shared")
KEY_NAMES = {
    holder: [f"{holder}-{number}" for number in range(count)]
    for holder, count in {"admin": 5, "ann": 3, "ben": 3, "miner": 2, "partner": 1, "viewer": 1}.items()
}
KEYS = dict(zip(itertools.chain(*KEY_NAMES.values()), keys(15, start=700), strict=True))


@cache
def genesis_of(*, is_shared):
    return make_genesis(
        administrators=[KEYS[name] for name in KEY_NAMES["admin"][: 3 if is_shared else 1]],
        producers=[KEYS["miner-0"], KEYS["partner-0"]][: 1 + is_shared],
        submitters=[KEYS["ann-0"], KEYS["ben-0"]],
        quorum=1 + is_shared,
        heartbeat_ms=0,
        time_ms=PAST_MS,
        version=3,
    )


@dataclass
class Reader:
    folder: Path
    checkpoint: bytes | None = None
    proofs: list = field(default_factory=list)
    removed: dict = field(default_factory=lambda: defaultdict(dict))
    """For each fetched folder, the files that a fetch has shown as removed, with the height of that chain."""


@dataclass(frozen=True)
class Witness:
    """The administrators' own data directory, which has no node."""

    folder: Path


@dataclass(frozen=True)
class Act:
    """A statement that a command has acknowledged, and the server whose data directory that command used."""

    statement: object
    home: Server | Witness


class World:
    """`lab` is the first server, `second` a mirror that mines in a shared network, and `copy` runs on a backup or a snapshot."""

    def __init__(self, network, call, log):
        self.network, self.call, self.log = network, call, log
        self.genesis = genesis_of(is_shared=network == "shared")
        self.servers, self.sets, self.blocks, self.acts = {}, {}, {}, []
        self.readers = {name: Reader(Path(name)) for name in ("rita", "rob")}
        self.clocks = Clocks()
        self.voting_side = None
        """During a split, the server that a quorum of administrators can reach."""
        self.used_keys, self.checks, self.numbers = set(), Counter(), itertools.count()
        self.kept_attached = set()
        """The pixels that somebody has withdrawn with `--keep-attached`."""
        self.named_for_erasure = set()
        """The pixels that `erase` was run for. An outbox may withhold them, even if the command was refused."""
        self.witness, self.statements, self.unpredicted = None, {}, 0
        self._chains, self._pixels, self.last_answer = {}, defaultdict(set), None

    def start(self):
        for name in ("lab",) if self.network == "single" else ("lab", "second"):
            server = self.servers[name] = Server(
                name, self.genesis, self.call, has_peer=self.network != "single"
            )
            self.install(server)
            self.add_keys(server, KEY_NAMES if name == "lab" else ("ben", "partner"))
            server.start()

    def add_keys(self, server, holders=KEY_NAMES):
        server.authors.update(holders)
        for name in (name for holder in holders for name in KEY_NAMES[holder]):
            Keystore(server.layout.keys).add(name, KEYS[name], None)

    def install(self, server):
        server.layout.create()
        write_document(server.layout.genesis_file, GenesisDocument.of(self.genesis))
        server.layout.config_file.write_text('listen = "127.0.0.1:0"\napi = "127.0.0.1:0"\n')

    def stop(self):
        for server in self.servers.values():
            server.stop()

    @property
    def lab(self):
        return self.servers["lab"]

    @property
    def genuine(self):
        return [server for server in self.servers.values() if server.name != "copy"]

    @property
    def homes(self):
        """Each genuine data directory that signs, after the server that it uses."""
        homes = [(server, server) for server in self.genuine]
        return [*homes, (self.lab, self.witness)] if self.witness else homes

    @property
    def images(self):
        return list(dict.fromkeys(image for data in self.sets.values() for image in data.images))

    def resolve(self, values):
        """Return a step's arguments, or None if they name a server or a set that this history lacks."""
        known = {"at": self.servers, "data": self.sets, "reader": self.readers}
        if any(value not in known[key] for key, value in values.items() if key in known):
            return None
        return {key: known[key][value] if key in known else value for key, value in values.items()}

    def expect(self, answer, *, succeeds):
        """Compare a command's outcome with the prediction, if there is one. Return whether it succeeded."""
        if succeeds is None:
            self.unpredicted += 1
        else:
            expected = "expected success" if succeeds else "expected a refusal"
            self.check("outcome-predicted", (answer.code == 0) == bool(succeeds), expected, answer)
        return answer.code == 0

    def lost_statements(self, server):
        """Return the statements that any node has had, and that are not on this server's chain."""
        mined = self.chain(server).statements
        return [item for item in self.statements.values() if item.id not in mined]

    def is_sole_producer(self, server):
        producers = [key for role, key in self.chain(server).roles if role is Role.PRODUCER]
        return server is self.lab and len(producers) == 1

    def check(self, promise, holds, *found):
        assert promise in PROMISES
        self.checks[promise] += 1
        if not holds:
            raise Violation(promise, "; ".join(map(str, found)))

    def chain(self, server):
        return self.chain_to(server.tip)

    def chain_to(self, tip):
        if tip not in self._chains:
            before = self.chain_to(self.blocks[tip].header.previous).blocks if tip in self.blocks else None
            self._chains[tip] = Chain(self.genesis, [] if before is None else [*before, self.blocks[tip]])
        return self._chains[tip]

    def name_of(self, batch, at):
        """Return a set's id, or its link if it has several parts."""
        chain = self.chain(at)
        if chain.sets[batch] == chain.batches[batch]:
            return batch.hex()
        return f"{at.url}/statement/{batch.hex()}?network={self.genesis.network_id.hex()}"

    def keys_of(self, holder, server):
        """Return the names of the holder's keys that have a role on the server's chain."""
        held = {key for _, key in self.chain(server).roles}
        names = [name for name in KEY_NAMES[holder] if KEYS[name].public in held]
        self.used_keys.update(names)
        return names

    def key_of(self, holder, server):
        return (self.keys_of(holder, server) or KEY_NAMES[holder])[-1]

    def public_key(self, holder, server):
        return KEYS[self.key_of(holder, server)].public

    def spare_key(self, holder):
        self.keys_of(holder, self.lab)
        return next((name for name in KEY_NAMES[holder][1:] if name not in self.used_keys), None)

    def new_key(self, holder):
        name = self.spare_key(holder)
        self.used_keys.add(name)
        return name

    def run(self, line, at, data_dir=None):
        if at is self.lab and at.node:  # as its miner would, so that the node knows whether it mines alone
            at.call(at.node.mining_situation(self.public_key("miner", at)))
        with self.clocks.command_on(data_dir or at.folder):
            answer = self.last_answer = facechain(line, data_dir or at.folder, at.url)
        if line.startswith("submit --resume"):  # it may sign a batch anew
            self._note(at.waiting)
        self.log(f"    {(data_dir or at.folder).name} at {at.name}$ facechain {line}\n      {answer}")
        self.check(
            "no-traceback", "this is a bug" not in answer.err and "Traceback" not in answer.err, line, answer
        )
        return answer

    def read(self, line, at, reader=None):
        """Run a reader's command. Without `reader`, a newcomer runs it."""
        folder = reader.folder if reader else Path(f"newcomer-{next(self.numbers)}")
        api = "" if line.startswith("verify") else f"--api {at.url}"
        return self.run(f"{line} {api} --trust-network {self.genesis.network_id.hex()} --json", at, folder)

    def home_of(self, key, at):
        """Return the server whose data directory has a key's outbox and votes."""
        if at.name == "copy":
            return at
        if self.witness and key.startswith("admin"):
            return self.witness
        return self.genuine[-1] if key.startswith("ben") else self.lab

    def sign(self, line, key, at, *, succeeds, mines=True):
        """Run a command that signs, note what it acknowledges, and mine that."""
        home, before = self.home_of(key, at), at.waiting
        answer = self.run(f"{line} --key {key} --json", at, home.folder)
        self._note(at.waiting)
        if any(item.kind is Kind.KEY_ROTATE for item in before):
            succeeds = None  # the model has no mempool
        if "this key's earlier batches" in answer.text:  # they must be sent again first
            self.check("no-false-alarm", self.lost_statements(at), answer)
            succeeds = None
        # Exit code 8 says that a revocation was signed, and needs more approvals or a block.
        if self.expect(answer, succeeds=succeeds) or answer.code == 8:
            self.acknowledge(at, home, before)
        if mines and at.waiting:
            self.mine(at)
        return answer

    def _note(self, statements):
        """Note the statements, and the set of each batch. A chain may have only the part that lacks the set's own image."""
        self.statements.update((item.id, item) for item in statements)
        for part in (item for item in statements if item.header.batch):
            self._pixels[part.header.batch.group].update(part.decode_payload().records.pixel_hashes())

    def set_of(self, group):
        return next(data for data in self.sets.values() if data.images[-1].pixel_hash in self._pixels[group])

    @property
    def branches(self):
        """Every chain that any server has had."""
        parents = {block.header.previous for block in self.blocks.values()}
        return [self.chain_to(tip) for tip in self.blocks.keys() - parents]

    def acknowledge(self, at, home, before):
        self._note(at.waiting)
        if at in self.genuine:
            self.acts += [Act(statement, home) for statement in at.waiting if statement not in before]

    def reached_from(self, server):
        return self.genuine if server in self.genuine and self.voting_side is None else [server]

    def producer_for(self, server):
        if server.name == "second" and self.network != "shared":
            return self.lab if self.voting_side is None else None
        return server

    def pass_waiting(self, source, target):
        """Offer one server's mempool to another, as the relay would."""
        if source is not target and (waiting := source.waiting):
            target.call(target.node.submit(waiting))

    def mine(self, at):
        """Mine the statements that wait at all connected servers. Return False at a mirror that is cut off."""
        if (producer := self.producer_for(at)) is None:
            return False
        others = [server for server in self.reached_from(at) if server is not producer]
        for server in others:
            self.pass_waiting(server, producer)
        block = producer.mine(
            KEYS[self.key_of("partner" if producer.name == "second" else "miner", producer)]
        )
        self.blocks[block.hash] = block
        self._note(block.body.statements)
        self.log(
            f"    {producer.name} mines {block.header.height}: {[item.kind.name for item in block.body.statements]}"
        )
        for server in others:
            server.receive([block])
        return True

    def carry_blocks(self):
        """Give each genuine server the blocks of the other, and return whether they then agree."""
        for source, target in itertools.permutations(self.genuine, 2):
            known = self.chain(target).hashes
            if blocks := [block for block in self.chain(source).blocks if block.hash not in known]:
                target.receive(blocks)
        return len({server.tip for server in self.genuine}) == 1

    def heal(self):
        self.voting_side = self.voting_side or self.lab
        agree, highest = self.carry_blocks(), max(self.chain(server).height for server in self.genuine)
        while not agree and self.chain(self.voting_side).height <= highest:  # only more work wins a node over
            self.mine(self.voting_side)
            agree = self.carry_blocks()
        self.check("nodes-agree", agree, [self.chain(server).height for server in self.genuine])
        self.voting_side = None

    def mine_all(self):
        """Mine until nothing waits. A batch whose stage was lost leaves the mempool only after many blocks."""
        for _ in range(2 * self.lab.node.pool.limits.stalled_blocks + 4):
            if not any(server.waiting for server in self.genuine):
                return
            self.mine(self.lab)
