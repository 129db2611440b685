"""An address may lead to the node itself, to another node next time, or to one of several behind a NAT."""

import asyncio
import contextlib
import logging
import socket

import pytest

from facechain.node.maintenance.doctor_peer_checks import examine_named_peers
from facechain.node.peers import admission, dialer
from facechain.node.service import clock_ms
from facechain.node.settings.value_types import Endpoint, PeerPattern
from facechain.node.wire.name_lookup import PeerResolver
from support.chain import make_genesis
from support.live import live_node
from support.named_peers import named_peers
from support.ports import free_ports


@pytest.fixture
def genesis(monkeypatch):
    monkeypatch.setattr(dialer, "POLL_SECONDS", 0.01)
    monkeypatch.setattr(dialer, "QUIET_SECONDS", 0.01)
    return make_genesis(time_ms=clock_ms() - 60_000)


@contextlib.asynccontextmanager
async def balancer(targets):
    """Yield an address that forwards each connection to the node that is then the last of `targets`."""
    tasks = []

    async def pump(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(65_536):
                writer.write(data)

    async def serve(reader, writer):
        tasks.append(asyncio.current_task())
        far_reader, far_writer = await asyncio.open_connection("127.0.0.1", targets[-1].addresses.peer.port)
        await asyncio.gather(pump(reader, far_writer), pump(far_reader, writer))

    with contextlib.closing(await asyncio.start_server(serve, "127.0.0.1", 0)) as server:
        yield Endpoint(host="127.0.0.1", port=server.sockets[0].getsockname()[1])
    await asyncio.gather(*tasks, return_exceptions=True)


def key(node):
    return node.node.status().node_key


def keys(node):
    return {peer.node_key for peer in node.node.peers()}


def named(node):
    (peer,) = node.node.peer_control.named()
    return peer


async def after_dials(node, count):
    """Wait until the node has begun `count` more attempts to reach its configured peer."""
    times = set()
    await node.until(lambda: times.add(node.node.peering.book.manual()[0].last_try_ms) or len(times) > count)


async def test_address_that_led_to_the_node_itself_is_retried_quietly(tmp_path, genesis, monkeypatch, caplog):
    monkeypatch.setattr(dialer, "ITSELF_RETRY_MS", 100)
    caplog.set_level(logging.INFO)
    targets = []
    async with (
        balancer(targets) as shared,
        live_node(tmp_path / "other", genesis) as other,
        live_node(tmp_path / "node", genesis) as node,
    ):
        targets.append(node)
        await node.node.peer_control.add(shared.host, shared.port)
        await after_dials(node, 3)
        (peer,) = await named_peers(node)
        assert peer["itself"]
        assert peer["failures"] == 0
        assert [finding.advice for finding in examine_named_peers([peer])] == [""]
        assert caplog.text.count("self-connection") == 1
        targets.append(other)
        await node.until(lambda: keys(node) == {key(other)})
        assert not named(node).is_itself


async def test_other_addresses_of_a_name_are_tried_after_the_nodes_own(tmp_path, genesis, monkeypatch):
    entries = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (host, 0)) for host in ("127.0.0.1", "127.0.0.2")]
    async with live_node(tmp_path / "node", genesis) as node:
        port = node.addresses.peer.port
        async with live_node(
            tmp_path / "other", genesis, listen=Endpoint(host="127.0.0.2", port=port)
        ) as other:
            monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: entries)
            await node.node.peer_control.add("nodes.example", port)
            await node.until(lambda: keys(node) == {key(other)})


async def test_claim_to_an_address_counts_until_a_dial_finds_another_key(tmp_path, genesis, monkeypatch):
    office = Endpoint(host="127.0.0.1", port=free_ports(1)[0])
    behind_nat = {"max_outbound": 0, "advertise": Endpoint(host="127.0.0.9", port=office.port)}
    async with (
        live_node(tmp_path / "partner", genesis, peers=[office], max_outbound=0) as partner,
        live_node(tmp_path / "laptop", genesis, peers=[partner], **behind_nat) as laptop,
    ):
        control = partner.node.peer_control
        await partner.until(lambda: keys(partner))
        assert named(partner).connected
        assert [link.node_key for link in control.named_links()] == [key(laptop)]
        async with live_node(tmp_path / "server", genesis, listen=office) as server:
            await partner.until(lambda: keys(partner) == {key(laptop), key(server)})
            assert [link.node_key for link in control.named_links()] == [key(server)]
        await partner.until(lambda: keys(partner) == {key(laptop)})
        assert not named(partner).connected
        monkeypatch.setattr(
            admission, "KEY_TRUST_SECONDS", -1e6
        )  # the laptop has connected long after that dial
        assert named(partner).connected


