"""Times the whole command `facechain anonymize` beside the program `deface`, on the same two cores.

Each gets the whole folder in one call, with its default options, and its start counts. After one untimed photograph each,
they take turns, and the other one begins the next round. A ratio is the median of the rounds' ratios. Wall times mean
something only on an idle machine. `deface` needs an environment of its own: it switches to ONNX Runtime wherever it finds
that and the package onnx, and its default installation has neither.
"""

import os
import resource
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from .figures import show
from .photographs import list_photographs

CORES = 2
UNSET = ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "OPENCV_FOR_THREADS_NUM", "PYTHONDONTWRITEBYTECODE")
"""Variables that would slow either program down."""


def processor_seconds():
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])


def timed(command, photos):
    """Return the wall time and the processor time, workers included, of one run over a new folder of the photographs."""
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch, "in")
        folder.mkdir()
        for photo in photos:
            shutil.copy(photo, folder)
        variables = {name: value for name, value in os.environ.items() if name not in UNSET}
        wall, processor = time.monotonic(), processor_seconds()
        done = subprocess.run(command(folder), env=variables, capture_output=True, text=True, check=False)
        seconds = {"wall": time.monotonic() - wall, "processor": processor_seconds() - processor}
        suffixes = {photo.suffix for photo in photos}
        if sum(path.suffix in suffixes for path in Path(scratch).rglob("*")) != 2 * len(photos):
            sys.exit(f"{command(folder)[0]} did not write one result for each photograph.\n{done.stderr}")
    return seconds


def commands(options):
    ours = [
        *(sys.executable, "-m", "facechain", "anonymize"),
        *(["--detector", options.detector] if options.detector else []),
        *(["--weights", options.model] if options.model else []),
    ]
    found = {
        "facechain": lambda folder: [
            *(*ours, folder),
            *("--out", folder.with_name("out"), "--data-dir", folder.with_name("data")),
        ]
    }
    if options.deface:
        return found | {"deface": lambda folder: [options.deface, folder]}
    print("deface is not timed: install it in an environment of its own and name the program with --deface.")
    return found


def measure(options, _painter):
    photos, programs = list_photographs(options.photos)[: options.timed_photos], commands(options)
    os.sched_setaffinity(0, sorted(os.sched_getaffinity(0))[:CORES])
    for command in programs.values():
        timed(command, photos[:1])
    rounds = []
    for number in range(options.rounds):
        order = list(programs)[:: -1 if number % 2 else 1]
        rounds.append({name: timed(programs[name], photos) for name in order})
    figures = {"photographs": len(photos), "cores": len(os.sched_getaffinity(0)), "rounds": len(rounds)}
    for kind in ("wall", "processor"):
        figures[kind] = {
            f"{name}_seconds": [round(each[name][kind], 1) for each in rounds] for name in programs
        }
        if options.deface:
            ratios = (each["facechain"][kind] / each["deface"][kind] for each in rounds)
            figures[kind]["ratio"] = round(statistics.median(ratios), 2)
    show("speed", figures)
    return {"speed": figures}
