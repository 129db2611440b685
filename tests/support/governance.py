"""A node's real API with three administrators, two of them a quorum, and the commands that they run against it."""

import json
import urllib.request
from contextlib import contextmanager

from facechain.cli.main import run
from facechain.consensus.payloads import Checkpoint
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from support.chain import PRODUCER, keys
from support.commands import output
from support.pictures import make_picture, picture_batch
from support.reinstated import ONE_BLOCK_A_DAY
from support.submitting import serve

KEYS = dict(zip(("alice", "bob", "carol", "lab", "other", "new", "newer"), keys(7, start=900), strict=True))
ALICE, BOB, CAROL, LAB, OTHER, NEW, NEWER = KEYS.values()


class Governance:
    """The node mines a block after each submission."""

    def __init__(self, node, folder, capsys):
        self.node, self.folder, self.capsys = node, folder, capsys

    @property
    def height(self):
        return self.node.node.chain.tree.tip.height

    def run(self, line):
        """Run a command, and return its exit code and all that it printed."""
        code = run(line.split())
        return code, "".join(self.capsys.readouterr())

    def json(self, line, code=0):
        return output(self.capsys, *line.split(), code=code)

    def step(self, line):
        """Return a command's JSON. Its exit code must be 8 if it leaves a stolen key unrevoked, and otherwise 0."""
        self.capsys.readouterr()
        code = run([*line.split(), "--json"])
        printed = self.capsys.readouterr()
        assert code in {0, 8}, printed.err
        answer = json.loads(printed.out)
        assert code == (0 if answer.get("revoked", True) else 8)
        return answer

    def page(self, path):
        with urllib.request.urlopen(f"{self.node.url.rstrip('/')}/{path}") as answer:
            return answer.read().decode(errors="replace")

    def get(self, path):
        return json.loads(self.page(f"v1/{path}"))

    def put(self, key, payload, header=None):
        """Mine a statement without a command, as a thief would."""
        sequence = self.get(f"accounts/{key.public.hex()}")["next_sequence"]
        statement = self.node.node.sign(key, payload, header, sequence=sequence)
        self.node._call(self.node.node.submit([statement]))
        assert self.get(f"statements/{statement.id.hex()}")["height"]
        return statement

    def register(self, key, *numbers, **header):
        """Register the images NUMBER.png as one batch."""
        pictures = [make_picture(number) for number in numbers]
        for number, picture in zip(numbers, pictures, strict=True):
            (self.folder / f"{number}.png").write_bytes(picture.data)
        return self.put(key, *picture_batch(pictures, **header))

    def decide(self, line):
        """Let Alice run a command that proposes, and Bob approve. Return the proposals' ids."""
        proposed = self.step(f"{line} --key alice --wait 1")
        ids = [item["id"] for item in proposed.get("decisions", [proposed])]
        if ids:
            self.json(f"role approve {' '.join(ids)} --key bob --wait 1")
        return ids

    def upgrade(self, version=3, *, notice=3):
        height = self.height + notice
        for name in ("alice", "bob"):
            self.json(f"network upgrade propose --version {version} --height {height} --key {name} --wait 1")
        if self.height + 1 < height:
            self.node.seal(height - self.height - 1)

    def checkpoint(self, *voters):
        vote = Checkpoint(height=self.height, block_hash=self.node.block_hash(self.height))
        for key in voters or (ALICE, BOB):
            self.put(key, vote)

    def result(self, line):
        run([*line.split(), "--json"])
        return json.loads(self.capsys.readouterr().out)["result"]

    def audit_and_verify(self, image):
        """Return the result of an audit, and that of its proof file for somebody with only the genesis file."""
        audited = self.result(f"audit {image} --proof saved.fcproof")
        elsewhere = f"--trust-network data/genesis.json --data-dir elsewhere-{self.height}"
        return audited, self.result(f"verify {image} saved.fcproof {elsewhere}")


@contextmanager
def governance(monkeypatch, folder, capsys, **genesis):
    monkeypatch.chdir(folder)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(folder / "data"))
    for name, key in KEYS.items():
        Keystore(folder / "data" / "keys").add(name, key, None)
    roles = {
        "administrators": (ALICE, BOB, CAROL),
        "producers": (PRODUCER,),
        "submitters": (LAB, OTHER),
        "quorum": 2,
    }
    node = serve(monkeypatch, folder / "objects", **{**ONE_BLOCK_A_DAY, **roles, **genesis})
    try:
        write_document(folder / "data" / "genesis.json", GenesisDocument.of(node.genesis))
        node.node.blocks_after_submit = 1
        yield Governance(node, folder, capsys)
    finally:
        node.__exit__(None, None, None)
