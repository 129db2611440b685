"""What each release offered to programs and scripts is still there, where it was."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from released.records import RELEASES
from released.surface.losses import GROUPS


@pytest.mark.parametrize("release", RELEASES)
def test_nothing_is_gone_or_narrower(environment: Path, release: str) -> None:
    # In a process of its own, since every module is imported.
    done = subprocess.run(
        [environment / "bin" / "python", "-m", "released.surface", RELEASES[release] / "surface.json"],
        env={**os.environ, "PYTHONPATH": str(Path(__file__).parents[1])},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout, done.stderr
    compared = json.loads(done.stdout)
    assert compared["losses"] == {group: [] for group in GROUPS}
    if compared["not_compared"]:
        pytest.skip(f"not installed: {', '.join(compared['not_compared'])}")
