"""Times the whole command `facechain anonymize` on one core, beside the program `deface`."""

import os
import resource
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from .photographs import list_photographs

COPIES = 5
"""Copies of each photograph in the longer of the two timed runs."""


def processor_seconds(command, photos, copies):
    """Return the processor time of one run of a program over a folder with copies of the photographs."""
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch, "in")
        folder.mkdir()
        for number, photo in enumerate(photos * copies):
            shutil.copyfile(photo, folder / f"{number}{photo.suffix}")
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        subprocess.run(command(folder), check=True, capture_output=True)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        written = [
            path for path in Path(scratch).rglob("*") if path.suffix in {photo.suffix for photo in photos}
        ]
        if len(written) < 2 * copies * len(photos):
            sys.exit(f"{command(folder)[0]} did not write a result for every photograph.")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def measure(options, _painter):
    """The difference between a long and a short run leaves out the time that a command takes to start."""
    photos = list_photographs(options.photos)[: options.timed_photos]
    ours = [
        sys.executable,
        "-m",
        "facechain",
        "anonymize",
        *(["--detector", options.detector] if options.detector else []),
        *(["--weights", options.model] if options.model else []),
    ]
    commands = {"facechain": lambda folder: [*ours, folder, "--out", folder.with_name("out")]}
    if options.deface:
        commands["deface"] = lambda folder: [options.deface, folder]
    else:
        print(
            "deface is not timed: install it in an environment of its own and name the program with --deface."
        )
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    figures = {"photographs": len(photos)}
    for name, command in commands.items():
        _cold, short, long = (processor_seconds(command, photos, copies) for copies in (1, 1, COPIES))
        each = (long - short) / (COPIES - 1) / len(photos)
        figures[f"{name}_seconds_per_photograph"] = round(each, 3)
        figures[f"{name}_start_seconds"] = round(short - each * len(photos), 2)
    if options.deface:
        ratio = figures["facechain_seconds_per_photograph"] / figures["deface_seconds_per_photograph"]
        figures["ratio_to_deface"] = round(ratio, 2)
    return figures
