"""Publishes, fetches and verifies folders of tiny JPEG files, each on a single server with the shipped settings.

    make bench BENCH=large_folder ARGS="/tmp/facechain-large 50000 500000"
    make bench BENCH=large_folder ARGS="/tmp/facechain-large 500000 --steps fetch verify"

The files, the server and the figures stay in the given folder, so that each step can be repeated alone. 500,000 files
need 7 GB. Each command runs on a terminal, is killed part of the way through, and is started again. Its figures
cover both runs. `growth` compares them with those of the smallest size. Memory is the largest `RssAnon` of any one process,
read twice a second. `silent_seconds` is the longest time in which the terminal showed nothing new.
"""

import argparse
import json
import os
import pty
import re
import select
import shutil
import subprocess
import time
from collections import Counter
from contextlib import nullcontext, suppress
from pathlib import Path

import psutil
from lab_server import environment_for, processor_seconds, single_server, write_faces

from facechain.cli.testnet.process import facechain_command

SIDE_PIXELS = 32
POLL_SECONDS = 0.5
KILLED_IN = {"submit": "images", "fetch": "fetch", "verify": "audit"}
"""The title of the progress bar during which each step is killed."""
KILLED_AT = {"images": 0.7, "fetch": 0.1, "audit": 0.1}
BAR = re.compile(r"(read|images|fetch|audit) (\d+) of (\d+) ")


def own_megabytes(pid):
    with suppress(OSError, TypeError):  # the process has ended
        return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1_024 / 1e6
    return 0


class Step:
    """Runs the commands of one step, and adds up their figures."""

    def __init__(self, node, output):
        self.node, self.output, self.figures, self.bars = node, output, Counter(), []

    def run(self, *arguments, killed_in=None):
        screen, terminal = pty.openpty()
        command, environment = (
            facechain_command(*map(str, arguments)),
            environment_for(self.node) | {"TERM": "xterm"},
        )
        begun, served = time.monotonic(), processor_seconds(self.node.pid) if self.node else 0
        with (
            self.output.open("wb") as output,
            subprocess.Popen(command, env=environment, stdout=output, stderr=terminal) as process,
        ):
            os.close(terminal)
            shown = self._watch(process, screen, killed_in)
            _, status, usage = os.wait4(process.pid, 0)
            process.returncode = os.waitstatus_to_exitcode(status)
        os.close(screen)
        assert process.returncode == (-9 if killed_in else 0), (process.returncode, shown)
        served = processor_seconds(self.node.pid) - served if self.node else 0
        self.figures.update(
            seconds=time.monotonic() - begun,
            cpu_seconds=usage.ru_utime + usage.ru_stime + served,
            node_cpu_seconds=served,
        )

    def _watch(self, process, screen, killed_in):
        """Follow a command until it ends, and return the last that it showed."""
        shown, shown_at, titles = "", time.monotonic(), set()
        while True:
            time.sleep(POLL_SECONDS)
            workers = psutil.Process(process.pid).children()
            self._peak("megabytes", max(own_megabytes(item.pid) for item in (process, *workers)))
            self._peak("node_megabytes", own_megabytes(self.node.pid) if self.node else 0)
            self._peak("silent_seconds", time.monotonic() - shown_at)
            while select.select([screen], [], [], 0)[0]:
                try:
                    shown = (shown + os.read(screen, 2**16).decode(errors="replace"))[-8_000:]
                except OSError:
                    return shown
                shown_at = time.monotonic()
            for title, done, total in BAR.findall(shown.replace(",", "")):
                if title not in titles:
                    titles.add(title)
                    self.bars.append(f"{title} from {done}")
                if title == killed_in and int(done) >= KILLED_AT[title] * int(total):
                    self.figures["cpu_seconds"] += sum(processor_seconds(item.pid) for item in workers)
                    process.kill()
                    assert not psutil.wait_procs(workers, timeout=30)[1], (
                        "workers have outlived their command"
                    )
                    return shown

    def _peak(self, name, value):
        self.figures[name] = max(self.figures[name], value)


def measure(name, work, count):
    faces, lab, out = write_faces(work / "faces", count, SIDE_PIXELS), work / "lab", work / "theirs"
    for folder in {"submit": (lab,), "fetch": (out, work / "reader"), "verify": ()}[name]:
        shutil.rmtree(folder, ignore_errors=True)
    with nullcontext() if name == "verify" else single_server(lab) as node:
        step, options = Step(node, work / f"{name}.out"), ("--data-dir", work / "reader")
        if name == "submit":
            options = ("--data-dir", lab, "--wait", "final", "--json")
            first, again = ("--batch", faces, "--publish-folder"), ("--resume",)
        elif name == "fetch":
            (receipt,) = json.loads((work / "submit.out").read_text())["receipts"]
            first = again = (re.sub(r"http://[^/]+", node.api, receipt["link"], count=1), "--out", out)
        else:
            first = again = (out,)
        step.run(name, *first, *options, killed_in=KILLED_IN[name])
        step.run(name, *again, *options)
    if name == "fetch":
        subprocess.run(["diff", "-rq", "--exclude", "facechain.*", faces, out], check=True)
    return {**{key: round(value, 1) for key, value in step.figures.items()}, "bars": step.bars}


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("folder", type=Path)
    parser.add_argument("sizes", nargs="*", type=int, metavar="FILES", default=[50_000, 500_000])
    parser.add_argument("--steps", nargs="+", choices=list(KILLED_IN), default=list(KILLED_IN))
    given = parser.parse_args()
    for count in given.sizes:
        for name in given.steps:
            found = measure(name, given.folder / str(count), count)
            (given.folder / f"{count}/{name}.json").write_text(json.dumps(found))
            smallest = min(given.folder.glob(f"*/{name}.json"), key=lambda path: int(path.parent.name))
            first = json.loads(smallest.read_text())
            growth = {key: round(found[key] / first[key], 1) for key in ("seconds", "cpu_seconds")}
            print(json.dumps({"files": count, "step": name, **found, "growth": growth}), flush=True)


if __name__ == "__main__":
    main()
