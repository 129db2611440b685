"""Kill a producer that keeps running, and its node, at random moments; every batch must be whole and registered once.

    PYTHONPATH=tests .venv/bin/python tests/fault/check_producer.py --kills 30

The producer gets SIGKILL each time, and the node with it every second time. Half of the kills are aimed at a delivery,
which is short. At the end the producer finishes its round, and the chain is compared with its folders.
The last line of output is JSON.
"""

import argparse
import asyncio
import hashlib
import importlib
import json
import multiprocessing
import os
import random
import signal
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from facechain.cli.main import run
from facechain.client import NodeApi
from facechain.gan.producing.rounds import RoundsFolder
from facechain.node.keys.keystore import Keystore
from fault.check_service import PATIENCE_SECONDS, SPACING_MS, compare
from support.deadline import wait_until
from support.service_node import service_node

COUNT: Final = 12
PRELOADED: Final = ("sklearn.cluster", "matplotlib.figure", "facechain.client.submitting.unattended")
"""Imported before the fork, so that the kills hit work and not imports."""
FAILURES: Final = ("lost", "twice", "strays", "not_whole", "piled_up", "left_over")


def work(arguments: list[str], token: str, log: Path) -> None:
    os.environ["FACECHAIN_API_TOKEN"] = token
    sys.stdout = sys.stderr = log.open("a")
    sys.exit(run(arguments))


class Producer:
    """The command `facechain produce --batches`, and what it has written."""

    def __init__(self, folder: Path, options: dict) -> None:
        self.out, self._log, self._token = RoundsFolder(folder / "batches"), folder / "log", options["token"]
        self.out.claim().close()
        Keystore(options["data_dir"] / "keys").add("sam", options["key"], None)
        self._arguments = [
            *(
                "produce",
                "--generator",
                "portraits",
                "--count",
                str(COUNT),
                "--micro-batch",
                "2",
                "--key",
                "sam",
            ),
            *(
                "--out",
                str(self.out.path),
                "--api",
                options["address"],
                "--data-dir",
                str(options["data_dir"]),
            ),
        ]

    def start(self, batches: int) -> None:
        arguments = ([*self._arguments, "--batches", str(batches)], self._token, self._log)
        self.process = multiprocessing.get_context("fork").Process(target=work, args=arguments)
        self.process.start()

    def ended_with(self, code: int) -> None:
        self.process.join(PATIENCE_SECONDS)
        assert self.process.exitcode == code, self._log.read_text()

    def waiting(self) -> int:
        """Return the number of batches that are written and not delivered."""
        return len(self.out.numbers()) - self.out.delivered()

    def time_until(self, *, waiting: bool) -> float:
        """Wait until a batch waits for delivery, or none does, and return how many seconds that took."""
        began = time.monotonic()
        wait_until(lambda: (self.waiting() > 0) is waiting, seconds=PATIENCE_SECONDS, what="the next step")
        return time.monotonic() - began


async def count_not_whole(address: str, token: str, batches: list[list[bytes]]) -> int:
    """Count the batches that lack an image, in their folder or on the node."""
    async with NodeApi(address, token=token) as api:
        return sum([len(files) != COUNT or await api.missing_objects(files) != set() for files in batches])


def check(folder: Path, *, kills: int, seed: int) -> dict[str, int]:
    draw, seen = random.Random(seed), Counter(piled_up=0)
    node, options = service_node(folder, spacing_ms=SPACING_MS)
    producer = Producer(folder, options)
    with ExitStack() as stack:
        stack.enter_context(node)
        producer.start(10 * kills)
        stack.callback(lambda: producer.process.kill())  # noqa: PLW0108 - the process changes
        making, delivering = producer.time_until(waiting=True), producer.time_until(waiting=False)
        for kill in range(kills):
            if draw.random() < 0.5:
                producer.time_until(waiting=True)
                time.sleep(draw.uniform(0, delivering))
            else:
                time.sleep(draw.uniform(0, making + delivering))
            if kill % 2:
                node.end(signal.SIGKILL)
                time.sleep(draw.uniform(0, delivering))
            producer.process.kill()
            producer.ended_with(-signal.SIGKILL)
            waiting = producer.waiting()
            seen.update(node_kills=kill % 2, while_delivering=int(waiting == 1), piled_up=int(waiting > 1))
            producer.start(10 * kills if kill + 1 < kills else producer.out.delivered() + 1)
            if kill % 2:
                stack.enter_context(node)
        producer.ended_with(0)
        batches = [
            [hashlib.sha256(file.read_bytes()).digest() for file in batch.glob("images/*")]
            for batch in producer.out.path.glob("batch-*")
        ]
        found = asyncio.run(
            compare(options["address"], [[file.hex(), "0"] for files in batches for file in files])
        )
        not_whole = asyncio.run(count_not_whole(options["address"], options["token"], batches))
    return {
        "kills": kills,
        **seen,
        **{name: found[name] for name in ("batches", "registered", "lost", "twice")},
        "strays": found["registered"] - found["returned"],
        "not_whole": not_whole,
        "left_over": len(list(producer.out.path.glob(".batch-*"))),
    }


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--kills", type=int, default=30)
    parser.add_argument("--seed", type=int, default=1)
    given = parser.parse_args()
    for module in PRELOADED:
        importlib.import_module(module)
    with tempfile.TemporaryDirectory(prefix="facechain-producer-") as name:
        result = check(Path(name), kills=given.kills, seed=given.seed)
    sys.stdout.write(json.dumps(result) + "\n")
    return int(any(result[name] for name in FAILURES))


if __name__ == "__main__":
    sys.exit(main())
