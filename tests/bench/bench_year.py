"""The processor time of every GET route, page and command after 100 rounds of a producer and after a year of them.

The chains are built in FOLDER by `year_chain.py`, unless they are there already. Each gets a real mining node. A figure
is the least of several tries, each after a new block, and that of a command is the sum of its own and the node's. The
last lines have what costs more than twice as much after a year, the first requests after a start, and how long the
health check, the status and a submission wait while 32 visitors ask for pages. It needs Linux.

Run: PYTHONPATH=tests python tests/bench/bench_year.py FOLDER [ROUNDS]
"""

import asyncio
import json
import resource
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import aiohttp
from year_chain import PRODUCE, build

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Cancel
from facechain.consensus.statement import sign_statement
from facechain.node.index.chain_index import ChainReader
from facechain.node.maintenance.open_store import ReadOnlyStore
from facechain.system.data_dir import DataDir
from support.chain import ADMIN
from support.deadline import wait_until
from support.every_route import NOT_FOUND, every_get
from support.node_processes import NodeProcess

FEW: Final = 100
YEAR: Final = 52_000
TRIES: Final = 7
VISITORS: Final = 32
LOAD_SECONDS: Final = 8.0
FIRST: Final = (
    *("/", "/v1/datasets", "/v1/stages", "/image/{hash}", "/v1/evidence/{hash}?version=2"),
    *("/v1/watermarks/{code}", "/v1/looks/{look}", "/v1/absence/{hash}"),
)
"""Each of these is the first request after a start of its own."""

