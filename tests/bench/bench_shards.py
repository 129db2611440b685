"""Publishes and verifies the same JPEG files loose, and as zip, tar and Parquet shards that are hosted elsewhere.

    make bench BENCH=shards ARGS="/tmp/facechain-shards 100000"

The tar shards have the layout of a WebDataset, with a `.cls` file for each image, and `datasets` writes the Parquet
shards. Each form has a single server of its own. The ratios compare it with the loose files, and the goal is at most 1.5.
Memory is the largest resident size of any one process of a command.
"""

import argparse
import io
import json
import sys
import tarfile
import zipfile
from pathlib import Path

from lab_server import single_server, timed, write_faces

from facechain.cli.testnet.process import facechain_command

SIDE_PIXELS = 32
"""Small images take little time to decode, so the cost of a shard shows most."""
SHARDS = 10
MEASURE = (
    "import resource, subprocess, sys; subprocess.run(sys.argv[1:], check=True); "
    "print(resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss)"
)
"""A child inherits the peak memory of its parent, so a small process starts the command and reports its peak."""


def write_zip(path, files):
    with zipfile.ZipFile(path, "w") as archive:
        for file in files:
            archive.write(file, f"{file.parent.name}/{file.name}")


def write_tar(path, files):
    with tarfile.open(path, "w", format=tarfile.USTAR_FORMAT) as archive:
        for file in files:
            for suffix, data in (("jpg", file.read_bytes()), ("cls", file.parent.name.encode())):
                member = tarfile.TarInfo(f"{file.parent.name}_{file.stem}.{suffix}")
                member.size = len(data)
                archive.addfile(member, io.BytesIO(data))


def write_parquet(path, files):
    import datasets

    images = [{"bytes": file.read_bytes(), "path": file.name} for file in files]
    table = datasets.Dataset.from_dict({"image": images, "label": [file.parent.name for file in files]})
    table.cast_column("image", datasets.Image()).to_parquet(path)


WRITERS = {"zip": write_zip, "tar": write_tar, "parquet": write_parquet}


def write_shards(form, loose, folder):
    files = sorted(loose.rglob("*.jpg"))
    size = -(-len(files) // SHARDS)
    folder.mkdir()
    for number, start in enumerate(range(0, len(files), size)):
        WRITERS[form](folder / f"train-{number:05}.{form}", files[start : start + size])
    return folder


def measured(node, *arguments):
    printed, figures = timed([sys.executable, "-c", MEASURE, *facechain_command(*map(str, arguments))], node)
    answer, _, peak = printed.rstrip().rpartition(b"\n")
    own_seconds = figures["cpu_seconds"] - figures.get("node_cpu_seconds", 0)
    return answer, {"cpu_seconds": round(own_seconds, 2), "megabytes": round(int(peak) * 1_024 / 1e6)}


def measure(folder, lab):
    with single_server(lab) as node:
        options = ("--publish-folder", "--no-objects", "--wait", "final", "--json", "--data-dir", lab)
        receipt, submit = measured(node, "submit", "--batch", folder, *options)
        _, fetch = measured(node, "fetch", json.loads(receipt)["link"], "--out", folder, "--data-dir", lab)
    return {
        "submit": submit,
        "fetch": fetch,
        "verify": measured(None, "verify", folder, "--data-dir", lab)[1],
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="a folder that does not exist yet")
    parser.add_argument("count", type=int)
    arguments = parser.parse_args()
    work = arguments.folder.absolute()
    work.mkdir(parents=True)
    loose = write_faces(work / "loose", arguments.count, SIDE_PIXELS)
    base = measure(loose, work / "lab-loose")
    print(json.dumps({"loose": base}), flush=True)
    for form in WRITERS:
        found = measure(write_shards(form, loose, work / form), work / f"lab-{form}")
        for step, figures in found.items():
            figures["ratios"] = [round(value / base[step][name], 2) for name, value in figures.items()]
        print(json.dumps({form: found}), flush=True)


if __name__ == "__main__":
    main()
