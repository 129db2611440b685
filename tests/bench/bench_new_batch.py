"""Processor time that a single server spends on `submit --wait final` of many small files; prints a JSON line.

With the path of another checkout, its node and client register the same files first, and `ratio` compares the nodes.

Run: PYTHONPATH=tests python tests/bench/bench_new_batch.py FILES [CHECKOUT]
"""

import json
import sys
import tempfile
import time
from pathlib import Path
from random import Random
from unittest.mock import patch

from PIL import Image

from bench.lab_server import processor_seconds, single_server, timed
from facechain.cli.testnet import process

SETTLE_SECONDS = 10
"""The node counts its sets in the background after the command has ended."""


def node_seconds(images, lab):
    with single_server(lab) as node:
        node.wait_for(lambda status: status.height >= 2, seconds=120, what="the first blocks")
        before = processor_seconds(node.pid)
        submit = ("submit", "--batch", str(images), "--wait", "final", "--data-dir", str(lab))
        timed(process.facechain_command(*submit), node)
        time.sleep(SETTLE_SECONDS)
        return round(processor_seconds(node.pid) - before, 2)


def measure(scratch, count, checkout):
    images, random = scratch / "images", Random(1)
    images.mkdir()
    for number in range(count):
        Image.frombytes("RGB", (8, 8), random.randbytes(192)).save(images / f"{number}.png")
    result = {"bench": "new_batch", "files": count}
    if checkout is not None:
        with patch.object(process, "IMPORT_ROOT", str(checkout.resolve() / ".layout")):
            result["other_node_cpu_seconds"] = node_seconds(images, scratch / "other")
    result["node_cpu_seconds"] = node_seconds(images, scratch / "lab")
    if checkout is not None:
        result["ratio"] = round(result["node_cpu_seconds"] / result["other_node_cpu_seconds"], 3)
    return result


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as folder:
        print(
            json.dumps(measure(Path(folder), int(sys.argv[1]), Path(sys.argv[2]) if sys.argv[2:] else None))
        )
