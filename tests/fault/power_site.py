"""A single server and its author on four disks, so that a sync of one file system hides no missing sync on another.

    node/data      the node's data directory
    author/data    the author's data directory, with the key, the seeds and the outbox
    images/store   the author's image store
    work/          the inputs and outputs of the commands

It begins with a final batch, a backup, and two final batches that the backup lacks, of which one is a published folder.
"""

import asyncio
import json
import os
import shutil
import signal
import urllib.request
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.client import NodeApi
from facechain.client.base.errors import NotFoundError, RefusedError
from facechain.client.witnessing.vote_file import VoteFile
from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import PIECE_BYTES
from facechain.node.maintenance.stored_chain import stored_chain
from facechain.system.data_dir import DataDir
from facechain.system.files.synced import SYNCED_SINGLY_MAX
from facechain.system.files.temporary import is_temporary
from fault.power_disks import Disk, system
from fault.power_processes import Command
from support.deadline import wait_until
from support.folder_trees import write_tree
from support.live_folders import paths_in
from support.onnx_generators import write_portraits
from support.submitting import images

API: Final = "127.0.0.1:7441"
"""The check has a network namespace of its own."""
SECONDS: Final = 30.0
FEW: Final = 6
MANY: Final = SYNCED_SINGLY_MAX + 4
"""Few files are synced one by one, and many with their file system."""
INIT: Final = "network init --name Lab --single-server --no-passphrase --param pow-limit-bits=0x2000ffff"
START: Final = f"node start --listen 127.0.0.1:0 --api {API}"
ON_NODE: Final = "--data-dir ../node/data"
PRODUCE: Final = "produce --clusters 2 --cluster-by pixels --store ../images/store"
LABELLED: Final = "--model painter --folders-are-people --images"


