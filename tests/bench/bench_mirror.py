"""Measure how fast a mirror gets a published folder, beside curl with one file of the same size.

    make bench BENCH=mirror

The folder has 20,000 small JPEG files and an attachment of 1 GiB. The line has 100 Mbit/s and a round trip of 50 ms,
and the lab names the mirror in `mirror_peers`. The time runs from the mirror's connecting until the last file is on its
disk. Meanwhile the lab registers an image every ten seconds, to show how long a block takes over the busy line.
The last line of stdout is JSON.
"""

import argparse
import json
import os
import re
import statistics
import sys
import tempfile
import threading
import time
from functools import partial
from http.server import HTTPServer, SimpleHTTPRequestHandler
from itertools import count
from pathlib import Path

from bench.bench_slow_peer import named_only
from bench.lab_server import processor_seconds, single_server, timed, write_faces
from facechain.cli.testnet.process import facechain_command
from facechain.client import NodeClient
from support.deadline import wait_until
from support.node_processes import NodeProcess
from support.slow_line import SlowLine

LINE = {"bytes_per_second": 12_500_000, "round_trip_seconds": 0.05}


def write_random(file, mebibytes):
    with file.open("wb") as stream:
        for _ in range(mebibytes):
            stream.write(os.urandom(2**20))


def curl_seconds(work, size_bytes):
    with (work / "one").open("wb") as file:
        file.truncate(size_bytes)
    handler = partial(SimpleHTTPRequestHandler, directory=work)
    with HTTPServer(("127.0.0.1", 0), handler) as server, SlowLine(server.server_port, **LINE) as line:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        _, times = timed(
            ["curl", "--silent", "--fail", "--noproxy", "*", "-o", work / "copy", f"{line.url}/one"]
        )
        server.shutdown()
    (work / "copy").unlink()
    return times["seconds"]


def peak_megabytes(pid):
    return round(int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1_024 / 1e6)


def block_delays(lab, mirror, is_done):
    """Return for each of the lab's new blocks how much later the mirror had it, in seconds."""
    delays, seen = [], {}
    with NodeClient(lab.api) as near, NodeClient(mirror.api) as far:
        known = near.status().height
        while not is_done():
            time.sleep(0.1)
            if (height := near.status().height) > known:
                seen[known := height] = time.monotonic()
            if seen and far.status().height >= min(seen):
                delays.append(time.monotonic() - seen.pop(min(seen)))
    return delays


def keep_registering(lab, work, stop):
    for number in count(1):
        if stop.wait(10):
            return
        folder = write_faces(work / f"more-{number}", 1, 16 + number)
        timed(facechain_command("submit", "--batch", str(folder), "--data-dir", str(lab.data_dir)), lab)


def measure(work, images, mebibytes):
    folder = write_faces(work / "set", images, 112)
    write_random(folder / "weights.bin", mebibytes)
    size_bytes = sum(file.stat().st_size for file in folder.rglob("*") if file.is_file())
    server = named_only(single_server(work / "lab"))
    with (server.data_dir / "config.toml").open("a") as settings:
        settings.write('mirror_peers = ["127.0.0.1"]\n')
    with server as lab:
        submit = ("submit", "--batch", str(folder), "--publish-folder", "--wait", "final", "--json")
        receipt = json.loads(timed(facechain_command(*submit, "--data-dir", str(lab.data_dir)), lab)[0])
        with SlowLine(int(lab.peer.rpartition(":")[2]), **LINE) as line:
            joining = (
                work / "mirror",
                work / "lab/genesis.json",
                "--mirror",
                "--peers",
                f"127.0.0.1:{line.port}",
            )
            with named_only(NodeProcess(*joining)) as mirror:
                began, before, stop = time.monotonic(), processor_seconds(lab.pid), threading.Event()
                (registering := threading.Thread(target=keep_registering, args=(lab, work, stop))).start()
                log, done = mirror.data_dir / "output.log", f"files of data set {receipt['batches'][0]}"
                delays = block_delays(
                    lab, mirror, lambda: done in log.read_text() or time.monotonic() > began + 1800
                )
                seconds = time.monotonic() - began
                cpu = {"mirror": processor_seconds(mirror.pid), "lab": processor_seconds(lab.pid) - before}
                stop.set()
                registering.join()
                wait_until(lambda: done in log.read_text(), seconds=1, what="the whole set")
                memory = peak_megabytes(mirror.pid)
    assert line.down.carried_bytes > size_bytes, "the files went around the line"
    curl = curl_seconds(work, size_bytes)
    return {
        "bytes": size_bytes,
        "seconds": round(seconds, 1),
        "curl_seconds": curl,
        "of_curl": round(curl / seconds, 2),
        "mirror_megabytes": memory,
        "cpu_seconds": {name: round(value, 1) for name, value in cpu.items()},
        "blocks": len(delays),
        "block_delay_seconds": {
            "median": round(statistics.median(delays or [0]), 2),
            "max": round(max(delays or [0]), 2),
        },
    }


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--images", type=int, default=20_000)
    parser.add_argument("--mib", type=int, default=1_024, help="the size of the attachment")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as work:
        result = measure(Path(work), options.images, options.mib)
    sys.stdout.write(json.dumps(vars(options) | result) + "\n")


if __name__ == "__main__":
    main()
