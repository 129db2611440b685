"""A node that is closed to visitors admits only named peers, and an upgrade doesn't silently cut it off."""

import re
import tomllib

import aiohttp
import pytest

from facechain.node.maintenance.doctor_peer_checks import examine_turned_away
from facechain.node.peers.persistence import ADMISSION_KEY
from facechain.node.settings.config import SettingsError
from facechain.node.settings.value_types import Endpoint, PeerPattern
from facechain.node.store.lmdb_store import LmdbStore
from facechain.node.store.schema import Table
from support.api import bearer
from support.chain import make_genesis
from support.deadline import eventually
from support.live import TOKEN, live_node

GENESIS = make_genesis()


def settings_in(advice):
    line = re.search(r"mirror_peers = .*", advice)[0]
    return {"mirror_peers": tuple(map(PeerPattern.parse, tomllib.loads(line)["mirror_peers"]))}


async def test_stranger_is_turned_away_until_the_doctors_line_admits_it(tmp_path):
    async with (
        live_node(tmp_path / "friend", GENESIS, max_outbound=0) as friend,
        live_node(tmp_path / "lab", GENESIS, peers=[friend], api_read_token=True) as lab,
        live_node(tmp_path / "stranger", GENESIS, peers=[lab]),
        aiohttp.ClientSession(headers=bearer(TOKEN)) as session,
    ):
        await eventually(
            lambda: lab.node.peers() and lab.node.peer_control.turned_away(),
            seconds=20,
            what="the nodes have met",
        )
        async with session.get(f"http://{lab.addresses.api}/v1/peers") as response:
            answer = await response.json()
    assert len(answer["peers"]) == 1
    (finding,) = examine_turned_away(lab.node.config, answer["turned_away"])
    async with (
        live_node(tmp_path / "lab", GENESIS, api_read_token=True, **settings_in(finding.advice)) as lab,
        live_node(tmp_path / "stranger", GENESIS, peers=[lab]),
    ):
        await eventually(lab.node.peers, seconds=20, what="the nodes have met")


@pytest.fixture
async def former_peer(tmp_path):
    """Leave in `lab` the store of a node that has met one peer, as 0.15.0 saved it, and return that peer."""
    async with (
        live_node(tmp_path / "lab", GENESIS) as lab,
        live_node(tmp_path / "partner", GENESIS, peers=[lab]) as partner,
    ):
        await eventually(lambda: len(lab.node.peering.book), seconds=20, what="the nodes have met")
    with LmdbStore.open(lab.node.config.layout.store) as store:
        store.transact(lambda writer: writer.delete(Table.PEERS, ADMISSION_KEY))
    return partner.addresses.peer


async def start_and_stop(folder, **settings):
    async with live_node(folder, GENESIS, **settings) as node:
        return node.node.config


@pytest.mark.parametrize("setting", ["api_read_token", "api_detect_only"])
async def test_only_the_first_start_after_the_upgrade_stops_for_an_unnamed_peer(
    tmp_path, former_peer, setting
):
    with pytest.raises(SettingsError, match=str(former_peer)) as refusal:
        await start_and_stop(tmp_path / "lab", **{setting: True})
    assert refusal.value.exit_code == 3
    assert settings_in(refusal.value.advice) == {"mirror_peers": (PeerPattern.parse("127.0.0.1"),)}
    await start_and_stop(tmp_path / "lab", **{setting: True})


@pytest.mark.parametrize("case", ["open", "by name", "by network", "by key"])
async def test_upgrade_that_loses_no_peer_starts(tmp_path, former_peer, case):
    settings = {
        "open": {"api_read_token": False},
        "by name": {"peers": [Endpoint(host="localhost", port=former_peer.port)]},
        "by network": {"mirror_peers": (PeerPattern.parse("127.0.0.0/8"),)},
        "by key": {"mirror_peers": (PeerPattern(node_key=bytes(32)),)},
    }[case]
    assert await start_and_stop(tmp_path / "lab", **{"api_read_token": True} | settings)
