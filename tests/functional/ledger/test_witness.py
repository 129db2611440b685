"""`facechain checkpoint witness` as processes beside real nodes: a quorum of two, kills and a partition."""

import asyncio
import json
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.client.base.checkpoint_status import Checkpoints
from facechain.client.base.low_level_client import NodeApi
from facechain.client.witnessing.witness import CUT_OFF
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.params import Genesis, Grant
from facechain.node.keys.keystore import Keystore
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.node.settings.network_presets import PRESETS
from support.chain import keys
from support.deadline import wait_until
from support.node_processes import WarmNodeProcess
from support.warm_start import warm_facechain

pytestmark = pytest.mark.timeout(600)

EVERY, DEPTH = 4, 2
SECONDS = 60.0
ADMINISTRATORS = dict(zip(("alice", "bob"), keys(2, start=700), strict=True))
PRODUCERS = keys(2, start=710)
TOKEN = "a" * 64


@pytest.fixture
def genesis(tmp_path: Path) -> Path:
    """A network with three blocks a second, in which both administrators are needed."""
    producers = sorted(key.public for key in PRODUCERS)
    found = Genesis(
        name="witnessed",
        params=replace(PRESETS["test"], quorum=2, spacing_ms=300, heartbeat_ms=250),
        time_ms=time.time_ns() // 1_000_000,
        administrators=tuple(sorted(key.public for key in ADMINISTRATORS.values())),
        grants=tuple(Grant(role=Role.PRODUCER, subject=public) for public in producers),
    ).signed_by(*ADMINISTRATORS.values())
    write_document(tmp_path / "genesis.json", GenesisDocument.of(found))
    return tmp_path / "genesis.json"


def make_node(genesis: Path, number: int, *options: str, mines: bool = True) -> WarmNodeProcess:
    """Return node `number`, whose tokens are known; it mines with a key of its own."""
    folder = genesis.parent / f"node-{number}"
    folder.mkdir(exist_ok=True)
    for name in ("api-token", "admin-token"):
        (folder / name).write_text(TOKEN + "\n")
        (folder / name).chmod(0o600)
    if mines:
        Keystore(folder / "keys").add("producer", PRODUCERS[number % 2], None)
        options = ("--mine", "--mining-key", "producer", *options)
    return WarmNodeProcess(folder, genesis, *options)


class WitnessProcess:
    """One administrator's witness, with a data directory that no node has."""

    def __init__(self, folder: Path, name: str, node: WarmNodeProcess) -> None:
        self.folder = folder / name
        self.name = name
        self.node = node
        if not self.folder.exists():
            Keystore(self.folder / "keys").add(name, ADMINISTRATORS[name], None)

    @contextmanager
    def running(self, *, will_be_killed: bool = False) -> Iterator[subprocess.Popen[bytes]]:
        """Run it; in the end it is told to stop, and does."""
        arguments = ("--key", self.name, "--data-dir", str(self.folder), "--api", self.node.api, "--json")
        program = facechain_command() if will_be_killed else [warm_facechain()]
        command = [
            *program,
            "checkpoint",
            "witness",
            *arguments,
            "--every",
            str(EVERY),
            "--depth",
            str(DEPTH),
        ]
        environment = clean_environment({"FACECHAIN_API_TOKEN": TOKEN})
        with (self.folder / "output.log").open("ab") as output:
            process = subprocess.Popen(command, env=environment, stdout=output, stderr=output)
        try:
            yield process
        finally:
            if process.poll() is None:
                process.send_signal(signal.SIGTERM)
                assert process.wait(120) in (0, -signal.SIGTERM)  # the latter while it starts

    def reports(self) -> list[dict[str, Any]]:
        return [json.loads(line) for line in (self.folder / "output.log").read_text().splitlines()]

    def votes(self) -> list[dict[str, Any]]:
        """Return what it wrote down before it signed."""
        return [
            json.loads(line)
            for path in (self.folder / "votes").glob("*.jsonl")
            for line in path.read_text().splitlines()
        ]


def board(node: WarmNodeProcess) -> Checkpoints:
    async def ask() -> Checkpoints:
        async with NodeApi(node.api) as client:
            return await client.checkpoints()

    return asyncio.run(ask())


def until_final(node: WarmNodeProcess, above: int = 0) -> Checkpoints:
    """Wait for a checkpoint in force above a height."""

    def found() -> Checkpoints | None:
        seen = board(node)
        return seen if seen.final_height > above else None

    return wait_until(found, seconds=SECONDS, what=f"a checkpoint above {above}")


