"""A mining worker process, which reads jobs from standard input and writes reports to standard output.

Run it as `python -m facechain.node.mining.worker [BACKEND] [--keep-priority]`. It starts searching with `hashlib` and imports
only the standard library. If a faster backend was requested, a thread compiles it once the search has run for
a while; if that fails, the worker stays with `hashlib`.

The worker searches in short chunks and checks for a new job after each. By default it lowers its priority. It leaves
Ctrl-C to its parent and exits when standard input closes, so it never outlives the parent. Jobs and reports
have fixed sizes, except for the text of a backend failure.
"""

import os
import select
import signal
import struct
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from facechain.system.resources import lower_priority

from .backends import MiningBackend, NonceSearchFunction, open_search
from .hashlib_nonce_search import NONCE_SPACE, PREFIX_BYTES, TARGET_BYTES, search

JOB: Final = struct.Struct(f">Q{PREFIX_BYTES}s{TARGET_BYTES}sQ")
"""Layout of a job sent to a worker: job number (0 means stop searching), header prefix, target, first nonce."""
REPORT: Final = struct.Struct(">QBQQQ")
"""Layout of a mining worker's report to its parent.

The fields are the job number, whether a nonce was found, the nonce, and the hashes tried and nanoseconds
spent since the previous report.
"""

NO_JOB: Final = 0
FAILURE: Final = 2**64 - 1
"""A reserved job number, with which a worker tells its parent that the fast nonce search could not be loaded.

The error message follows such a report as UTF-8, and the report's nonce field holds its length in bytes.
"""
FAILURE_BYTES_MAX: Final = 400
NICENESS: Final = 10
"""The `nice` increment of a worker process, so that mining yields to all other work on the machine."""
KEEP_PRIORITY: Final = "--keep-priority"
"""The command-line option that stops a worker from lowering its process priority."""
CHUNK_SECONDS: Final = 0.03
"""Seconds that a mining worker should search between two checks for a new job from its parent process."""
CHUNK_NONCES: Final = (256, 2**30)
"""The minimum and maximum number of nonces searched between two checks for a new job."""
REPORT_SECONDS: Final = 1.0
"""Time between a worker's progress reports."""
PLAIN_SECONDS: Final = 0.5
"""Time that a worker searches with `hashlib` before it compiles a faster backend.

Compiling is not worth it for a few easy blocks.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class MiningJob:
    """A request to a worker process to search for a nonce, starting at `start`."""

    number: int
    prefix: bytes
    target: int
    start: int

    def encode(self) -> bytes:
        """Return the bytes to write to a worker's standard input."""
        return JOB.pack(self.number, self.prefix, self.target.to_bytes(TARGET_BYTES, "big"), self.start)

    @classmethod
    def decode(cls, data: bytes) -> MiningJob:
        number, prefix, target, start = JOB.unpack(data)
        return cls(number=number, prefix=prefix, target=int.from_bytes(target, "big"), start=start)


STOP: Final = MiningJob(number=NO_JOB, prefix=bytes(PREFIX_BYTES), target=0, start=0)
"""The job that makes a worker stop searching and wait."""


@dataclass(frozen=True, slots=True, kw_only=True)
class WorkerReport:
    """A worker's message to its parent: its progress since the last report, and the nonce if it found one."""

    job: int
    found: bool
    nonce: int
    """The winning nonce if `found` is set, and otherwise the next nonce to try."""
    hashes: int
    nanoseconds: int

    def encode(self) -> bytes:
        """Return the bytes to write to the parent process."""
        return REPORT.pack(self.job, self.found, self.nonce, self.hashes, self.nanoseconds)

    @classmethod
    def decode(cls, data: bytes) -> WorkerReport:
        job, found, nonce, hashes, nanoseconds = REPORT.unpack(data)
        return cls(job=job, found=bool(found), nonce=nonce, hashes=hashes, nanoseconds=nanoseconds)


