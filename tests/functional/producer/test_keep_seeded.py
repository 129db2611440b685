"""Whatever a producer has registered can afterwards be had from its folders, from the node or from the seed.

Each seed starts `produce` several times in one folder, with other options, against a restarted node that may be old,
full or forgetful, and kills some of the runs. FACECHAIN_TEST_SEEDS=0-200 runs more seeds.
"""

import hashlib
import json
import os
import random
import shutil
import signal
from contextlib import AsyncExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial, partialmethod
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client.base.low_level_client import NodeApi
from facechain.consensus.statement import seed_commitment
from facechain.gan.producing import imagestore, only_copy, rounds
from facechain.media.dataset.attachments import RecordedFile
from facechain.node import http_server
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.handlers import attachments
from support.cluster_charts import skip_cluster_files
from support.commands import output
from support.onnx_generators import write_portraits
from support.submitting import submit

FIRST, _, END = os.environ.get("FACECHAIN_TEST_SEEDS", "0-3").partition("-")
SEEDS = range(int(FIRST), int(END or int(FIRST) + 1))
RUNS = 6
LABELS = "--expression --publish-labels"
OUT, OBJECTS = Path("producer/out"), Path("objects")
OPTIONS = (
    LABELS,
    LABELS,
    f"{LABELS} --no-objects",
    "--no-objects",
    "--mark",
    "--mark --no-objects",
    "--private",
    "--encrypt",
    "--encrypt --no-objects",
    "--no-submit",
    "",
)
NODES = ("sound", "sound", "takes no labels", "takes no files", "full", "full for labels")


class Killed(BaseException):
    pass


@dataclass(frozen=True)
class Made:
    """What the test has seen of a batch folder."""

    path: Path
    files: frozenset[str]
    can_regenerate: bool
    commitment: str


