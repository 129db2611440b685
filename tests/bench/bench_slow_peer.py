"""Measure how a second node catches up over a slow line that drops now and then.

    make bench BENCH=slow_peer

A single server has a batch of 20,000 records without files, and one image of nearly 4 MiB. The run ends when
the second node has the chain and that image. It mostly waits. The last line of stdout is JSON.
"""

import argparse
import json
import random
import sys
import tempfile
import time
from pathlib import Path

from PIL import Image

from bench.lab_server import single_server
from support.deadline import wait_until
from support.node_processes import NodeProcess, run_command
from support.slow_line import SlowLine

SIDE = 1_178
"""A PNG file of noise with this side is just within the 4 MiB that nodes exchange."""


def noise(folder, count, side):
    folder.mkdir()
    for number in range(count):
        pixels = random.Random(number).randbytes(3 * side * side)
        Image.frombytes("RGB", (side, side), pixels).save(folder / f"{number}.png", compress_level=0)
    return str(folder)


def named_only(node):
    """Let a node dial only its --peers, so that it cannot find a way around the line."""
    node.data_dir.mkdir(exist_ok=True)
    with (node.data_dir / "config.toml").open("a") as settings:
        settings.write("max_outbound = 0\n")
    return node


def has_file(folder, data):
    time.sleep(1)
    files = (path for path in folder.rglob("[0-9a-f]" * 8 + "*") if path.is_file() and not path.suffix)
    return any(path.read_bytes() == data for path in files)


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--records", type=int, default=20_000)
    parser.add_argument("--mbit", type=float, default=0.5)
    parser.add_argument("--round-trip", type=float, default=0.3, help="seconds")
    parser.add_argument("--drop-every", type=float, default=40.0, help="seconds, on average")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, named_only(single_server(Path(name, "lab"))) as first:
        work = Path(name)
        submit = (
            "submit",
            "--api",
            first.api,
            "--data-dir",
            str(first.data_dir),
            "--wait",
            "final",
            "--batch",
        )
        run_command(
            *submit, noise(work / "many", options.records, 8), "--no-objects", seconds=900
        ).check_returncode()
        run_command(*submit, noise(work / "large", 1, SIDE), seconds=900).check_returncode()
        large, height = (work / "large/0.png").read_bytes(), first.status().height
        line = SlowLine(
            int(first.peer.rpartition(":")[2]),
            bytes_per_second=options.mbit * 125_000,
            round_trip_seconds=options.round_trip,
            mean_seconds_between_drops=options.drop_every,
            outage_seconds=2.0,
        )
        joining = (work / "second", work / "lab/genesis.json", "--peers")
        with line, named_only(NodeProcess(*joining, f"127.0.0.1:{line.port}")) as second:
            begun = time.monotonic()
            wait_until(lambda: has_file(second.data_dir, large), seconds=1_800, what="the image")
            second.wait_for(lambda status: status.height >= height, seconds=600, what="the chain")
            seconds = time.monotonic() - begun
    assert line.down.carried_bytes > len(large), "the image went around the line"
    result = {"seconds": round(seconds), "drops": line.drops, "carried_bytes": line.down.carried_bytes}
    sys.stdout.write(json.dumps({**vars(options), "image_bytes": len(large), **result}) + "\n")


if __name__ == "__main__":
    main()
