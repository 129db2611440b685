"""The short form of `make check-service`: workers and node are killed, and every returned image is registered once."""

import json
import os
import subprocess
import sys
from pathlib import Path

TESTS = Path(__file__).parents[2]


def test_every_returned_image_is_registered_once_though_workers_and_node_are_killed():
    done = subprocess.run(
        [sys.executable, TESTS / "fault" / "check_service.py", "--kills", "6"],
        env={**os.environ, "PYTHONPATH": str(TESTS)},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    result = json.loads(done.stdout)
    assert result["registered"] >= result["returned"] >= 8
    assert (result["lost"], result["twice"], result["left_in_outbox"]) == (0, 0, 0)
