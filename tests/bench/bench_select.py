"""Compares `select` with a loop that only hashes and copies the chosen files. Each size prints one JSON line.

The batch has the records and labels of portraits, files of random bytes, and no charts. One image in a hundred was
deleted. Both sides end by syncing their folder, and the figures are the medians of three alternating rounds.

Run: PYTHONPATH=tests python tests/bench/bench_select.py [IMAGES [FILE_BYTES ...]]
"""

import json
import os
import shutil
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

import numpy as np

from facechain.consensus.base.hashing import sha256
from facechain.gan import produce, select
from facechain.gan.producing.chunk import Chunk
from facechain.gan.producing.curating.original import open_original
from facechain.gan.producing.folder import write_records
from facechain.media.dataset.table import read_metadata, write_metadata
from facechain.system.files.synced import sync_tree


def make_batch(root: Path, count: int, size_bytes: int) -> Path:
    small, batch = produce(root / "small", count=8, data_dir=root / "data").path, root / "batch"
    (batch / "images").mkdir(parents=True)
    hashes, rows = [], list(read_metadata(small))
    for index in range(count):
        hashes.append(sha256(data := os.urandom(size_bytes)))
        if index % 100:
            (batch / f"images/{index:08d}.png").write_bytes(data)
    images = Chunk(
        indices=range(count),
        pixels=np.empty((0, 128, 128, 3), np.uint8),
        sizes=[size_bytes] * count,
        **dict.fromkeys(("file_hashes", "pixel_hashes", "perceptual"), hashes),
    )
    write_records(batch, images, images.manifest(), labels=[0] * count, facts=open_original(small).facts)
    own = ({"file_name": f"images/{index:08d}.png", "person_id": f"{index:024x}"} for index in range(count))
    write_metadata(batch, (rows[index % 8] | row for index, row in enumerate(own)))
    return batch


def hash_and_copy(batch: Path, out: Path) -> None:
    out.mkdir()
    for file in sorted((batch / "images").iterdir()):
        sha256(data := file.read_bytes())
        (out / file.name).write_bytes(data)
    sync_tree(out)


def measure(count: int, size_bytes: int) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as name:
        root, times = Path(name), {hash_and_copy: [], select: []}
        batch = make_batch(root, count, size_bytes)
        for _ in range(3):
            for work, found in times.items():
                sync_tree(root)
                start = time.perf_counter(), time.process_time()
                work(batch, root / "out")
                found.append((time.perf_counter() - start[0], time.process_time() - start[1]))
                shutil.rmtree(root / "out")
    (floor, floor_cpu), (seconds, cpu) = (map(median, zip(*found, strict=True)) for found in times.values())
    figures = {
        "floor_seconds": floor,
        "seconds": seconds,
        "ratio": seconds / floor,
        "processor_ratio": cpu / floor_cpu,
    }
    return {"images": count, "file_bytes": size_bytes} | {
        name: round(value, 2) for name, value in figures.items()
    }


if __name__ == "__main__":
    count, *sizes = map(int, sys.argv[1:] or ["100000"])
    for size in sizes or (2_500, 25_000):
        print(json.dumps(measure(count, size)), flush=True)
