"""Submit, fetch, verify and audit a set of small images, and audit its fourth version; prints a JSON line.

The set has IMAGES (default 10,000) PNG files of 32x32 pixels, and each version adds one. The figures are each
command's own processor seconds and its elapsed seconds, the least of ROUNDS (default 3). PROGRAM is the `facechain` of
another release. It takes turns with this one at the same node, and both must print the same result for every image.

Run: PYTHONPATH=tests python tests/bench/bench_versions.py [IMAGES] [ROUNDS] [PROGRAM]
"""

import json
import shutil
import sys
import tempfile
from collections import defaultdict
from pathlib import Path

import numpy as np
from lab_server import single_server, timed

from facechain.cli.testnet.process import facechain_command
from support.pictures import encode_png

VERSIONS = 4


def write_images(folder, numbers):
    folder.mkdir(exist_ok=True)
    for number in numbers:
        samples = np.random.default_rng(number).integers(0, 256, (32, 32, 3), np.uint8)
        (folder / f"{number}.png").write_bytes(encode_png(samples))


class Lab:
    """A single server, the programs that use it, and the least times of each task."""

    def __init__(self, root, node, programs):
        self.root, self.node, self.programs = root, node, programs
        self.seconds = defaultdict(dict)

    def run(self, name, task, *words):
        variables = {"FACECHAIN_DATA_DIR": str(self.root / "lab")} | (
            {"PYTHONPATH": ""} if name == "other" else {}
        )
        printed, times = timed([*self.programs[name], *words], self.node, variables=variables, cwd=self.root)
        own = round(times["cpu_seconds"] - times["node_cpu_seconds"], 2)
        for label, seconds in ((name, own), (f"{name}, elapsed", times["seconds"])):
            self.seconds[task][label] = min(seconds, self.seconds[task].get(label, seconds))
        return printed

    def publish(self, name, task, folder, *words):
        """Submit a folder and fetch it into `copy`. Return its link."""
        options = ("--title", folder, "--wait", "1", "--yes", "--json", *words)
        link = json.loads(self.run(name, f"submit{task}", "submit", "--batch", folder, *options))["link"]
        shutil.rmtree(self.root / "copy", ignore_errors=True)
        self.run(name, f"fetch{task}", "fetch", link, "--out", "copy")
        return link

    def check(self, task, rounds):
        for name in [*self.programs] * rounds:
            self.run(name, f"verify{task}", "verify", "copy")
            self.run(name, f"audit{task}", "audit", "copy")
        printed = [self.run(name, f"audit --json{task}", "audit", "copy", "--json") for name in self.programs]
        results = [[json.loads(line)["result"] for line in text.splitlines()] for text in printed]
        assert results[0] == results[-1]


def main(images=10_000, rounds=3, program=None):
    images, rounds = int(images), int(rounds)
    programs = ({"other": [program]} if program else {}) | {"this": facechain_command()}
    with tempfile.TemporaryDirectory() as work, single_server(Path(work, "lab")) as node:
        lab = Lab(Path(work), node, programs)
        for turn, name in enumerate([*programs] * rounds):
            folder, first = f"set-{turn}", turn * (images + VERSIONS)
            write_images(lab.root / folder, range(first, first + images))
            link = lab.publish(name, "", folder)
        lab.check("", rounds)
        for number in range(first + images, first + images + VERSIONS - 1):
            write_images(lab.root / folder, [number])
            link = lab.publish("this", ", later versions", folder, "--replaces", link)
        lab.check(f", version {VERSIONS}", rounds)
    print(json.dumps({"images": images, **lab.seconds}))


if __name__ == "__main__":
    main(*sys.argv[1:])
