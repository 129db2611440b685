"""A few cuts of `make check-power`, and the proof that it notices a missing sync."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.power

TESTS = Path(__file__).parents[2]


def check_power(*options):
    done = subprocess.run(
        [sys.executable, TESTS / "fault/check_power.py", *options],
        env=os.environ | {"PYTHONPATH": f"{TESTS.parent / '.layout'}:{TESTS}"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout, done.stderr
    return done, json.loads(done.stdout)


def test_cuts_lose_nothing_and_the_commands_finish():
    names = ("init", "produce-keep", "restore", "fetch", "produce-offline", "submit", "generate", "backup")
    done, result = check_power("--cuts=12", *(f"--only={name}" for name in names))
    assert (done.returncode, result["lost"], result["unfinished"]) == (0, 0, 0), done.stderr
    assert result["during"] > 0


def test_a_missing_sync_is_noticed():
    done, result = check_power(
        "--cuts=1", "--only=produce-offline", "--without-sync=gan/producing/imagestore.py"
    )
    assert (done.returncode, result["lost"]) == (1, 1), done.stderr
    assert "images/store/" in done.stderr
