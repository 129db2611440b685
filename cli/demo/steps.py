"""Runs the eight steps of `facechain demo`, each with a deadline.

The demo starts the same commands and processes that a user would. Every value that it reports is observed
from them, and everything that it says about the chain comes from the nodes.
"""

import asyncio
import json
import shutil
import subprocess
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from facechain.cli.common.output import say
from facechain.cli.errors import CheckFailedError, ExitCode, NotFoundError
from facechain.cli.testnet.control_nodes import TrialNetwork, have_one_tip
from facechain.cli.testnet.create import PRODUCER
from facechain.cli.testnet.node_status import NodeSnapshot
from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.cli.testnet.state_file import NodeRecord
from facechain.media.dataset.registration_file import read_registration
from facechain.node.keys.keystore import Keystore

from .bad_blocks import send_bad_blocks
from .sample_images import (
    ChainClient,
    DemoBatch,
    change_one_pixel,
    files_by_pixel_hash,
    write_noise,
    write_sheet,
)

NODES: Final = 4
MIRROR: Final = 1
"""The position of the validator that keeps every published file. The producer's node is at 0."""
GENERATOR: Final = "portraits"
IMAGES: Final = 1_000
CLUSTERS: Final = 125
BLOCKS_WHILE_DOWN: Final = 3
"""How many blocks are mined between killing a node and restarting it, in the demo's test of crash recovery."""
PRODUCE_SECONDS: Final = 900.0
AUDIT_SECONDS: Final = 60.0
AGREE_SECONDS: Final = 60.0
MINE_SECONDS: Final = 60.0
CATCH_UP_SECONDS: Final = 60.0
AUDITS_MAX: Final = 20
"""How many times the demo repeats the audit of an image, at most, while the result is "cannot tell"."""
HASH_DIGITS: Final = 16
CANNOT_TELL: Final = "cannot-tell"
NOT_RUN: Final = "not-run"
EXIT_CODES: Final = {"verified": ExitCode.OK, "not-found": ExitCode.NOT_FOUND, "altered": ExitCode.FAILED}
"""Maps each `result` that `facechain audit --json` can print to the exit code that the demo expects with it."""


@dataclass(slots=True, kw_only=True)
class DemoOutcome:
    """The results that the demo has observed so far, such as the number of nodes. They are printed as JSON at the end."""

    nodes: int = 0
    same_tip: bool = False
    height: int = 0
    images: int = 0
    clusters: int = 0
    audit_registered: str = NOT_RUN
    audit_altered: str = NOT_RUN
    audit_unknown: str = NOT_RUN
    restarted_node_caught_up: bool = False
    images_fetched: int = 0
    batch_proven: bool = False
    wrong_nonce: str = NOT_RUN
    """The rule by which a validator refused a block with a wrong nonce."""
    wrong_signature: str = NOT_RUN
    fetched_without_producer: bool = False
    seconds: float = 0.0

    def failures(self) -> list[str]:
        """Return a message for each result of the demo, such as an audit's outcome, that is not as expected."""
        wanted = {
            "nodes": NODES,
            "same_tip": True,
            "images": IMAGES,
            "clusters": CLUSTERS,
            "audit_registered": "verified",
            "audit_altered": "altered",
            "audit_unknown": "not-found",
            "restarted_node_caught_up": True,
            "images_fetched": IMAGES,
            "batch_proven": True,
            "wrong_nonce": "high-hash",
            "wrong_signature": "bad-seal",
            "fetched_without_producer": True,
        }
        observed = asdict(self)
        return [
            f"{name} {observed[name]} instead of {value}"
            for name, value in wanted.items()
            if observed[name] != value
        ]


