"""Times long commands in short turns, so that all of them meet the same changes in the machine's speed.

A shared machine's speed can drift by a third within minutes, which spoils the ratio of two runs in a row. Only the
commands' own processes are paused, so they must not start others.
"""

import os
import re
import signal
import subprocess
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from facechain.cli.testnet.process import clean_environment

TURN_SECONDS = 2
POLL_SECONDS = 0.05


class Contestant:
    """A command that runs only during its turns. `stack` ends it at the latest."""

    def __init__(self, command, stack):
        self.output = stack.enter_context(tempfile.TemporaryFile())  # noqa: SIM115 - the stack closes it
        self.process = stack.enter_context(
            subprocess.Popen(command, env=clean_environment(), stdout=self.output)
        )
        stack.callback(self.process.kill)
        os.kill(self.process.pid, signal.SIGSTOP)
        self.figures = {"seconds": 0, "cpu_seconds": 0, "peak_mb": 0}

    def take_turn(self):
        pid, begun, has_ended = self.process.pid, time.perf_counter(), False
        os.kill(pid, signal.SIGCONT)
        while not has_ended and time.perf_counter() - begun < TURN_SECONDS:
            time.sleep(POLL_SECONDS)
            # The peak that wait4 reports would include this process's memory at the time of the fork.
            if peak := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text()):
                self.figures["peak_mb"] = int(peak[1]) * 1_024 / 1e6
            has_ended, status, usage = os.wait4(pid, os.WNOHANG)
        if has_ended:
            self.process.returncode = os.waitstatus_to_exitcode(status)
            self.figures["cpu_seconds"] = usage.ru_utime + usage.ru_stime
            assert self.process.returncode == 0, (self.process.args, self.printed()[-2_000:])
        else:
            os.kill(pid, signal.SIGSTOP)
        self.figures["seconds"] += time.perf_counter() - begun

    def printed(self):
        self.output.seek(0)
        return self.output.read()


def timed_in_turns(commands):
    """Run named commands that must succeed. Return their figures and their outputs, both by name."""
    with ExitStack() as stack:
        named = {name: Contestant(command, stack) for name, command in commands.items()}
        while running := [item for item in named.values() if item.process.returncode is None]:
            for item in running:
                item.take_turn()
        return (
            {
                name: {key: round(value, 2) for key, value in item.figures.items()}
                for name, item in named.items()
            },
            {name: item.printed() for name, item in named.items()},
        )
