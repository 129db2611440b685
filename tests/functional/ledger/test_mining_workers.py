"""Real worker processes: they find nonces, give up at once, come back after a crash and die with their parent."""

import asyncio
import hashlib
import logging
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import psutil
import pytest

from facechain.node.mining.backends import MiningBackend, has_graphics_card
from facechain.node.mining.hashlib_nonce_search import PREFIX_BYTES, search
from facechain.node.mining.llvm_search import CompiledSearch
from facechain.node.mining.worker import NICENESS, speed_up
from facechain.node.mining.worker_pool import IMPORT_ROOT, MinerBroken, MiningWorkerPool, WorkersBusy
from support.chain import STRANGER, make_genesis
from support.deadline import eventually, wait_until
from support.live import live_node

PREFIX = bytes(range(PREFIX_BYTES))
EASY, HARD = 2**244, 1
SECONDS = 20.0


@pytest.fixture
async def workers() -> AsyncIterator[MiningWorkerPool]:
    async with MiningWorkerPool(2) as started:
        yield started


def state_of(process_id: int) -> str:
    """The scheduler's letter: R runs, S sleeps, Z is dead; X when there is no such process."""
    try:
        return Path(f"/proc/{process_id}/stat").read_text(encoding="ascii").rsplit(")", 1)[1].split()[0]
    except FileNotFoundError, ProcessLookupError:  # it may also end during the read
        return "X"


def is_running(process_id: int) -> bool:
    return state_of(process_id) not in "ZX"


async def searching(workers: MiningWorkerPool) -> asyncio.Task[int]:
    """A hopeless search that is under way."""
    before = workers.hashes_total
    task = asyncio.create_task(workers.mine(PREFIX, HARD))
    await eventually(lambda: workers.hashes_total > before, seconds=SECONDS, what="progress")
    return task


async def cancel(task: asyncio.Task[int]) -> None:
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_the_nonce_meets_the_target(workers: MiningWorkerPool) -> None:
    for round_ in range(3):
        prefix = bytes([round_]) + PREFIX[1:]
        nonce = await workers.mine(prefix, EASY)
        digest = hashlib.sha256(prefix + nonce.to_bytes(8, "big")).digest()
        assert int.from_bytes(digest, "big") < EASY
    assert workers.hashes_total > 0
    assert workers.hashes_per_second > 0


async def test_cancelling_stops_the_processes_work_and_the_next_job_runs(workers: MiningWorkerPool) -> None:
    await cancel(await searching(workers))
    nonce = await workers.mine(PREFIX, EASY)
    digest = hashlib.sha256(PREFIX + nonce.to_bytes(8, "big")).digest()
    assert int.from_bytes(digest, "big") < EASY

    await eventually(
        lambda: all(state_of(item) == "S" for item in workers.process_ids),
        seconds=SECONDS,
        what="idle workers",
    )


async def test_a_second_call_at_once_is_refused(workers: MiningWorkerPool) -> None:
    task = await searching(workers)
    with pytest.raises(WorkersBusy):
        await workers.mine(PREFIX, EASY)
    await cancel(task)


async def test_a_killed_worker_is_started_again_and_goes_on(
    workers: MiningWorkerPool, caplog: pytest.LogCaptureFixture
) -> None:
    task = await searching(workers)
    killed = workers.process_ids[0]
    os.kill(killed, signal.SIGKILL)
    await eventually(
        lambda: workers.restarts_total == 1 and len(workers.process_ids) == 2,
        seconds=SECONDS,
        what="a restart",
    )
    assert killed not in workers.process_ids
    (record,) = (item for item in caplog.records if item.levelno == logging.ERROR)
    assert f"process {killed}) exited with -9" in record.message
    await cancel(task)
    await workers.mine(PREFIX, EASY)


async def test_workers_give_way_and_ignore_ctrl_c(workers: MiningWorkerPool) -> None:
    task = await searching(workers)
    for process_id in workers.process_ids:
        assert os.getpriority(os.PRIO_PROCESS, process_id) >= NICENESS
        os.kill(process_id, signal.SIGINT)
    before = workers.hashes_total
    await eventually(lambda: workers.hashes_total > before, seconds=SECONDS, what="more progress")
    assert workers.restarts_total == 0
    await cancel(task)


async def test_first_worker_of_a_paced_node_keeps_its_priority(tmp_path) -> None:
    genesis, own = make_genesis(spacing_ms=60_000), os.getpriority(os.PRIO_PROCESS, 0)
    # The key has no role, so the node gives its workers no job of its own.
    async with live_node(
        tmp_path, genesis, mining=STRANGER, mining_workers=2, mining_backend="hashlib"
    ) as live:
        workers = live.node.workers
        await live.until(lambda: len(workers.process_ids) == 2)
        task = await searching(workers)
        found = [os.getpriority(os.PRIO_PROCESS, process_id) for process_id in workers.process_ids]
        await cancel(task)
    assert found == [own, min(own + NICENESS, 19)]


