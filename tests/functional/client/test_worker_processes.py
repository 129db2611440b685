"""`fetch` and `verify` give the same answers in worker processes, and leave none behind."""

import os
import pickle
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import psutil
import pytest

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.client.auditing.data_set import image_stream
from facechain.system.workers import worker_calls, worker_pool
from facechain.system.workers.python_process import worker_program
from support.commands import output
from support.folder_trees import image, read_tree, write_tree

FACES = {f"ann/{number}.jpg": image(number, kind="JPEG") for number in range(12)}


@pytest.fixture
def started(monkeypatch):
    """The worker processes that have been started, as on two cores."""
    processes, start = [], worker_pool.start_worker

    def noting(*arguments):
        processes.append(start(*arguments))
        return processes[-1]

    monkeypatch.setattr(worker_pool, "start_worker", noting)
    monkeypatch.setattr(worker_calls, "WORKERS", 2)
    return processes


def test_workers_take_over_after_the_first_calls_and_a_dead_one_loses_no_result(started, monkeypatch):
    with closing(worker_calls.WorkerCalls()) as calls:
        assert (calls.call(os.readlink, "/proc/self"), started) == (str(os.getpid()), [])
        monkeypatch.setattr(worker_calls, "OWN_SECONDS", 0)
        assert calls.call(os.readlink, "/proc/self") == str(started[0].pid)
        started[0].kill()
        assert calls.call(os.readlink, "/proc/self") == str(os.getpid())


def test_a_busy_worker_has_ended_when_close_returns(started, tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe")
    with ThreadPoolExecutor(1) as thread:
        pool = worker_pool.WorkerPool(worker_program(worker_calls.__name__))
        answer = thread.submit(pool.answer, pickle.dumps((Path.read_bytes, pipe)))
        with pipe.open("wb"):  # returns when the worker has begun to read
            pool.close()
            assert started[0].returncode == -signal.SIGKILL
        assert isinstance(answer.exception(), worker_pool.WorkerDiedError)


@pytest.mark.usefixtures("image_node")
@pytest.mark.parametrize("options", [(), ("--publish-folder",)])
def test_workers_fetch_a_batch_and_find_its_changed_files(started, options, tmp_path, capsys, monkeypatch):
    ours, theirs = tmp_path / "ours", tmp_path / "theirs"
    write_tree(ours, FACES)
    link = output(capsys, "submit", "--batch", str(ours), "--key", "sam", "--wait", "1", *options)["link"]
    monkeypatch.setattr(worker_calls, "OWN_SECONDS", 0)
    monkeypatch.setattr(image_stream, "GROUP_FILES", 2)
    assert output(capsys, "fetch", link, "--out", str(theirs))["downloaded"] == len(FACES)
    assert set(FACES.values()) <= set(read_tree(theirs).values())
    assert (by_fetch := len(started))
    *_, changed, cut, moved = sorted(theirs.rglob("*.jpg"))
    changed.write_bytes(image(99, kind="JPEG"))
    cut.write_bytes(cut.read_bytes()[:100])
    shutil.move(moved, moved.with_name("moved.jpg"))
    assert (code := run(["verify", str(theirs)])) != 0
    report = capsys.readouterr().out
    assert all(name in report for name in (changed.name, cut.name, "moved.jpg"))
    assert len(started) > by_fetch
    with NodeClient() as client, pytest.raises(ZeroDivisionError) as stopped:
        client.audit_data_set(theirs, on_image=lambda _: 1 / 0)
    assert stopped.traceback
    assert not any(psutil.pid_exists(process.pid) for process in started)

    monkeypatch.setattr(worker_calls, "WORKERS", 1)
    assert run(["verify", str(theirs), "--json"]) == code  # with a result for every image
    assert " ".join(report.split()) in " ".join(capsys.readouterr().err.split())
