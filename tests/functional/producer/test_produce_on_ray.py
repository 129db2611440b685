"""A batch made by two Ray workers on this machine, one of them killed meanwhile, against one made here."""

import contextlib
import hashlib
import os
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from facechain.cli.main import run
from facechain.cli.testnet.process import clean_environment
from facechain.gan.base.device import open_device
from facechain.gan.models.presets import TINY
from facechain.gan.training.train_generator import TrainingRun
from support.deadline import wait_until
from support.faces import made_faces, write_zip
from support.namespaces import ONLY_LOOPBACK

DEADLINE_SECONDS = 500
IMAGES = 48

# A cluster is some ten processes, and half of them load torch.
pytestmark = [pytest.mark.netns, pytest.mark.timeout(600)]


@pytest.fixture(scope="module")
def trained(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Path]:
    """A generator, and the faces that its filter refuses to resemble."""
    folder = tmp_path_factory.mktemp("ray")
    faces = made_faces(people=80, per_person=3)
    training = TrainingRun(folder / "run", config=TINY, faces=faces, device=open_device("cpu", bf16=False))
    training.run()
    training.close()
    return {"run": folder / "run", "faces": write_zip(faces, folder / "faces.zip")}


def produce(trained: dict[str, Path], out: Path) -> list[str]:
    return [
        *("produce", "--no-submit", "--json", "--seed", "ray"),
        *("--generator", str(trained["run"]), "--reference", str(trained["faces"])),
        *("--false-match-rate", "1e-4", "--holdout-share", "0.5"),
        *("--count", str(IMAGES), "--micro-batch", "4", "--clusters", "5"),
        *("--store", str(out.with_name(out.name + "-store")), "--out", str(out), "--device", "cpu"),
    ]


def start(arguments: list[str]) -> subprocess.Popen[str]:
    return subprocess.Popen(
        [*ONLY_LOOPBACK, sys.executable, "-m", "facechain.cli", *arguments],
        env=clean_environment({"RAY_ADDRESS": ""}),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def finished(process: subprocess.Popen[str]) -> None:
    try:
        _, errors = process.communicate(timeout=DEADLINE_SECONDS)
    finally:
        process.terminate()  # takes its cluster along
    assert process.returncode == 0, errors


def contents(folder: Path) -> dict[str, str]:
    """SHA-256 of every file but the description that names the store."""
    files = [path for path in sorted(folder.rglob("*")) if path.is_file() and path.name != "batch.json"]
    return {str(path.relative_to(folder)): hashlib.sha256(path.read_bytes()).hexdigest() for path in files}


def workers_of(process: subprocess.Popen[str]) -> list[int]:
    """Return the Ray workers below `process` that have been given a task, which makes them load torch."""
    found = []
    for child in psutil.Process(process.pid).children(recursive=True):
        with contextlib.suppress(OSError):  # it has ended
            is_worker = Path(f"/proc/{child.pid}/cmdline").read_bytes().startswith(b"ray::")
            if is_worker and b"libtorch" in Path(f"/proc/{child.pid}/maps").read_bytes():
                found.append(child.pid)
    return found


def test_two_workers_give_the_bytes_of_one_process_though_one_dies(
    trained: dict[str, Path], tmp_path: Path
) -> None:
    assert run(produce(trained, tmp_path / "local")) == 0
    process = start([*produce(trained, tmp_path / "ray"), "--engine", "ray", "--workers", "2"])

    def working() -> list[int]:
        assert process.poll() is None, process.communicate()
        return workers_of(process)

    (victim, *_) = wait_until(working, seconds=DEADLINE_SECONDS, what="a rendering worker")
    os.kill(victim, signal.SIGKILL)
    finished(process)
    assert contents(tmp_path / "ray") == contents(tmp_path / "local")
    assert contents(tmp_path / "ray-store") == contents(tmp_path / "local-store")
    assert len(list((tmp_path / "ray/images").iterdir())) == IMAGES
