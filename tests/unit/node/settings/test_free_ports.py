"""A second node on one machine moves off the default ports once, and only off those that nobody named."""

import socket
from dataclasses import replace

import pytest

from facechain.node.settings.config import NodeConfig, given_settings, load_config
from facechain.node.settings.free_ports import PORTS, avoid_taken_ports
from facechain.node.settings.last_start import note_start
from facechain.node.settings.value_types import Endpoint
from facechain.node.wire.tls import open_identity


@pytest.fixture
def config(tmp_path):
    """Return the settings of a new node whose two ports are taken."""
    with socket.create_server(("127.0.0.1", 0)) as one, socket.create_server(("127.0.0.1", 0)) as other:
        listen, api = (Endpoint(host="127.0.0.1", port=taken.getsockname()[1]) for taken in (one, other))
        yield NodeConfig(data_dir=tmp_path, listen=listen, api=api, peers=(listen,))


@pytest.mark.parametrize("peer", ["127.0.0.1", "localhost", "[::1]"])
def test_taken_ports_are_replaced_and_kept(config, peer):
    chosen = avoid_taken_ports(replace(config, peers=(Endpoint.parse_peer(peer),)), ())
    assert chosen.listen.port in PORTS
    assert chosen.api.port in PORTS
    assert chosen.api.port != chosen.listen.port
    later = load_config(overrides={"data_dir": config.data_dir})
    assert (later.listen, later.api) == (chosen.listen, chosen.api)


def test_a_named_port_never_changes(config):
    chosen = avoid_taken_ports(config, ("api",))
    assert chosen.api == config.api
    assert chosen.listen != config.listen
    assert "api" not in given_settings(overrides={"data_dir": config.data_dir})


def test_every_other_source_of_settings_overrides_the_kept_ports(config, tmp_path):
    chosen = avoid_taken_ports(config, ())
    (tmp_path / "other.toml").write_text(f'data_dir = "{tmp_path}"\napi = "127.0.0.1:9"\n')
    named = load_config(config_file=tmp_path / "other.toml")
    assert (named.listen, named.api.port) == (chosen.listen, 9)
    config.layout.config_file.write_text('listen = "127.0.0.1:8"\n')
    found = load_config(overrides={"data_dir": tmp_path})
    assert (found.listen.port, found.api) == (8, chosen.api)


@pytest.mark.parametrize("peers", [(), (Endpoint(host="node.example.org", port=7440),)])
def test_ports_stay_without_a_peer_on_this_machine(config, peers):
    alone = replace(config, peers=peers)
    assert avoid_taken_ports(alone, ()) == alone


def test_ports_stay_after_the_first_start(config):
    open_identity(config.data_dir)
    assert avoid_taken_ports(config, ()) == config


def test_a_first_start_that_failed_does_not_count(config):
    avoid_taken_ports(replace(config, peers=()), ())
    open_identity(config.data_dir)
    assert avoid_taken_ports(config, ()).api != config.api


def test_ports_stay_after_a_start_that_opened_them(config):
    avoid_taken_ports(replace(config, peers=()), ())
    note_start(config.layout, str(config.api))
    assert avoid_taken_ports(config, ()) == config


def test_free_ports_stay_and_nothing_is_written(config):
    any_port = Endpoint(host="127.0.0.1", port=0)
    free = replace(config, listen=any_port, api=any_port)
    assert avoid_taken_ports(free, ()) == free
    assert not config.layout.ports_file.exists()