_OPENER: Final = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Node(NodeProcess):
    def __init__(self, folder: Path) -> None:
        with ReadOnlyStore.open(folder / "store") as store, store.read() as reader:
            self.paths = every_get(ChainReader(reader), int(folder.name) // 2)
        super().__init__(folder, folder / "genesis.json", "--mine", "--mining-key", "miner")

    def ask(self, path: str, body: bytes | None = None) -> tuple[int, bytes]:
        token = (self.data_dir / "api-token").read_text().strip()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/octet-stream"}
        request = urllib.request.Request(self.api + path, body, headers if body else {})
        try:
            with _OPENER.open(request, timeout=120) as answer:
                return answer.status, answer.read()
        except urllib.error.HTTPError as error:
            return error.code, error.read()

    def json(self, path: str) -> Any:
        return json.loads(self.ask(path)[1])

    def cpu_ms(self) -> float:
        return time.clock_gettime(~self.pid << 3 | 2) * 1e3  # the id of another process's clock on Linux

    def note(self) -> bytes:
        """Return the administrator's next statement, encoded."""
        sequence = self.json(f"/v1/accounts/{ADMIN.public.hex()}")["next_sequence_with_mempool"]
        network, now_ms = bytes.fromhex(self.json("/v1/status")["network_id"]), time.time_ns() // 1_000_000
        fields: dict[str, Any] = {"kind": Kind.CANCEL, "sequence": sequence, "claimed_time_ms": now_ms}
        return sign_statement(ADMIN, network, payload=Cancel(note=""), **fields).encode()

    def new_block(self) -> None:
        height = self.json("/healthz")["height"]
        assert self.ask("/v1/statements", self.note())[0] == 202
        wait_until(lambda: self.json("/healthz")["height"] > height, seconds=60, what="a block")

    def wait_for_index(self) -> None:
        while self.ask(f"/v1/batch-ids?prefix={'0' * 12}")[0] != 200:
            pass

    def cost_ms(self, work: Callable[[Node], object]) -> float:
        self.new_block()
        before = self.cpu_ms() + _children_ms()
        work(self)
        return self.cpu_ms() + _children_ms() - before

    def ask_route(self, name: str) -> None:
        status, body = self.ask(self.paths[name])
        assert status == 200 or name in NOT_FOUND, (name, status, body[:300])

    def run(self, *words: str) -> str:
        environment = clean_environment() | {
            "FACECHAIN_API": self.api,
            "FACECHAIN_DATA_DIR": str(self.data_dir),
        }
        done = subprocess.run(
            facechain_command(*words), env=environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0 or words[0] == "doctor", done.stdout + done.stderr
        return done.stdout


def _children_ms() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (used.ru_utime + used.ru_stime) * 1e3


def compared(nodes: list[Node], work: Callable[[Node], object], tries: int = TRIES) -> list[float]:
    """Return the least cost of `work` at each node. They take turns, so that other load falls on all alike."""
    turns = [[node.cost_ms(work) for node in nodes] for _ in range(tries)]
    return [round(min(costs), 1) for costs in zip(*turns, strict=True)]


def command_costs(nodes: list[Node]) -> dict[str, list[float]]:
    """Run a round of `produce`, make it final, and then fetch and audit it."""
    with tempfile.TemporaryDirectory() as scratch:
        folders, batches = (f"{scratch}/{number}" for number in range(100)), dict[Node, str]()

        def produce(node: Node) -> None:
            batches[node] = next(folders)
            node.run(*PRODUCE, "--wait", "1", "--out", batches[node])

        def fetch(node: Node) -> None:
            node.run(
                "fetch", node.json("/v1/datasets?limit=1")["data_sets"][0]["link"], "--out", next(folders)
            )

        costs = {"produce": compared(nodes, produce, 2)}
        for node in nodes:
            node.run(
                "checkpoint", "create", str(node.json("/healthz")["height"]), "--key", "admin", "--wait", "1"
            )
        commands: dict[str, Callable[[Node], object]] = {
            "fetch": fetch,
            "audit": lambda node: node.run("audit", batches[node]),
            "list": lambda node: node.run("list"),
            "doctor": lambda node: node.run("doctor"),
        }
        return costs | {name: compared(nodes, work, 3) for name, work in commands.items()}


def first_request(folder: Path, name: str, *, is_indexed: bool = True) -> dict[str, Any]:
    """Start a node, and measure its first request. Without an index, also wait until it has built one."""
    with Node(folder) as node:
        before, started = node.cpu_ms(), time.monotonic()
        node.ask_route(name)
        found = {
            "cpu_ms": round(node.cpu_ms() - before),
            "wall_ms": round((time.monotonic() - started) * 1e3),
        }
        if not is_indexed:
            node.wait_for_index()
            found["indexing_cpu_ms"] = round(node.cpu_ms() - before)
        node.end()
    return found


async def waits_under_load(node: Node, pages: list[str]) -> dict[str, int]:
    """Return the longest wall time of the requests that must not wait, in milliseconds."""
    end, longest = time.monotonic() + LOAD_SECONDS, dict[str, int]()

    async def visit(session: aiohttp.ClientSession, path: str) -> None:
        while time.monotonic() < end:
            async with session.get(node.api + path, raise_for_status=True) as answer:
                await answer.read()

    def probe(notes: list[bytes]) -> None:
        while time.monotonic() < end:
            for path, body in (("/healthz", None), ("/v1/status", None), ("/v1/statements", notes[0])):
                started = time.monotonic()
                assert node.ask(path, body)[0] < 300
                longest[path] = max(longest.get(path, 0), round((time.monotonic() - started) * 1e3))

    async with aiohttp.ClientSession() as session:
        visits = (visit(session, pages[number % len(pages)]) for number in range(VISITORS))
        await asyncio.gather(asyncio.to_thread(probe, [node.note()]), *visits)
    return longest


def report(**figures: Any) -> None:
    print(json.dumps({"bench": "year", **figures}), flush=True)


def main(root: Path, many: int) -> None:
    few, year = root / str(FEW), root / str(many)
    for folder in (few, year):
        if not (folder / "genesis.json").exists():
            build(folder, int(folder.name))
    if not DataDir(root=year).catalogue.exists():
        report(first_without_index=first_request(year, "/", is_indexed=False))
    with Node(few) as young, Node(year) as old:
        costs = {name: compared([young, old], partial(Node.ask_route, name=name)) for name in old.paths}
        costs |= command_costs([young, old])
        report(rounds=[FEW, many], cpu_ms=costs)
        report(over_twice={name: pair for name, pair in costs.items() if pair[1] > 2 * pair[0]})
        pages = [old.paths[name] for name in ("/image/{hash}", "/datasets", "/model/{id}", "/v1/stages")]
        report(longest_wait_ms=asyncio.run(waits_under_load(old, pages)))
        young.end()
        old.end()
    report(first_request={name: first_request(year, name) for name in FIRST})


if __name__ == "__main__":
    main(Path(sys.argv[1]), int(sys.argv[2]) if len(sys.argv) > 2 else YEAR)
