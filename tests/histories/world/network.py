"""The servers, keys and readers of one history, and the record of all that has happened in it."""

import itertools
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from histories.model import Chain
from histories.promises.names import PROMISES, Violation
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
class Act:
    """A statement that a command has acknowledged, and the server whose data directory that command used."""

    statement: object
    home: Server


class World:
    """`lab` is the first server, `second` a mirror that mines in a shared network, and `copy` an old copy of `lab`."""

    def __init__(self, network, call, log):
        self.network, self.call, self.log = network, call, log
        self.genesis = genesis_of(is_shared=network == "shared")
        self.servers, self.sets, self.blocks, self.acts = {}, {}, {}, []
        self.readers = {name: Reader(Path(name)) for name in ("rita", "rob")}
        self.voting_side = None
        """During a split, the server that a quorum of administrators can reach."""
        self.used_keys, self.checks, self.numbers = set(), Counter(), itertools.count()
        self.kept_attached = set()
        """The pixels that somebody has withdrawn with `--keep-attached`."""
        self._chains, self._pixels, self.last_answer = {}, defaultdict(set), None

    def start(self):
        for name in ("lab",) if self.network == "single" else ("lab", "second"):
            server = self.servers[name] = Server(
                name, self.genesis, self.call, has_peer=self.network != "single"
            )
            self.install(server)
            server.start()

    def install(self, server):
        for name, key in KEYS.items():
            Keystore(server.layout.create().keys).add(name, key, None)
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

    def new_key(self, holder):
        name = next((name for name in KEY_NAMES[holder] if name not in self.used_keys), None)
        self.used_keys.add(name)
        return name

    def run(self, line, at, data_dir=None):
        answer = self.last_answer = facechain(line, data_dir or at.folder, at.url)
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
        return self.genuine[-1] if key.startswith("ben") else self.lab

    def sign(self, line, key, at, *, mines=True):
        """Run a command that signs, note what it acknowledges, and mine that."""
        home, before = self.home_of(key, at), at.waiting
        answer = self.run(f"{line} --key {key} --json", at, home.folder)
        if answer.code == 0:
            self.acknowledge(at, home, before)
        if mines and at.waiting:
            self.mine(at)
        return answer

    def _note_groups(self, statements):
        """Note which set each batch belongs to. A chain may have only the part that lacks the set's own image."""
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
        self._note_groups(at.waiting)
        if at in self.genuine:
            self.acts += [Act(statement, home) for statement in at.waiting if statement not in before]

    def reached_from(self, server):
        return self.genuine if server in self.genuine and self.voting_side is None else [server]

    def producer_for(self, server):
        if server.name == "second" and self.network != "shared":
            return self.lab if self.voting_side is None else None
        return server

    def mine(self, at):
        """Mine the statements that wait at all connected servers. Return False at a mirror that is cut off."""
        if (producer := self.producer_for(at)) is None:
            return False
        others = [server for server in self.reached_from(at) if server is not producer]
        for server in others:
            if waiting := server.waiting:
                self.call(producer.node.submit(waiting))
        block = producer.mine(
            KEYS[self.key_of("partner" if producer.name == "second" else "miner", producer)]
        )
        self.blocks[block.hash] = block
        self._note_groups(block.body.statements)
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
