"""Times `facechain submit --batch` against a plain loop on one core that reads, decodes, hashes and copies the files.

The command is timed until the first node has the images and all nodes have their blocks. Each case, such as
20000x128, is a number of PNG files and their width and height. It prints one JSON line with the medians of its
rounds: `ratio` is `seconds` over `floor_seconds`, and `command_cpu_ratio` compares processor time, without the nodes'.

With `--against CHECKOUT`, each round also runs the code of that checkout, and the two take turns to go first.
`against_ratio` is this code's time over the other's.

The images are cut from the photographs in `--photographs`. Without that option they are smooth colours with noise.

Run: PYTHONPATH=tests python tests/bench/bench_submit.py [CASE ...] [--photographs FOLDER] [--rounds N] [--nodes N]
"""

import argparse
import hashlib
import io
import json
import os
import tempfile
import time
import zlib
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final
from unittest.mock import patch

import numpy as np
from PIL import Image
from rounds import medians

from facechain.media.formats.chunks import png_chunk, png_chunks
from facechain.system.files.synced import sync_tree
from support.trial import Trial, children_seconds, synced_write_ms, trial_network

COARSE: Final = 6
"""Pixels a side from which an image is enlarged: it packs about as well as a face."""
ENCODED_PIXELS_MAX: Final = 2**25
"""Encoding is slow, so further images repeat earlier ones, except for their last pixel."""
IDAT_BYTES: Final = 2**16
"""The size at which Pillow splits a PNG's pixel data into chunks."""


def make_image(side: int, photographs: Sequence[Image.Image], draw: np.random.Generator) -> Image.Image:
    """Return a random square of one of the photographs, or smooth colours with noise if there are none."""
    if photographs:
        photograph = photographs[draw.integers(len(photographs))]
        size = min(*photograph.size, round(side * draw.uniform(1, 3)))
        left, top = (int(draw.integers(length - size + 1)) for length in photograph.size)
        return photograph.resize((side, side), Image.Resampling.BICUBIC, (left, top, left + size, top + size))
    coarse = Image.fromarray(draw.integers(0, 256, (COARSE, COARSE, 3), dtype=np.uint8))
    smooth = np.asarray(coarse.resize((side, side), Image.Resampling.BICUBIC), dtype=np.int16)
    noisy = smooth + draw.integers(-4, 5, smooth.shape, dtype=np.int16)
    return Image.fromarray(noisy.clip(0, 255).astype(np.uint8))


def png_variants(image: Image.Image) -> Callable[[int], bytes]:
    """Return a function that makes a PNG of `image` as Pillow would, with a number in its last pixel."""
    file = io.BytesIO()
    image.save(file, "PNG", compress_level=0)
    header, *pixels, _ = png_chunks(file.getvalue())
    rows = zlib.decompress(b"".join(chunk.content for chunk in pixels))
    packer = zlib.compressobj(strategy=zlib.Z_FILTERED)
    start, head = packer.compress(rows[:-3]), file.getvalue()[: header.end]

    def variant(number: int) -> bytes:
        rest = packer.copy()
        packed = start + rest.compress(number.to_bytes(3)) + rest.flush()
        chunks = (
            png_chunk(b"IDAT", packed[at : at + IDAT_BYTES]) for at in range(0, len(packed), IDAT_BYTES)
        )
        return b"".join((head, *chunks, png_chunk(b"IEND", b"")))

    return variant


def write_images(folder: Path, count: int, side: int, photographs: Sequence[Image.Image]) -> None:
    """Write `count` PNG files that differ from each other."""
    folder.mkdir()
    draw, encoded = np.random.default_rng(0), min(count, max(1, ENCODED_PIXELS_MAX // side**2))
    for first in range(encoded):
        variant = png_variants(make_image(side, photographs, draw))
        for number in range(first, count, encoded):
            (folder / f"{number:08d}.png").write_bytes(variant(number))


def run_plain_loop(folder: Path, out: Path) -> tuple[float, float]:
    """Return the time and the processor time of the plain loop."""
    out.mkdir()
    begun, used = time.perf_counter(), time.process_time()
    for path in folder.iterdir():
        data = path.read_bytes()
        with Image.open(io.BytesIO(data)) as image:
            hashlib.sha256(image.tobytes())
        (out / hashlib.sha256(data).hexdigest()).write_bytes(data)
    return time.perf_counter() - begun, time.process_time() - used


def measure_round(trial: Trial, folder: Path, copies: Path) -> dict[str, float]:
    """Time the loop and the command on the same files."""
    floor, floor_cpu = run_plain_loop(folder, copies)
    sync_tree(copies)  # the command must not wait for the loop's files
    before = children_seconds()
    seconds = trial.seconds_to_seal("submit", "--batch", str(folder), "--key", "submitter")
    return {
        "ratio": seconds / floor,
        "seconds": seconds,
        "floor_seconds": floor,
        "command_cpu_ratio": (children_seconds() - before) / floor_cpu,
        "file_kib": float(np.mean([path.stat().st_size for path in folder.iterdir()])) / 2**10,
    }


def seconds_of_checkout(checkout: Path, folder: Path, place: Path, nodes: int) -> float:
    """Time the command with the client and the nodes of another checkout."""
    with (
        patch.dict(os.environ, PYTHONPATH=str(checkout.resolve(strict=True) / ".layout")),
        trial_network(place, nodes) as trial,
    ):
        return measure_round(trial, folder, place / "copies")["seconds"]


def measure(
    case: str, photographs: Sequence[Image.Image], *, rounds: int, nodes: int, against: Path | None = None
) -> dict[str, Any]:
    """Run each round of one case on a new network, so that no peer is still fetching the last round's files."""
    count, side = map(int, case.split("x"))
    found = []
    with tempfile.TemporaryDirectory(prefix="facechain-submit-") as name:
        place = Path(name)
        write_images(place / "images", count, side, photographs)
        for number in range(rounds):
            other = partial(seconds_of_checkout, against, place / "images", place / f"other-{number}", nodes)
            earlier = other() if against and number % 2 else None
            with trial_network(place / f"network-{number}", nodes) as trial:
                found.append(measure_round(trial, place / "images", place / f"copies-{number}"))
            if against:
                found[-1]["against_ratio"] = found[-1]["seconds"] / (earlier or other())
        synced = synced_write_ms(place)
    figures = {name: round(value, 2) for name, value in medians(found).items()}
    setting = {"rounds": rounds, "nodes": nodes, "photographs": len(photographs), "synced_write_ms": synced}
    return {"bench": "submit", "images": count, "side": side} | figures | setting


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("cases", nargs="*", metavar="CASE", default=["20000x128", "1000x1024"])
    parser.add_argument("--photographs", type=Path, metavar="FOLDER", help="a folder of .jpg files")
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--against", type=Path, metavar="CHECKOUT")
    options = parser.parse_args()
    paths = sorted(options.photographs.glob("*.jpg")) if options.photographs else []
    if options.photographs and not paths:
        parser.error(f"{options.photographs} has no .jpg files")
    photographs = [Image.open(io.BytesIO(path.read_bytes())).convert("RGB") for path in paths]
    for case in options.cases:
        print(
            json.dumps(
                measure(
                    case, photographs, rounds=options.rounds, nodes=options.nodes, against=options.against
                )
            ),
            flush=True,
        )


if __name__ == "__main__":
    main()
