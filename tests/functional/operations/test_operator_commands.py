"""`node status`, `node stop`, `doctor` and `db restore` beside a real node and on what it left."""

import json
from pathlib import Path
from typing import Any

from facechain.cli.testnet.create import create_testnet
from support.node_processes import NodeProcess, error_line, run_command


def findings(data_dir: Path) -> dict[str, Any]:
    done = run_command("doctor", "--data-dir", str(data_dir), "--json")
    assert done.returncode == 0, done.stdout + done.stderr
    return {item["name"]: item for item in json.loads(done.stdout)}


def test_a_node_is_asked_examined_stopped_and_restored(tmp_path: Path) -> None:
    network = create_testnet(tmp_path / "network", count=1, mines=False)
    folder, copy = network.root / "node-1", tmp_path / "copy"
    with NodeProcess(folder, network.genesis_file) as node:
        status = run_command("node", "status", "--api", node.api, "--verbose")
        assert status.returncode == 0, status.stderr
        assert "0, but may be behind" in status.stdout
        *_, heading, row = map(str.split, status.stdout.splitlines())
        assert heading == ["HEIGHT", "NONCE", "IMAGES", "HASH", "MINER"]
        assert (row[0], row[2:]) == ("0", ["0", node.block_hash(0).hex(), "genesis"])
        found = findings(folder)
        assert f"process {node.pid} is running, at height 0" in found["node"]["found"]
        assert found["peers"]["state"] == "warning"
        assert run_command("db", "backup", "--out", str(copy), "--data-dir", str(folder)).returncode == 0
        assert run_command("node", "stop", "--data-dir", str(folder)).returncode == 0
        assert node.end() == 0
    assert f"no node is running in {folder}" in error_line(
        run_command("node", "stop", "--data-dir", str(folder))
    )
    refused = run_command("db", "restore", str(copy), "--data-dir", str(folder))
    assert "add --replace" in error_line(refused)
    (folder / "store/data.mdb").write_bytes(b"damaged")
    restored = run_command("db", "restore", str(copy), "--replace", "--data-dir", str(folder), "--json")
    assert json.loads(restored.stdout)["height"] == 0
    assert run_command("db", "verify", "--data-dir", str(folder)).returncode == 0
