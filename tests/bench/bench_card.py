"""`produce` behind a simulated card that takes no time, beside the last release and a plain loop; prints a JSON line.

The card returns stored images. They are generated first, and kept in the file STORE if that is given. The plain loop
encodes, hashes, describes and writes the same images in one process. Each of the three runs ROUNDS times in turn, in
a new process, and is timed from its start to its exit. The figures are medians.

`processor_ms` is the time of all processes for each image, and `of_loop` divides it by the loop's. `main_ms` is that
of the command's own process, whose threads run side by side. `serial_ms` is that of its main thread, which sees every
image in turn, and also starts the command and writes the records. `lock_ms` is the time for which any of that
process's threads holds the interpreter lock, which limits the speed on any number of cores. Measuring it needs a C
compiler. Both releases must write the same files. Further options go to `produce`.

Run: PYTHONPATH=tests python tests/bench/bench_card.py [--images 2000] [--generator portraits] [--rounds 3]
     [--stored STORE] [OPTIONS]
"""

import argparse
import atexit
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

import lock_clock
import numpy as np

SEED = bytes(range(32))
MICRO_BATCH = 64
SPARE = 1.2
"""More images are stored than asked for, to replace those that a filter rejects."""


def fill(store, generator, images):
    from facechain.gan.models.generators.generation import Renderer
    from facechain.gan.models.generators.load_generator import open_any_generator

    loaded = open_any_generator(generator)[0]
    blocks = range(round(images * SPARE) // MICRO_BATCH + 1)
    shape = (len(blocks), MICRO_BATCH, loaded.height, loaded.width, 3)
    if not store.exists() or len(np.load(store, mmap_mode="r")) < len(blocks):
        stored = np.lib.format.open_memmap(store, "w+", np.uint8, shape)
        for block, pixels in enumerate(
            Renderer(loaded, seed=SEED, device="cpu").render_micro_batches(blocks)
        ):
            stored[block] = pixels


def produce_behind_card(store, times, *words):
    """Run the command with a renderer that derives the latent vectors, and then returns the stored images."""
    held_seconds = lock_clock.start()
    del os.environ["LD_PRELOAD"]  # the workers are not measured
    from facechain.cli.main import main as facechain
    from facechain.gan.models.generators.generation import Renderer

    blocks, open_renderer = iter(np.load(store, mmap_mode="r")), Renderer.__init__

    def open_card(self, loaded, **options):
        open_renderer(self, loaded, **options | {"device": "cpu"})
        if self.seed == SEED:
            self.facts, self._workers = {**self.facts, "device": "cuda"}, 1
            self._generate = lambda _: np.array(next(blocks))

    Renderer.__init__ = open_card
    atexit.register(
        lambda: Path(times).write_text(f"{time.process_time()} {time.thread_time()} {held_seconds()}")
    )
    sys.argv[1:] = words
    facechain()


def plain_loop(store, count, out):
    from facechain.gan.producing.clusters.face_attributes import FaceFeatures
    from facechain.gan.real_faces.face_framing import FaceFraming
    from facechain.media.pixels.perceptual_hashing import perceptual_hashes
    from facechain.media.pixels.pixel_hashing import Pixels, pixel_hash
    from facechain.media.pixels.png_encoding import PngEncoding, encode_png

    stored = np.load(store, mmap_mode="r")
    images, are_portraits = stored.reshape(-1, *stored.shape[2:])[: int(count)], stored.shape[2] == 128
    encoding, describe = (
        PngEncoding.for_new_files(are_portraits=are_portraits),
        FaceFeatures(FaceFraming.FAIRFACE),
    )
    Path(out).mkdir()
    for start in range(0, len(images), MICRO_BATCH):
        group = np.array(images[start : start + MICRO_BATCH])
        perceptual_hashes(group)
        if are_portraits:  # the others are clustered by their pixels
            describe(group)
        for index, image in enumerate(group, start):
            data = encode_png(image, encoding)
            hashlib.sha256(data).digest()
            pixel_hash(Pixels.from_array(image))
            Path(out, f"{index:08d}.png").write_bytes(data)


def measure(words, place, **variables):
    """Run this file in a new process, with added environment variables. Its output goes to `place`."""
    place.mkdir()
    variables |= {"FACECHAIN_DATA_DIR": str(place / "data"), "OPENBLAS_NUM_THREADS": "1"}
    os.sync()
    begun = time.perf_counter()
    with subprocess.Popen(
        [sys.executable, __file__, *map(str, words)], env=os.environ | variables, stdout=subprocess.DEVNULL
    ) as process:
        _, status, usage = os.wait4(process.pid, 0)
    run = {"seconds": time.perf_counter() - begun, "processor_ms": usage.ru_utime + usage.ru_stime}
    assert status == 0
    if (place / "times").exists():
        run["main_ms"], run["serial_ms"], run["lock_ms"] = map(float, (place / "times").read_text().split())
    records = sorted([*place.glob("out/*.*"), *place.glob("out/clustering/*")])
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in records)).hexdigest()
    shutil.rmtree(place)
    return run | {"largest_process_mib": usage.ru_maxrss / 1_024}, digest


def main():
    from facechain.system.resources import usable_cores
    from netns.releases import old_release

    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--images", type=int, default=2_000)
    parser.add_argument("--generator", default="portraits")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--stored", type=Path)
    given, options = parser.parse_known_args()
    runs, digests = {"now": [], "release": [], "loop": []}, set()
    with tempfile.TemporaryDirectory(prefix="facechain-card-") as name:
        store, place = given.stored or Path(name, "stored.npy"), Path(name, "run")
        fill(store, given.generator, given.images)
        words = ["--card", store, place / "times", "produce", "--no-submit", f"--generator={given.generator}"]
        words += [f"--seed={SEED.hex()}", f"--count={given.images}", f"--out={place / 'out'}", *options]
        release = old_release(Path(__file__).parents[2], Path(name, "release"))
        clock = lock_clock.build(name)
        for _ in range(given.rounds):
            for kind, code in (("now", {}), ("release", {"PYTHONPATH": release})):
                run, digest = measure(words, place, LD_PRELOAD=clock, **code)
                runs[kind].append(run)
                digests.add(digest)
            runs["loop"].append(measure(["--loop", store, given.images, place / "out"], place)[0])
    assert len(digests) == 1, "the releases wrote different files"
    result = {"bench": "card", "generator": given.generator, "images": given.images, "cores": usable_cores()}
    for kind, rounds in runs.items():
        scales = {name: 1_000 / given.images if name.endswith("_ms") else 1 for name in rounds[0]}
        result[kind] = {
            name: round(scale * median(run[name] for run in rounds), 3) for name, scale in scales.items()
        }
    for kind in ("now", "release"):
        result[kind]["of_loop"] = round(result[kind]["processor_ms"] / result["loop"]["processor_ms"], 2)
    print(json.dumps(result))


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["--card", *arguments]:
            produce_behind_card(*arguments)
        case ["--loop", *arguments]:
            plain_loop(*arguments)
        case _:
            main()
