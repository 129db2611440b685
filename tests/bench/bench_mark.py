"""What one call of `MarkingClient.mark` costs a service and a node; prints a JSON line.

Run: PYTHONPATH=tests python tests/bench/bench_mark.py [--only speed|growth] [--images 10000] [--samples FOLDER]

Speed: processor time of this process, on one thread, from a PIL image of 1024x1024 to a marked file with its registration
on disk. The peer is the DWT-DCT mark of invisible-watermark, Pillow's default encoder and a signature by c2pa-python, without
a thumbnail. The two take turns on the same images, and a ratio is that of their sums. The images are enlarged photographs
with grain, which compress like generated ones; `--samples` takes those of a folder instead. The figures are medians of three
rounds over all images.

Growth: a real node gets twice `--images` images of 32x32, 100 in a block. They are too small for a watermark, which changes no
record. `chain_bytes_per_image` is what its store grows by on disk in the second half. `new_store_bytes_per_image` is that of
the first half, in which a node also fills the table that holds a copy of the statements of its last 80 blocks. Memory and
outbox of the client are taken after a tenth of `--images`, and after each half.
"""

import os

os.environ.update(OMP_NUM_THREADS="1", OPENBLAS_NUM_THREADS="1")

import argparse
import io
import json
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

import c2pa
import cv2
import numpy as np
from PIL import Image, ImageOps
from rounds import medians

from facechain.client import MarkingClient, NodeClient
from facechain.media.marks.source_type_writer import TRAINED
from support.marking import chain
from support.memory import resident_kib
from support.portrait import make_portrait, picture_of
from support.service_node import service_node
from support.trial import synced_write_ms

SIDE: Final = 1_024
GRAIN: Final = (1.0, 2.0, 3.0, 4.0)
"""Standard deviations, in levels. Each photograph is taken once with each."""
BLOCK_IMAGES: Final = 100
SPACING_MS: Final = 60_000
MODEL: Final = "bench"
ROUNDS: Final = 3


def photographs() -> Iterator[Image.Image]:
    """Yield squares of the sample photographs of scikit-learn and matplotlib."""
    from matplotlib.cbook import get_sample_data
    from sklearn.datasets import load_sample_images

    with get_sample_data("grace_hopper.jpg") as file:
        sources = [Image.open(file).convert("RGB"), *map(Image.fromarray, load_sample_images().images)]
    draw = np.random.default_rng(1)
    for source in sources:
        for grain in GRAIN:
            square = ImageOps.fit(
                source, (SIDE, SIDE), Image.Resampling.LANCZOS, centering=tuple(draw.random(2))
            )
            noise = draw.normal(0, grain, (SIDE, SIDE, 1)) + draw.normal(0, grain / 3, (SIDE, SIDE, 3))
            yield Image.fromarray(np.rint(np.asarray(square) + noise).clip(0, 255).astype(np.uint8))


def samples_in(folder: Path) -> Iterator[Image.Image]:
    """Yield the PNGs of the right size below a folder."""
    for path in sorted(folder.rglob("*.png")):
        with Image.open(path) as image:
            if image.size == (SIDE, SIDE):
                yield Image.fromarray(np.asarray(image.convert("RGB")))


class Peer:
    """What a service would put together by itself."""

    def __init__(self) -> None:
        from imwatermark import WatermarkEncoder  # loads torch, so not before memory is measured

        self._encoder = WatermarkEncoder(bytes(range(8)))
        self._signer = c2pa.Signer.from_info(
            c2pa.C2paSignerInfo("es256", chain().certificates, chain().key, None)
        )
        self._context = c2pa.Context.from_dict({"builder": {"thumbnail": {"enabled": False}}})

    def mark(self, image: Image.Image, form: str) -> bytes:
        bgr = self._encoder.encode(cv2.cvtColor(np.asarray(image), cv2.COLOR_RGB2BGR), "dwtDct")
        file, signed = io.BytesIO(), io.BytesIO()
        Image.fromarray(cv2.cvtColor(bgr, cv2.COLOR_BGR2RGB)).save(file, form)
        file.seek(0)
        actions = {"actions": [{"action": "c2pa.created", "digitalSourceType": TRAINED}]}
        manifest = {"assertions": [{"label": "c2pa.actions.v2", "data": actions}]}
        with c2pa.Builder(manifest, context=self._context) as builder:
            builder.sign(self._signer, f"image/{form}", file, signed)
        return signed.getvalue()