class Demonstration:
    """One run of the demo. `run` raises at the first step that fails, and `end` cleans up."""

    def __init__(self, *, root: Path, sheet: Path) -> None:
        """`root` is an empty working folder. `sheet` is where to write the overview image of registered faces."""
        self.root = root
        self.sheet = sheet
        self.outcome = DemoOutcome()
        self._network: TrialNetwork | None = None
        self._batch = root / "batch"
        self._started = time.monotonic()

    @property
    def network(self) -> TrialNetwork:
        """The demo's test network. Raises RuntimeError if it has not been started yet."""
        if self._network is None:
            raise RuntimeError("the demo's network has not been started")
        return self._network

    def say(self, text: str) -> None:
        """Print a progress message on stderr, prefixed with the elapsed time."""
        say(f"[{time.monotonic() - self._started:5.1f} s] {text}")

    def run(self) -> None:
        """Run all steps of the demo in order."""
        self._start_network()
        self._produce()
        files = files_by_pixel_hash(self._batch)
        registered = self._wait_for_agreement(next(iter(files)))
        self._audit(registered, files)
        self._send_bad_blocks()
        self._kill_and_restart()
        faces = write_sheet(self.sheet, registered, files)
        self.say(f"7/8 contact sheet of {faces} faces, labelled with block and hash: {self.sheet}")
        self._stop_producer(registered)
        self._fetch_and_prove()

    def end(self, *, keep: bool) -> None:
        """Finish the demo: stop the nodes, delete the working folder and record the total time.

        With `keep`, nodes that were started keep running, and their folder is kept.
        """
        try:
            if keep and self._network is not None:
                say(
                    "the nodes are still running; stop them with: facechain testnet down --dir "
                    f"{self.network.record.root}"
                )
                if not self.network.runs(producer := self.network.nodes[0].name):
                    say(
                        f"to mine new blocks, restart the miner: facechain testnet restart {producer} --dir "
                        f"{self.network.record.root}"
                    )
                say(f"the demo's files are in {self.root}")
                return
            if self._network is not None:
                self.network.stop()
                self.say("all nodes stopped")
            shutil.rmtree(self.root)
        finally:
            self.outcome.seconds = round(time.monotonic() - self._started, 1)

    def _start_network(self) -> None:
        self.say(f"1/8 starting {NODES} nodes: one miner and {NODES - 1} validators, one of them a mirror")
        self._network = TrialNetwork.found(self.root / "network", count=NODES, mines=True)
        with self.network.record.data_dir(self.network.nodes[MIRROR].name).config_file.open("a") as settings:
            settings.write("mirror = true\n")
        self.network.start_all()
        views = self.network.wait_connected()
        self.outcome.nodes = sum(view.status is not None for view in views)
        self.say(f"    all connected; while the demo runs, the explorer is at {views[MIRROR].node.url}/")

    def _produce(self) -> None:
        miner, *_ = self.network.nodes
        self.say(f"2/8 producing {IMAGES:,} faces in {CLUSTERS} clusters with the {GENERATOR} generator")
        done = self._command(
            *("produce", "--generator", GENERATOR, "--count", str(IMAGES), "--clusters", str(CLUSTERS)),
            *("--variety", "studio", "--out", str(self._batch)),
            *("--key", PRODUCER, "--data-dir", str(self.network.record.wallet.root), "--api", str(miner.url)),
            *("--wait", "1", "--json"),
            seconds=PRODUCE_SECONDS,
            show=True,
        )
        if done.returncode != ExitCode.OK:
            raise CheckFailedError(f"facechain produce failed with exit code {done.returncode}")

    def _wait_for_agreement(self, face: bytes) -> DemoBatch:
        """Wait until the demo's batch of faces has reached all nodes and they have the same tip. Return the batch.

        `face` is the pixel hash of one of its images. Raises CheckFailedError if nodes have the batch in
        different blocks.
        """
        self.say("3/8 waiting until every node has the block")
        batches = asyncio.run(self._registered_everywhere(face))
        registered = batches[0]
        if any(other != registered for other in batches):
            raise CheckFailedError("the nodes disagree about which block contains the batch")
        views = self._wait_for_one_tip(registered.height)
        self.outcome.same_tip = have_one_tip(views)
        self.outcome.images, self.outcome.clusters = len(registered.records), registered.clusters
        self.say(
            f"    {len(registered.records):,} images in {registered.clusters} clusters are in block "
            f"{registered.height} {registered.block_hash.hex()[:HASH_DIGITS]}… on all {len(batches)} nodes"
        )
        return registered

    async def _registered_everywhere(self, face: bytes) -> list[DemoBatch]:
        return list(
            await asyncio.gather(*(_wait_for_batch(str(node.url), face) for node in self.network.nodes))
        )

    def _audit(self, registered: DemoBatch, files: dict[bytes, Path]) -> None:
        self.say("4/8 auditing a face by its hash and by its file, an edited copy, and an unregistered image")
        _, second, third, fourth = self.network.nodes
        face = registered.records[len(registered.records) // 2].pixel_hash
        altered, unknown = self.root / "altered.png", self.root / "unknown.png"
        width, height = change_one_pixel(files[face], altered)
        write_noise(unknown, width=width, height=height)
        by_hash = self._audit_until_conclusive(face.hex(), second)
        by_file = self._audit_until_conclusive(str(files[face]), third)
        self.outcome.audit_registered = by_hash if by_hash == by_file else f"{by_hash}, {by_file}"
        self.outcome.audit_altered = self._audit_until_conclusive(str(altered), fourth, original=face)
        self.outcome.audit_unknown = self._audit_until_conclusive(str(unknown), second)

    def _audit_until_conclusive(self, what: str, node: NodeRecord, *, original: bytes | None = None) -> str:
        """Audit an image, retrying while the result is inconclusive because the node is still fetching a block."""
        result = NOT_RUN
        for _ in range(AUDITS_MAX):
            result = self._audit_once(what, node, original=original)
            if not result.startswith(CANNOT_TELL):
                break
        return result

    def _audit_once(self, what: str, node: NodeRecord, *, original: bytes | None) -> str:
        """Run `facechain audit` on the file or hash `what`, and return its result, such as "verified".

        `original` is the pixel hash of the registered image that the audit should find. If it finds another,
        or exits with the wrong code, the returned text says so and the demo's check fails.
        """
        wallet = str(self.network.record.wallet.root)
        done = self._command(
            *("audit", what, "--api", str(node.url), "--data-dir", wallet, "--json"), seconds=AUDIT_SECONDS
        )
        try:
            content: dict[str, Any] = json.loads(done.stdout)
        except ValueError:
            raise CheckFailedError(
                f"facechain audit {what} did not print JSON: {done.stderr.strip()}"
            ) from None
        result, match = str(content["result"]), content["match"]
        name = Path(what).name if "/" in what else f"{what[:HASH_DIGITS]}…"
        self.say(f"    {name} at {node.name}: {result} (exit code {done.returncode})")
        # The JSON headline of a verified image keeps its released wording, which `audit` no longer shows to people.
        headline = "registered as AI-generated" if result == "verified" else content["headline"]
        self.say(f"        {headline}")
        if EXIT_CODES.get(result) != done.returncode:
            return f"{result} with exit code {done.returncode}"
        if original is not None and (match is None or match["pixel_hash"] != original.hex()):
            return f"{result}, of another image"
        return result

    def _send_bad_blocks(self) -> None:
        validator = self.network.nodes[2]
        self.say(f"5/8 sending {validator.name} two invalid blocks, as a peer would")
        producer = Keystore(self.network.record.wallet.keys).open(PRODUCER, lambda _name: b"")
        nonce, signature = asyncio.run(send_bad_blocks(validator, producer))
        self.outcome.wrong_nonce = nonce.partition(":")[0]
        self.outcome.wrong_signature = signature.partition(":")[0]
        self.say(f"    it refused the block with a wrong nonce: {self.outcome.wrong_nonce}")
        self.say(f"    it refused the block with a wrong signature: {self.outcome.wrong_signature}")

    def _kill_and_restart(self) -> None:
        victim = self.network.nodes[-1]
        before = self._wait_for_one_tip(0)[-1]
        self.say(f"6/8 killing {victim.name} (SIGKILL) at height {_height(before)}")
        self.network.kill(victim.name)
        target_height = _height(before) + BLOCKS_WHILE_DOWN
        views = self.network.wait(
            lambda polled: not polled[-1].is_running and min(map(_height, polled[:-1])) >= target_height,
            seconds=MINE_SECONDS,
            what=f"height {target_height} without {victim.name}",
        )
        self.say(f"    the others are at height {_height(views[0])}; restarting {victim.name}")
        self.network.start([victim.name])
        views = self._wait_for_one_tip(target_height)
        restarted = views[-1]
        self.outcome.restarted_node_caught_up = (
            have_one_tip(views)
            and _height(restarted) >= target_height
            and restarted.node.process != before.node.process
        )
        self.outcome.height = _height(restarted)
        self.say(
            f"    it caught up: all {len(views)} nodes have the same block at height {_height(restarted)}"
        )

    def _stop_producer(self, registered: DemoBatch) -> None:
        """Wait until the mirror can serve the batch, then stop the producer's node permanently.

        The mirror needs the batch's files, and a checkpoint that covers the batch.
        """
        producer, mirror = self.network.nodes[0], self.network.nodes[MIRROR]
        self.say(f"8/8 permanently stopping the miner's node, {producer.name}; {mirror.name} is its mirror")
        self.network.wait(
            lambda views: _can_stand_in(views[MIRROR], registered.height),
            seconds=CATCH_UP_SECONDS,
            what=f"{mirror.name} to have the complete batch and a checkpoint",
        )
        self.network.kill(producer.name)

    def _fetch_and_prove(self) -> None:
        """Act as a stranger who has only the batch's id and the genesis file."""
        node = self.network.nodes[MIRROR]
        self.say(f"    fetching the batch from {node.name} and regenerating every image")
        registration = read_registration(self._batch)
        if registration is None:
            raise CheckFailedError("the batch's folder has no record of its registration")
        genesis = str(self.network.record.wallet.genesis_file)
        stranger = ("--api", str(node.url), "--data-dir", "stranger", "--trust-network", genesis)
        fetched = self._answer("fetch", registration.batch.hex(), "--out", "fetched", *stranger)
        self.outcome.images_fetched = fetched["images"]
        self.outcome.fetched_without_producer = not self.network.runs(self.network.nodes[0].name)
        self.say(
            f"    {fetched['images']:,} images with their labels, of which {fetched['downloaded']:,} were downloaded"
        )
        (batch,) = self._answer("audit", "fetched", "--regenerate", "--out", "audit.csv", *stranger)[
            "batches"
        ]
        self.outcome.batch_proven = batch["proven"]
        self.say(
            f"    {'proven' if batch['proven'] else 'NOT proven'}: the registered seed produced the same pixels "
            f"for {batch['reproduced']:,} of {batch['registered']:,} images"
        )

    def _answer(self, *arguments: str) -> Any:
        """Run a command that must succeed, and return its JSON."""
        done = self._command(*arguments, "--json", seconds=PRODUCE_SECONDS)
        if done.returncode != ExitCode.OK:
            raise CheckFailedError(
                f"facechain {arguments[0]} failed with exit code {done.returncode}: {done.stderr.strip()}"
            )
        return json.loads(done.stdout)

    def _wait_for_one_tip(self, height: int) -> tuple[NodeSnapshot, ...]:
        return self.network.wait(
            lambda views: have_one_tip(views) and _height(views[0]) >= height,
            seconds=CATCH_UP_SECONDS,
            what=f"all nodes to agree on a block at height {height} or more",
        )

    def _command(
        self, *arguments: str, seconds: float, show: bool = False
    ) -> subprocess.CompletedProcess[str]:
        """Run a facechain command in a subprocess. With `show`, its stderr goes to ours instead of being captured."""
        try:
            return subprocess.run(
                facechain_command(*arguments),
                env=clean_environment(),
                cwd=self.root,
                stdout=subprocess.PIPE,
                stderr=None if show else subprocess.PIPE,
                text=True,
                timeout=seconds,
                check=False,
            )
        except subprocess.TimeoutExpired:
            raise CheckFailedError(f"facechain {arguments[0]} did not finish within {seconds:g} s") from None


async def _wait_for_batch(url: str, face: bytes) -> DemoBatch:
    """Poll the node at `url` until the image with the pixel hash `face` is registered there, and return its batch."""
    deadline = time.monotonic() + AGREE_SECONDS
    async with ChainClient(url) as client:
        while True:
            try:
                return await client.registered(face)
            except NotFoundError:
                if time.monotonic() > deadline:
                    raise
            await asyncio.sleep(0.1)


def _can_stand_in(view: NodeSnapshot, height: int) -> bool:
    """Return whether a mirror has a complete data set and a checkpoint at `height` or above."""
    if view.status is None:
        return False
    sets, checkpoint = view.status.content.get("data_sets"), view.status.content.get("checkpoint")
    return bool(sets and sets["whole"] and checkpoint and checkpoint["height"] >= height)


def _height(view: NodeSnapshot) -> int:
    """Return the height of a node's tip, or -1 if the node does not answer."""
    return -1 if view.status is None else view.status.height
