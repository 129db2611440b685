"""A service ends on SIGTERM, wherever the signal finds it."""

import shutil
import signal
import subprocess
import sys

import pytest

from facechain.cli.common.stop_signals import stop_on_signals

IN_A_FINALISER = """
import signal, threading
from facechain.cli.common.stop_signals import until_stopped

class Garbage:
    def __del__(self):
        signal.raise_signal(signal.SIGTERM)

with until_stopped():
    Garbage()
    threading.Event().wait()
"""


def test_a_signal_that_arrives_in_a_finaliser_is_not_lost():
    done = subprocess.run(
        [sys.executable, "-c", IN_A_FINALISER], capture_output=True, timeout=60, check=False
    )
    assert (done.returncode, done.stderr) == (0, b"")


@pytest.mark.parametrize(
    "number, by_torchrun, ends",
    [(signal.SIGTERM, False, False), (signal.SIGINT, True, False), (signal.SIGINT, False, True)],
)
def test_only_a_second_ctrl_c_ends_training_without_a_checkpoint(monkeypatch, number, by_torchrun, ends):
    if by_torchrun:
        monkeypatch.setenv("TORCHELASTIC_RUN_ID", "none")
    ended = []
    before = signal.signal(number, lambda *_: ended.append(number))
    try:
        with stop_on_signals() as stopped:
            signal.raise_signal(number)
            signal.raise_signal(number)
            assert (stopped(), bool(ended)) == (True, ends)
    finally:
        signal.signal(number, before)


@pytest.mark.parametrize("number", [signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2, signal.SIGXCPU])
@pytest.mark.parametrize("is_ignored", [False, True])
def test_a_job_warning_stops_training_unless_it_is_ignored(number, is_ignored):
    handler = signal.SIG_IGN if is_ignored else lambda *_: None
    before = signal.signal(number, handler)
    try:
        with stop_on_signals() as stopped:
            signal.raise_signal(number)
            assert stopped() is not is_ignored
        assert signal.getsignal(number) is handler
    finally:
        signal.signal(number, before)


@pytest.mark.slow
def test_sigterm_ends_a_command_that_is_process_1():
    first_process = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child"]
    if shutil.which("unshare") is None or subprocess.run([*first_process, "true"], check=False).returncode:
        pytest.skip("no right to make a namespace for process ids")
    program = (
        "import signal; from facechain.cli import main; "
        "main.run = lambda: signal.raise_signal(signal.SIGTERM) or 0; main.main()"
    )
    assert subprocess.run([*first_process, sys.executable, "-c", program], check=False).returncode == 143
