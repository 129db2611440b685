"""`node start --peers` gets the genesis from the peer port, and joins only the network that the user means."""

import asyncio
import os
import pty
import re
import shlex
import signal
import subprocess
from dataclasses import replace

import aiohttp
import pytest

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.client.base.errors import CheckFailedError, RefusedError, UnreachableError
from facechain.client.joining import is_users_network, obtain_genesis
from facechain.node.keys.node_key import open_node_key
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.genesis_file import GenesisDocument, read_genesis, write_document
from facechain.node.settings.value_types import Endpoint, PeerPattern
from facechain.node.wire.errors import HandshakeProtocolError
from facechain.node.wire.genesis_exchange import GenesisOffer
from facechain.node.wire.limits import ConnectionLimits, Timeouts
from facechain.node.wire.tls import client_context, open_identity
from facechain.node.wire.transport import Listener, request_genesis
from support.chain import make_genesis
from support.deadline import eventually, wait_until
from support.live import live_node
from support.node_processes import ANY_PORT, START_SECONDS, WarmNodeProcess, error_line, run_command
from support.wire import local_node

GENESIS, OTHER = make_genesis(name="ours"), make_genesis(name="theirs")
ID = GENESIS.network_id.hex()


@pytest.fixture
def newcomer(tmp_path):
    config = NodeConfig(data_dir=tmp_path / "newcomer", network_id=ID)
    config.layout.create()
    return config


async def join(config, *peers, **options):
    addresses = tuple(peer if isinstance(peer, Endpoint) else peer.addresses.peer for peer in peers)
    return await asyncio.to_thread(obtain_genesis, replace(config, peers=addresses), **options)


async def test_the_genesis_comes_from_the_peers_that_answer_and_is_never_replaced(tmp_path, newcomer, silent):
    async with (
        live_node(tmp_path / "ours", GENESIS) as ours,
        live_node(tmp_path / "theirs", OTHER) as theirs,
    ):
        assert await join(newcomer, Endpoint.parse(silent.removeprefix("http://")), ours) == GENESIS
        assert await join(replace(newcomer, network_id=""), theirs, approves=lambda _: True) == GENESIS
    assert read_genesis(newcomer.genesis_file) == GENESIS


@pytest.mark.parametrize("setting", ["api_read_token", "api_detect_only"])
@pytest.mark.parametrize("named_in", ["mirror_peers", "allow", "peers"])
async def test_a_closed_node_gives_its_genesis_only_to_named_peers(
    tmp_path, newcomer, silent, setting, named_in
):
    async with live_node(tmp_path / "lab", GENESIS, **{setting: True}) as lab:
        with pytest.raises(RefusedError, match=r"closed to visitors.*mirror_peers"):
            await join(newcomer, lab)
    name = PeerPattern(node_key=open_node_key(newcomer.data_dir).public)
    if named_in == "peers":
        name = Endpoint.parse(silent.removeprefix("http://"))
    async with live_node(tmp_path / "lab", GENESIS, **{setting: True, named_in: (name,)}) as lab:
        assert await join(newcomer, lab) == GENESIS


async def test_another_network_and_peers_that_disagree_are_refused(tmp_path, newcomer):
    async with (
        live_node(tmp_path / "ours", GENESIS) as ours,
        live_node(tmp_path / "theirs", OTHER) as theirs,
    ):
        with pytest.raises(CheckFailedError, match=f"{OTHER.network_id.hex()}, not to {ID}"):
            await join(newcomer, theirs)
        for config in (newcomer, replace(newcomer, network_id="")):
            with pytest.raises(CheckFailedError, match=f"different networks.*{theirs.addresses.peer} is on"):
                await join(config, ours, theirs, approves=lambda _: True)
        with pytest.raises(RefusedError, match="has not joined"):
            await join(replace(newcomer, network_id=""), ours)
    assert not newcomer.genesis_file.exists()


@pytest.mark.parametrize(
    "setting, entry, error",
    [
        ("allow", "KEY", None),
        ("allow", "127.0.0.0/8", None),
        ("allow", "ab" * 32, RefusedError),
        ("deny", "KEY", RefusedError),
        ("allow", "192.0.2.0/24", UnreachableError),
        ("deny", "127.0.0.1", UnreachableError),
    ],
)
async def test_only_admitted_nodes_get_the_genesis(tmp_path, newcomer, setting, entry, error):
    key = open_node_key(newcomer.data_dir).public.hex()
    patterns = {setting: (PeerPattern.parse(entry.replace("KEY", key)),)}
    async with live_node(tmp_path / "peer", GENESIS, **patterns) as peer:
        if error is None:
            assert await join(newcomer, peer) == GENESIS
        else:
            with pytest.raises(error, match=f"ask its operator to admit .* {key}"):
                await join(newcomer, peer)


