"""`facechain demo` as people run it: what it prints, what it shows, and that nothing is left."""

import json
import os
import re
import signal
import subprocess
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.testnet.process import clean_environment, facechain_command
from support.deadline import wait_until
from support.live_folders import command_lines

DEADLINE_SECONDS = 400.0
"""Only keeps a demo that hangs from hanging the tests; how long it takes is measured elsewhere."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Run:
    """A finished demo."""

    code: int
    out: str
    err: str
    sheet: Path
    scratch: Path


def environment(scratch: Path) -> Mapping[str, str]:
    return clean_environment({"TMPDIR": str(scratch)})


def processes_of(folder: Path) -> list[int]:
    """Return the ids of processes with a path below the folder on their command line."""
    prefix = os.fsencode(folder) + b"/"
    return [
        pid
        for pid, line in command_lines().items()
        if any(word.startswith(prefix) for word in line.split(b"\0"))
    ]


@pytest.fixture(scope="module")
def shown(tmp_path_factory: pytest.TempPathFactory) -> Run:
    folder = tmp_path_factory.mktemp("demo")
    scratch, sheet = folder / "scratch", folder / "out" / "sheet.png"
    scratch.mkdir()
    done = subprocess.run(
        facechain_command("demo", "--sheet", str(sheet)),
        env=environment(scratch),
        capture_output=True,
        text=True,
        timeout=DEADLINE_SECONDS,
        check=False,
    )
    return Run(code=done.returncode, out=done.stdout, err=done.stderr, sheet=sheet, scratch=scratch)


@pytest.mark.timeout(DEADLINE_SECONDS + 30)
def test_everything_was_observed(shown: Run) -> None:
    assert shown.code == 0, shown.err
    line = json.loads(shown.out.splitlines()[-1])
    height, seconds = line.pop("height"), line.pop("seconds")
    assert line == {
        "nodes": 4,
        "same_tip": True,
        "images": 1000,
        "clusters": 125,
        "audit_registered": "verified",
        "audit_altered": "altered",
        "audit_unknown": "not-found",
        "restarted_node_caught_up": True,
        "images_fetched": 1000,
        "batch_proven": True,
        "wrong_nonce": "high-hash",
        "wrong_signature": "bad-seal",
        "fetched_without_producer": True,
    }
    assert height > 3
    assert seconds > 0


@pytest.mark.timeout(DEADLINE_SECONDS + 30)
def test_progress_is_told_and_the_sheet_is_there(shown: Run) -> None:
    assert all(f"{step}/8" in shown.err for step in range(1, 9))
    assert "refused the block with a wrong nonce: high-hash" in shown.err
    assert "refused the block with a wrong signature: bad-seal" in shown.err
    assert re.search(f"7/8 .* 125 faces.*: {re.escape(str(shown.sheet))}", shown.err)
    assert re.search("explorer .*http://127.0.0.1:", shown.err)
    assert shown.err.count("registered as AI-generated") >= 2
    assert "Traceback" not in shown.err
    with Image.open(shown.sheet) as picture:
        picture.load()
        assert picture.format == "PNG"


@pytest.mark.timeout(DEADLINE_SECONDS + 30)
def test_nothing_is_left(shown: Run) -> None:
    assert processes_of(shown.scratch) == []
    assert list(shown.scratch.iterdir()) == []


@pytest.mark.timeout(DEADLINE_SECONDS)
@pytest.mark.parametrize(
    "number, processes",
    [
        (signal.SIGINT, 6),  # the demo itself, four nodes, and the producer
        (signal.SIGTERM, 2),
    ],
    ids=["ctrl-c", "sigterm"],
)
def test_interrupted_it_leaves_nothing(tmp_path: Path, number: signal.Signals, processes: int) -> None:
    with subprocess.Popen(
        facechain_command("demo", "--sheet", str(tmp_path / "sheet.png")),
        env=environment(tmp_path),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    ) as process:
        wait_until(lambda: len(processes_of(tmp_path)) >= processes, seconds=180, what="processes")
        process.send_signal(number)
        out, err = process.communicate(timeout=120)
    assert process.returncode == 130
    # The producer, killed while it loads its libraries, may have last words of its own.
    assert "interrupted" in err.splitlines()
    assert json.loads(out.splitlines()[-1])["images"] == 0
    assert processes_of(tmp_path) == []
    assert list(tmp_path.iterdir()) == []
