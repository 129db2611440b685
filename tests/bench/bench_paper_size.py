"""One batch of the paper's size, from its generation until two nodes have all its files; prints a JSON line.

`facechain produce` makes IMAGES (default 202,599) faces of `celeba-32` in 125 clusters, and submits them to a test
network. That takes about 15 minutes of processor time and 4 GB of disk, so only `make bench BENCH=paper_size` runs it.

A step lasts from its first progress report to the first report of the next one, so `generate` includes the files that
are written meanwhile. Clustering runs in a thread, so it is also timed with that thread's own clock. A node's cost for each image leaves out what the node
uses while it is idle. `timeline` has rows of elapsed seconds, and each node's processor seconds and files.

Run: PYTHONPATH=tests python tests/bench/bench_paper_size.py [IMAGES]
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import contextmanager, suppress
from pathlib import Path
from unittest.mock import patch

import psutil

from facechain.cli.testnet.process import clean_environment, facechain_command
from support.trial import STALL_SECONDS_MAX, trial_network

PAPER_IMAGES = 202_599
NODES = 2
SAMPLE_SECONDS = 5
STEPS_VARIABLE = "BENCH_STEPS_FILE"


def clocks():
    return Counter(seconds=time.monotonic(), processor_seconds=sum(os.times()[:4]))


def produce_with_timed_steps(steps_file):
    """Run the command in this process, and save how long each of its steps took."""
    from facechain.cli.main import run
    from facechain.gan.producing import batch_clusters

    steps, current, began = defaultdict(Counter), "start", clocks()
    cluster = batch_clusters.cluster_features

    def report(step, *_):
        nonlocal current, began
        if (step := step.partition(",")[0]) != current:
            now = clocks()
            steps[current].update(now - began)
            current, began = step, now

    def timed_cluster(*arguments, **options):
        clustering = cluster(*arguments, **options)
        steps["clustering thread"]["processor_seconds"] = time.thread_time()
        return clustering

    with (
        patch("facechain.cli.common.progress.bars", contextmanager(lambda **_: (yield report))),
        patch.object(batch_clusters, "cluster_features", timed_cluster),
    ):
        code = run(sys.argv[1:])
    report("end")
    rounded = {
        step: {name: round(value, 1) for name, value in spent.items()} for step, spent in steps.items()
    }
    steps_file.write_text(json.dumps(rounded))
    return code


class Command:
    """A running command, whose standard output goes to the file `output`."""

    def __init__(self, words, output, **variables):
        self.began, self.figures = time.monotonic(), None
        with output.open("w") as file:
            self.process = subprocess.Popen(words, env=clean_environment() | variables, stdout=file)

    def poll(self, flags=os.WNOHANG):
        """Return the command's figures, or None if it is still running."""
        if self.figures is None and (ended := os.wait4(self.process.pid, flags))[0]:
            _, status, usage = ended
            self.process.returncode = os.waitstatus_to_exitcode(status)
            assert self.process.returncode == 0, self.process.args
            self.figures = {
                "seconds": round(time.monotonic() - self.began),
                "processor_seconds": round(usage.ru_utime + usage.ru_stime, 1),
                "peak_mb": usage.ru_maxrss * 1_024 // 10**6,
            }
        return self.figures


def processor_seconds(pid):
    process = psutil.Process(pid)
    seconds = sum(process.cpu_times()[:4])
    for worker in process.children(recursive=True):
        with suppress(psutil.NoSuchProcess):  # an idle worker may end at any time
            seconds += sum(worker.cpu_times()[:4])
    return round(seconds, 1)


def follow(command, trial, pids, images):
    """Sample the nodes until the command has ended and each of them has all files."""
    timeline, changed = [], time.monotonic()
    while True:
        files = trial.images_held()
        if command.poll() is None or not timeline or files != timeline[-1][2]:
            changed = time.monotonic()
        timeline.append((round(time.monotonic() - command.began), list(map(processor_seconds, pids)), files))
        if command.poll() is not None and min(files) >= images:
            return timeline
        assert time.monotonic() - changed < STALL_SECONDS_MAX, f"the nodes have stopped fetching at {files}"
        time.sleep(SAMPLE_SECONDS)


def node_figures(number, pid, timeline, *, idle_seconds, images):
    """Return a node's cost. It was idle for the first `idle_seconds`, while the batch was being generated."""
    first, last = timeline[0], timeline[-1]
    idle = [row for row in timeline if row[0] <= idle_seconds][-1]
    idle_share = (idle[1][number] - first[1][number]) / max(1, idle[0])
    busy = last[1][number] - idle[1][number] - idle_share * (last[0] - idle[0])
    peak_kib = int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1])
    return {
        "processor_seconds": round(busy, 1),
        "processor_ms_per_image": round(1_000 * busy / images, 2),
        "idle_share_of_core": round(idle_share, 3),
        "peak_mb": peak_kib * 1_024 // 10**6,
    }


def measure(trial, place, images):
    batch, receipt, steps_file = place / "batch", place / "receipt.json", place / "steps.json"
    pids = [node.process.pid for node in trial.network.nodes]
    words = ["produce", "--generator=celeba-32", f"--count={images}", f"--seed={bytes(range(32)).hex()}"]
    words += ["--clusters=125", f"--out={batch}", "--key=producer", "--wait=1", *trial.options]
    command = Command([sys.executable, __file__, *words], receipt, **{STEPS_VARIABLE: str(steps_file)})
    try:
        timeline = follow(command, trial, pids, images)
    finally:
        command.process.kill()
    steps, answer = json.loads(steps_file.read_text()), json.loads(receipt.read_text())
    idle_seconds = steps["start"]["seconds"] + steps["generate"]["seconds"]
    sizes = Counter(json.loads(row)["cluster"] for row in (batch / "metadata.jsonl").read_text().splitlines())
    words = ["report", "celeba-32", f"--batch={batch}", f"--receipt={receipt}", f"--out={place}/report.html"]
    report = Command(facechain_command(*words), place / "report.txt").poll(0)
    return {
        "bench": "paper_size",
        "images": answer["images"],
        "clusters": {"count": len(sizes), "smallest": min(sizes.values()), "largest": max(sizes.values())},
        "statements": len(answer["receipt"]["batches"]),
        "produce": command.figures,
        "steps": steps,
        "report": report,
        "nodes": [
            node_figures(number, pid, timeline, idle_seconds=idle_seconds, images=images)
            for number, pid in enumerate(pids)
        ],
        "load": round(os.getloadavg()[2], 1),
        "timeline": [row for row in timeline if row[0] > idle_seconds],
    }


def main(images=PAPER_IMAGES):
    with (
        tempfile.TemporaryDirectory(prefix="facechain-paper-size-") as name,
        trial_network(Path(name) / "network", NODES) as trial,
    ):
        print(json.dumps(measure(trial, Path(name), images)))


if __name__ == "__main__":
    if STEPS_VARIABLE in os.environ:
        sys.exit(produce_with_timed_steps(Path(os.environ[STEPS_VARIABLE])))
    main(*map(int, sys.argv[1:]))
