"""Creates a test network's keys, genesis file and data directories.

The keys have no passphrase, because they are worthless outside the test network. They are in folders of mode
0700.

`testnet up --topology` chooses which nodes connect to which. The node with the higher number opens each connection,
so that two nodes never dial each other at the same time.
"""

import os
import random
import shlex
import time
from collections.abc import Iterator, Mapping
from enum import StrEnum
from itertools import combinations
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.cli.errors import RefusedError
from facechain.consensus.base.steps import Command, Step
from facechain.node.base.trial_advice import TRIAL_KEY, TRIAL_NETWORK
from facechain.system.processes import ProcessId

from .face_producer import FACES_KEY
from .state_file import RECORD_FILE, NetworkRecord, NodeRecord, node_names

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey
    from facechain.consensus.params import Genesis
    from facechain.node.settings.genesis_file import GenesisDocument

NETWORK_NAME: Final = TRIAL_NETWORK
PRESET: Final = "test"
ADMINISTRATOR: Final = "admin"
PRODUCER: Final = TRIAL_KEY
SUBMITTER: Final = "submitter"
WALLET_KEYS: Final = (ADMINISTRATOR, PRODUCER, SUBMITTER)
SIGNING_TOKEN: Final = "testnet"  # noqa: S105 - the name of a token
CERTIFICATE_NAME: Final = "facechain test network"
CERTIFICATE_DAYS: Final = 365
UNSET: Final = "unset FACECHAIN_API FACECHAIN_DATA_DIR"

OWN_LINKS_ONLY: Final = "max_outbound = 0\n"
"""The contents of config.toml for a node that must connect only to its configured peers, and seek no others."""
DEFAULT_DEGREE: Final = 3


class Topology(StrEnum):
    """The pattern of connections between the nodes of a test network."""

    GOSSIP = "gossip"
    """Every node connects to the first node, and discovers the others through it."""
    MESH = "mesh"
    """Every node connects to every other node."""
    RING = "ring"
    """Every node connects to its two neighbours in a circle."""
    RANDOM = "random"
    """The nodes form a random connected graph."""

    @property
    def is_fixed(self) -> bool:
        """Whether nodes use only their configured connections, instead of discovering more peers."""
        return self is not Topology.GOSSIP


Link = tuple[int, int]
"""A connection, as the zero-based indexes of two nodes with the smaller one first."""


def links(topology: Topology, nodes: int, *, degree: int = DEFAULT_DEGREE, seed: int = 0) -> frozenset[Link]:
    """Return the connections of a network of `nodes` nodes.

    The random topology starts with a random spanning tree, so that all nodes are connected. It then adds
    random connections until the average per node is `degree`, or the graph is complete. `seed` makes it
    repeatable.
    """
    if topology is Topology.MESH:
        return frozenset(combinations(range(nodes), 2))
    if topology is Topology.RING:
        return frozenset(_ring(nodes))
    if topology is Topology.RANDOM:
        return _random(nodes, degree, random.Random(seed))  # noqa: S311 - no secret
    return frozenset((0, number) for number in range(1, nodes))


def _ring(nodes: int) -> Iterator[Link]:
    yield from ((number - 1, number) for number in range(1, nodes))
    if nodes > 2:  # with two nodes, this would repeat their only link
        yield 0, nodes - 1


