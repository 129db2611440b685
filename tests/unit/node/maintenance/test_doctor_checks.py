"""What `facechain doctor` finds around a node that does not run, and the advice that it gives."""

import os
import shlex
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import psutil
import pytest

from facechain.cli.main import run
from facechain.node.maintenance import doctor_checks
from facechain.node.maintenance.doctor_checks import examine_files, examine_start
from facechain.node.maintenance.doctor_findings import CheckSeverity
from facechain.node.maintenance.errors import MaintenanceRefused
from facechain.node.maintenance.find_and_stop_node import process_using_store, stop_node
from facechain.node.settings.config import NodeConfig
from facechain.node.settings.genesis_file import GenesisDocument, write_document
from facechain.node.settings.value_types import Endpoint
from facechain.node.store.instance_lock import LOCK_NAME, InstanceLock
from support.chain import make_genesis
from support.stored_chain import NOW_MS, fill_store

ANY_PORT = Endpoint(host="127.0.0.1", port=0)


@pytest.fixture
def config(tmp_path: Path) -> NodeConfig:
    made = NodeConfig(data_dir=tmp_path / "data", listen=ANY_PORT, api=ANY_PORT)
    made.layout.create()
    write_document(made.genesis_file, GenesisDocument.of(make_genesis()))
    return made


def bad(config: NodeConfig) -> dict[str, tuple[str, str, str]]:
    found = [*examine_files(config), *examine_start(config, now_ms=NOW_MS)]
    return {
        item.name: (item.state, item.found, item.advice)
        for item in found
        if item.state is not CheckSeverity.GOOD
    }


def test_nothing_is_wrong_with_a_new_node(config: NodeConfig) -> None:
    assert bad(config) == {}


def test_what_is_missing_is_named_with_its_advice(
    config: NodeConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(doctor_checks, "FREE_DISK_BYTES_MIN", 2**80)
    monkeypatch.setattr(doctor_checks, "raise_limit", lambda: 64)
    config.genesis_file.write_text("{")
    config.layout.keys.chmod(0o755)
    found = bad(replace(config, mine=True, mining_key="alice"))
    assert found["data directory"][2] == f"run `chmod 700 {config.layout.keys}`"
    assert found["genesis"][0] == CheckSeverity.PROBLEM
    assert found["disk"][0] == found["open files"][0] == CheckSeverity.WARNING
    assert "keys/alice.pem" in found["mining key"][1]
    assert bad(replace(config, mine=True))["mining key"][1] == "none"
    config.genesis_file.unlink()
    assert "facechain network init" in bad(config)["genesis"][2]
    assert "does not exist" in bad(replace(config, data_dir=config.data_dir / "other"))["data directory"][1]


def test_ports_in_use_and_peers_that_do_not_answer_are_found(config: NodeConfig) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        there = Endpoint(host="127.0.0.1", port=taken.getsockname()[1])
        assert "Address already in use" in bad(replace(config, api=there))["port for the API"][1]
        assert "peer" not in bad(replace(config, peers=(there,)))
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))  # held without listening, so that no other test gets the port
        there = Endpoint(host="127.0.0.1", port=silent.getsockname()[1])
        finding = bad(replace(config, peers=(there,)))["peer"]
    assert finding[:2] == (CheckSeverity.WARNING, f"{there}: Connection refused")


@pytest.mark.slow
def test_a_clock_behind_the_newest_block_is_found(config: NodeConfig) -> None:
    fill_store(config.layout.store)
    assert "clock" not in bad(config)
    (clock,) = (item for item in examine_start(config, now_ms=0) if item.name == "clock")
    assert clock.state is CheckSeverity.PROBLEM
    assert "timedatectl" in clock.advice


@pytest.mark.slow
def test_advised_rollback_removes_the_future_blocks_of_the_examined_directory(config):
    params = make_genesis().params
    now_ms = make_genesis().time_ms + 5 * params.spacing_ms - params.future_limit_ms

    def clock():
        return next(item for item in examine_start(config, now_ms=now_ms) if item.name == "clock")

    fill_store(config.layout.store)
    for command in clock().advice.commands[:2]:
        assert run(shlex.split(command)[1:]) == 0
    assert clock().state is CheckSeverity.GOOD


def test_only_a_node_on_this_system_is_stopped(config: NodeConfig) -> None:
    store = config.layout.store
    assert (process_using_store(store), stop_node(store, seconds=1)) == (None, None)
    with InstanceLock.acquire(store):
        assert process_using_store(store) == f"process {os.getpid()}"
        with pytest.raises(MaintenanceRefused, match="which is not a node"):
            stop_node(store, seconds=1)
        (store / LOCK_NAME).write_text("1\n")  # as another container's process would have it
        with pytest.raises(MaintenanceRefused, match="stop it where it was started"):
            stop_node(store, seconds=1)
    assert process_using_store(store) is None


def test_a_node_that_does_not_end_in_time_is_told(config: NodeConfig) -> None:
    store = config.layout.store
    deaf = "import signal, sys, pathlib; from facechain.node.store.instance_lock import InstanceLock\n"
    deaf += "signal.signal(signal.SIGTERM, signal.SIG_IGN); lock = InstanceLock.acquire(pathlib.Path(sys.argv[3]))\n"
    deaf += "print(flush=True); sys.stdin.read()"
    with subprocess.Popen(
        [sys.executable, "-c", deaf, "node", "start", str(store)],
        env=os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)},
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
    ) as process:
        assert process.stdout is not None
        process.stdout.readline()
        assert stop_node(store, seconds=0.01) is False
        process.kill()


@pytest.mark.parametrize(
    "kind, is_share",
    [("nfs4", True), ("fuse.sshfs", True), ("gpfs", True), ("beegfs", True), ("ext4", False)],
)
def test_a_store_on_a_network_share_is_found(
    config: NodeConfig, tmp_path: Path, monkeypatch, kind, is_share
) -> None:
    (tmp_path / "self").mkdir()
    table = tmp_path / "self" / "mounts"
    table.write_text(f"server:/ {tmp_path} nfs rw 0 0\nsource {config.data_dir} {kind} rw 0 0\n")
    monkeypatch.setattr(psutil, "PROCFS_PATH", str(tmp_path))
    expected = (CheckSeverity.WARNING, f"the store is on a network share ({kind.removeprefix('fuse.')})")
    assert bad(config).get("file system", ())[:2] == (expected if is_share else ())


def test_a_node_that_has_banned_all_its_peers_is_found() -> None:
    named = [{"peer": "127.0.0.1:1", "connected": False, "failures": 2}]
    ban = {"reason": "bad-prevblk: the previous block is invalid", "by_operator": False}
    (found,) = doctor_checks.examine_peers(0, named, [ban])
    assert found.state is CheckSeverity.PROBLEM
    assert "banned 1 (bad-prevblk)" in found.found
    assert "peers unban" in found.advice
    (own,) = doctor_checks.examine_peers(0, [], [ban | {"by_operator": True}])
    assert (own.state, "peers unban" in own.advice) == (CheckSeverity.WARNING, True)
    assert [item.name for item in doctor_checks.examine_peers(0, named, [])] == ["peer", "peers"]
    assert not list(doctor_checks.examine_peers(1, [], [ban]))


@pytest.mark.parametrize(
    "total, free, state", [(10**6, 0, "problem"), (10**6, 900, "warning"), (10**6, 10**5, None), (0, 0, None)]
)
def test_lack_of_inodes_is_found(config, monkeypatch, total, free, state):
    fields = list(os.statvfs(config.data_dir))
    fields[5:8] = total, free, free
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result(fields))
    assert bad(config).get("inodes", [None])[0] == state