async def test_nodes_that_list_each_other_keep_their_one_connection(tmp_path, genesis, monkeypatch, caplog):
    monkeypatch.setattr(dialer, "RECHECK_MS", 100)
    async with (
        live_node(tmp_path / "a", genesis, max_outbound=0) as first,
        live_node(tmp_path / "b", genesis, max_outbound=0, peers=[first]) as second,
    ):
        await first.until(lambda: keys(first) and keys(second))
        before = list(first.node.hub.links), list(second.node.hub.links)
        caplog.set_level(logging.INFO)
        await first.node.peer_control.add("127.0.0.1", second.addresses.peer.port)
        await after_dials(first, 3)
        assert (list(first.node.hub.links), list(second.node.hub.links)) == before
        assert named(first).connected
        assert not caplog.text


@pytest.mark.parametrize("is_banned", [False, True], ids=["connected otherwise", "banned"])
async def test_address_is_checked_again_for_a_new_node(tmp_path, genesis, monkeypatch, is_banned):
    monkeypatch.setattr(dialer, "RECHECK_MS", 100)
    targets = []
    async with (
        balancer(targets) as shared,
        live_node(tmp_path / "old", genesis, max_outbound=0) as old,
        live_node(tmp_path / "new", genesis, max_outbound=0) as new,
        live_node(tmp_path / "node", genesis, max_outbound=0) as node,
    ):
        targets.append(old)
        control = node.node.peer_control
        await control.add(shared.host, shared.port)
        await node.until(lambda: keys(node) == {key(old)})
        if is_banned:
            await control.ban(PeerPattern.parse(key(old).hex()), "retired", 3_600)
            assert "bans" in named(node).last_error.message
        else:
            (link,) = node.node.hub.links.values()
            link.dialed = None  # as if the old node had dialled in
        targets.append(new)
        await node.until(lambda: key(new) in keys(node))
        assert [link.node_key for link in control.named_links()] == [key(new)]


async def test_nodes_behind_one_balancer_keep_their_one_connection(tmp_path, genesis, monkeypatch):
    for name in ("RECHECK_MS", "ITSELF_RETRY_MS"):
        monkeypatch.setattr(dialer, name, 100)
    targets = []
    async with (
        balancer(targets) as shared,
        live_node(tmp_path / "a", genesis, max_outbound=0) as first,
        live_node(tmp_path / "b", genesis, max_outbound=0) as second,
    ):
        targets.append(second)
        await first.node.peer_control.add(shared.host, shared.port)
        await first.until(lambda: keys(first) and keys(second))
        before = list(first.node.hub.links), list(second.node.hub.links)
        await second.node.peer_control.add(shared.host, shared.port)
        for target in (second, first, second):
            targets.append(target)
            await after_dials(second, 2)
            assert (list(first.node.hub.links), list(second.node.hub.links)) == before
        assert [link.node_key for link in second.node.peer_control.named_links()] == [key(first)]


async def test_checking_a_banned_peers_address_makes_no_connection(tmp_path, genesis, monkeypatch):
    monkeypatch.setattr(dialer, "RECHECK_MS", 100)
    async with (
        live_node(tmp_path / "banned", genesis, max_outbound=0) as banned,
        live_node(tmp_path / "node", genesis, max_outbound=0) as node,
    ):
        await node.node.peer_control.ban(PeerPattern.parse(key(banned).hex()), "retired", 3_600)
        await node.node.peer_control.add("127.0.0.1", banned.addresses.peer.port)
        await after_dials(node, 3)
        assert named(node).last_success_ms == 0
        assert "bans" in named(node).last_error.message


@pytest.mark.parametrize("is_elsewhere", [True, False])
async def test_a_name_that_also_leads_to_the_node_keeps_the_error_of_another_machine(
    tmp_path, genesis, monkeypatch, is_elsewhere
):
    entries = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (host, 0)) for host in ("127.0.0.1", "127.0.0.2")]
    async with live_node(tmp_path / "node", genesis) as node:
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: entries)
        if is_elsewhere:  # a test may dial no other machine
            monkeypatch.setattr(PeerResolver, "offers_only_this_machine", lambda _: False)
        await node.node.peer_control.add("nodes.example", node.addresses.peer.port)
        await node.until(lambda: named(node).is_itself or named(node).last_error)
        assert named(node).is_itself != is_elsewhere