def _random(nodes: int, degree: int, source: random.Random) -> frozenset[Link]:
    order = source.sample(range(nodes), nodes)
    chosen = {_link(order[place], source.choice(order[:place])) for place in range(1, nodes)}
    others = sorted(set(combinations(range(nodes), 2)) - chosen)
    wanted = min(max(degree * nodes // 2 - len(chosen), 0), len(others))
    return frozenset(chosen.union(source.sample(others, wanted)))


def _link(first: int, second: int) -> Link:
    return min(first, second), max(first, second)


def create_testnet(
    root: Path,
    *,
    count: int,
    mines: bool,
    miners: int = 1,
    topology: Topology = Topology.GOSSIP,
    degree: int = DEFAULT_DEGREE,
    seed: int = 0,
    owner: ProcessId | None = None,
    produces: bool = False,
    api: str | None = None,
) -> NetworkRecord:
    """Create the files of a network of `count` nodes in `root`, without starting it.

    The first `miners` nodes are set up to mine, or none if `mines` is False. Each miner has its own key, so
    that mining can go on in both halves when the network is split. The first miner uses the user's own
    producer key. `topology`, `degree` and `seed` choose which nodes connect to which (see `links`).
    With `produces`, the network gets a producer of faces. `api` is the HOST:PORT for the first node's API.

    Raises:
        RefusedError: `root` is not empty.
    """
    from facechain.node.settings.genesis_file import GenesisDocument

    keys = {name: _new_key() for name in WALLET_KEYS}
    names = node_names(count)
    mining_keys = dict.fromkeys(names[: miners if mines else 0], keys[PRODUCER])
    for name in tuple(mining_keys)[1:]:
        mining_keys[name] = _new_key()
    faces = {FACES_KEY: _new_key()} if produces else {}
    genesis = _genesis(keys | faces, mining_keys)
    dials: dict[str, list[str]] = {name: [] for name in names}
    for lower, higher in sorted(links(topology, count, degree=degree, seed=seed)):
        dials[names[higher]].append(names[lower])
    record = NetworkRecord(
        root=root,
        network_id=genesis.network_id,
        nodes={
            name: NodeRecord(name=name, mines=name in mining_keys, dials=tuple(dials[name])) for name in names
        },
        owner=owner,
    ).changed(names[0], api=api)
    _claim(record)
    _write(record, GenesisDocument.of(genesis), keys, mining_keys)
    _prepare_marking(record, keys[SUBMITTER])
    if produces:
        _prepare_producer(record, faces[FACES_KEY])
    if topology.is_fixed:
        for name in names:
            record.data_dir(name).config_file.write_text(OWN_LINKS_ONLY, encoding="utf-8")
    return record


def _claim(record: NetworkRecord) -> None:
    """Reserve an empty folder for a new test network, by creating testnet.json in it.

    If two commands try this at the same time, only one succeeds.
    """
    root = record.root
    root.mkdir(mode=0o700, parents=True, exist_ok=True)
    if any(root.iterdir()):
        raise _occupied(root)
    try:
        record.save(first=True)
    except FileExistsError:
        raise RefusedError(
            f"another command is creating a test network in {root}", advice="choose another --dir"
        ) from None


def is_exported(root: Path) -> bool:
    """Return whether the `export` line of a test network in `root` has been run in the user's shell."""
    return Path(os.environ.get("FACECHAIN_DATA_DIR", "")).parent == root


def _occupied(root: Path) -> RefusedError:
    from facechain.media.files.image_finder import join_names

    if not (root / RECORD_FILE).exists():
        got = f"other files ({join_names(sorted(path.name for path in root.iterdir()))})"
        advice = "move them elsewhere, or choose another --dir"
        if is_exported(root):
            advice = Step(
                "FACECHAIN_DATA_DIR still points into it, so run ", Command(UNSET), ", and then ", advice
            )
    elif (owner := NetworkRecord.load(root).owner) is not None and owner.is_running():
        got = f"a test network that process {owner.pid} is running in the foreground"
        advice = "stop it with Ctrl-C in its terminal, or choose another --dir"
    else:
        got, advice = (
            "a test network",
            Step("stop it with ", Command(f"facechain testnet down --dir {shlex.quote(str(root))}")),
        )
    return RefusedError(f"{root} already contains {got}", advice=advice)


def _new_key() -> LedgerKey:
    from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

    from facechain.consensus.base.signing import LedgerKey

    return LedgerKey(Ed25519PrivateKey.generate())


def _genesis(keys: Mapping[str, LedgerKey], mining_keys: Mapping[str, LedgerKey]) -> Genesis:
    from facechain.consensus.enums_and_permissions import Role
    from facechain.consensus.params import Genesis, Grant
    from facechain.node.settings.network_presets import PRESETS, RECOMMENDED_VERSION

    producers = sorted({key.public for key in (keys[PRODUCER], *mining_keys.values())})
    submitters = sorted(key.public for name, key in keys.items() if name != ADMINISTRATOR)
    return Genesis(
        name=NETWORK_NAME,
        params=PRESETS[PRESET],
        time_ms=time.time_ns() // 1_000_000,
        administrators=(keys[ADMINISTRATOR].public,),
        grants=(
            *(Grant(role=Role.PRODUCER, subject=public) for public in producers),
            *(Grant(role=Role.SUBMITTER, subject=public) for public in submitters),
        ),
        version=RECOMMENDED_VERSION,
    ).signed_by(keys[ADMINISTRATOR])


def _write(
    record: NetworkRecord,
    document: GenesisDocument,
    keys: Mapping[str, LedgerKey],
    mining_keys: Mapping[str, LedgerKey],
) -> None:
    """Write a new test network's genesis file, keys and API tokens to disk.

    Each node has a data directory, and there is one more for the user's commands. All these directories have
    the same API token and the same admin token. Each node's token folder links to the user's token folder, so
    that all nodes accept the tokens that the user creates later.
    """
    from facechain.node.api.auth.token_file import load_or_create_token
    from facechain.node.keys.keystore import Keystore
    from facechain.node.keys.owner_only_files import create_private_file, make_private_directory
    from facechain.node.settings.genesis_file import write_document

    write_document(record.genesis_file, document)
    wallet = record.wallet.create()
    write_document(wallet.genesis_file, document)
    for name, key in keys.items():
        Keystore(wallet.keys).add(name, key, None)
    token = load_or_create_token(wallet.api_token_file)
    admin_token = load_or_create_token(wallet.admin_token_file)
    make_private_directory(wallet.tokens)
    for node in record.nodes.values():
        layout = record.data_dir(node.name).create()
        create_private_file(layout.api_token_file, f"{token}\n".encode())
        create_private_file(layout.admin_token_file, f"{admin_token}\n".encode())
        layout.tokens.symlink_to(Path("..", wallet.root.name, wallet.tokens.name))
        if node.name in mining_keys:
            Keystore(layout.keys).add(PRODUCER, mining_keys[node.name], None)


def _prepare_producer(record: NetworkRecord, key: LedgerKey) -> None:
    from facechain.node.keys.keystore import Keystore
    from facechain.node.keys.owner_only_files import create_private_file

    layout = record.producer_dir.create()
    Keystore(layout.keys).add(FACES_KEY, key, None)
    create_private_file(layout.api_token_file, record.wallet.api_token_file.read_bytes())


def _prepare_marking(record: NetworkRecord, key: LedgerKey) -> None:
    """Set up a test network so that its nodes can add signed C2PA manifests to images and register the images.

    All nodes get the same self-issued certificate. The user gets an API token, and the nodes use `key` to
    sign the registrations requested with that token. The user's own data directory gets no certificate, so
    that the user can still create one there with `facechain certificate new`.
    """
    from facechain.cli.common.certificate_options import write_trial_certificate
    from facechain.media.marks.trial_certificates import make_trial_chain
    from facechain.node.api.auth.named_tokens import Scope, Tokens
    from facechain.node.keys.owner_only_files import create_private_file

    certificate = make_trial_chain(CERTIFICATE_NAME, days=CERTIFICATE_DAYS)
    for name in record.nodes:
        write_trial_certificate(record.data_dir(name), certificate)
    token = Tokens(record.wallet.tokens).add(SIGNING_TOKEN, Scope.SUBMIT, key)
    create_private_file(record.signing_token_file, f"{token}\n".encode())
