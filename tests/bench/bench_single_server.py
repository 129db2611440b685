"""Measure how long `submit --wait final` takes on a new single server with the standard preset.

    make bench BENCH=single_server ARGS="--batches 10"
    make bench BENCH=single_server ARGS="--batches 10 --busy 2"    # beside two busy processes for each core

The node searches for nonces in Python, as it does without the extra `mining`. The last line of stdout is JSON.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from support.node_processes import NodeProcess, run_command
from support.submitting import images

SPIN = "import os, sys\nwhile os.getppid() == int(sys.argv[1]): sum(range(100_000))"
"""Keeps one core busy, as a thread of `train` does, for as long as the benchmark lives."""


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--batches", type=int, default=10)
    parser.add_argument("--busy", type=int, default=0, help="busy processes for each core")
    options, seconds = parser.parse_args(), []
    with tempfile.TemporaryDirectory() as work:
        lab = Path(work, "lab")
        init = ("network", "init", "--name", "Example Lab", "--single-server", "--no-passphrase")
        run_command(*init, "--data-dir", str(lab)).check_returncode()
        with (lab / "config.toml").open("a") as settings:
            settings.write('mining_backend = "hashlib"\n')
        with NodeProcess(lab, lab / "genesis.json") as node, ExitStack() as stack:
            for _ in range(options.busy * len(os.sched_getaffinity(0))):
                spin = [sys.executable, "-c", SPIN, str(os.getpid())]
                stack.callback(stack.enter_context(subprocess.Popen(spin)).kill)
            for number in range(options.batches):
                folder, start = images(Path(work, str(number)), 1, start=number), time.monotonic()
                submit = ("submit", "--batch", str(folder), "--wait", "final", "--api", node.api)
                run_command(*submit, "--data-dir", str(lab), seconds=1_200).check_returncode()
                seconds.append(round(time.monotonic() - start, 1))
    result = {
        "batches": len(seconds),
        "busy_processes_per_core": options.busy,
        "median_seconds": statistics.median(seconds),
        "longest_seconds": max(seconds),
    }
    sys.stdout.write(json.dumps(result) + "\n")


if __name__ == "__main__":
    main()
