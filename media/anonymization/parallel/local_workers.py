"""Keeps the worker processes that anonymise photographs on this machine, and replaces one that dies."""

from __future__ import annotations

import subprocess
import threading
from typing import IO, Final, cast

from ...workers.python_process import start_worker, stop_worker, worker_program
from . import worker
from .worker import WorkerStartError, receive, send

PROGRAM: Final = worker_program(worker.__name__)


class WorkerDiedError(Exception):
    """A worker process ended without an answer. The usual cause is that the system killed it for lack of memory."""


class LocalWorkers:
    """Worker processes on this machine. Each thread that calls `answer` gets one, which is started when needed.

    `models` is a pickled `Anonymizer`, and `threads` the number of cores that each worker may use.
    """

    def __init__(self, models: bytes, *, threads: int) -> None:
        self._models = models
        self._variables = {"OPENCV_FOR_THREADS_NUM": str(threads), "OPENBLAS_NUM_THREADS": "1"}
        self._lock = threading.Lock()
        self._idle: list[subprocess.Popen[bytes]] = []
        self._busy: set[subprocess.Popen[bytes]] = set()
        self._is_closed = False

    def answer(self, request: bytes) -> bytes:
        """Send a pickled job to a worker, and wait for its answer. Raise WorkerDiedError if there is none."""
        with self._lock:
            if self._is_closed:
                raise WorkerDiedError
            is_new = not self._idle
            process = start_worker(PROGRAM, self._variables) if is_new else self._idle.pop()
            self._busy.add(process)
        is_reusable = False
        try:
            if is_new:
                _exchange(process, self._models)
                is_new = False
            answer, is_reusable = _exchange(process, request), True
        except (EOFError, OSError) as error:
            stop_worker(process)
            if is_new and process.returncode > 0:
                raise WorkerStartError(f"it ended with exit code {process.returncode}") from error
            raise WorkerDiedError from error
        finally:
            with self._lock:
                self._busy.remove(process)
                if is_reusable and not self._is_closed:
                    self._idle.append(process)
                else:
                    stop_worker(process)
        return answer

    def free_memory(self) -> None:
        """End the workers that have nothing to do."""
        with self._lock:
            while self._idle:
                stop_worker(self._idle.pop())

    def close(self) -> None:
        """End all workers. Every call of `answer` that is waiting raises WorkerDiedError."""
        with self._lock:
            self._is_closed = True
            for process in self._busy:
                process.kill()
        self.free_memory()


def _exchange(process: subprocess.Popen[bytes], message: bytes) -> bytes:
    send(cast("IO[bytes]", process.stdin), message)
    return receive(cast("IO[bytes]", process.stdout))