def offering(folder, encoded, **options):
    async def refuse(_connection):
        raise AssertionError("a request for the genesis must not become a peer connection")

    return Listener(
        host="127.0.0.1",
        port=0,
        identity=open_identity(folder),
        local=local_node(1),
        on_connection=refuse,
        genesis=GenesisOffer(encoded=encoded, refusal=lambda _host, _key: None),
        **options,
    )


@pytest.mark.parametrize(
    "frame",
    [
        b"",
        b"\x03junk",
        GENESIS.encode()[:-1],
        replace(OTHER, signatures=GENESIS.signatures).encode(),
        bytes(70_000),
    ],
    ids=["empty", "bad refusal", "cut short", "wrong signature", "too long"],
)
async def test_an_invalid_genesis_is_refused(tmp_path, frame):
    async with offering(tmp_path, frame) as listener:
        with pytest.raises(HandshakeProtocolError, match="valid genesis"):
            await request_genesis("127.0.0.1", listener.port, local=local_node(2))


async def test_a_silent_stranger_holds_one_handshake_slot_until_the_deadline(tmp_path):
    bounds = {"limits": ConnectionLimits(max_pending_per_source=1), "timeouts": Timeouts(handshake_seconds=1)}
    async with (
        offering(tmp_path, GENESIS.encode(), **bounds) as listener,
        aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=client_context())) as session,
        session.ws_connect(f"wss://127.0.0.1:{listener.port}/genesis") as stranger,
    ):
        with pytest.raises(aiohttp.ClientError):
            await session.ws_connect(f"wss://127.0.0.1:{listener.port}/genesis")
        assert b"handshake-timeout" in await stranger.receive_bytes()
        await stranger.close()
        await eventually(lambda: not listener._admissions, seconds=10, what="the slot is free")
        assert (await request_genesis("127.0.0.1", listener.port, local=local_node(2))) == GENESIS


def test_only_the_network_of_the_default_data_directory_is_the_users(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    for folder, genesis in (("facechain", GENESIS), ("named", OTHER)):
        assert not is_users_network(genesis.network_id, {})
        (tmp_path / folder).mkdir()
        write_document(tmp_path / folder / "genesis.json", GenesisDocument.of(genesis))
    assert is_users_network(GENESIS.network_id, {})
    assert not is_users_network(OTHER.network_id, {})
    assert is_users_network(OTHER.network_id, {"FACECHAIN_DATA_DIR": str(tmp_path / "named")})


@pytest.fixture(scope="module")
def peer(tmp_path_factory):
    folder = tmp_path_factory.mktemp("peer")
    write_document(folder / "genesis.json", GenesisDocument.of(GENESIS))
    with WarmNodeProcess(folder, folder / "genesis.json") as node:
        yield node


def start(peer, folder):
    return [
        "node",
        "start",
        "--peers",
        peer.peer,
        "--data-dir",
        str(folder),
        "--listen",
        ANY_PORT,
        "--api",
        ANY_PORT,
    ]


def test_without_a_terminal_the_start_stops_and_prints_a_command_that_joins(peer, tmp_path):
    done = run_command(*start(peer, tmp_path))
    assert done.returncode == 3
    assert "ours" in error_line(done)
    assert not (tmp_path / "genesis.json").exists()
    node = WarmNodeProcess(tmp_path, tmp_path / "genesis.json")
    node.arguments = shlex.split(re.search("`facechain (.*)`", error_line(done))[1])
    assert node.arguments == [*start(peer, tmp_path), "--network-id", ID]
    with node:
        node.wait_for(lambda status: status.content["peers"] == 1, seconds=20, what="it is connected")


def test_the_users_own_network_is_joined_without_a_question(peer, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    (tmp_path / "facechain").symlink_to(peer.data_dir)
    node = WarmNodeProcess(tmp_path / "second", tmp_path / "none.json")
    node.arguments = start(peer, node.data_dir)
    with node:
        assert node.addresses["network_id"] == ID


@pytest.mark.parametrize("answer, code", [(b"\n", 5), (b"yes\n", 0)])
def test_a_person_at_a_terminal_is_asked(peer, tmp_path, answer, code):
    keyboard, terminal = pty.openpty()
    os.write(keyboard, answer)
    command = facechain_command(*start(peer, tmp_path))
    with subprocess.Popen(command, env=clean_environment(), stdin=terminal, stderr=terminal) as process:
        try:
            wait_until(
                lambda: process.poll() is not None or (tmp_path / "node.json").exists(),
                seconds=START_SECONDS,
                what="the node runs or has ended",
            )
        finally:
            process.send_signal(signal.SIGTERM)
    shown = " ".join(os.read(keyboard, 65_536).decode().split())
    os.close(keyboard)
    os.close(terminal)
    assert re.search(rf"ours.*{ID} Audits .*\[y/N\]", shown), shown
    assert (process.returncode, (tmp_path / "genesis.json").exists()) == (code, code == 0)
