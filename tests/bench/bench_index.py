"""Measures what the known images and the outbox's index cost: remembering training faces, a batch, and a large outbox.

python tests/bench/bench_index.py FACES.zip [EARLIER_BATCHES]
"""

import os
import sys
import tempfile
import threading
import time
from dataclasses import replace
from functools import partial
from pathlib import Path

from PIL import Image

from facechain.client.batch.batch_reader import read_batch
from facechain.client.submitting.outbox.batch_index import BatchIndex
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.preparing.planning import draft_of
from facechain.client.submitting.request import SubmitRequest
from facechain.consensus.image_records import Records
from facechain.gan.real_faces import remembered_faces
from facechain.gan.real_faces.datasets import open_dataset, remember_real
from facechain.gan.real_faces.remembered_faces import RealFaces
from facechain.media.privacy.facts import Fact, rows_of
from facechain.media.privacy.known_images import KnownImages

BATCH_IMAGES = 10_000
ROUNDS = 3


def seconds(work, clock=time.process_time):
    start = clock()
    work()
    return clock() - start


def elapsed(data, root):
    """Read the data set in turn with and without remembering it, and compare the fastest rounds."""

    def read(index):
        faces = open_dataset(data, resolution=32, as_real=index is not None)
        return index and remember_real(faces, index)

    plain, remembering = [], []
    for number in range(ROUNDS):
        plain.append(seconds(partial(read, None), time.perf_counter))
        os.environ["XDG_DATA_HOME"] = str(root / f"home-{number}")
        remembering.append(seconds(partial(read, KnownImages(root / str(number))), time.perf_counter))
    share = min(remembering) / min(plain) - 1
    print(f"elapsed: {min(plain):.1f} s, or {min(remembering):.1f} s with remembering, share {share:.1%}")


def training(data, index):
    """Take the processor time of what `RealFaces` does while the data set is read, and of writing its keys."""
    here, beside = [], []

    def timed(function, spent):
        def call(*given, **named):
            start = time.thread_time()
            result = function(*given, **named)
            if (threading.current_thread() is threading.main_thread()) == (spent is here):
                spent.append(time.thread_time() - start)
            return result

        return call

    RealFaces.take_image, RealFaces.hashes = timed(RealFaces.take_image, here), timed(RealFaces.hashes, here)
    remembered_faces._hash_images = timed(remembered_faces._hash_images, beside)
    start = time.process_time()
    faces = open_dataset(data, resolution=32, as_real=True)
    hashing = sum(here) + sum(beside)
    reading = time.process_time() - start - hashing
    writing = seconds(lambda: remember_real(faces, index))
    print(f"{len(faces):,} faces: reading {reading:.1f} s, hashing {hashing:.1f} s, writing {writing:.1f} s")
    share, own = (hashing + writing) / reading, (sum(here) + writing) / reading
    size = index.path.stat().st_size / len(faces)
    print(f"processor: share {share:.1%}, or {own:.1%} in the reading thread; {size:.0f} bytes a face")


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
        elapsed(Path(sys.argv[1]), Path(scratch))
        os.environ["XDG_DATA_HOME"] = str(Path(scratch, "home"))
        training(Path(sys.argv[1]), images := KnownImages(Path(scratch)))
        hashes = [os.urandom(32) for _ in range(BATCH_IMAGES)]
        print(
            f"a batch: {seconds(lambda: images.add(rows_of(Fact.GENERATED, hashes))) / BATCH_IMAGES * 1e6:.0f} us an image"
        )
        outbox_of(Path(scratch), int(sys.argv[2]) if sys.argv[2:] else 10_000)
