"""Two real processes, as torchrun starts them, against one."""

import json
import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest
import torch

from facechain.cli.main import run
from facechain.gan.base.errors import ConfigError
from facechain.gan.models.checkpoints import load_state, newest_state, state_tensors
from facechain.gan.training.distributed import ALONE, ProcessGroup, open_group
from facechain.gan.training.train_generator import read_stats
from support.deadline import wait_until
from support.faces import made_faces, write_zip
from support.ports import free_ports
from support.warm_start import warm_facechain, warm_python

DEADLINE_SECONDS = 280
UNDECIDED = "discriminator.score.bias"
"""RpGAN sees differences of scores only: this gradient is rounding noise, which Adam scales up."""
WATCH_THE_GROUP = """
import sys
import weakref

from torch import distributed

from facechain.cli.main import run

groups = []
join = distributed.init_process_group


def join_and_watch(*arguments, **options):
    join(*arguments, **options)
    groups.append(weakref.ref(distributed.group.WORLD))


distributed.init_process_group = join_and_watch
code = run(sys.argv[1:])
(group,) = groups
sys.exit("something still refers to the process group" if group() is not None else code)
"""
"""Runs a command, and fails if its process group outlives it."""
LOSE_A_PROCESS = """
import os
import sys

from facechain.gan.training.distributed import open_group

try:
    with open_group(cuda=False) as group:
        group.wait()
        if not group.leads:
            os._exit(0)
        group.wait()
except RuntimeError:
    sys.exit(0)
sys.exit("the lost process went unnoticed")
"""
"""Lets the second process vanish, and fails unless the first one can catch that as a RuntimeError."""
RAISE_ANOTHER_ERROR = """
from facechain.gan.training.distributed import open_group

try:
    with open_group(cuda=False) as group:
        group.wait()
        raise RuntimeError("Read error in an image")
except RuntimeError as error:
    print(repr(error))
"""
"""Prints what becomes of an error that only sounds like one of gloo's."""


def launch(*words: str, program=("-m", "facechain.cli")) -> subprocess.CompletedProcess[bytes]:
    arguments = ["--standalone", "--nproc-per-node", "2", *program, *words]
    finished = subprocess.run(
        warm_python(f"from torch.distributed.run import main; main({arguments!r})"),
        env=os.environ | {"OMP_NUM_THREADS": "1", "CUDA_VISIBLE_DEVICES": ""},
        capture_output=True,
        timeout=DEADLINE_SECONDS,
        check=False,
    )
    assert finished.returncode == 0, finished.stderr.decode()
    return finished


@contextmanager
def two_processes(*words: str, folders=(None, None)) -> Iterator[list[subprocess.Popen[bytes]]]:
    """Start two processes with the variables that torchrun sets, as a scheduler does."""
    (port,) = free_ports(1)
    group = {"WORLD_SIZE": "2", "MASTER_ADDR": "127.0.0.1", "MASTER_PORT": str(port)}
    with ExitStack() as stack:
        processes = []
        for rank in "01":
            variables = os.environ | group | {"RANK": rank, "LOCAL_RANK": rank}
            processes.append(
                stack.enter_context(
                    subprocess.Popen(
                        [warm_facechain(), *words],
                        env=variables,
                        stdout=subprocess.PIPE,
                        cwd=folders[int(rank)],
                    )
                )
            )
            stack.callback(processes[-1].kill)
        yield processes


def launch_without_torchrun(*words: str) -> list[bytes]:
    with two_processes(*words) as processes:
        printed = [process.communicate(timeout=DEADLINE_SECONDS)[0] for process in processes]
    assert [process.returncode for process in processes] == [0, 0]
    return printed


def weights(run: Path) -> dict[str, torch.Tensor]:
    state = newest_state(run)
    assert state is not None
    parts = load_state(state)
    return {
        f"{part}.{name}": value
        for part in ("generator", "discriminator", "average")
        for name, value in state_tensors(parts, part).items()
    }


