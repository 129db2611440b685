"""The pool of worker processes that searches for nonces on several cores.

The pool starts the processes, gives each a part of the nonce space, verifies the nonces that they report, and
restarts any that die. It sees only a header prefix and a target, never a whole block.
"""

import asyncio
import hashlib
import logging
import os
import sys
from asyncio.subprocess import PIPE, Process
from contextlib import suppress
from pathlib import Path
from typing import Final, Self

from .backends import MiningBackend, compiler_folder, resolve_backend
from .hashlib_nonce_search import NONCE_SPACE
from .worker import FAILURE, JOB, KEEP_PRIORITY, REPORT, STOP, MiningJob, WorkerReport

log = logging.getLogger(__name__)

WORKERS_MAX: Final = 256
MODULE: Final = "facechain.node.mining.worker"
IMPORT_ROOT: Final = str(Path(__file__).parents[3])
"""Folder from which `facechain` was imported; the workers import it from there too."""
END_SECONDS: Final = 2.0
"""Seconds that a mining worker gets to exit after its standard input is closed, before it is killed.

A worker notices the closed input within about 30 ms.
"""

CRASHES_IN_A_ROW_MAX: Final = 5
"""A crashed mining worker is restarted at most this many times in a row. A progress report resets the count."""
PASSED_ON: Final = (
    *("PATH", "HOME", "SYSTEMROOT", "LD_LIBRARY_PATH", "PYTHONHOME", "TMPDIR"),
    *("CUDA_VISIBLE_DEVICES", "CUDA_DEVICE_ORDER", "CUDA_CACHE_PATH"),
    *(
        "CC",
        "CXX",
        "CPATH",
        "C_INCLUDE_PATH",
        "LIBRARY_PATH",
    ),  # Triton compiles its launcher with a C compiler
    *("TRITON_HOME", "TRITON_CACHE_DIR", "TRITON_LIBCUDA_PATH", "TRITON_LIBDEVICE_PATH"),
    *("TRITON_PTXAS_PATH", "TRITON_PTXAS_BLACKWELL_PATH", "TRITON_CUDACRT_PATH", "TRITON_CUDART_PATH"),
)
"""The names of the only environment variables that mining workers inherit, so that they get none of the secrets."""


class WorkersBusy(RuntimeError):
    """`mine` was called while another call was still running."""


class MinerBroken(RuntimeError):
    """All mining worker processes crashed repeatedly and are no longer restarted."""


class _Slot:
    """The state of one worker in the pool, which persists when its process is restarted."""

    def __init__(self, index: int, count: int) -> None:
        self.index = index
        self.start = NONCE_SPACE // count * index
        self.process: Process | None = None
        self.hashes_per_second = 0.0
        self.crashes = 0