def speed(client: MarkingClient, images: list[Image.Image], form: str) -> dict[str, float]:
    """Compare time and size for one format. Our time includes the delivery of the batch."""
    peer = Peer()
    ways = {
        "ours": lambda image: client.mark(image, MODEL, format=form).data,
        "peer": lambda image: peer.mark(image, form),
    }
    seconds: Counter[str] = Counter()
    sizes: dict[str, list[int]] = {name: [] for name in ways}
    for mark in ways.values():
        mark(images[0])
    client.flush()
    for image in images:
        for name, mark in ways.items():
            begun = time.process_time()
            sizes[name].append(len(mark(image)))
            seconds[name] += time.process_time() - begun
    begun = time.process_time()
    client.flush()
    seconds["ours"] += time.process_time() - begun
    return {
        f"{form}_ratio_to_peer": round(seconds["ours"] / seconds["peer"], 3),
        f"{form}_cpu_ms": round(1_000 * seconds["ours"] / len(images), 1),
        f"{form}_peer_cpu_ms": round(1_000 * seconds["peer"] / len(images), 1),
        f"{form}_kb": round(sum(sizes["ours"]) / len(images) / 1_000),
        f"{form}_size_to_peer": round(sum(sizes["ours"]) / sum(sizes["peer"]), 3),
        f"{form}_largest_size_to_peer": round(max(np.divide(sizes["ours"], sizes["peer"])), 3),
    }


def disk_bytes(folder: Path) -> int:
    """Return what the files below a folder take on disk; a store's file is sparse."""
    return sum(512 * path.stat().st_blocks for path in folder.rglob("*") if path.is_file())


def growth(client: MarkingClient, options: dict[str, Any], store: Path, images: int) -> dict[str, Any]:
    """Register images block by block."""
    image, blocks = picture_of(make_portrait(32)), images // BLOCK_IMAGES
    memory, outbox, draw = {}, {}, np.random.default_rng(1)
    with NodeClient(options["address"]) as node:
        stored, height = {0: disk_bytes(store)}, node.status().height
        for block in range(1, 2 * blocks + 1):
            for _ in range(BLOCK_IMAGES):
                image.paste(Image.frombytes("RGB", (8, 8), draw.bytes(192)))
                marked = client.mark(image, MODEL, watermark=False)
            client.flush(wait=1)
            if block in {blocks // 10, blocks, 2 * blocks}:
                stored[block] = disk_bytes(store)
                memory[block * BLOCK_IMAGES] = round(resident_kib()["RssAnon"] / 1_024, 1)
                outbox[block * BLOCK_IMAGES] = disk_bytes(options["data_dir"]) // 1_000
        batch = client.receipt(marked).batch
        statement = node.ask(lambda api: api.statement_bytes(batch))
        return {
            "chain_bytes_per_image": round((stored[2 * blocks] - stored[blocks]) / (blocks * BLOCK_IMAGES)),
            "new_store_bytes_per_image": round((stored[blocks] - stored[0]) / (blocks * BLOCK_IMAGES)),
            "statement_bytes_per_image": round(len(statement) / BLOCK_IMAGES),
            "images": 2 * blocks * BLOCK_IMAGES,
            "blocks": node.status().height - height,
            "rss_anon_mb": memory,
            "outbox_kb": outbox,
        }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--images", type=int, default=10_000, help="for the growth")
    parser.add_argument("--only", choices=("speed", "growth"))
    parser.add_argument("--samples", type=Path, help="folder with PNGs of 1024x1024, for the speed")
    given = parser.parse_args()
    cv2.setNumThreads(1)
    result: dict[str, Any] = {"bench": "mark"}
    with tempfile.TemporaryDirectory(prefix="facechain-mark-") as name:
        node, options = service_node(Path(name), spacing_ms=SPACING_MS)
        with node, MarkingClient(**options) as client:
            if given.only != "speed":
                result |= growth(client, options, node.data_dir / "store", given.images)
            if given.only != "growth":
                images = list(photographs() if given.samples is None else samples_in(given.samples))
                turns = [speed(client, images, "jpeg") | speed(client, images, "png") for _ in range(ROUNDS)]
                result |= {"samples": len(images), "rounds": ROUNDS, **medians(turns)}
        result["synced_write_ms"] = synced_write_ms(Path(name))
    print(json.dumps(result))


if __name__ == "__main__":
    main()
