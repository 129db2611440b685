"""Produces portraits, registers them at one node, and fetches and proves them at a second one.

Each size prints one JSON line. `fetch_ratio` is the time of `facechain fetch` over that of a plain aiohttp client that
downloads, decodes and hashes the files from a static server. `audit_speed` is the speed of `audit --regenerate` over
that of the bare generator, and `parquet_speed` the same for the data set as one Parquet file. `restore_speed` is that of
`fetch --from` over the bare generator's. Their `_cpu` forms compare processor time, with the servers' for a download. Every program
is timed with its start, and those that generate take turns. `growth` is a command's time over its time for the first size.

Run: PYTHONPATH=tests python tests/bench/bench_dataset.py [IMAGES ...] [--batches FOLDER] [--rounds N] [--no-audit] [--no-folder]
"""

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from itertools import islice
from pathlib import Path

import pyarrow as pa
from pyarrow import parquet
from rounds import medians
from turns import timed_in_turns

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.media.dataset.table import read_metadata
from support.trial import trial_network

FLOORS = (sys.executable, str(Path(__file__).with_name("dataset_floors.py")))
GENERATING = ("audit", "parquet", "restore")


def processor_seconds(pid):
    """Return the processor time of a running process."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def timed(command, server=None):
    """Run a command that must succeed. Return its figures and its output."""
    begun, served = time.perf_counter(), processor_seconds(server) if server else 0
    with subprocess.Popen(command, env=clean_environment(), stdout=subprocess.PIPE) as process:
        printed = process.stdout.read()
        _, status, usage = os.wait4(process.pid, 0)
        process.returncode = os.waitstatus_to_exitcode(status)
    assert process.returncode == 0, (command, printed[-2_000:])
    figures = {
        "seconds": time.perf_counter() - begun,
        "cpu_seconds": usage.ru_utime + usage.ru_stime,
        "peak_mb": usage.ru_maxrss * 1_024 / 1e6,
        **({"server_cpu_seconds": processor_seconds(server) - served} if server else {}),
    }
    return {name: round(value, 2) for name, value in figures.items()}, printed


def measure_fetch(batch, group, out, options, node):
    with subprocess.Popen([*FLOORS, "serve", batch / "images"], stdout=subprocess.PIPE, text=True) as server:
        try:
            plain, _ = timed(
                [*FLOORS, "download", server.stdout.readline().strip(), batch / "images"], server.pid
            )
        finally:
            server.terminate()
    shutil.rmtree(out, ignore_errors=True)
    fetch, printed = timed(facechain_command("fetch", group, "--out", str(out), *options), node.process.pid)
    answer = json.loads(printed)
    assert answer["downloaded"] == answer["registered"], answer
    ours, theirs = (item["cpu_seconds"] + item["server_cpu_seconds"] for item in (fetch, plain))
    return {
        "fetch_ratio": round(fetch["seconds"] / plain["seconds"], 2),
        "fetch_ratio_cpu": round(ours / theirs, 2),
        "fetch": fetch,
        "plain_client": plain,
    }


def write_parquet(folder, path):
    """Write a fetched folder as `datasets` does: 100 images in a row group, each with its labels."""
    rows = read_metadata(folder)
    writer = None
    while group := list(islice(rows, 100)):
        for row in group:
            name = row.pop("file_name")
            row["image"] = {"bytes": (folder / name).read_bytes(), "path": Path(name).name}
        table = pa.Table.from_pylist(group)
        writer = writer or parquet.ParquetWriter(path, table.schema)
        writer.write_table(table)
    writer.close()


def measure_generating(folder, images, options, *, no_folder):
    """Time the commands that generate every image again, each against the bare generator."""
    table, restored = folder.with_name("faces.parquet"), str(folder.with_name("restored"))
    write_parquet(folder, table)
    commands = {
        "bare_generator": [*FLOORS, "generate", str(images)],
        "restore": facechain_command(
            "fetch", "--from", str(folder / "batch.fcproof"), "--out", restored, *options
        ),
    }
    audits = [("parquet", table, "data_sets"), *([] if no_folder else [("audit", folder, "batches")])]
    for name, subject, _ in audits:
        lines = str(folder.with_name(f"{name}.csv"))
        commands[name] = facechain_command("audit", str(subject), "--regenerate", "--out", lines, *options)
    found, printed = timed_in_turns(commands)
    for name, _, key in audits:
        (answer,) = json.loads(printed[name])[key]
        assert (answer["proven"], answer["reproduced"]) == (True, images), answer
    assert json.loads(printed["restore"])["generated"] == images, printed["restore"]
    bare = found["bare_generator"]
    for name in filter(found.__contains__, GENERATING):
        found[f"{name}_speed"] = round(bare["seconds"] / found[name]["seconds"], 2)
        found[f"{name}_speed_cpu"] = round(bare["cpu_seconds"] / found[name]["cpu_seconds"], 2)
    return found


def measure(images, place, given):
    batch, found = (given.batches or place) / f"portraits-{images}", {"bench": "dataset", "images": images}
    if not batch.exists():
        people = ("--generator", "portraits", "--count", str(images), "--per-person", "4", "--seed", "bench")
        where = ("--out", str(batch), "--data-dir", str(place / "producer"), "--no-submit")
        found["produce"], _ = timed(facechain_command("produce", *people, *where))
        shutil.rmtree(place / "producer")
    with trial_network(place / "network", 2) as trial:
        network = trial.network
        _, second = network.nodes
        group = trial.run("submit", "--batch", str(batch), "--key", "submitter", "--wait", "1")["group"]
        options = ("--api", str(second.url), "--data-dir", str(network.record.wallet.root), "--json")
        # After a burst a node serves a peer 1 MiB a second, so the second node gets the rest as uploads.
        timed(
            facechain_command("submit", "--batch", str(batch), "--key", "submitter", "--wait", "1", *options)
        )
        trial.wait_for_images(images)
        if not given.rounds:
            timed(facechain_command("fetch", group, "--out", str(place / "faces"), *options))
        found |= medians(
            [measure_fetch(batch, group, place / "faces", options, second) for _ in range(given.rounds)]
        )
        return found | (
            {}
            if given.no_audit
            else measure_generating(place / "faces", images, options, no_folder=given.no_folder)
        )


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("sizes", nargs="*", type=int, metavar="IMAGES", default=[5_000, 50_000])
    parser.add_argument(
        "--batches", type=Path, metavar="FOLDER", help="keep the batches here, and reuse them"
    )
    parser.add_argument(
        "--rounds", type=int, default=3, help="how often the downloads are timed, which may be 0"
    )
    parser.add_argument("--no-audit", action="store_true", help="time only the downloads")
    parser.add_argument("--no-folder", action="store_true", help="audit only the Parquet file")
    given, first = parser.parse_args(), None
    for images in given.sizes:
        with tempfile.TemporaryDirectory(prefix="facechain-dataset-") as place:
            found = measure(images, Path(place), given)
        first = first or found
        for name in found.keys() & {"fetch", *GENERATING}:
            found[name]["growth"] = round(found[name]["seconds"] / first[name]["seconds"], 1)
        print(json.dumps(found), flush=True)


if __name__ == "__main__":
    main()
