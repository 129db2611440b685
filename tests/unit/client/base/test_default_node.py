"""A client without arguments asks the node of its data directory, and takes that directory's token to no other node."""

import json
import os

import pytest

from facechain.client.base.default_node import address_and_data_dir
from facechain.client.base.node_url import DEFAULT_API
from facechain.node.settings.last_start import note_start
from facechain.system.data_dir import DataDir, default_data_dir

OWN = "http://127.0.0.1:7451"


@pytest.fixture
def usual(tmp_path, monkeypatch):
    for name in ("FACECHAIN_API", "FACECHAIN_DATA_DIR"):
        monkeypatch.delenv(name, raising=False)
    for name in ("HOME", "XDG_DATA_HOME"):
        monkeypatch.setenv(name, str(tmp_path))
    return DataDir(root=default_data_dir()).create()


def announce(layout, pid):
    note_start(layout, "0.0.0.0:7451")
    layout.run_file.write_text(json.dumps({"pid": pid, "api": "0.0.0.0:7451"}))


@pytest.mark.parametrize("address", [None, OWN, f"{OWN}/", "localhost:7451"])
def test_the_default_directory_is_used_for_its_running_node(usual, address):
    announce(usual, os.getpid())
    assert address_and_data_dir(address, None) == (address or OWN, usual)


@pytest.mark.parametrize("address", [DEFAULT_API, "http://node.example:7451", f"{OWN}@node.example"])
def test_the_default_directory_is_not_used_for_another_address(usual, address, monkeypatch):
    announce(usual, os.getpid())
    assert address_and_data_dir(address, None) == (address, None)
    monkeypatch.setenv("FACECHAIN_API", address)
    assert address_and_data_dir(None, None) == (address, None)


def test_the_default_directory_is_not_used_after_its_node_was_killed(usual):
    announce(usual, 2**22 + 1)  # no process has so high an id
    assert address_and_data_dir(OWN, None) == (OWN, None)


def test_a_named_directory_that_never_had_a_node_keeps_the_default_address(usual):
    usual.config_file.write_text('api = "127.0.0.1:7451"\n')
    assert address_and_data_dir(None, usual.root) == (DEFAULT_API, usual)


@pytest.mark.parametrize("settings", ["config.toml", "ports.toml"])
def test_the_settings_name_a_stopped_node_of_an_earlier_release(usual, settings):
    usual.tls_certificate.touch()
    (usual.root / settings).write_text('api = "127.0.0.1:7451"\n')
    assert address_and_data_dir(None, usual.root) == (OWN, usual)


@pytest.mark.parametrize("last, asked", [("127.0.0.1:7451", OWN), ("192.0.2.1:7451", DEFAULT_API)])
def test_a_stopped_node_is_asked_at_its_last_address_only_on_this_machine(usual, last, asked):
    note_start(usual, last)
    assert address_and_data_dir(None, usual.root) == (asked, usual)


def test_a_directory_whose_first_start_failed_is_asked_at_the_address_of_its_settings(usual):
    note_start(usual, None)
    usual.config_file.write_text('api = "127.0.0.1:7451"\n')
    assert address_and_data_dir(None, usual.root) == (OWN, usual)
