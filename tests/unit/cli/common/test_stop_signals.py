"""A service ends on SIGTERM, wherever the signal finds it."""

import subprocess
import sys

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