class World:
    """A producer's disk and a node's, and the faults that befall them."""

    def __init__(self, image_node, data_dir):
        self.image_node, self.data_dir, self.draw = image_node, data_dir, random.Random(0)
        self.made: dict[bytes, Made] = {}
        self.steps_left = None
        self.is_full = False

    def step(self):
        """Count a step of the producer. At the fatal one, save its disk, because SIGKILL runs no clean-up."""
        self.look()
        if self.steps_left is None:
            return
        self.steps_left -= 1
        if self.steps_left == 0:
            for number, folder in enumerate((OUT.parent, self.data_dir)):
                shutil.copytree(folder, f"saved-{number}")
        if self.steps_left <= 0:
            raise Killed

    def look(self):
        for folder in set(OUT.glob("batch-??????")) - {made.path for made in self.made.values()}:
            text = (folder / "batch.json").read_text()
            images = [path.read_bytes() for path in folder.glob("images/*")]
            details = {}
            for stage in json.loads(text)["stages"]:
                details.update(stage["details"])
            self.made[bytes.fromhex(json.loads(text)["manifest_sha256"])] = Made(
                folder,
                frozenset(hashlib.sha256(data).hexdigest() for data in images),
                only_copy.is_provable(details.get("checkpoint_sha256")) and b"caBX" not in images[0],
                details["seed_commitment"],
            )

    def pause(self, _seconds):
        """The producer waits. Either the node gets room, or the user stops the producer."""
        if not self.is_full or self.draw.random() < 0.5:
            signal.raise_signal(signal.SIGTERM)
        self.is_full = False

    @contextmanager
    def node(self, kind):
        """Start the API anew, on the same chain and files."""
        check_space, self.is_full = ImageFileStore._check_space, kind.startswith("full")

        def refuse_if_full(store, size, *, what="an image"):
            if self.is_full and (kind == "full" or what == "labels"):
                raise ApiProblem(507, "object-quota", f"no space for {what}")
            check_space(store, size, what=what)

        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(ImageFileStore, "_check_space", refuse_if_full)
            if kind == "takes only small labels":
                patch.setattr(attachments, "FILE_BYTES_MAX", 1)
            if kind == "takes no labels":
                routes = tuple(route for route in http_server.ROUTES if not route.path.endswith("/labels"))
                patch.setattr(http_server, "ROUTES", routes)
            config = replace(
                self.image_node.config, objects=None if kind == "takes no files" else OBJECTS.absolute()
            )
            server, stack = http_server.ApiServer(self.image_node.node, config), AsyncExitStack()
            self.image_node._call(stack.enter_async_context(server))
            try:
                yield server.url
            finally:
                self.image_node._call(stack.aclose())

    def produce(self, options, node, *, steps=None):
        self.steps_left = steps
        with self.node(node) as url, suppress(Killed):
            fixed = f"produce --count 2 --clusters 1 --cluster-by pixels --out {OUT} --key sam --api {url}"
            assert run(f"{fixed} {options}".split()) == 0
        if Path("saved-0").exists():
            for number, folder in enumerate((OUT.parent, self.data_dir)):
                shutil.rmtree(folder)
                Path(f"saved-{number}").rename(folder)
        self.steps_left = None
        self.look()

    def registered(self):
        """Yield each registered batch's statement, what its folder had, and its file of labels on the node."""
        chain = self.image_node.node.chain
        with chain.snapshot() as reader:
            found = [item for at in range(1, chain.tree.tip.height + 1) for item in reader.statements_at(at)]
        by_id = {item.id: item for item in found}
        for item in found:
            if (header := item.header.batch) is not None:
                recorded = RecordedFile.in_stage(by_id[header.clustering].decode_payload().details)
                labels = recorded and OBJECTS / "labels" / item.id.hex() / recorded.digest.hex()
                yield item, self.made[header.manifest_hash], labels

    def lose_uploads(self):
        """Delete the node's copy of the batches that the producer still has."""
        for item, made, labels in self.registered():
            if made.path.exists():
                paths = [labels] if labels and self.draw.random() < 0.5 else on_node(item)
                for path in paths:
                    path.unlink(missing_ok=True)

    def needed_folders(self):
        """Return the folders without which something that is registered could not be had."""
        seeds = {
            seed_commitment(bytes.fromhex(path.read_text())).hex()
            for path in self.data_dir.glob("seeds/*.seed")
        }
        needed = set()
        for item, made, labels in self.registered():
            has_files = all(path.exists() for path in on_node(item))
            if item.header.batch.public:
                is_safe = (has_files or made.can_regenerate) and (labels is None or labels.exists())
            else:
                is_encrypted = {path.name for path in on_node(item)} != made.files
                is_safe = made.commitment in seeds and (has_files or not is_encrypted)
            if not is_safe:
                needed.add(made.path)
        return needed


def on_node(batch):
    return [OBJECTS / name.hex()[:2] / name.hex() for name in batch.decode_payload().records.file_hashes()]


