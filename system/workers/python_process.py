"""Starts worker processes that run one module of facechain, and talk to their parent through pipes.

A worker is a new interpreter, and not a fork. It inherits no lock, thread or random state. Unlike a process of
`multiprocessing`, it does not import the caller's script, which therefore needs no `__main__` guard.
"""

import logging
import os
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

_log = logging.getLogger(__name__)


def worker_program(module: str) -> str:
    """Return the start-up code of a worker process, which calls `main(descriptor)` of the module named `module`.

    The worker writes its answers to that file descriptor, so that stray prints cannot damage them. It adopts
    the parent's `sys.path`, and leaves Ctrl-C to the parent.
    """
    return (
        "import os, signal, sys; signal.signal(signal.SIGINT, signal.SIG_IGN); "
        f"answers = os.dup(1); os.dup2(2, 1); sys.path[:] = sys.argv[1:]; from {module} import main; main(answers)"
    )


def can_start() -> bool:
    """Return whether `sys.executable` is Python itself, and not an application that embeds it."""
    return Path(sys.executable or "").name.startswith("python")


def start_worker(program: str, variables: Mapping[str, str] | None = None) -> subprocess.Popen[bytes]:
    """Run code from `worker_program` in a new process, with added environment variables. Raise OSError on failure.

    If debug messages are logged, the worker shares this process's stderr, and writes its stack there if it crashes.
    """
    return subprocess.Popen(
        [sys.executable, "-S", "-P", "-X", "faulthandler", "-c", program, *map(str, sys.path)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=None if _log.isEnabledFor(logging.DEBUG) else subprocess.DEVNULL,
        env={**os.environ, **(variables or {})},
    )


def stop_worker(process: subprocess.Popen[bytes]) -> None:
    """Kill a worker process, close its pipes and wait for it."""
    process.kill()
    for pipe in filter(None, (process.stdin, process.stdout)):
        with suppress(OSError):  # flushing unsent input fails on the closed pipe
            pipe.close()
    process.wait()
