"""A pool of worker processes on this machine, which hashing and anonymising both use.

The parent sends a worker one set-up message and then requests, and waits for the answer to each. A message is
any bytes. The worker's side of this exchange is `serve`.
"""

import os
import queue
import signal
import struct
import subprocess
import threading
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import IO, Final, NoReturn, cast

from .python_process import start_worker, stop_worker

LENGTH: Final = struct.Struct(">Q")
"""The length prefix of each message on the pipes to and from a worker process."""
EXIT_SECONDS: Final = 5
"""How long a worker that has closed its pipe may take to print its error and exit, before it is killed."""


class WorkerStartError(Exception):
    """A worker process cannot load its code or its set-up, so it can answer no request."""


class WorkerDiedError(Exception):
    """A worker process ended without an answer. The usual cause is that the system killed it for lack of memory."""

    def __init__(self, exit_code: int | None = None) -> None:
        """Create the error. `exit_code` is that of the process, if it is known, as `subprocess` reports it."""
        super().__init__(exit_code)
        self.exit_code = exit_code

    @property
    def crash_signal(self) -> str | None:
        """The name of the signal that ended the worker, such as SIGSEGV. None for SIGKILL, or without a signal."""
        names = {-member.value: member.name for member in signal.Signals if member.name != "SIGKILL"}
        return names.get(self.exit_code or 0)


class WorkerPool:
    """Worker processes on this machine. Each thread that calls `answer` gets one, which is started when needed.

    `program` comes from `worker_program`. Each worker first receives `setup`, and has the added environment
    `variables`.
    """

    def __init__(
        self, program: str, *, setup: bytes = b"", variables: Mapping[str, str] | None = None
    ) -> None:
        self._program, self._setup, self._variables = program, setup, variables
        self._lock = threading.Lock()
        self._idle: list[subprocess.Popen[bytes]] = []
        self._busy: set[subprocess.Popen[bytes]] = set()
        self._is_closed = False

    def answer(self, *request: bytes | memoryview) -> bytes:
        """Send a request to a worker, which receives its parts joined, and wait for the answer.

        Raises:
            OSError: no process can be started.
            WorkerStartError: a new worker exited with an error before it was ready.
            WorkerDiedError: the worker ended without an answer, or the pool was closed.
        """
        with self._lock:
            if self._is_closed:
                raise WorkerDiedError
            is_new = not self._idle
            process = start_worker(self._program, self._variables) if is_new else self._idle.pop()
            self._busy.add(process)
        is_reusable = False
        try:
            if is_new:
                _exchange(process, self._setup)
                is_new = False
            answer, is_reusable = _exchange(process, *request), True
        except (EOFError, OSError) as error:
            with suppress(subprocess.TimeoutExpired):
                process.wait(EXIT_SECONDS)
            if is_new and (process.returncode or 0) > 0:
                raise WorkerStartError(f"it exited with code {process.returncode}") from error
            raise WorkerDiedError(process.returncode) from error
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
        """End all workers and wait for them. Every call of `answer` that is waiting raises WorkerDiedError."""
        with self._lock:
            self._is_closed = True
            for process in self._busy:
                process.kill()
            for process in self._busy:
                process.wait()
        self.free_memory()


def serve(descriptor: int, prepare: Callable[[bytes], Callable[[bytes], bytes]]) -> NoReturn:
    """Answer the parent's requests, in a worker process, until the parent ends.

    `prepare` gets the set-up message, and returns the function that answers a request. Requests arrive on
    standard input, and answers are written to the file descriptor `descriptor`.
    """
    messages: queue.SimpleQueue[bytes] = queue.SimpleQueue()
    # On Windows, loading NumPy hangs while another thread waits for standard input (numpy/numpy#24290).
    requests = os.dup(0)
    with Path(os.devnull).open("rb") as nothing:
        os.dup2(nothing.fileno(), 0)
    threading.Thread(target=_listen, args=(requests, messages), daemon=True).start()
    answer = prepare(messages.get())
    with open(descriptor, "wb") as answers:
        _send(answers, b"")  # shows that the worker has started
        while True:
            _send(answers, answer(messages.get()))


def _listen(requests: int, messages: queue.SimpleQueue[bytes]) -> None:
    """Queue the parent's messages. End this process as soon as the parent has ended, even within a request."""
    with suppress(EOFError, MemoryError, OSError), open(requests, "rb", closefd=False) as pipe:
        while True:
            messages.put(_receive(pipe))
    os._exit(0)


def _exchange(process: subprocess.Popen[bytes], *message: bytes | memoryview) -> bytes:
    _send(cast("IO[bytes]", process.stdin), *message)
    return _receive(cast("IO[bytes]", process.stdout))


def _send(pipe: IO[bytes], *message: bytes | memoryview) -> None:
    pipe.write(LENGTH.pack(sum(map(len, message))))
    for part in message:
        pipe.write(part)
    pipe.flush()


def _receive(pipe: IO[bytes]) -> bytes:
    """Read a message that `_send` wrote. Raise EOFError if the other process has ended."""
    prefix = pipe.read(LENGTH.size)
    if len(prefix) == LENGTH.size:
        (length,) = LENGTH.unpack(prefix)
        if len(message := pipe.read(length)) == length:
            return message
    raise EOFError
