"""A network of real processes in which whole commands are timed, until every node has what they said."""

import asyncio
import json
import os
import resource
import subprocess
import time
import urllib.request
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from statistics import median
from typing import Any

from facechain.cli.testnet.control_nodes import TrialNetwork
from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.client.base.errors import NotFoundError
from facechain.client.base.low_level_client import NodeApi

COMMAND_SECONDS_MAX = 3_600.0
POLL_SECONDS = 0.05
STALL_SECONDS_MAX = 300.0


class Trial:
    """Some nodes, of which the first one mines."""

    def __init__(self, network: TrialNetwork) -> None:
        self.network = network
        self._urls = [str(node.url) for node in network.nodes]
        self.options = ("--api", self._urls[0], "--data-dir", str(network.record.wallet.root), "--json")
        """The options with which a command uses the first node, and prints JSON."""

    def run(self, *arguments: str) -> dict[str, Any]:
        """Run a command against the first node and return its JSON; RuntimeError when it fails."""
        done = subprocess.run(
            facechain_command(*arguments, *self.options),
            env=clean_environment(),
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS_MAX,
            check=False,
        )
        if done.returncode:
            raise RuntimeError(
                f"facechain {arguments[0]}: exit code {done.returncode}: {done.stderr[-2_000:]}"
            )
        content: dict[str, Any] = json.loads(done.stdout)
        return content

    def seconds_to_seal(self, *arguments: str) -> float:
        """Run a command that submits a batch; return the time until it has ended and every node has the blocks."""
        started = time.monotonic()
        answer = self.run(*arguments, "--wait", "1")
        receipt = answer.get("receipt", answer)
        if receipt["objects"] != {"sent": receipt["images"]}:
            raise RuntimeError(f"expected {receipt['images']} images on the node, got {receipt['objects']}")
        batches = [bytes.fromhex(item) for item in receipt["batches"]]
        asyncio.run(_mined_everywhere(self._urls, batches))
        return time.monotonic() - started

    def images_held(self) -> list[int]:
        """Return how many image files each node has."""
        return [_images_on(url) for url in self._urls]

    def wait_for_images(self, count: int) -> None:
        """Return once every node has so many image files, so that fetching them slows nothing that follows."""
        for url in self._urls:
            before, changed = 0, time.monotonic()
            while (held := _images_on(url)) < count:
                if held > before:
                    before, changed = held, time.monotonic()
                elif time.monotonic() - changed > STALL_SECONDS_MAX:
                    raise RuntimeError(f"{url} has stopped fetching at {held} of {count} images")
                time.sleep(POLL_SECONDS)


def _images_on(url: str) -> int:
    with urllib.request.urlopen(f"{url.rstrip('/')}/metrics") as answer:
        lines = answer.read().decode().splitlines()
    return next(int(float(line.split()[1])) for line in lines if line.startswith("facechain_objects "))


async def _mined_everywhere(urls: Sequence[str], statements: Sequence[bytes]) -> None:
    for url in urls:
        async with NodeApi(url) as client:
            for statement in statements:
                await _sealed(client, statement)


async def _sealed(client: NodeApi, statement: bytes) -> None:
    """Return once a node has a statement in a block; it may not have heard of it yet."""
    while True:
        try:
            await client.wait(
                statement,
                confirmations=1,
                timeout_seconds=COMMAND_SECONDS_MAX,
                poll_seconds=POLL_SECONDS,
            )
            return
        except NotFoundError:
            await asyncio.sleep(POLL_SECONDS)


@contextmanager
def trial_network(folder: Path, nodes: int) -> Iterator[Trial]:
    """Run a network of so many nodes in a folder that is not there yet."""
    network = TrialNetwork.found(folder, count=nodes, mines=True)
    for node in network.nodes:  # the default quota is smaller than the benchmarks' images
        with network.record.data_dir(node.name).config_file.open("a") as settings:
            settings.write(f"fetched_images_mib = {2**20}\n")
    try:
        network.start_all()
        network.wait_connected()
        yield Trial(network)
    finally:
        network.stop()


def children_seconds() -> float:
    """Return the processor time of the programs that have ended."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def synced_write_ms(folder: Path) -> float:
    """Return what it takes to write a page and have it on the disk of a folder: the floor of what is durable."""
    spent = []
    with (folder / "synced").open("wb") as file:
        for _ in range(21):
            started = time.perf_counter()
            file.write(bytes(4_096))
            file.flush()
            os.fsync(file.fileno())
            spent.append(time.perf_counter() - started)
    return round(1_000 * median(spent), 2)