def test_two_processes_train_what_one_trains_and_one_resumes_it(tmp_path: Path) -> None:
    data = write_zip(made_faces(people=8, per_person=4), tmp_path / "faces.zip")
    options = ["train", "--data", str(data), "--device", "cpu", "--json", "--out"]
    length = ["--preset", "tiny", "--images", "96", "--checkpoint-images", "48"]
    finished = launch(*options, str(tmp_path / "two"), *length, "--device", "auto")
    told = json.loads(finished.stdout[finished.stdout.index(b"{") :])  # gloo greets before it
    assert (told["processes"], told["images_seen"]) == (2, 96)
    two = weights(tmp_path / "two")

    assert run([*options, str(tmp_path / "one"), *length]) == 0
    newest = newest_state(tmp_path / "two")
    assert newest is not None
    shutil.rmtree(newest.parent)
    assert run([*options, str(tmp_path / "two"), "--resume"]) == 0
    for alone in (weights(tmp_path / "one"), weights(tmp_path / "two")):
        assert set(two) == set(alone)
        del alone[UNDECIDED]
        for name, value in alone.items():
            assert torch.allclose(value, two[name], rtol=1e-3, atol=1e-5), name
    rows = [read_stats(tmp_path / name) for name in ("one", "two")]
    assert [row["images_seen"] for row in rows[1]] == [48, 96]
    for alone, shared in zip(*rows, strict=True):
        assert shared["d_loss"] == pytest.approx(alone["d_loss"], rel=1e-3)


def test_two_processes_match_the_moments_that_one_matches(tmp_path: Path) -> None:
    data = write_zip(made_faces(people=8, per_person=2), tmp_path / "faces.zip")
    options = ["train", "--data", str(data), "--device", "cpu", "--preset", "tiny", "--images", "8"]
    options += ["--set", "matching_side=32", "--out"]
    printed, _ = launch_without_torchrun(*options, str(tmp_path / "two"), "--json")
    assert json.loads(printed[printed.index(b"{") :])["processes"] == 2
    assert run([*options, str(tmp_path / "one")]) == 0
    one, two = (load_state(newest_state(tmp_path / name)) for name in ("one", "two"))
    torch.testing.assert_close(one["generated_persons"], two["generated_persons"], rtol=1e-3, atol=1e-3)
    alone, shared = (state["g_adam"]["state"][0]["exp_avg"] for state in (one, two))
    assert (alone - shared).norm() < 0.05 * alone.norm()


def test_the_process_group_is_freed_before_python_exits(tmp_path: Path) -> None:
    """Otherwise gloo's threads keep running, and occasionally abort the process as it exits.

    torchrun starts new interpreters, which matters here: a warm one has done all its imports before it joins.
    """
    data = write_zip(made_faces(people=8, per_person=2), tmp_path / "faces.zip")
    script = tmp_path / "watch_the_group.py"
    script.write_text(WATCH_THE_GROUP)
    options = ["--preset=tiny", "--images=8", "--device=cpu", f"--data={data}", f"--out={tmp_path / 'run'}"]
    launch("train", *options, program=[str(script)])
    assert (tmp_path / "run/generator.safetensors").exists()


def test_a_share_is_its_part_of_the_batch() -> None:
    parts = [ProcessGroup(rank=rank, size=4).share(12) for rank in range(4)]
    assert [list(range(12))[part] for part in parts] == [[0, 1, 2], [3, 4, 5], [6, 7, 8], [9, 10, 11]]
    assert ALONE.share(5) == slice(0, 5)
    with pytest.raises(ConfigError, match="multiple of 4"):
        ProcessGroup(rank=0, size=4).share(10)


def test_an_incomplete_launch_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RANK", "0")
    with pytest.raises(ConfigError, match="torchrun"), open_group(cuda=False):
        pass


