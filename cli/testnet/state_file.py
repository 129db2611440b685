"""Reads and writes testnet.json, through which later commands find a test network's nodes and files.

`testnet down` deletes paths on the basis of this file, so its content is checked strictly when it is read.
"""

import json
import shlex
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from types import MappingProxyType, NoneType
from typing import Any, Final, Self

from facechain.cli.errors import NotFoundError, UsageError
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.steps import Command, Step
from facechain.node.settings.value_types import Endpoint
from facechain.system.data_dir import DataDir
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.locks import FOLDER_FLAGS, acquire
from facechain.system.processes import ProcessId

FORMAT: Final = "facechain-testnet-3"
RECORD_FILE: Final = "testnet.json"
GENESIS_FILE: Final = "genesis.json"
WALLET_FOLDER: Final = "wallet"
NODE_PREFIX: Final = "node-"
OUTPUT_FILE: Final = "output.log"
WITNESS_FILE: Final = "witness.log"
MAX_RECORD_BYTES: Final = 1 << 20
_TYPES: Final = MappingProxyType(
    {
        "name": (str,),
        "mines": (bool,),
        **dict.fromkeys(("peer", "api"), (str, NoneType)),
    }
)
"""Maps each simple field of a node's entry in testnet.json to the Python types that its value may have."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NodeRecord:
    """The saved name, process and addresses of one node of a test network."""

    name: str
    mines: bool
    process: ProcessId | None = None
    """The node's process. None before the first start and after a stop."""
    peer: str | None = None
    """The HOST:PORT on which the node accepts peers. None before the first start, and reused on a restart."""
    api: str | None = None
    """The HOST:PORT on which the HTTP API listens. The host may be 0.0.0.0."""
    dials: tuple[str, ...] = ()
    """The names of the nodes to which this node opens connections."""

    @property
    def url(self) -> str | None:
        """The URL of the node's HTTP API and explorer, or None if the node has never been started."""
        return None if self.api is None else f"http://{Endpoint.parse(self.api).from_this_machine()}"

    def to_json(self) -> dict[str, Any]:
        """Return this node's entry in testnet.json."""
        process = self.process
        return {
            "name": self.name,
            "mines": self.mines,
            "pid": None if process is None else process.pid,
            "started_ticks": None if process is None else process.started_ticks,
            "peer": self.peer,
            "api": self.api,
            "dials": list(self.dials),
        }

    @classmethod
    def of(cls, entry: Mapping[str, Any]) -> Self:
        """Parse a node's entry in testnet.json. Raises KeyError, TypeError or ValueError if it is malformed."""
        for name, kinds in _TYPES.items():
            if type(entry[name]) not in kinds:
                raise TypeError(f"{name} is not a {kinds[0].__name__}")
        if entry["api"] is not None:
            Endpoint.parse(entry["api"])
        return cls(
            name=entry["name"],
            mines=entry["mines"],
            process=_process(entry["pid"], entry["started_ticks"]),
            peer=entry["peer"],
            api=entry["api"],
            dials=_names(entry["dials"]),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class NetworkRecord:
    """The saved state of a test network, as stored in testnet.json: its id, its nodes, and how it is split, if at all."""

    root: Path
    network_id: bytes
    nodes: Mapping[str, NodeRecord]
    groups: tuple[tuple[str, ...], ...] = ()
    """The groups into which the test network is split, as node names. The groups cannot reach each other.

    Empty if the network is not split.
    """
    lan: int | None = None
    """The number of the simulated LAN when the nodes run in network namespaces, or None on loopback."""
    owner: ProcessId | None = None
    """The running `testnet up` command, which stops the test network when it exits.

    None if the network was started with `--keep`, which leaves it running in the background.
    """
    witness: ProcessId | None = None
    """The process that signs votes to make blocks final, with the administrator's key. None if none was started."""
    producer: ProcessId | None = None
    """The process that keeps registering faces. None if none was started."""

    def api_token(self, name: str) -> str | None:
        """Return a node's API token, which it may demand for reads too. None if its file is gone."""
        with suppress(OSError):
            return self.data_dir(name).api_token_file.read_text(encoding="utf-8").strip()
        return None

    def beyond(self, name: str) -> tuple[str, ...]:
        """Return the names of the nodes that the node `name` cannot reach while the test network is split into groups."""
        return tuple(other for group in self.groups if name not in group for other in group)

    @property
    def wallet(self) -> DataDir:
        """The user's data directory for this network, with keys, genesis file and API token."""
        return DataDir(root=self.root / WALLET_FOLDER)

    @property
    def export_line(self) -> str:
        """The shell command that points a terminal's commands at the first node and at the wallet."""
        url = next(iter(self.nodes.values())).url
        return f"export FACECHAIN_API={url} FACECHAIN_DATA_DIR={shlex.quote(str(self.wallet.root))}"

    @property
    def genesis_file(self) -> Path:
        return self.root / GENESIS_FILE

    def data_dir(self, name: str) -> DataDir:
        return DataDir(root=self.root / name)

    def output_file(self, name: str) -> Path:
        """Return the path of the file that collects a node's stdout and stderr across restarts."""
        return self.root / name / OUTPUT_FILE

    @property
    def signing_token_file(self) -> Path:
        """The file with the API token that lets a client have images marked as AI-generated and registered.

        Every node of the test network accepts the token, and signs the registrations with the network's
        submitter key.
        """
        return self.wallet.root / "signing-token"

    @property
    def witness_file(self) -> Path:
        """The file that collects the output of the process that signs checkpoints."""
        return self.wallet.root / WITNESS_FILE

    @property
    def producer_dir(self) -> DataDir:
        """The data directory of the process that keeps registering faces. It exists only if the network has one."""
        return DataDir(root=self.wallet.root / "faces")

    @property
    def producer_file(self) -> Path:
        """The file that collects that process's output."""
        return self.producer_dir.root / OUTPUT_FILE

    def made(self) -> Iterator[Path]:
        """Yield the files and folders that were created for this test network.

        testnet.json comes last, so that it is deleted last.
        """
        yield from (self.root / name for name in self.nodes)
        yield self.root / WALLET_FOLDER
        yield self.root / GENESIS_FILE
        yield self.root / RECORD_FILE

    def changed(self, name: str, **fields: Any) -> Self:
        """Return a copy in which the node `name` has the given field values. Raises KeyError for an unknown node."""
        return replace(self, nodes={**self.nodes, name: replace(self.nodes[name], **fields)})

    def save(self, *, first: bool = False) -> None:
        """Write testnet.json atomically. With `first`, raise FileExistsError if it already exists."""
        content = {
            "format": FORMAT,
            "network_id": self.network_id.hex(),
            "nodes": [node.to_json() for node in self.nodes.values()],
            "groups": [list(group) for group in self.groups],
            "lan": self.lan,
            "owner": None if self.owner is None else asdict(self.owner),
            "witness": None if self.witness is None else asdict(self.witness),
            "producer": None if self.producer is None else asdict(self.producer),
        }
        text = json.dumps(content, indent=2) + "\n"
        write_file(self.root / RECORD_FILE, text.encode(), durability=Durability.NONE, replace=not first)

    @classmethod
    def load(cls, root: Path) -> Self:
        """Read testnet.json in `root`. Raises NotFoundError if it is missing, and UsageError if it is malformed."""
        path = root / RECORD_FILE
        try:
            with path.open("rb") as file:
                content = parse_json(file.read(MAX_RECORD_BYTES))
        except FileNotFoundError, NotADirectoryError:
            raise _no_network(root) from None
        except ValueError, RecursionError:
            raise _invalid_record(path, "it is not JSON") from None
        try:
            if content["format"] != FORMAT:
                raise _invalid_record(path, f"its format is {content['format']!r:.80}")
            nodes = [NodeRecord.of(entry) for entry in content["nodes"]]
            network_id = bytes.fromhex(content["network_id"])
            groups = tuple(_names(group) for group in content["groups"])
            lan = _number(content["lan"])
            owner, witness, producer = (
                None
                if (entry := content.get(name)) is None
                else _process(entry["pid"], entry["started_ticks"])
                for name in ("owner", "witness", "producer")
            )
        except KeyError, TypeError, ValueError:
            raise _invalid_record(path, "fields are missing or invalid") from None
        if any(not node.name.startswith(NODE_PREFIX) or "/" in node.name for node in nodes):
            raise _invalid_record(path, "a node has an invalid name")
        return cls(
            root=root,
            network_id=network_id,
            nodes={node.name: node for node in nodes},
            groups=groups,
            lan=lan,
            owner=owner,
            witness=witness,
            producer=producer,
        )


class FolderLock:
    """A re-entrant lock on a test network's folder, so that only one process at a time changes the network."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._depth = 0

    @contextmanager
    def held(self) -> Iterator[None]:
        """Lock the test network's folder for a `with` block, waiting while another process has locked it.

        Raises NotFoundError if the folder does not exist.
        """
        if self._depth:
            yield
            return
        try:
            held = acquire(self._root, FOLDER_FLAGS, wait=True)
        except FileNotFoundError, NotADirectoryError:
            raise _no_network(self._root) from None
        try:
            self._depth += 1
            yield
        finally:
            self._depth = 0
            held.close()


def node_names(count: int) -> tuple[str, ...]:
    """Return the names node-1, node-2, … for `count` nodes."""
    return tuple(f"{NODE_PREFIX}{number}" for number in range(1, count + 1))


def _names(value: object) -> tuple[str, ...]:
    if not isinstance(value, list) or not all(isinstance(name, str) for name in value):
        raise TypeError("node names must be a list of strings")
    return tuple(value)


def _number(value: object) -> int | None:
    if value is not None and (type(value) is not int or value < 0):
        raise TypeError(f"{value!r} is not a non-negative integer")
    return value


def _process(pid: object, started_ticks: object) -> ProcessId | None:
    numbers = _number(pid), _number(started_ticks)
    if numbers[0] is None or numbers[1] is None:
        if numbers != (None, None):
            raise TypeError("a process needs both pid and started_ticks")
        return None
    return ProcessId(pid=numbers[0], started_ticks=numbers[1])


def _no_network(root: Path) -> NotFoundError:
    return NotFoundError(
        f"no test network in {root}",
        advice=Step("start one with ", Command("facechain testnet up"), ", or specify its folder with --dir"),
    )


def _invalid_record(path: Path, problem: str) -> UsageError:
    return UsageError(
        f"{path} is not a valid {FORMAT} file: {problem}",
        advice="stop the network's nodes by hand and remove the folder",
    )