@pytest.fixture
def world(image_node, data_dir, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    OUT.parent.mkdir()
    write_portraits(Path("other.onnx"), side=40)
    # A tiny generator stands for the built-in one, whose images alone anybody can regenerate.
    built_in = hashlib.sha256(write_portraits(Path("portraits.onnx")).read_bytes()).digest()
    monkeypatch.setattr(only_copy, "is_provable", {built_in, built_in.hex()}.__contains__)
    skip_cluster_files(monkeypatch)
    output(capsys, "certificate", "new", "Lab")
    world = World(image_node, data_dir)
    monkeypatch.setattr(rounds, "ProducerNode", partial(rounds.ProducerNode, sleep=world.pause))

    def counted(function, *arguments, **options):
        world.step()
        return function(*arguments, **options)

    for owner, name in (
        (NodeApi, "_request"),
        (rounds.RoundsFolder, "save_delivered"),
        (rounds.RoundsFolder, "delete"),
        (imagestore.ImageStore, "remove"),
    ):
        monkeypatch.setattr(owner, name, partialmethod(partial(counted, getattr(owner, name))))
    return world


@pytest.mark.parametrize("seed", SEEDS)
def test_keep_deletes_all_that_others_have_and_nothing_else(world, seed):
    draw = world.draw = random.Random(seed)
    for _ in range(RUNS):
        options, node = draw.choice(OPTIONS), draw.choice(NODES)
        if "--no-" not in options:
            options += draw.choice((" --keep 0", " --keep 0", " --keep 1", ""))
        generator = draw.choice(("portraits.onnx", "other.onnx"))
        if options == "--no-objects" and generator == "portraits.onnx":
            options += " --keep 0"
        steps = draw.choice((None, None, draw.randint(1, 45)))
        last = 1 + (rounds.RoundsFolder(OUT).delivered() if OUT.exists() else 0)
        print(f"round {last}: {generator} {options}; node: {node}; killed at step {steps}")  # noqa: T201 - shown on failure
        world.produce(f"--generator {generator} --batches {last} {options}", node, steps=steps)
        assert {path for path in world.needed_folders() if not path.exists()} == set()
        mishap = draw.random()
        if mishap < 0.25:
            world.lose_uploads()
        elif mishap < 0.4 and rounds.RoundsFolder(OUT).delivered() == last:
            shutil.rmtree(world.data_dir / "outbox", ignore_errors=True)
    last = rounds.RoundsFolder(OUT).delivered() + 1
    world.produce(f"--generator other.onnx --batches {last} --keep 0", "sound")
    assert set(OUT.glob("batch-*")) == world.needed_folders()
    assert len(list(world.registered())) == last


@pytest.mark.parametrize(
    "made, node, loses_outbox, reason",
    [
        (f"portraits.onnx {LABELS} --no-objects", "sound", False, "labels are missing from the node"),
        (
            f"portraits.onnx {LABELS} --keep 0",
            "takes no labels",
            False,
            "labels are not accepted by this node",
        ),
        (f"portraits.onnx {LABELS}", "takes no labels", True, "labels are not accepted by this node"),
        (
            f"portraits.onnx {LABELS} --keep 0",
            "takes only small labels",
            False,
            "labels are missing from the node",
        ),
        ("other.onnx --keep 0", "takes no files", False, "files are not accepted by this node"),
        ("other.onnx --encrypt --no-objects", "sound", True, "submit --encrypt"),
    ],
)
def test_keep_leaves_the_only_copy_until_it_is_uploaded(world, capsys, *, made, node, loses_outbox, reason):
    world.produce(f"--batches 1 --generator {made}", node)
    if loses_outbox:
        shutil.rmtree(world.data_dir / "outbox")
    capsys.readouterr()
    assert rounds.RoundsFolder(OUT).delivered() == 1
    again = "--batches 1 --generator other.onnx --keep 0"
    world.produce(again, node)
    assert list(OUT.glob("batch-*")) == list(world.needed_folders()) == [OUT / "batch-000001"]
    assert reason in capsys.readouterr().err
    with world.node("sound") as url:
        encrypt = ["--encrypt"] if "--encrypt" in made else []
        output(capsys, *submit(OUT / "batch-000001", "--api", url, "--yes", *encrypt))
    world.produce(again, "sound")
    assert list(OUT.glob("batch-*")) == list(world.needed_folders()) == []


@pytest.mark.parametrize("made", ["other.onnx", f"portraits.onnx {LABELS}"])
def test_a_withdrawal_frees_no_only_copy_because_it_can_be_undone(world, capsys, made):
    world.produce(f"--batches 1 --no-objects --generator {made}", "sound")
    capsys.readouterr()
    ((batch, _, _),) = world.registered()
    with world.node("sound") as url:
        output(
            capsys,
            "retract",
            batch.id.hex(),
            "--reason",
            "a slip",
            "--key",
            "sam",
            "--wait",
            "1",
            "--api",
            url,
        )
    world.produce("--batches 1 --generator other.onnx --keep 0", "sound")
    assert list(OUT.glob("batch-*")) == [OUT / "batch-000001"]
    assert "can still reinstate" in capsys.readouterr().err


def test_a_round_downloads_no_labels_of_earlier_rounds(world, monkeypatch):
    downloads, download = [], NodeApi.batch_labels
    monkeypatch.setattr(
        NodeApi, "batch_labels", lambda client, batch: downloads.append(batch) or download(client, batch)
    )
    world.produce(f"--batches 3 --generator portraits.onnx {LABELS}", "sound")
    assert len(downloads) == len(set(downloads)) == 3, "each round asks once, before its own upload"
