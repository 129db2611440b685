"""Measure `submit` and `fetch` over a slow line, beside curl with one file of the same size.

    make bench BENCH=lines ARGS=portraits   # 2,000 portraits at 20 Mbit/s and 100 ms
    make bench BENCH=lines ARGS=image       # one image of 24 MiB at 0.5 Mbit/s and 300 ms, with drops
    make bench BENCH=lines ARGS=records     # 20,000 tiny images on that line

Times are those of whole commands, against a new single server. The line with drops is down for three seconds about
once a minute, and curl is not run on it. The benchmark mostly waits. The last line of stdout is JSON.
"""

import argparse
import json
import sys
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import urlsplit

from bench.lab_server import processor_seconds, single_server, timed
from facechain.cli.testnet.process import facechain_command
from support.noise import noise
from support.slow_line import SlowLine

GOOD_LINE = {"bytes_per_second": 2_500_000, "round_trip_seconds": 0.1}
BAD_LINE = {
    "bytes_per_second": 62_500,
    "round_trip_seconds": 0.3,
    "mean_seconds_between_drops": 60,
    "outage_seconds": 3,
}
NOISE = {"image": (1, 2_894), "records": (20_000, 8)}
"""The number of images, and their side."""


class OneFile(BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Length", self.path[1:])
        self.end_headers()
        self.wfile.write(bytes(int(self.path[1:])))

    def do_PUT(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.do_GET()


def curl_seconds(file, size_bytes):
    curl = ("curl", "--silent", "--fail", "--noproxy", "*", "--header", "Expect:")
    with HTTPServer(("127.0.0.1", 0), OneFile) as server, SlowLine(server.server_port, **GOOD_LINE) as line:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        _, down = timed([*curl, "--output", file, f"{line.url}/{size_bytes}"])
        _, up = timed([*curl, "--upload-file", file, f"{line.url}/0"])
        server.shutdown()
    return {"submit": up["seconds"], "fetch": down["seconds"]}


def write_images(kind, folder, node, lab):
    if kind == "portraits":
        produce = ("produce", "--generator", "portraits", "--count", "2000", "--seed", "lines", "--no-submit")
        timed(facechain_command(*produce, "--out", str(folder), "--data-dir", str(lab)), node)
    else:
        noise(*NOISE[kind], folder)


def wait_until_idle(node):
    """A new node compiles its miner, and would take a core from the command. A real one is on another machine."""
    for _ in range(30):
        before = processor_seconds(node.pid)
        time.sleep(1)
        if processor_seconds(node.pid) - before < 0.1:
            return


def over_line(node, settings, command):
    wait_until_idle(node)
    with SlowLine(urlsplit(node.api).port, **settings) as line:
        printed, times = timed(facechain_command(*map(str, command), "--api", line.url, "--json"), node)
    times |= {"drops": line.drops, "carried_bytes": line.up.carried_bytes + line.down.carried_bytes}
    sys.stderr.write(f"{command[0]}: {times}\n")
    return json.loads(printed), times


def contents(folder):
    images = folder / "images" if (folder / "images").exists() else folder
    return sorted(path.read_bytes() for path in images.rglob("*.png"))


def measure(kind, work, folder):
    settings, lab = GOOD_LINE if kind == "portraits" else BAD_LINE, work / "lab"
    with single_server(lab) as node:
        if not folder.exists():
            write_images(kind, folder, node, lab)
        receipt, up = over_line(node, settings, ("submit", "--batch", folder, "--data-dir", lab))
        timed(facechain_command("submit", "--resume", "--wait", "final", "--data-dir", str(lab)), node)
        fetch = ("fetch", receipt["link"], "--out", work / "copy", "--data-dir", work / "reader")
        fetched, down = over_line(node, settings, fetch)
    files = contents(folder)
    assert (fetched["downloaded"], contents(work / "copy")) == (len(files), files)
    result = {"images": len(files), "bytes": sum(map(len, files)), "submit": up, "fetch": down}
    if kind == "portraits":
        for name, seconds in curl_seconds(work / "one", result["bytes"]).items():
            result[name] |= {"curl_seconds": seconds, "of_curl": round(seconds / result[name]["seconds"], 2)}
    return result


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("kind", choices=("portraits", *NOISE))
    parser.add_argument("--images", type=Path, help="a folder that keeps the images for further runs")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as work:
        result = measure(options.kind, Path(work), options.images or Path(work, "batch"))
    sys.stdout.write(json.dumps(result) + "\n")


if __name__ == "__main__":
    main()
