"""Starts, polls, partitions and stops the node processes of a test network.

The `testnet` commands, the demo and the tests all control networks through `TrialNetwork`. It saves every
change in testnet.json, so that several commands can work on the same network.
"""

import asyncio
import os
import shutil
import signal
import subprocess
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from facechain.cli.errors import CheckFailedError, CommandError, NotFoundError, RefusedError
from facechain.consensus.base.bounded_json import parse_json
from facechain.system.processes import ProcessId, wait_for_end
from facechain.system.signals import posix_signal, uninterrupted

from .create import ADMINISTRATOR, PRODUCER, create_testnet
from .face_producer import has_finished, producer_arguments
from .fork_detection import Agreement
from .node_status import NodeSnapshot
from .placement_and_partitions import LOOPBACK, environment_of
from .process import facechain_command, has_exited, send, spawn
from .state_file import FolderLock, NetworkRecord, NodeRecord
from .users_files import move_out_users_files

START_SECONDS: Final = 60.0
"""How long a starting node may take to open its ports."""
CONNECT_SECONDS: Final = 60.0
"""How long the nodes may take to connect and agree on a block."""
STOP_SECONDS: Final = 15.0
"""How long a node may take to exit after SIGTERM before it is killed."""
KILL_SECONDS: Final = 5.0
POLL_SECONDS: Final = 0.05
POLL_SECONDS_MAX: Final = 0.25
"""The longest pause between status polls. Pauses grow while waiting, because each poll costs the nodes CPU time."""
STATUS_SECONDS: Final = 5.0
"""How long to wait for a test node's status. A slower node is shown as not answering."""
LOG_LINES: Final = 4
LOG_TAIL_BYTES: Final = 2**18
ANY_PORT: Final = f"{LOOPBACK}:0"
FACE_PRODUCER: Final = "producer"
WITNESS: Final = "witness"
WITNESS_PACE: Final = ("--every", "4", "--depth", "2")
"""Options that make `facechain checkpoint witness` sign blocks often, so that they are final within seconds."""


Until = Callable[[tuple[NodeSnapshot, ...]], bool | Awaitable[bool]]