async def test_workers_with_machine_code_find_nonces() -> None:
    async with MiningWorkerPool(2, MiningBackend.COMPILED) as workers:
        for _ in range(2):
            await cancel(await searching(workers))
            nonce = await workers.mine(PREFIX, EASY)
            assert search(PREFIX, EASY, nonce, 1) == nonce


@pytest.mark.parametrize(
    "backend, level", [(MiningBackend.COMPILED, "ERROR"), (MiningBackend.AUTO, "WARNING")]
)
async def test_a_search_goes_on_where_compiling_fails(
    backend, level, tmp_path: Path, monkeypatch, caplog
) -> None:
    (tmp_path / "llvmlite").mkdir()
    (tmp_path / "llvmlite" / "__init__.py").write_text("raise RuntimeError('no code for this processor')")
    monkeypatch.setattr("facechain.node.mining.worker_pool.compiler_folder", lambda _: tmp_path)
    async with MiningWorkerPool(1, backend) as workers:
        await cancel(await searching(workers))
        async with asyncio.timeout(60):
            while not caplog.records:
                await cancel(await searching(workers))
                await asyncio.sleep(0.05)
        nonce = await workers.mine(PREFIX, EASY)
        assert search(PREFIX, EASY, nonce, 1) == nonce
    (record,) = caplog.records
    assert record.levelname == level
    assert "RuntimeError: no code for this processor" in record.getMessage()
    assert workers.backend_failure == (None if backend is MiningBackend.AUTO else record.getMessage())


async def test_a_cuda_worker_gets_its_compiler_but_no_secret(monkeypatch) -> None:
    settings = {"CC": "gcc-13", "TRITON_CACHE_DIR": "/cache"}
    for name, value in (settings | {"FACECHAIN_PASSPHRASE": "secret"}).items():
        monkeypatch.setenv(name, value)
    async with MiningWorkerPool(1) as workers:
        await workers.mine(PREFIX, EASY)
        variables = psutil.Process(workers.process_ids[0]).environ()
    assert variables.items() >= settings.items()
    assert "FACECHAIN_PASSPHRASE" not in variables


@pytest.mark.skipif(has_graphics_card(), reason="needs a machine on which CUDA fails")
def test_the_compiled_search_takes_over_where_cuda_fails() -> None:
    failures = []
    worker = SimpleNamespace(search=search, report_failure=failures.append)
    speed_up(worker, MiningBackend.CUDA)
    assert len(failures) == 1
    assert isinstance(worker.search, CompiledSearch)


async def test_closing_ends_the_processes() -> None:
    async with MiningWorkerPool(1) as workers:
        (process_id,) = workers.process_ids
        assert is_running(process_id)
    assert not is_running(process_id)
    await workers.close()


async def test_workers_that_never_come_up_fail_the_call(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("facechain.node.mining.worker_pool.MODULE", "facechain.node.mining.absent")
    async with MiningWorkerPool(1) as workers:
        with pytest.raises(MinerBroken, match="workers keep crashing"):
            await workers.mine(PREFIX, EASY)
        with pytest.raises(MinerBroken, match="workers keep crashing"):
            await workers.mine(PREFIX, EASY)


def test_workers_die_with_a_parent_that_is_killed() -> None:
    script = (
        "import asyncio\n"
        "from facechain.node.mining.worker_pool import MiningWorkerPool\n"
        "async def main():\n"
        "    async with MiningWorkerPool(1) as workers:\n"
        "        print(*workers.process_ids, flush=True)\n"
        "        await workers.mine(bytes(152), 1)\n"
        "asyncio.run(main())\n"
    )
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": IMPORT_ROOT}
    with subprocess.Popen(
        [sys.executable, "-c", script], stdout=subprocess.PIPE, text=True, env=environment
    ) as parent:
        assert parent.stdout is not None
        worker = int(parent.stdout.readline())
        assert is_running(worker)
        parent.kill()
    wait_until(lambda: not is_running(worker), seconds=SECONDS, what="the worker ends")


def test_a_worker_imports_nothing_but_the_standard_library() -> None:
    script = (
        "import sys, facechain.node.mining.worker\n"
        "print(*{name.split('.')[0] for name in sys.modules} - set(sys.stdlib_module_names))"
    )
    done = subprocess.run(
        [sys.executable, "-s", "-c", script],
        capture_output=True,
        text=True,
        check=True,
        env={"PYTHONPATH": IMPORT_ROOT},
    )
    assert {"aiohttp", "torch", "numpy", "lmdb", "cryptography", "msgpack"}.isdisjoint(done.stdout.split())
    assert "facechain" in done.stdout.split()


@pytest.mark.parametrize("count", [0, 257])
def test_a_count_outside_the_bounds_is_refused(count: int) -> None:
    with pytest.raises(ValueError, match="mining workers"):
        MiningWorkerPool(count)