class MiningWorkerPool:
    """A pool of worker processes that search for nonces. Use it as an async context manager to start and stop it."""

    def __init__(
        self, count: int, backend: MiningBackend = MiningBackend.HASHLIB, *, is_paced: bool = False
    ) -> None:
        """Configure the pool without starting it.

        Workers run at a low priority. If `is_paced` is set, the first worker keeps the node's priority. A
        paced miner needs about a second of one core per block, and at a low priority each block would take
        ten times as long on a busy machine.

        Raises ValueError unless `count` is 1 to `WORKERS_MAX`, and ModuleNotFoundError if the backend is not
        installed.
        """
        if not 1 <= count <= WORKERS_MAX:
            raise ValueError(f"the number of mining workers must be 1 to {WORKERS_MAX}, not {count}")
        self._slots = [_Slot(index, count) for index in range(count)]
        self._is_paced = is_paced
        self.backend = resolve_backend(backend)
        self._is_explicit = backend is not MiningBackend.AUTO
        self.backend_failure: str | None = None
        """The error message if an explicitly configured backend failed and the workers fell back to a slower one."""
        self._tasks: list[asyncio.Task[None]] = []
        self._job = STOP
        self._jobs = 0
        self._found: asyncio.Future[int] | None = None
        self.hashes_total = 0
        self.restarts_total = 0

    @property
    def hashes_per_second(self) -> float:
        """The combined hash rate from each worker's latest report, or 0 before any has reported."""
        return sum(slot.hashes_per_second for slot in self._slots)

    @property
    def process_ids(self) -> tuple[int, ...]:
        """The PIDs of the running worker processes."""
        return tuple(slot.process.pid for slot in self._slots if slot.process is not None)

    async def __aenter__(self) -> Self:
        try:
            for slot in self._slots:
                await self._spawn(slot)
        except BaseException:
            await self.close()
            raise
        for slot in self._slots:
            task = asyncio.create_task(self._serve(slot), name=f"miner-{slot.index}")
            task.add_done_callback(self._on_task_end)
            self._tasks.append(task)
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def mine(self, prefix: bytes, target: int) -> int:
        """Return a nonce that gives the 152-byte header `prefix` a hash below `target`.

        Cancelling the call stops the search within about 30 ms. Raises WorkersBusy if another call is
        running, and MinerBroken if all workers keep crashing.
        """
        if self._found is not None:
            raise WorkersBusy("a nonce search is already running; cancel it before starting another")
        self._jobs += 1
        self._found = asyncio.get_running_loop().create_future()
        try:
            self._set_job(MiningJob(number=self._jobs, prefix=prefix, target=target, start=0))
            self._check_alive()
            return await self._found
        finally:
            self._found = None
            self._set_job(STOP)

    async def close(self) -> None:
        """Stop all worker processes. Idempotent."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._tasks = []
        for slot in self._slots:
            if slot.process is not None:
                await _end(slot.process)
                slot.process = None

    def _set_job(self, job: MiningJob) -> None:
        self._job = job
        for slot in self._slots:
            self._send(slot)

    def _send(self, slot: _Slot) -> None:
        """Send the current search job to one worker process, with a starting nonce in a range of its own."""
        job = self._job
        if slot.process is None or slot.process.stdin is None or slot.process.stdin.is_closing():
            return
        start = 0 if job is STOP else slot.start
        frame = MiningJob(number=job.number, prefix=job.prefix, target=job.target, start=start)
        slot.process.stdin.write(frame.encode())

    async def _serve(self, slot: _Slot) -> None:
        """Read one worker's reports, and restart its process whenever it exits."""
        while slot.process is not None and slot.process.stdout is not None:
            try:
                report = WorkerReport.decode(await slot.process.stdout.readexactly(REPORT.size))
                if report.job == FAILURE:
                    self._on_failure(await slot.process.stdout.readexactly(report.nonce))
                else:
                    self._on_report(slot, report)
            except asyncio.IncompleteReadError, ConnectionError:
                await self._restart(slot, slot.process)

    def _on_task_end(self, task: asyncio.Task[None]) -> None:
        """If the task that reads a worker's reports crashed, make the waiting `mine` call raise its error.

        That call would otherwise wait forever.
        """
        error = None if task.cancelled() else task.exception()
        if error is not None and self._found is not None and not self._found.done():
            self._found.set_exception(error)

    def _on_failure(self, reason: bytes) -> None:
        cause = " ".join(reason.decode(errors="replace").split())
        message = f"the mining backend {self.backend} failed, so mining continues with a slower one ({cause})"
        log.log(logging.ERROR if self._is_explicit else logging.WARNING, "%s", message)
        if self._is_explicit:
            self.backend_failure = message

    def _on_report(self, slot: _Slot, report: WorkerReport) -> None:
        slot.crashes = 0
        slot.hashes_per_second = report.hashes * 1e9 / report.nanoseconds
        self.hashes_total += report.hashes
        if not report.found or report.job != self._job.number or self._found is None or self._found.done():
            return
        job = self._job
        digest = hashlib.sha256(job.prefix + report.nonce.to_bytes(8, "big")).digest()
        if int.from_bytes(digest, "big") < job.target:
            self._found.set_result(report.nonce)
        else:
            log.error(
                "mining worker %d reported nonce %d, which does not meet the target", slot.index, report.nonce
            )

    async def _restart(self, slot: _Slot, process: Process) -> None:
        slot.process = None
        slot.hashes_per_second = 0.0
        code = await _end(process)
        slot.crashes += 1
        if slot.crashes > CRASHES_IN_A_ROW_MAX:
            log.error(
                "mining worker %d crashed %d times in a row and will not be restarted",
                slot.index,
                slot.crashes,
            )
            self._check_alive()
            return
        log.error(
            "mining worker %d (process %d) exited with %s; restarting it", slot.index, process.pid, code
        )
        try:
            await self._spawn(slot)
        except OSError:
            log.exception("mining worker %d could not be restarted and will remain stopped", slot.index)
            slot.crashes = CRASHES_IN_A_ROW_MAX + 1
            self._check_alive()
            return
        self.restarts_total += 1
        self._send(slot)

    def _check_alive(self) -> None:
        """Fail the pending `mine` call if every worker has crashed too often to be restarted."""
        gone = all(slot.crashes > CRASHES_IN_A_ROW_MAX for slot in self._slots)
        if gone and self._found is not None and not self._found.done():
            self._found.set_exception(
                MinerBroken("all mining workers keep crashing; see the log for their exit codes")
            )

    async def _spawn(self, slot: _Slot) -> None:
        environment = {name: os.environ[name] for name in PASSED_ON if name in os.environ}
        folders, arguments = [IMPORT_ROOT], []
        if self.backend is not MiningBackend.HASHLIB:
            # Workers skip site-packages (-S) to start quickly, so they are told where the compiler is.
            folders.append(str(compiler_folder(self.backend)))
            arguments.append(self.backend.value)
        if self._is_paced and slot.index == 0:
            arguments.append(KEEP_PRIORITY)
        environment["PYTHONPATH"] = os.pathsep.join(folders)
        slot.process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-S", "-m", MODULE, *arguments),
            stdin=PIPE,
            stdout=PIPE,
            env=environment,
            limit=JOB.size * 64,
        )


async def _end(process: Process) -> int:
    """Stop a worker by closing its input, kill it if it does not exit in time, and return its exit status."""
    if process.stdin is not None:
        process.stdin.close()
    try:
        async with asyncio.timeout(END_SECONDS):
            return await _drained(process)
    except TimeoutError:
        # Kill only as a last resort: signalling a process that has exited can make asyncio lose its status.
        with suppress(ProcessLookupError):
            process.kill()
        return await _drained(process)


async def _drained(process: Process) -> int:
    """Read a process's output to the end, so that its transport closes, and return its exit status."""
    await process.communicate()
    return await process.wait()
