"""A network that is created as the README says gives proof files that verify on another machine."""

import json
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from support.node_processes import NodeProcess, run_command


def succeed(command: str) -> str:
    done = run_command(*command.split())
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def checkpoint_finding() -> dict[str, str]:
    return next(item for item in json.loads(succeed("doctor --json")) if item["name"] == "checkpoint")


def test_a_checkpoint_makes_a_proof_verify_elsewhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    Image.fromarray(np.random.default_rng(1).integers(0, 256, (32, 32, 3), np.uint8)).save("image.png")
    succeed("key new alice --no-passphrase")
    succeed("network init --name faces --admin alice --producer alice --preset test --out genesis.json")
    verify = "verify image.png image.fcproof --trust-network genesis.json --data-dir elsewhere"
    with NodeProcess(
        tmp_path / "facechain", tmp_path / "genesis.json", "--mine", "--mining-key", "alice"
    ) as node:
        audit = f"audit image.png --proof image.fcproof --api {node.api}".split()
        succeed(f"submit --batch image.png --key alice --wait 1 --api {node.api}")
        early = run_command(*audit)
        assert "checkpoint create" in early.stderr
        assert run_command(*verify.split()).returncode == 8
        assert "checkpoint witness" in checkpoint_finding()["cure"]

        succeed(f"checkpoint create {node.status().height} --key alice --wait 1 --api {node.api}")
        Path("image.fcproof").unlink()
        assert "checkpoint create" not in run_command(*audit).stderr
        assert json.loads(succeed(f"{verify} --json"))["result"] == "verified"
        assert checkpoint_finding()["state"] == "good"
