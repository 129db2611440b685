"""Measures what the image index costs, in processor time: remembering training faces, a batch, and a large outbox.

python tests/bench/bench_index.py FACES.zip [EARLIER_BATCHES]
"""

import os
import sys
import tempfile
import time
from dataclasses import replace
from pathlib import Path

from PIL import Image

from facechain.client.batch.batch_reader import read_batch
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.planning import draft_of
from facechain.client.submitting.request import SubmitRequest
from facechain.consensus.image_records import Records
from facechain.gan.real_faces.datasets import open_dataset, remember_real
from facechain.gan.real_faces.remembered_faces import RealFaces
from facechain.media.privacy.image_index import Fact, ImageIndex, rows_of

BATCH_IMAGES = 10_000


def seconds(work):
    start = time.process_time()
    work()
    return time.process_time() - start


def training(data, index):
    """Time what `RealFaces` does while the data set is read, and then the writing of its keys."""
    spent = []

    def timed(method):
        def call(*given, **named):
            start = time.process_time()
            result = method(*given, **named)
            spent.append(time.process_time() - start)
            return result

        return call

    RealFaces.take_image, RealFaces.keys = timed(RealFaces.take_image), timed(RealFaces.keys)
    start = time.process_time()
    faces = open_dataset(data, resolution=32, as_real=True)
    reading, hashing = time.process_time() - start - sum(spent), sum(spent)
    writing = seconds(lambda: remember_real(faces, index))
    print(f"{len(faces):,} faces: reading {reading:.1f} s, hashing {hashing:.1f} s, writing {writing:.1f} s")
    size = index.path.stat().st_size / len(faces)
    print(f"share {(hashing + writing) / reading:.1%}, {size:.0f} bytes a face")


def outbox_of(root, earlier):
    Image.new("RGB", (8, 8)).save(root / "a.png")
    folder, outbox = read_batch(root / "a.png"), Outbox(root / "outbox")
    draft, index = draft_of(folder, SubmitRequest(author=bytes(32))), BatchIndex(outbox)
    receipt = {
        "complete": True,
        "objects": {},
        "images": 1,
        "confirmations": 1,
        "parts": [],
        "stages": [],
        "missing": [],
    }
    for number in range(1, earlier + 1):
        records = Records(os.urandom(64) + folder.records.packed[64:])
        batch = outbox.keep(replace(draft, manifest_hash=os.urandom(32)), records, folder.phashes)
        batch.keep_receipt(
            receipt | {"network_id": "", "group": "", "level": "", "batches": [os.urandom(32).hex()]}
        )
        if number in {10, earlier}:
            first = seconds(lambda: index.with_any([bytes(32)]))
            later = seconds(lambda: [index.with_any([os.urandom(32)]) for _ in range(100)]) / 100
            print(f"{number:,} batches: catching up {first:.2f} s, then {later * 1e3:.2f} ms a look-up")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        training(Path(sys.argv[1]), images := ImageIndex(Path(scratch)))
        hashes = [os.urandom(32) for _ in range(BATCH_IMAGES)]
        print(
            f"a batch: {seconds(lambda: images.add(rows_of(Fact.GENERATED, hashes))) / BATCH_IMAGES * 1e6:.0f} us an image"
        )
        outbox_of(Path(scratch), int(sys.argv[2]) if sys.argv[2:] else 10_000)
