"""Registers portraits at one node with their files, and compares the download of their zip with `facechain fetch`.

Each size prints one JSON line. `zip_ratio` is the time that a plain client takes to save the zip over the time of
`fetch`, and `unpacked_ratio` includes unpacking it. The node is started anew before the zip, which comes first.
`memory_growth_mb` is the peak of its resident memory during the download, less that before it. `status_seconds_max` is
the slowest answer of `/v1/status` meanwhile. The unpacked zip must have the images and the table that `fetch` wrote.

Run: PYTHONPATH=tests python tests/bench/bench_zip.py [IMAGES ...] [--portraits FOLDER --seed SEED]
"""

import argparse
import filecmp
import json
import shutil
import subprocess
import tempfile
import time
import zipfile
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import replace
from pathlib import Path
from urllib.request import urlopen

import numpy as np
import psutil
from bench_dataset import processor_seconds, timed
from PIL import Image

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.models.latents import parse_seed
from facechain.gan.producing import folder as batches
from facechain.gan.producing import stages as steps
from facechain.gan.producing.chunk import Chunk
from support.trial import trial_network

SAMPLE_SECONDS = 0.05
IMAGES_PER_STEP = 500


def write_batch(portraits, seed, images, path):
    """Make a batch folder of the first portraits that `generate` wrote, without generating them again."""
    parts = []
    with batches.building_folder(path) as building:
        for first in range(0, images, IMAGES_PER_STEP):
            indices = range(first, min(first + IMAGES_PER_STEP, images))
            paths = [portraits / f"{index:08d}.png" for index in indices]
            files = tuple(item.read_bytes() for item in paths)
            pixels = np.stack([np.asarray(Image.open(item)) for item in paths])
            chunk = steps.hash_images(perceptual=True).work(
                Chunk(indices=indices, pixels=pixels, files=files)
            )
            parts.append(steps.write(building / "images").work(chunk))
        stages = read_stages(portraits / "stage.json")
        clustering = replace(
            stages[-1],
            label="clustering",
            stage_type=StageType.CLUSTERING,
            inputs=("generation",),
            details=(),
        )
        facts = batches.BatchFacts(
            public=True,
            seed=parse_seed(seed),
            micro_batch=64,
            stages=(*stages, clustering),
            model="training",
            clustering="clustering",
            filter=None,
            store=None,
        )
        whole = Chunk.joined(parts)
        batches.write_records(building, whole, whole.manifest(), labels=[0] * images, facts=facts)


def save(url, path):
    """Download a file. Return the seconds to the start of the answer, and to its end."""
    begun = time.perf_counter()
    with urlopen(url) as answer, path.open("wb") as file:
        first = time.perf_counter() - begun
        shutil.copyfileobj(answer, file, 2**20)
    return first, time.perf_counter() - begun


def measure_zip(node, batch, path):
    process, slowest = psutil.Process(node.process.pid), 0.0
    before = peak = process.memory_info().rss
    served = processor_seconds(process.pid)
    with ThreadPoolExecutor(1) as pool:
        download = pool.submit(save, f"{node.url}/v1/batches/{batch}/dataset.zip", path)
        while wait([download], SAMPLE_SECONDS).not_done:
            peak, begun = max(peak, process.memory_info().rss), time.perf_counter()
            urlopen(f"{node.url}/v1/status").close()
            slowest = max(slowest, time.perf_counter() - begun)
    first, seconds = download.result()
    return {
        "seconds": round(seconds, 2),
        "first_byte_seconds": round(first, 2),
        "server_cpu_seconds": round(processor_seconds(process.pid) - served, 2),
        "size_mb": round(path.stat().st_size / 1e6, 1),
        "memory_growth_mb": round((peak - before) / 1e6, 1),
        "status_seconds_max": round(slowest, 2),
    }


def measure(images, place, portraits, seed):
    write_batch(portraits, seed, images, place / "batch")
    with trial_network(place / "network", 1) as trial:
        network = trial.network
        group = trial.run("submit", "--batch", str(place / "batch"), "--key", "submitter", "--wait", "1")[
            "group"
        ]
        shutil.rmtree(place / "batch")
        network.restart([network.nodes[0].name])
        (node,) = network.nodes
        urlopen(f"{node.url}/v1/batches/{group}/parts").close()
        archive = measure_zip(node, group, place / "faces.zip")
        options = ("--api", str(node.url), "--data-dir", str(network.record.wallet.root), "--json")
        fetch, _ = timed(
            facechain_command("fetch", group, "--out", str(place / "fetched"), *options), node.process.pid
        )
    begun = time.perf_counter()
    with zipfile.ZipFile(place / "faces.zip") as file:
        file.extractall(place / "unpacked")
    archive["unpack_seconds"] = round(time.perf_counter() - begun, 2)
    names = ["metadata.jsonl", *(f"images/{index:08d}.png" for index in range(images))]
    assert filecmp.cmpfiles(place / "fetched", place / "unpacked", names, shallow=False)[0] == names
    return {
        "bench": "zip",
        "images": images,
        "zip_ratio": round(archive["seconds"] / fetch["seconds"], 2),
        "unpacked_ratio": round((archive["seconds"] + archive["unpack_seconds"]) / fetch["seconds"], 2),
        "zip": archive,
        "fetch": fetch,
    }


def main():
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("sizes", nargs="*", type=int, metavar="IMAGES", default=[5_000, 50_000])
    parser.add_argument(
        "--portraits",
        type=Path,
        metavar="FOLDER",
        help="what `facechain generate --generator portraits` wrote",
    )
    parser.add_argument("--seed", default="bench", help="the seed of those portraits")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="facechain-zip-") as root:
        portraits = given.portraits or Path(root, "portraits")
        if given.portraits is None:
            options = ("--count", str(max(given.sizes)), "--seed", given.seed, "--out", str(portraits))
            command = facechain_command("generate", "--generator", "portraits", *options)
            subprocess.run(command, env=clean_environment(), stdout=subprocess.DEVNULL, check=True)
        for images in given.sizes:
            with tempfile.TemporaryDirectory(dir=root) as place:
                print(json.dumps(measure(images, Path(place), portraits, given.seed)), flush=True)


if __name__ == "__main__":
    main()
