"""Starts, identifies and stops the background processes of a test network.

A process is identified by its PID, start time and command line, so that an unrelated process with a reused
PID is never signalled.
"""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from facechain.system.processes import ProcessId
from facechain.system.signals import INTERRUPTS, uninterrupted

IMPORT_ROOT: Final = str(Path(__file__).parents[3])
"""The folder from which `facechain` was imported. It is put on the PYTHONPATH of child processes."""
SETTINGS_PREFIX: Final = "FACECHAIN_"
"""Environment variables with this prefix would change a child's settings, so they are not passed on."""
_GUARD: Final = ("sh", "-c", 'read -r word && exit 0; exec "$@"', "sh")


def facechain_command(*arguments: str) -> list[str]:
    """Return the command line that runs `facechain` with the current interpreter, regardless of PATH."""
    return [sys.executable, "-P", "-m", "facechain.cli", *arguments]


def clean_environment(extra: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the environment for a child process: ours without FACECHAIN_* variables, plus `extra`."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(SETTINGS_PREFIX)}
    paths = [IMPORT_ROOT, *filter(None, [kept.get("PYTHONPATH")])]
    return {**kept, "PYTHONPATH": os.pathsep.join(paths), **(extra or {})}


@contextmanager
def run_if_killed(command: Sequence[str]) -> Iterator[None]:
    """Arrange for the clean-up `command` to run if this process is killed inside the `with` block, as by SIGKILL.

    A separate shell waits on a pipe from this process. It runs the command if the pipe closes without a
    message.
    """
    guard = None
    try:
        with uninterrupted():  # an interrupt here would lose the pipe, and so trigger the guard
            guard = subprocess.Popen(
                [*_GUARD, *command],
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                env=clean_environment(),
                start_new_session=True,
            )
        yield
    finally:
        if guard is not None:
            with uninterrupted():
                guard.communicate(b"done\n")


def spawn(command: Sequence[str], *, output: Path) -> subprocess.Popen[bytes]:
    """Start a process in a new session, with its output appended to a file.

    Ctrl-C in the terminal does not reach the process, so the caller must stop it.
    """
    with output.open("ab") as file:
        return subprocess.Popen(
            command,
            stdin=subprocess.DEVNULL,
            stdout=file,
            stderr=subprocess.STDOUT,
            env=clean_environment(),
            start_new_session=True,
        )


def has_exited(child: subprocess.Popen[bytes]) -> bool:
    """Return whether a child process has exited, and reap it if it has.

    A KeyboardInterrupt inside `Popen.poll` can leave the child's internal lock held, and `wait` then never returns.
    """
    with uninterrupted():
        return child.poll() is not None


@contextmanager
def interrupt_on_termination() -> Iterator[None]:
    """Raise KeyboardInterrupt on SIGINT, SIGTERM and SIGHUP inside the `with` block, so that clean-up code runs.

    This includes SIGINT even if the shell started the command in the background with that signal ignored.
    """
    before = {number: signal.signal(number, signal.default_int_handler) for number in INTERRUPTS}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


def send(process: ProcessId, number: signal.Signals, *, argument: str) -> bool:
    """Send a signal to a process. Return False, and send none, unless it runs with `argument` on its command line.

    SIGKILL goes to the whole process group, so that no child survives.
    """
    if not process.runs(argument):
        return False
    process.send_signal(number)
    return True
