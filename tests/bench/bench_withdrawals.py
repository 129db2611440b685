"""Measures `retract FOLDER` on a single server, and the `fetch` with which a reader then updates a copy.

Run: make bench BENCH=withdrawals [ARGS="500 5000"]. Prints one JSON line for each number of withdrawn images, which
have 32 pixels. Three further images stay valid. `node_ms` is the processor time of the node's process during the
fetch, for one withdrawn image. The fetch follows at once, so this includes any work that the withdrawals have left.
"""

import argparse
import json
import tempfile
from pathlib import Path

from lab_server import single_server, timed, write_faces

from facechain.cli.testnet.process import facechain_command

SIDE_PIXELS = 32
VALID = 3


def measure(count, work):
    write_faces(work / "set/faces", VALID, SIDE_PIXELS)
    write_faces(work / "set/real", count, SIDE_PIXELS)
    with single_server(work / "lab") as node:

        def run(user, *words):
            return timed(facechain_command(*words, "--data-dir", user), node, cwd=work)

        printed, _ = run("lab", "submit", "--batch=set", "--publish-folder", "--wait=final", "--json")
        fetch = ("reader", "fetch", json.loads(printed)["link"], "--out=copy")
        run(*fetch)
        options = ("--keep-attached", "--reason=photographs", "--key=publisher", "--wait=1", "--yes")
        _, retracted = run("lab", "retract", "set/real", *options)
        _, fetched = run(*fetch)
    assert len(list(work.glob("copy/**/*.jpg"))) == VALID
    node_ms = round(1_000 * fetched["node_cpu_seconds"] / count, 1)
    return {"images": count, "node_ms": node_ms, "fetch": fetched, "retract": retracted}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("counts", nargs="*", type=int, default=[500, 5_000])
    for count in parser.parse_args().counts:
        with tempfile.TemporaryDirectory() as work:
            print(json.dumps(measure(count, Path(work))), flush=True)


if __name__ == "__main__":
    main()