class Worker:
    """The main loop of a mining process, which reads jobs from one file descriptor and reports to another."""

    def __init__(self, jobs: int, reports: int, backend: MiningBackend = MiningBackend.HASHLIB) -> None:
        """Set up a worker that reads jobs from the file descriptor `jobs` and writes results to `reports`.

        The worker first searches with `hashlib`, and compiles the faster `backend` only after a while.
        """
        self._backend = backend
        self._searched_ns = 0
        self._jobs = jobs
        self._reports = reports
        self._chunk = CHUNK_NONCES[0]
        self.search: NonceSearchFunction = search
        """The search function in use. The compiler thread may replace it at any time."""

    def run(self) -> None:
        """Process jobs until the parent closes the pipe."""
        job: MiningJob | None = STOP
        while job is not None:
            job = self._read() if job.number == NO_JOB else self._work(job)

    def _work(self, job: MiningJob) -> MiningJob | None:
        """Search until a nonce is found or a new job arrives. Return the next job, or None if the pipe closed."""
        nonce, hashes, since = job.start, 0, time.monotonic_ns()
        while not self._has_new_job():
            count = min(self._chunk, NONCE_SPACE - nonce)
            begun = time.monotonic_ns()
            found = self.search(job.prefix, job.target, nonce, count)
            now = time.monotonic_ns()
            tried = count if found is None else found - nonce + 1
            hashes += tried
            self._compile_when_due(now - begun)
            nonce = (nonce + tried) % NONCE_SPACE
            if found is not None or now - since >= REPORT_SECONDS * 1e9:
                report = WorkerReport(
                    job=job.number,
                    found=found is not None,
                    nonce=nonce if found is None else found,
                    hashes=hashes,
                    nanoseconds=max(1, now - since),
                )
                os.write(self._reports, report.encode())  # below PIPE_BUF, so the write is atomic
                hashes, since = 0, now
            if found is not None:
                return STOP
            self._adapt(count, now - begun)
        return self._read()

    def _compile_when_due(self, nanoseconds: int) -> None:
        """Count `nanoseconds` of searching, and start compiling the faster search once the total makes it worthwhile.

        The compiler runs in a thread, so the search with `hashlib` continues meanwhile.
        """
        self._searched_ns += nanoseconds
        if self._backend is not MiningBackend.HASHLIB and self._searched_ns >= PLAIN_SECONDS * 1e9:
            threading.Thread(target=speed_up, args=(self, self._backend), daemon=True).start()
            self._backend = MiningBackend.HASHLIB

    def _adapt(self, count: int, nanoseconds: int) -> None:
        """Adjust how many nonces are tried between two checks for a new job.

        The checks should be about 30 ms apart. The last search tried `count` nonces in `nanoseconds`.
        """
        least, most = CHUNK_NONCES
        self._chunk = max(least, min(most, int(count * CHUNK_SECONDS * 1e9 / max(1, nanoseconds))))

    def _has_new_job(self) -> bool:
        return bool(select.select([self._jobs], [], [], 0)[0])

    def _read(self) -> MiningJob | None:
        """Block until the next job arrives. Return None if the parent closed the pipe."""
        data = b""
        while len(data) < JOB.size:
            more = os.read(self._jobs, JOB.size - len(data))
            if not more:
                return None
            data += more
        return MiningJob.decode(data)

    def report_failure(self, error: Exception) -> None:
        """Tell the parent process why the faster nonce search could not be compiled or loaded."""
        reason = f"{type(error).__name__}: {error}".encode(errors="replace")[:FAILURE_BYTES_MAX]
        frame = WorkerReport(job=FAILURE, found=False, nonce=len(reason), hashes=0, nanoseconds=1).encode()
        os.write(self._reports, frame + reason)  # below PIPE_BUF, so it cannot interleave with other reports


def speed_up(worker: Worker, backend: MiningBackend) -> None:
    """Compile the faster nonce search that `backend` names, and make the worker use it.

    This runs in a background thread. A failure is reported to the parent process. If the GPU fails, the
    fastest backend for the CPU takes over.
    """
    try:
        worker.search = open_search(backend)
    except Exception as error:  # noqa: BLE001 - on any compiler error, the hashlib search continues
        worker.report_failure(error)
        if backend is MiningBackend.CUDA:
            with suppress(Exception):  # the operator needs to see the GPU's error, and not this one
                worker.search = open_search(MiningBackend.AUTO)


def main(arguments: Sequence[str] = ()) -> None:
    """Run a worker process until its standard input closes."""
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    if KEEP_PRIORITY not in arguments:
        lower_priority(NICENESS)
    backend = [MiningBackend(name) for name in arguments if name != KEEP_PRIORITY]
    worker = Worker(sys.stdin.fileno(), sys.stdout.fileno(), *backend)
    try:
        worker.run()
    except BrokenPipeError:
        return  # the parent has exited


if __name__ == "__main__":
    main(sys.argv[1:])
