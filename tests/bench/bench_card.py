"""`generate` and `produce` behind a simulated card; prints a JSON line for each measurement.

The card returns stored portraits. They are generated first, and kept in the folder STORE if that is given. Each
command runs once in a new process, and is timed from its start to its exit. Its limit is the processor time of all
its processes, divided by the cores. `files_sha256` covers the output, so that two versions can be compared.
Further options, such as `--reference FACES`, go to the commands. With `--device cpu`, the real generator runs.

For `generate` and `produce`, the card takes no time. For `overlap`, it takes about as long for an image as all cores
need to encode it. `produce` then runs ROUNDS times in each of two orders, in turns: encoding while the card works, and
encoding afterwards. The figures are medians.

Run: PYTHONPATH=tests python tests/bench/bench_card.py [--images 5000] [--only generate|produce|overlap] [--rounds 3]
     [--portraits STORE] [OPTIONS]
"""

import argparse
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from statistics import median
from unittest.mock import patch

import numpy as np

from facechain.cli.main import main as facechain
from facechain.gan.models.generators.generation import DEFAULT_MICRO_BATCH, Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.models.generators.onnx_generator import TRIAL_IMAGES
from facechain.gan.models.generators.portrait_options import portrait_codes
from facechain.gan.producing.folder import encode_images
from facechain.system.resources import usable_cores
from support.pretend_onnx_cuda import pretend_onnx_cuda

SEED = bytes(range(32))
COMMANDS = {"generate": (), "produce": ("--no-submit",)}
SPARE = 1.05
"""More portraits are stored than asked for, to replace those that a filter rejects."""
STORE_VARIABLE = "BENCH_STORED_PORTRAITS"
DELAY_VARIABLE = "BENCH_CARD_SECONDS_PER_IMAGE"
ORDER_VARIABLE = "BENCH_ENCODES"
ORDERS = ("afterwards", "meanwhile")
TIMED_MICRO_BATCHES = 8


def stored_file(store, codes):
    """Return the file of the micro-batch that begins with the first of these codes."""
    return store / f"{hashlib.sha256(codes[0].tobytes()).hexdigest()}.npy"


def fill(store, images):
    renderer = Renderer(open_any_generator("portraits")[0], seed=SEED, device="cpu")
    starts = range(0, round(images * SPARE), DEFAULT_MICRO_BATCH)
    files = [stored_file(store, portrait_codes(SEED, [start], renderer.portraits)[0]) for start in starts]
    missing = [block for block, file in enumerate(files) if not file.exists()]
    store.mkdir(exist_ok=True)
    for block, pixels in zip(missing, renderer.render_micro_batches(missing), strict=True):
        np.save(files[block], np.ascontiguousarray(pixels.transpose(0, 3, 1, 2)))


def answer(store, compute, inputs):
    """Return the stored portraits of a call. Those by which facechain tests the card are computed."""
    ((name, codes),) = inputs.items()
    if (file := stored_file(store, codes)).exists():
        time.sleep(len(codes) * float(os.environ.get(DELAY_VARIABLE, "0")))
        return [np.load(file) / np.float32(127.5) - 1]
    (images,) = compute({name: codes[:TRIAL_IMAGES]})
    return [np.resize(images, (len(codes), *images.shape[1:]))]


def measure(command, images, options, *, store, place, variables=()):
    out, digest = place / command, hashlib.sha256()
    words = [command, *COMMANDS[command], "--generator=portraits", "--device=cuda", f"--seed={SEED.hex()}"]
    begun = time.perf_counter()
    with subprocess.Popen(
        [sys.executable, __file__, *words, f"--count={images}", f"--out={out}", *options],
        env=os.environ
        | {STORE_VARIABLE: str(store), "FACECHAIN_DATA_DIR": str(place / "data")}
        | dict(variables),
        stdout=subprocess.DEVNULL,
    ) as process:
        _, status, usage = os.wait4(process.pid, 0)
    seconds, processor_seconds = time.perf_counter() - begun, usage.ru_utime + usage.ru_stime
    assert status == 0
    for file in filter(Path.is_file, sorted(out.rglob("*"))):
        digest.update(bytes(file.relative_to(out)) + file.read_bytes())
    return {
        "bench": "card",
        "command": command,
        "images": images,
        "cores": usable_cores(),
        "images_per_second": round(images / seconds, 1),
        "share_of_limit": round(processor_seconds / usable_cores() / seconds, 2),
        "processor_ms_per_image": round(1_000 * processor_seconds / images, 1),
        "largest_process_mib": usage.ru_maxrss // 1_024,
        "files_sha256": digest.hexdigest()[:16],
    }


def encoding_seconds(store):
    """Return the elapsed time in which all cores encode one portrait."""
    files = sorted(store.iterdir())[:TIMED_MICRO_BATCHES]
    images = np.concatenate([np.load(file).transpose(0, 2, 3, 1) for file in files]).copy()
    begun = time.perf_counter()
    encode_images(range(len(images)), images, threads=usable_cores())
    return (time.perf_counter() - begun) / len(images)


def compare_orders(images, options, *, store, place, rounds):
    runs, delays = {order: [] for order in ORDERS}, []
    for number in range(rounds):
        delays.append(encoding_seconds(store))
        for order in reversed(ORDERS) if number % 2 else ORDERS:
            variables = {DELAY_VARIABLE: str(delays[-1]), ORDER_VARIABLE: order}
            run = measure("produce", images, options, store=store, place=place / order, variables=variables)
            runs[order].append(run)
            shutil.rmtree(place / order)
    (digest,) = {run["files_sha256"] for order in ORDERS for run in runs[order]}
    figures = ("images_per_second", "processor_ms_per_image", "largest_process_mib")
    speedups = [
        round(new["images_per_second"] / old["images_per_second"], 2)
        for old, new in zip(*runs.values(), strict=True)
    ]
    return {
        "bench": "card",
        "command": "overlap",
        "images": images,
        "cores": usable_cores(),
        "card_ms_per_image": round(1_000 * median(delays), 1),
        **{order: {name: median(run[name] for run in runs[order]) for name in figures} for order in ORDERS},
        "speedup": median(speedups),
        "speedups": speedups,
        "files_sha256": digest,
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--images", type=int, default=5_000)
    parser.add_argument("--only", choices=(*COMMANDS, "overlap"))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--portraits", type=Path)
    given, options = parser.parse_known_args()
    with tempfile.TemporaryDirectory(prefix="facechain-card-") as name:
        store = given.portraits or Path(name) / "portraits"
        fill(store, given.images)
        for command in [given.only] if given.only else (*COMMANDS, "overlap"):
            run = (
                partial(compare_orders, rounds=given.rounds)
                if command == "overlap"
                else partial(measure, command)
            )
            print(json.dumps(run(given.images, options, store=store, place=Path(name))), flush=True)


if __name__ == "__main__":
    if STORE_VARIABLE in os.environ:
        afterwards = patch("facechain.gan.producing.engine.LocalEngine.is_on_gpu", new=False)
        with (
            pretend_onnx_cuda(on_run=partial(answer, Path(os.environ[STORE_VARIABLE]))),
            afterwards if os.environ.get(ORDER_VARIABLE) == "afterwards" else nullcontext(),
        ):
            facechain()
    else:
        main()
