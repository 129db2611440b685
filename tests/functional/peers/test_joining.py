"""Joining a network with a node's URL and the network's id, and the ways to name a peer."""

import re

import aiohttp
import pytest

from facechain.client.joining import obtain_genesis
from facechain.node.settings.config import SettingsError, load_config, render_config
from support.chain import make_genesis
from support.commands import failure
from support.live import live_node


@pytest.mark.parametrize("path", ["", "/", "/v1/genesis"])
def test_the_genesis_is_downloaded_once(node, tmp_path, silent, path):
    given = {"data_dir": tmp_path, "network_id": node.genesis.network_id.hex().upper()}
    for url in (node.url + path, silent, None):
        config = load_config(overrides=given | {"genesis": url})
        assert obtain_genesis(config) == node.genesis
        (tmp_path / "printed.toml").write_text(render_config(config))
        assert load_config(config_file=tmp_path / "printed.toml") == config


def test_a_genesis_without_the_right_id_is_not_saved(node, tmp_path, capsys, silent):
    start, other = ("node", "start", "--data-dir", str(tmp_path / "new")), ("--network-id", "ab" * 32)
    assert "--genesis URL --network-id ID" in failure(capsys, *start)[1]
    assert "requires --network-id" in failure(capsys, *start, "--genesis", node.url)[1]
    assert f"not to {'ab' * 32}" in failure(capsys, *start, "--genesis", node.url, *other)[1]
    assert "64 hex digits" in failure(capsys, *start, "--genesis", node.url, "--network-id", "abcd")[1]
    assert "URL of a node's explorer" in failure(capsys, *start, "--genesis", silent, *other)[1]
    assert not (tmp_path / "new/genesis.json").exists()


def test_a_peer_without_a_port_gets_the_default(tmp_path):
    peers = load_config(overrides={"data_dir": tmp_path, "peers": "a.example,192.0.2.1,[::1],::2,b:9"}).peers
    assert list(map(str, peers)) == ["a.example:7440", "192.0.2.1:7440", "[::1]:7440", "[::2]:7440", "b:9"]


@pytest.mark.parametrize("peer", ["7440", "a.example:", "2001:db8::1:7440", "a/b"])
def test_an_ambiguous_peer_is_refused(tmp_path, peer):
    with pytest.raises(SettingsError):
        load_config(overrides={"data_dir": tmp_path, "peers": peer})


async def test_the_network_page_shows_the_command_to_join(tmp_path):
    genesis = make_genesis()
    async with (
        live_node(tmp_path, genesis) as node,
        aiohttp.request("GET", f"http://{node.addresses.api}/network") as page,
    ):
        text = re.sub("<[^>]*>", "", await page.text())
    assert (
        f"facechain node start --peers {node.addresses.peer} --network-id {genesis.network_id.hex()}\n"
        in text
    )