@pytest.mark.parametrize("ranks", [("RANK", "LOCAL_RANK"), ("RANK",), ()])
def test_a_world_of_one_process_is_alone(monkeypatch: pytest.MonkeyPatch, ranks: tuple[str, ...]) -> None:
    for name, value in (dict.fromkeys(ranks, "0") | {"WORLD_SIZE": "1"}).items():
        monkeypatch.setenv(name, value)
    with open_group(cuda=False) as group:
        assert group is ALONE


@pytest.mark.slow
def test_processes_that_get_sigterm_again_and_again_write_their_checkpoint(tmp_path: Path) -> None:
    data, out = write_zip(made_faces(people=8, per_person=4), tmp_path / "faces.zip"), tmp_path / "run"
    length = ("--preset=tiny", "--set=batch=2", "--images=900000", "--checkpoint-images=900000")
    length += ("--auto-resume",)
    with two_processes("train", f"--data={data}", f"--out={out}", "--device=cpu", *length) as processes:

        def have_ended() -> bool:
            for process in processes:
                process.terminate()
            return all(process.poll() is not None for process in processes)

        stats = out / "stats.jsonl"
        wait_until(lambda: stats.exists() and stats.stat().st_size, seconds=40, what="some steps")
        wait_until(have_ended, seconds=30, what="the end of both processes")
    assert newest_state(out) is not None
    assert (out / "generator.safetensors").exists()


@pytest.mark.parametrize("killed, has_checkpoint", [(0, True), (1, True), (1, False)])
def test_a_killed_process_is_not_called_a_bug(killed, has_checkpoint, tmp_path, capfd):
    data, out = write_zip(made_faces(people=8, per_person=4), tmp_path / "faces.zip"), tmp_path / "run"
    length = ("--preset=tiny", "--set=batch=2", "--images=900000")
    length += (f"--checkpoint-images={8 if has_checkpoint else 900000}",)
    with two_processes("train", f"--data={data}", f"--out={out}", "--device=cpu", *length) as processes:
        stats = out / "stats.jsonl"
        wait_until(
            lambda: newest_state(out) if has_checkpoint else stats.exists() and stats.stat().st_size,
            seconds=40,
            what="some steps",
        )
        processes[killed].kill()
        assert processes[1 - killed].wait(DEADLINE_SECONDS) == 5
    printed = capfd.readouterr().err
    assert "error: another training process has ended" in printed
    assert ("--resume" in printed) == has_checkpoint


def test_a_program_can_catch_a_lost_process_as_a_runtime_error(tmp_path):
    script = tmp_path / "lose_a_process.py"
    script.write_text(LOSE_A_PROCESS)
    assert launch(program=[str(script)]).returncode == 0


def test_another_error_is_not_blamed_on_a_lost_process(tmp_path):
    script = tmp_path / "raise_another_error.py"
    script.write_text(RAISE_ANOTHER_ERROR)
    assert b"RuntimeError('Read error in an image')" in launch(program=[str(script)]).stdout


@pytest.mark.parametrize("difference", ["images", "people"])
def test_processes_with_different_data_refuse_to_start(difference, tmp_path, capfd):
    faces, hosts = made_faces(people=16, per_person=2), (tmp_path / "a", tmp_path / "b")
    other = made_faces(people=16, per_person=2, seed=1)
    if difference == "people":
        other = replace(faces, identities=faces.identities[1:] + faces.identities[:1])
    for host, own in zip(hosts, (faces, other), strict=True):
        host.mkdir()
        write_zip(own, host / "faces.zip")
    words = (
        "train",
        "--data",
        "faces.zip",
        "--preset",
        "tiny",
        "--device",
        "cpu",
        "--out",
        str(tmp_path / "run"),
    )
    with two_processes(*words, folders=hosts) as processes:
        assert [process.wait(DEADLINE_SECONDS) for process in processes] == [3, 3]
    assert "have different data" in capfd.readouterr().err
    assert not list((tmp_path / "run").glob("*.json"))