class TrialNetwork:
    """Starts, stops and queries the node processes of a local test network.

    `TrialNetwork.found()` creates a new network, and `TrialNetwork.open()` loads an existing one. Neither
    starts any node.
    """

    def __init__(self, record: NetworkRecord) -> None:
        self.record = record
        self._site = environment_of(record)
        self._lock = FolderLock(record.root)
        self._children: dict[str, subprocess.Popen[bytes]] = {}

    @classmethod
    def found(
        cls, root: Path, *, count: int, mines: bool, namespaces: bool = False, **shape: Any
    ) -> TrialNetwork:
        """Create the files of a new test network with `count` nodes in `root`, a new or empty folder.

        Further keyword arguments go to `create_testnet`. With `namespaces`, each node gets its own Linux
        network namespace; RefusedError is raised if this machine does not allow that.
        """
        if not namespaces:
            return cls(create_testnet(root.absolute(), count=count, mines=mines, **shape))
        from .namespaces import create_hosts
        from .simulated_hosts import require

        require()
        network = cls(create_testnet(root.absolute(), count=count, mines=mines, **shape))
        try:
            with create_hosts(network.record) as record:
                record.save()
        except BaseException:
            with uninterrupted():
                network.remove()
            raise
        return cls(record)

    @classmethod
    def open(cls, root: Path) -> TrialNetwork:
        """Load the test network in `root`. Raises NotFoundError if there is none."""
        return cls(NetworkRecord.load(root.absolute()))

    @property
    def nodes(self) -> tuple[NodeRecord, ...]:
        """The records of all nodes, starting with node-1."""
        return tuple(self.record.nodes.values())

    def node(self, name: str) -> NodeRecord:
        """Return the record of the node `name`. Raises KeyError if there is none."""
        return self.record.nodes[name]

    def start_all(self) -> None:
        """Start all nodes and wait until their ports are open. Nodes that dial no others start first.

        If any node mines, a process that signs checkpoints (the witness) is started too. So is the producer of faces,
        if the network was created with one.

        Raises:
            RefusedError: a node exited while starting. The message quotes the end of its log.
            CheckFailedError: a node took too long to start.
        """
        self.start([node.name for node in self.nodes if not node.dials])
        self.start([node.name for node in self.nodes if node.dials])
        self._start_clients()

    def missing_clients(self) -> dict[str, Path]:
        """Return the log files, by name, of the witness and the producer if they should be running but are not."""
        for child in self._children.values():
            has_exited(child)  # reaps it, so that it no longer counts as running
        record, missing = self.record, {}
        if any(node.mines for node in self.nodes) and not _runs_in(record.witness, record.wallet.root):
            missing[WITNESS] = record.witness_file
        folder = record.producer_dir.root
        if folder.exists() and not _runs_in(record.producer, folder) and not has_finished(record):
            missing[FACE_PRODUCER] = record.producer_file
        return missing

    def _start_clients(self) -> tuple[str, ...]:
        """Start the missing witness and producer, if the first node is there for them. Return their names."""
        with self._lock.held():  # so that two commands cannot both start one
            self.reload()
            missing = self.missing_clients() if self.runs(self.nodes[0].name) else {}
            if WITNESS in missing:
                self._start_witness()
            if FACE_PRODUCER in missing:
                arguments = producer_arguments(self.record, str(self.nodes[0].url))
                self._start_client(FACE_PRODUCER, arguments, self.record.producer_file)
        return tuple(missing)

    def check_hosts(self) -> None:
        """Raise CheckFailedError if the network had namespaces, and they are gone or now belong to another network."""
        self._site.check()

    def _start_witness(self) -> None:
        """Start a process that regularly declares a recent block final, by signing it with the administrator's key.

        Auditors can then verify proofs against such a signed block (a checkpoint).
        """
        wallet, node = self.record.wallet.root, self.nodes[0]
        arguments = ["--key", ADMINISTRATOR, "--data-dir", str(wallet), "--api", str(node.url), *WITNESS_PACE]
        self._start_client(WITNESS, ["checkpoint", "witness", *arguments], self.record.witness_file)

    def _start_client(self, name: str, arguments: Sequence[str], output: Path) -> None:
        """Start a command that runs beside the nodes, and save its process in the field `name` of testnet.json."""
        with uninterrupted():
            child = self._children[name] = spawn(facechain_command(*arguments), output=output)
            self._update(**{name: ProcessId.of(child.pid)})

    def start(self, names: Sequence[str]) -> None:
        """Start the named nodes in parallel, and wait until their ports are open.

        If the network is currently split into groups, the started nodes are cut off from the other groups.
        """
        self.check_hosts()
        for name in names:
            if self.node(name).peer is None:
                peer, api = self._site.places(name)
                self._change(name, peer=peer, api=self.node(name).api or api)
        for name in names:
            self._spawn(name)
        deadline = time.monotonic() + START_SECONDS
        for name in names:
            self._await_ports(name, deadline)
        self._site.divide(self.record, names)

    def _spawn(self, name: str) -> None:
        node, layout = self.node(name), self.record.data_dir(name)
        peers = [peer for dialed in node.dials if (peer := self.node(dialed).peer) is not None]
        arguments = ["--data-dir", str(layout.root), "--genesis", str(self.record.genesis_file)]
        arguments += ["--listen", node.peer or ANY_PORT, "--api", node.api or ANY_PORT]
        if peers:
            arguments += ["--peers", ",".join(peers)]
        if node.mines:
            arguments += ["--mine", "--mining-key", PRODUCER]
        with uninterrupted():
            command = self._site.command(name, facechain_command("node", "start", *arguments))
            child = spawn(command, output=self.record.output_file(name))
            self._children[name] = child
            self._change(name, process=ProcessId.of(child.pid))

    def _await_ports(self, name: str, deadline: float) -> None:
        """Wait until the starting node `name` listens on its ports, and save its addresses in testnet.json.

        The node announces them by writing node.json in its data directory.
        """
        child, run_file = self._children[name], self.record.data_dir(name).root / "node.json"
        while True:
            addresses = _run_file(run_file)
            if addresses.get("pid") == child.pid:
                break
            if has_exited(child):
                raise RefusedError(
                    f"{name} failed to start, with exit code {child.returncode}: " + self.last_words(name)
                )
            if time.monotonic() > deadline:
                raise CheckFailedError(
                    f"{name} did not open its ports within {START_SECONDS:g} s: {self.last_words(name)}"
                )
            time.sleep(POLL_SECONDS)
        self._change(name, peer=str(addresses["peer"]), api=str(addresses["api"]))

    def last_words(self, name: str) -> str:
        """Return the last lines of a node's output, which end with its error, joined into one line."""
        return " | ".join(line.strip() for line in self.last_lines(name, LOG_LINES)) or "it printed nothing"

    def last_lines(self, name: str, count: int) -> list[str]:
        """Return up to `count` last lines of a node's output, which has its log and any error at its start."""
        try:
            with self.record.output_file(name).open("rb") as file:
                file.seek(max(file.seek(0, os.SEEK_END) - LOG_TAIL_BYTES, 0))
                content = file.read()
        except OSError:
            return []
        return [line for line in content.decode("utf-8", "replace").splitlines() if line.strip()][-count:]

    def _change(self, name: str, **fields: Any) -> None:
        """Update fields of one node in testnet.json, preserving changes that other commands have made."""
        with self._lock.held():
            self.reload()
            self.record = self.record.changed(name, **fields)
            self.record.save()

    def reload(self) -> None:
        """Read the network's description, testnet.json, again, because another command may have changed it.

        Raises NotFoundError if the network was deleted or replaced by another one.
        """
        with self._lock.held():
            record = NetworkRecord.load(self.record.root)
        if record.network_id != self.record.network_id:
            raise NotFoundError(f"the test network was replaced by another one in {self.record.root}")
        self.record = record

    def keep(self) -> None:
        """Let the network keep running after the process that created it has exited."""
        self._update(owner=None)

    def _update(self, **fields: Any) -> None:
        """Update fields of the network in testnet.json, preserving changes that other commands have made."""
        with self._lock.held():
            self.reload()
            self.record = replace(self.record, **fields)
            self.record.save()

    def partition(self, groups: Sequence[Sequence[str]]) -> None:
        """Cut all connections between nodes of different groups. `groups` must include every node."""
        self._set_groups(tuple(map(tuple, groups)))

    def heal(self) -> None:
        """End the partition, so that all nodes can connect again."""
        self._set_groups(())

    def _set_groups(self, groups: tuple[tuple[str, ...], ...]) -> None:
        self.check_hosts()
        self._update(groups=groups)
        self._site.divide(self.record, [node.name for node in self.nodes if self.runs(node.name)])

    def runs(self, name: str) -> bool:
        """Return whether the node's process is running."""
        child, process = self._children.get(name), self.node(name).process
        if child is not None:
            has_exited(child)  # reaps it, so that it no longer counts as running
        return _runs_in(process, self.record.data_dir(name).root)

    def poll_nodes(self) -> tuple[NodeSnapshot, ...]:
        """Poll all nodes for their status concurrently. Raises NotFoundError if the network was taken down."""
        self.reload()
        return asyncio.run(self._poll())

    async def _poll(self) -> tuple[NodeSnapshot, ...]:
        return tuple(await asyncio.gather(*(self._poll_node(node) for node in self.nodes)))

    async def _poll_node(self, node: NodeRecord) -> NodeSnapshot:
        view = NodeSnapshot(
            node=node,
            is_running=self.runs(node.name),
            status=None,
            was_killed=node.process is None and node.peer is not None,  # a crash leaves the process recorded
            token=self.record.api_token(node.name),
        )
        if view.is_running and node.url is not None:
            with suppress(CommandError):
                async with view.client(STATUS_SECONDS) as client:
                    return replace(view, status=await client.status())
        return view

    def wait(self, until: Until, *, seconds: float, what: str) -> tuple[NodeSnapshot, ...]:
        """Poll the nodes until `until` returns true for their statuses, and return those statuses.

        Raises CheckFailedError after `seconds`. `what` describes the awaited condition in the error message.
        """
        return asyncio.run(self._wait(until, seconds=seconds, what=what))

    async def _wait(self, until: Until, *, seconds: float, what: str) -> tuple[NodeSnapshot, ...]:
        began = time.monotonic()
        while True:
            views = await self._poll()
            answer = until(views)
            if answer if isinstance(answer, bool) else await answer:
                return views
            waited = time.monotonic() - began
            if waited > seconds:
                states = ", ".join(f"{view.node.name} {_describe_node(view)}" for view in views)
                raise CheckFailedError(
                    f"test network: timed out after {seconds:g} s waiting for {what}: {states}"
                )
            await asyncio.sleep(min(POLL_SECONDS_MAX, max(POLL_SECONDS, waited / 10)))

    def wait_connected(self) -> tuple[NodeSnapshot, ...]:
        """Wait until the test network is connected: every node has a peer, and all nodes have one common recent block.

        That block is the best tip of any node when the wait begins.
        """
        agreement, is_single_node = Agreement(), len(self.nodes) == 1

        async def are_connected(views: Sequence[NodeSnapshot]) -> bool:
            return (is_single_node or all(view.peers for view in views)) and await agreement.reached(views)

        return self.wait(
            are_connected, seconds=CONNECT_SECONDS, what="the nodes to connect and agree on a block"
        )

    def wait_agreed(self, *, seconds: float) -> tuple[NodeSnapshot, ...]:
        """Wait until all running nodes have one common recent block: the best tip of any node when the wait begins."""
        agreement = Agreement()

        async def agree(views: Sequence[NodeSnapshot]) -> bool:
            return await agreement.reached([view for view in views if view.is_running])

        return self.wait(agree, seconds=seconds, what="the running nodes to agree on a block")

    def kill(self, name: str) -> None:
        """Kill a node with SIGKILL, to simulate a crash. Its addresses stay recorded for a restart."""
        self._end([name], posix_signal("SIGKILL"), KILL_SECONDS)

    def restart(self, names: Sequence[str]) -> tuple[str, ...]:
        """Shut the named nodes down if they are running, and start them again at the same addresses.

        The witness and the producer are started too, if they are missing. Return the names of all that was started.
        """
        self.check_hosts()
        names = tuple(dict.fromkeys(names))
        for name in names:
            self.thaw(name)
        left = self._end(names, signal.SIGTERM, STOP_SECONDS)
        self._end(left, posix_signal("SIGKILL"), KILL_SECONDS)
        self.start(names)
        return (*names, *self._start_clients())

    def freeze(self, name: str) -> None:
        """Suspend a node with SIGSTOP. Its connections stay open, but it does not respond."""
        self._signal(name, posix_signal("SIGSTOP"))

    def thaw(self, name: str) -> None:
        """Resume a suspended node with SIGCONT.

        The network may have been split or rejoined meanwhile, so the node is also told which peers are cut
        off.
        """
        self._signal(name, posix_signal("SIGCONT"))
        if self.runs(name):
            self._site.divide(self.record, [name])

    def _signal(self, name: str, number: signal.Signals) -> None:
        self.reload()
        process = self.node(name).process
        if process is not None:
            send(process, number, argument=str(self.record.data_dir(name).root))

    def stop(self) -> tuple[str, ...]:
        """Stop all nodes with SIGTERM, then with SIGKILL after `STOP_SECONDS`. Return the names of the killed ones."""
        self.reload()
        self._end_client(FACE_PRODUCER, self.record.producer, self.record.producer_dir.root)
        self._end_client(WITNESS, self.record.witness, self.record.wallet.root)
        names = [node.name for node in self.nodes]
        killed = self._end(names, signal.SIGTERM, STOP_SECONDS)
        left = self._end(killed, posix_signal("SIGKILL"), KILL_SECONDS)
        if left:
            raise CheckFailedError(f"test network: could not stop {', '.join(left)}")
        return killed

    def _end_client(self, name: str, process: ProcessId | None, data_dir: Path) -> None:
        """Kill the witness or the producer. Both are crash-safe, so they need no orderly shutdown."""
        child = self._children.pop(name, None)
        if process is None:
            return
        send(process, posix_signal("SIGKILL"), argument=str(data_dir))
        wait_for_end([process], seconds=KILL_SECONDS)
        if child is not None:
            child.wait()
        self._update(**{name: None})

    def _end(self, names: Sequence[str], number: signal.Signals, seconds: float) -> tuple[str, ...]:
        """Send a signal to the named nodes, wait up to `seconds`, and return the names of those still running."""
        self.reload()
        processes = {name: process for name in names if (process := self.node(name).process) is not None}
        for name, process in processes.items():
            send(process, number, argument=str(self.record.data_dir(name).root))
        left = wait_for_end(processes.values(), seconds=seconds)
        for name, process in processes.items():
            if process not in left:
                self._reap(name)
        return tuple(name for name, process in processes.items() if process in left)

    def _reap(self, name: str) -> None:
        child = self._children.pop(name, None)
        if child is not None:
            child.wait()
        self._change(name, process=None)

    def take_down(self) -> tuple[tuple[str, ...], Path | None, bool] | None:
        """Stop all nodes and delete their files.

        Return the names of the nodes that needed SIGKILL, the folder to which the user's own keys, seeds and
        certificates were moved, if any, and whether the network's folder was deleted.

        Return None if another process has already taken the network down. Concurrent calls wait for each
        other.
        """
        try:
            with self._lock.held():
                self.reload()
                return self.stop(), move_out_users_files(self.record), self.remove()
        except NotFoundError:
            for child in self._children.values():  # started after the network was taken down
                child.kill()
                child.wait()
            return None

    def remove(self) -> bool:
        """Delete the network's files, and its folder if that is then empty. Return whether the folder was deleted."""
        self._site.remove()
        for path in self.record.made():
            if path.is_dir() and not path.is_symlink():
                shutil.rmtree(path)
            else:
                path.unlink(missing_ok=True)
        try:
            self.record.root.rmdir()
        except OSError:
            return False
        return True


def have_one_tip(views: Sequence[NodeSnapshot]) -> bool:
    """Return whether all nodes answered and have the same tip."""
    return None not in (tips := {view.tip for view in views}) and len(tips) == 1


def _runs_in(process: ProcessId | None, data_dir: Path) -> bool:
    return process is not None and process.runs(str(data_dir))


def _describe_node(view: NodeSnapshot) -> str:
    if view.status is None:
        return "silent" if view.is_running else "ended"
    return f"at {view.status.height} {view.status.tip.hex()[:12]} with {view.peers} peers"


def _run_file(path: Path) -> dict[str, Any]:
    """Parse node.json, in which a running node announces its addresses. Return {} if it is missing or invalid."""
    try:
        content = parse_json(path.read_bytes())
    except FileNotFoundError, ValueError, RecursionError:
        return {}
    return content if isinstance(content, dict) else {}
