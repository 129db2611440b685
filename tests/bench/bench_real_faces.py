"""Measures how the memory of real faces recognises copies, how often it is wrong, and what a look-up costs.

PYTHONPATH=tests python tests/bench/bench_real_faces.py FACES.zip [FOLDER_OF_GENERATED_FACES ...]

The faces of each folder are compared without the exemption for generated images.
"""

import io
import os
import subprocess
import sys
import tempfile
import zipfile
from itertools import islice, product
from pathlib import Path

import numpy as np
from PIL import Image

from facechain.cli.testnet.process import clean_environment, facechain_command
from facechain.media.pixels.perceptual_hashing import detailed_hashes, hamming
from facechain.media.privacy.facts import Fact
from facechain.media.privacy.image_hashes import ImageHashes
from facechain.media.privacy.known_images import KnownImages
from support.trial import children_seconds, trial_network

KNOWN_FACES = 200_000
LOOK_UPS = 500_000
BATCH_IMAGES = 10_000
COPIES = {
    "JPEG 95": ("JPEG", 95, 1),
    "JPEG 75": ("JPEG", 75, 1),
    "WebP 80": ("WEBP", 80, 1),
    "twice the size": ("PNG", 0, 2),
    "three quarters": ("PNG", 0, 0.75),
    "half the size": ("PNG", 0, 0.5),
}
PEAK = """
import os, sys
from pathlib import Path
from facechain.media.privacy.known_images import KnownImages

def peak():
    return int(Path("/proc/self/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024

memory, stored = KnownImages(), sys.stdin.buffer.read()
hashes = [stored[at : at + 32] for at in range(0, len(stored), 32)]
memory.look_up([((), hashes[0])])
before = peak()
memory.look_up(((os.urandom(32), os.urandom(32)), hashes[at % len(hashes)]) for at in range(int(sys.argv[1])))
print(f"{int(sys.argv[1]):,} look-ups raise the peak memory by {peak() - before:.0f} MB")
"""


def encoded(image, form="PNG", quality=0, scale=1):
    size = (round(image.width * scale), round(image.height * scale))
    image.resize(size, Image.Resampling.BICUBIC).save(data := io.BytesIO(), form, quality=quality)
    return data.getvalue()


def fingerprint(data):
    return ImageHashes.of_file(data).fingerprint


def found(memory, hashes):
    return len(memory.look_up(((), each) for each in hashes))


def copies(memory, faces, hashes):
    for name, how in COPIES.items():
        again = [fingerprint(encoded(Image.fromarray(face), *how)) for face in faces[::20]]
        bits = max(hamming(*pair) for pair in zip(again, hashes[::20], strict=True) if all(pair))
        print(f"{name}: {found(memory, again):,} of {len(again):,} refused, at most {bits} bits apart")


def false_alarms(memory, hashes, folder):
    generated = [fingerprint(file.read_bytes()) for file in sorted(Path(folder).glob("*.png"))]
    real = np.frombuffer(b"".join(hashes), np.uint64).reshape(-1, 4).T.copy()
    nearest = min(
        int(np.bitwise_count(real ^ np.frombuffer(each, np.uint64)[:, None]).sum(axis=0).min())
        for each in filter(None, generated)
    )
    print(f"{folder}: {found(memory, generated)} false alarms in {len(generated):,}, nearest {nearest} bits")


def framings(faces):
    """Yield the hashes of each face in slightly different framings, which stand in for those of a larger data set."""
    side = faces.shape[1] - 8
    for top, left, step in product((0, 4, 8), (0, 4, 8), (1, -1)):
        yield from filter(None, detailed_hashes(faces[:, top : top + side, left : left + side][:, :, ::step]))


def submit_seconds(trial, folder, home):
    """Return the processor time of a dry run, which does all of a submission's checks."""
    before = children_seconds()
    command = facechain_command("submit", "--batch", str(folder), "--dry-run", "--yes", *trial.options[:2])
    subprocess.run(command, env=clean_environment() | home, check=True, capture_output=True)
    return children_seconds() - before


def costs(root, faces):
    """Time `submit` with faces that resemble the known ones, when both data directories know all of those."""
    full, empty = (
        {"XDG_DATA_HOME": str(root / name), "FACECHAIN_DATA_DIR": str(root / name / "lab")}
        for name in ("full", "empty")
    )
    os.environ.update(full)
    hashes = list(islice(framings(faces[BATCH_IMAGES // 8 :]), KNOWN_FACES))
    (memory := KnownImages()).add(
        ((os.urandom(32), Fact.REAL, b"") for _ in range(2 * len(hashes))),
        ((os.urandom(32), Fact.FINGERPRINT, each) for each in hashes),
    )
    print(f"{len(hashes):,} known faces: {memory.path.stat().st_size / len(hashes):.0f} bytes each")
    (batch := root / "batch").mkdir()
    side, others = faces.shape[1] - 8, []
    for face, top, left in product(faces[: BATCH_IMAGES // 7], (0, 4, 8), (0, 4, 8)):
        others.append(encoded(Image.fromarray(face[top : top + side, left : left + side])))
    refused = memory.look_up(map(ImageHashes.of_file, others))  # the data set has some photographs twice
    others = [data for at, data in enumerate(others) if at not in refused][:BATCH_IMAGES]
    for number, data in enumerate(others):
        (batch / f"{number}.png").write_bytes(data)
    with trial_network(root / "network", 1) as trial:
        for count, path in ((1, batch / "0.png"), (len(others), batch)):
            rounds = [[submit_seconds(trial, path, home) for home in (empty, full)] for _ in range(3)]
            without, with_faces = np.min(rounds, axis=0)
            print(f"submit of {count:,}: {without:.2f} s, or {with_faces:.2f} s with those faces")
    stored = b"".join(filter(None, map(fingerprint, others)))
    subprocess.run([sys.executable, "-c", PEAK, str(LOOK_UPS)], input=stored, check=True)


def main(root):
    os.environ.update(XDG_DATA_HOME=str(root / "first"), FACECHAIN_DATA_DIR="")
    with zipfile.ZipFile(sys.argv[1]) as archive:
        names = [name for name in archive.namelist() if name.endswith((".webp", ".png", ".jpg"))]
        faces = np.stack([Image.open(io.BytesIO(archive.read(name))).convert("RGB") for name in names])
    hashes = detailed_hashes(faces)
    print(f"{len(faces):,} real faces, of which {hashes.count(b'')} count as nearly blank")
    (memory := KnownImages()).add((each, Fact.FINGERPRINT, each) for each in filter(None, hashes))
    copies(memory, faces, hashes)
    for folder in sys.argv[2:]:
        false_alarms(memory, hashes, folder)
    costs(root, faces)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(Path(scratch))