class Site:
    def __init__(self, root: Path, without_sync: str | None) -> None:
        self.root, self.work, self._without_sync = root, root / "work", without_sync
        self.disks = [Disk(root / name) for name in ("node", "author", "images", "work")]
        self._started: list[Command] = []
        self._has_share = False
        os.environ.update(FACECHAIN_API=f"http://{API}", FACECHAIN_DATA_DIR=str(root / "author/data"))

    def prepare(self) -> None:
        write_portraits(self.work / "small.onnx")
        for number, name in enumerate(("first/ann", "people/ann", "people/bob", "second", "few", "many")):
            (self.work / name).parent.mkdir(exist_ok=True)
            images(self.work / name, MANY if name in {"first/ann", "many"} else FEW, start=100 * number)
        for name, start in (("tree", 700), ("published", 800)):
            tables = {f"points/{number}.txt": b"%d" % (start + number) for number in range(FEW)}
            large = {"large.bin": (b"%d" % start) * (PIECE_BYTES // 2)}
            images(
                write_tree(self.work / name, tables | large | {"LICENSE": b"CC0"}) / "ann", FEW, start=start
            )
        self.run(f"{INIT} {ON_NODE}")
        self.run(f"{INIT} --data-dir ../node/unstarted")
        self.start_node()
        (self.root / "author/data/keys").mkdir(0o700, parents=True)
        for name in ("keys/publisher.pem", "genesis.json", "api-token"):
            shutil.copy(self.root / "node/data" / name, self.root / "author/data" / name)
        first = self.run(
            f"{PRODUCE} {LABELLED} first --publish-labels --title First --out earlier --wait final"
        )
        self.link, self.first_batch = first["link"], first["receipt"]["batches"][0]
        with (self.root / "node/data/config.toml").open("a") as settings:  # a path that a restore must change
            settings.write(f'api_token_file = "{self.root}/node/data/api-token"\n')
        self.run(f"db backup --with-keys --out backup {ON_NODE}")
        self.run("submit --batch second --wait final")
        self.folder_link = self.run("submit --batch published --publish-folder --wait final")["link"]
        self.earlier_batches = self.batches()
        self.kill_all()
        for disk in self.disks:
            disk.save()

    def mount_share(self) -> None:
        """Show `work/` as `share/` too, through FUSE, which answers syncfs(2) without reaching the disk."""
        (self.root / "share").mkdir(exist_ok=True)
        system("bindfs", self.work, self.root / "share")
        self._has_share = True

    def _unmount_share(self) -> None:
        if self._has_share:
            system("umount", "--lazy", self.root / "share")
        self._has_share = False

    def reset(self) -> None:
        self.kill_all()
        self._unmount_share()
        for disk in self.disks:
            disk.reset()

    def start(self, line: str, freeze_at: int = 0) -> Command:
        log, line = (
            self.root / f"command-{len(self._started)}",
            line if line.startswith(START) else f"{line} --json",
        )
        command = Command(line, cwd=self.work, log=log, without_sync=self._without_sync, freeze_at=freeze_at)
        self._started.append(command)
        return command

    def wait(self, command: Command) -> bool:
        """Wait until a command ends, a node is ready, or any process freezes. Return whether the command succeeded."""
        wait_until(
            lambda: (
                command.exit_code is not None
                or self._is_ready(command)
                or any(started.is_frozen for started in self._started)
            ),
            seconds=SECONDS,
            what=f"the end of `{command.line}`",
        )
        return command.exit_code == 0 or self._is_ready(command)

    def _is_ready(self, node: Command) -> bool:
        for file in self.root.glob("node/*/node.json"):
            with suppress(OSError, ValueError):
                if (started := json.loads(file.read_bytes()))["pid"] == node.pid:
                    return "--mirror" not in node.line or self._has_all_sets(started["api"])
        return False

    def _has_all_sets(self, api: str) -> bool:
        with urllib.request.urlopen(f"http://{api}/v1/status", timeout=1) as answer:
            return (json.load(answer)["data_sets"] or {}).get("whole") == len(self.earlier_batches)

    @property
    def peer(self) -> str:
        """The address on which the single server last listened for peers, if it has run."""
        file = self.root / "node/data/node.json"
        return json.loads(file.read_bytes())["peer"] if file.exists() else ""

    def run(self, line: str) -> dict:
        command = self.start(line)
        assert self.wait(command), command.failure()
        return command.answers()[-1]

    def start_node(self, where: str = ON_NODE) -> Command:
        node = self.start(f"{START} {where}")
        assert self.wait(node), node.failure()
        return node

    def freeze_all(self) -> None:
        for command in self._started:
            command.send(signal.SIGSTOP)

    def kill_all(self) -> None:
        while self._started:
            self._started.pop().kill()

    def cut_power(self, committed: Iterable[bool]) -> None:
        """Cut the power of the frozen site, and turn it on again. `committed` has `after_commit` for each disk."""
        for disk, after_commit in zip(self.disks, committed, strict=True):
            disk.cut_power(after_commit=after_commit)
        self.kill_all()
        self._unmount_share()
        for disk in self.disks:
            disk.power_on()

    def files(self, *folders: str) -> dict[str, bytes]:
        """Return the hash of each file in these folders, apart from locks and temporary files."""
        paths = (
            path for folder in folders for path in paths_in(self.root / folder, "**/*") if path.is_file()
        )
        names = (
            str(path.relative_to(self.root)) for path in paths if "lock" not in path.name.lower().split(".")
        )
        return {name: sha256((self.root / name).read_bytes()) for name in names if not is_temporary(name)}

    def final_height(self) -> int:
        """Return the stopped node's checkpoint, after checking that its witness remembers the vote for it."""
        layout = DataDir(root=self.root / "node/data")
        with stored_chain(layout) as chain:
            (file,) = VoteFile.all_of(layout, chain.network_id)
            assert chain.final_height in {vote.height for vote in file.read()}, "the witness has lost a vote"
            return chain.final_height

    def batches(self) -> dict[str, tuple[int, int, bool]]:
        """Return for each batch on the chain its number of images, how many the node serves, and if it serves labels."""

        async def of_batch(api: NodeApi, batch: bytes) -> tuple[int, int, bool]:
            hashes = [image.file_hash async for image in api.batch_images(batch)]
            served = set(map(sha256, await api.image_objects(hashes))) & set(hashes)
            labels = b""
            with suppress(NotFoundError, RefusedError):
                labels = await api.batch_labels(batch)
            return len(hashes), len(served), bool(labels)

        async def ask() -> dict[str, tuple[int, int, bool]]:
            async with NodeApi(
                f"http://{API}", token=(self.root / "node/data/api-token").read_text().strip()
            ) as api:
                return {
                    batch.id.hex(): await of_batch(api, batch.id) async for batch in api.steps("image-batch")
                }

        return asyncio.run(ask())