def test_two_witnesses_meet_and_neither_signs_twice(genesis: Path) -> None:
    with ExitStack() as stack:
        first = stack.enter_context(make_node(genesis, 1))
        second = stack.enter_context(make_node(genesis, 2, "--peers", first.peer, mines=False))
        alice, bob = (
            WitnessProcess(genesis.parent, name, node) for name, node in (("alice", first), ("bob", second))
        )
        stack.enter_context(alice.running())
        with bob.running(will_be_killed=True) as process:
            reached = until_final(first)
            assert reached.final_height % EVERY == 0
            process.kill()
            process.wait()
        # A second one with the same key, killed too: what was written down before is said again, not anew.
        with bob.running(will_be_killed=True) as process:
            reached = until_final(second, reached.final_height)
            process.kill()
            process.wait()
        with bob.running():
            reached = until_final(first, reached.final_height)
        assert reached.final_height % EVERY == 0
        for witness in (alice, bob):
            votes = witness.votes()
            assert len({vote["height"] for vote in votes}) == len(votes) >= 3
            assert all(bytes.fromhex(vote["hash"]) == first.block_hash(vote["height"]) for vote in votes)
        assert first.status().content["equivocations"]["keys"] == 0


def test_a_witness_waits_for_its_node_to_come_back(genesis: Path) -> None:
    with make_node(genesis, 1) as first:
        alice, bob = (WitnessProcess(genesis.parent, name, first) for name in ADMINISTRATORS)
        with make_node(genesis, 2, "--peers", first.peer, mines=False) as second:
            bob.node, place = second, second.addresses["api"]
            with alice.running(), bob.running():
                reached = until_final(first)
                second.end()
                wait_until(
                    lambda: "could not reach the node" in bob.reports()[-1]["text"],
                    seconds=SECONDS,
                    what="bob's witness says that it waits",
                )
                with make_node(genesis, 2, "--peers", first.peer, "--api", place, mines=False):
                    until_final(first, reached.final_height)


def test_without_peers_witnesses_vote_only_beside_the_node_that_mines(genesis):
    """The genesis has a second producer, which stays in reserve."""
    with make_node(genesis, 1) as node:
        alice, bob = (WitnessProcess(genesis.parent, name, node) for name in ADMINISTRATORS)
        with alice.running(), bob.running():
            until_final(node)
        assert node.status().content["peers"] == 0
    with make_node(genesis, 1, mines=False) as alice.node, alice.running():
        wait_until(lambda: alice.reports()[-1]["text"] == CUT_OFF, seconds=SECONDS, what="the witness waits")


def keep_apart(nodes: list[WarmNodeProcess], others: list[WarmNodeProcess], *, method: str) -> None:
    """Let every one of `nodes` ban all `others`, or end the bans."""

    async def tell(node: WarmNodeProcess, key: str) -> None:
        async with NodeApi(node.api, token=TOKEN) as client:
            ban = {"content": {"peer": key}} if method == "POST" else {"query": {"peer": key}}
            await client.call(method, "/v1/bans", **ban)

    for node in nodes:
        for other in others:
            asyncio.run(tell(node, other.status().content["node_key"]))


def test_after_a_partition_the_witnesses_of_both_halves_meet_again(genesis: Path) -> None:
    with ExitStack() as stack:
        nodes: list[WarmNodeProcess] = []
        for number in range(1, 5):
            peers = ("--peers", ",".join(node.peer for node in nodes)) if nodes else ()
            nodes.append(stack.enter_context(make_node(genesis, number, *peers, mines=number <= 2)))
        left, right = nodes[::2], nodes[1::2]
        alice, bob = (
            WitnessProcess(genesis.parent, "alice", left[1]),
            WitnessProcess(genesis.parent, "bob", right[1]),
        )
        stack.enter_context(alice.running())
        stack.enter_context(bob.running())
        until_final(nodes[0])
        for some, others in ((left, right), (right, left)):
            keep_apart(some, others, method="POST")

        def have_split() -> bool:
            apart = {vote["height"]: vote["hash"] for vote in alice.votes()}
            return any(apart.get(vote["height"], vote["hash"]) != vote["hash"] for vote in bob.votes())

        wait_until(have_split, seconds=SECONDS, what="a vote on each side")
        common = max(board(node).final_height for node in nodes)
        for some, others in ((left, right), (right, left)):
            keep_apart(some, others, method="DELETE")
        reached = until_final(nodes[0], common).final_height
        for node in nodes:
            until_final(node, reached - 1)
        hashes = {node.block_hash(reached) for node in nodes}
        assert len(hashes) == 1
        for witness in (alice, bob):
            votes = witness.votes()
            assert len({vote["height"] for vote in votes}) == len({(v["height"], v["hash"]) for v in votes})
            # The same is said again only where another statement of the key took the first one's number.
            assert len({(vote["height"], vote["sequence"]) for vote in votes}) == len(votes)
