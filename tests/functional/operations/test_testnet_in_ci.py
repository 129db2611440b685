"""What a CI job needs from a test network: a fixed address, a way back after a reboot, and logs when it fails."""

import json
import os
import re
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from facechain.cli.testnet import face_producer
from facechain.cli.testnet.control_nodes import TrialNetwork
from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.gan.producing.rounds import RoundsFolder
from facechain.system.processes import wait_for_end
from support.commands import failure
from support.node_processes import error_line, run_command
from support.ports import free_ports
from support.submitting import images

SECONDS = 280.0


@pytest.fixture
def root(tmp_path):
    yield tmp_path / "net"
    if (tmp_path / "net/testnet.json").exists():
        TrialNetwork.open(tmp_path / "net").take_down()


def run_testnet(*arguments, root):
    return run_command("testnet", *arguments, "--dir", str(root), seconds=SECONDS)


def crash(*processes):
    for process in processes:
        os.kill(process.pid, signal.SIGKILL)
    assert not wait_for_end(processes, seconds=SECONDS)


def test_restart_brings_back_the_address_and_finality(root, tmp_path):
    port = free_ports(1)[0]
    up = run_testnet("up", "--nodes", "1", "--mine", "--keep", "--api", f"127.0.0.1:{port}", root=root)
    assert f"FACECHAIN_API=http://127.0.0.1:{port} " in up.stderr
    assert "warning" not in up.stderr + run_testnet("status", root=root).stderr
    assert "already running" in run_testnet("restart", root=root).stderr

    crash(TrialNetwork.open(root).record.witness)
    status = run_testnet("status", "--json", root=root)
    assert status.returncode == 0
    assert json.loads(status.stdout)["missing"] == ["witness"]
    assert "the witness is not running" in status.stderr
    run_testnet("kill", "node-1", root=root)
    status = run_testnet("status", root=root)
    assert status.returncode == 2
    assert error_line(status).startswith("test network: node-1 was killed; ")
    assert "started: node-1, witness" in run_testnet("restart", "node-1", root=root).stderr

    network = TrialNetwork.open(root)
    crash(network.record.witness, network.nodes[0].process)
    assert "no response from node-1" in error_line(run_testnet("status", root=root))
    assert "started: node-1, witness" in run_testnet("restart", root=root).stderr
    use = ("--api", f"http://127.0.0.1:{port}", "--data-dir", str(root / "wallet"), "--key", "submitter")
    batch = str(images(tmp_path / "images"))
    done = run_command("submit", "--batch", batch, "--wait", "final", *use, seconds=SECONDS)
    assert done.returncode == 0, done.stderr


def test_producer_is_missed_only_until_it_has_finished(root):
    network = TrialNetwork.found(root, count=1, mines=True, produces=True)
    with (batches := RoundsFolder(network.record.producer_dir.root / "batches")).claim():
        assert list(network.missing_clients()) == ["witness", "producer"]
        batches.save_delivered(face_producer.BATCHES)
        assert list(network.missing_clients()) == ["witness"]


def test_wildcard_api_is_reached_through_loopback(root):
    first, second = TrialNetwork.found(root, count=2, mines=False, api="0.0.0.0:7441").nodes
    assert first.url == "http://127.0.0.1:7441"
    assert second.url is None


def test_failed_start_prints_the_logs_and_the_warning_about_a_wildcard(root):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        up = run_testnet("up", "--nodes", "1", "--api", f"0.0.0.0:{taken.getsockname()[1]}", root=root)
    assert up.returncode == 5
    assert "anyone who can reach this machine" in up.stderr
    assert (
        "the API cannot listen" in up.stderr.partition("the end of node-1's log:")[2].partition("stopped")[0]
    )
    assert not root.exists()


def test_failed_scenario_prints_each_log(root, tmp_path):
    scenario = tmp_path / "scenario.toml"
    scenario.write_text("step = [{do = 'kill', nodes = ['node-1', 'node-2']}, {do = 'one-tip', within = 0}]")
    up = subprocess.run(
        facechain_command(
            "testnet", "up", "--nodes", "2", "--keep", "--scenario", str(scenario), "--dir", str(root)
        ),
        env=clean_environment({"FACECHAIN_API": "http://127.0.0.1:9"}),  # not a valid value for --api
        capture_output=True,
        text=True,
        check=False,
    )
    assert up.returncode == 2, up.stderr
    assert re.findall(r"the end of (node-\d)'s log:\n  \S", up.stderr) == ["node-1", "node-2"]
    assert not root.exists()


@pytest.mark.parametrize(
    "options, cause",
    [
        (["--api", "192.0.2.1:7441"], "a loopback address or 0.0.0.0"),
        (["--api", "[::]:7441"], "a loopback address or 0.0.0.0"),
        (["--api", "http://127.0.0.1:7441"], "must be HOST:PORT"),
        (["--api", "127.0.0.1:7441", "--namespaces"], "cannot be used with --namespaces"),
    ],
)
def test_unusable_api_is_refused(root, capsys, options, cause):
    code, text = failure(capsys, "testnet", "up", "--dir", str(root), *options)
    assert code == 3
    assert cause in text
    assert not root.exists()


def test_fixture_in_the_manual_works(tmp_path):
    page = (Path(__file__).parents[3] / "docs/testnet.md").read_text(encoding="utf-8")
    (text,) = re.findall(r"```python\n(.*?)```", page, re.DOTALL)
    (tmp_path / "test_mine.py").write_text(text, encoding="utf-8")
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "--basetemp", str(tmp_path / "temporary")],
        cwd=tmp_path,
        env=clean_environment({"PATH": path, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "PYTEST_ADDOPTS": ""}),
        capture_output=True,
        text=True,
        check=False,
    )
    assert "1 passed" in done.stdout, done.stdout + done.stderr
    assert not list(tmp_path.rglob("testnet.json"))
