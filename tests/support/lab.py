"""A single server with a store on disk, whose node runs in the test's process."""

import json
import re
import shlex
import subprocess
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from facechain.cli.main import run
from facechain.client.witnessing.vote_file import VoteFile
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.node.store.lmdb_store import LmdbStore
from facechain.system.data_dir import DataDir
from support.api_thread import ApiThread
from support.chain import ADMIN, PRODUCER, make_genesis
from support.commands import output
from support.submitting import PAST_MS, another_outbox, images

GENESIS = make_genesis(submitters=(), heartbeat_ms=0, time_ms=PAST_MS, version=3)
TRUST = ("--trust-network", "genesis.json")


class Lab:
    """A data directory with both keys, and the commands that run on it."""

    def __init__(self, capsys, monkeypatch, genesis=GENESIS):
        self.capsys, self.monkeypatch, self.genesis, self.starts = capsys, monkeypatch, genesis, 0
        self.move("lab")
        for name, key in (("admin", ADMIN), ("publisher", PRODUCER)):
            Keystore(self.layout.create().keys).add(name, key, None)
        for path in (self.layout.genesis_file, Path("genesis.json")):
            write_document(path, GenesisDocument.of(genesis))

    def move(self, name):
        self.layout = DataDir(root=Path(name).absolute())
        self.votes = VoteFile.of(self.layout, ADMIN.public, self.genesis.network_id)
        self.monkeypatch.setenv("FACECHAIN_DATA_DIR", str(self.layout.root))

    def json(self, line, *more):
        return output(self.capsys, *line.split(), *more)

    def restore(self, *options):
        return " ".join(self.json("db restore backup --yes", *options)["warnings"])

    @contextmanager
    def running(self):
        self.node = ApiThread(self.genesis, objects=self.layout.objects)
        self.node.node.open_store = partial(LmdbStore.open, self.layout.store)
        self.node.node.blocks_after_submit = 1
        self.starts += 1
        self.node.node.clock.now_ms += self.starts * 3_600_000
        with self.node:
            self.monkeypatch.setenv("FACECHAIN_API", self.node.url)
            self.monkeypatch.setenv("FACECHAIN_API_TOKEN", self.node.token)
            yield

    @property
    def vote(self):
        return "checkpoint", "create", str(self.node.node.chain.tree.tip.height), "--key", "admin"

    def publish(self, name):
        """Register a folder, make it final, and return its id."""
        if not Path(name).exists():
            images(Path(name), 1, start=len(name))
        receipt = self.json(f"submit --batch {name} --key publisher --wait 1")
        output(self.capsys, *self.vote)
        return receipt["batches"]

    def publish_elsewhere(self, name):
        """Use the key's next sequence number without regard to the lost batches."""
        with another_outbox(self.layout.root):
            self.publish(name)

    def result(self, line, data_dir):
        run([*line.split(), *TRUST, "--data-dir", data_dir, "--json"])
        return json.loads(self.capsys.readouterr().out)["result"]


def follow(advice, start, **words):
    """Run the first command in `advice` that begins with `start`, with `words` for its placeholders."""
    line = next(item for item in re.findall(r"`(.*?)`", advice) if item.startswith(start))
    for placeholder, word in {"BACKUP": "backup", **words}.items():
        line = line.replace(placeholder, word)
    program, *arguments = shlex.split(line)
    return run(arguments) if program == "facechain" else subprocess.call([program, *arguments])
