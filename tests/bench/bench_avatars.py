"""How many avatars of registered portraits are confirmed, whether other faces are, and what the search costs.

The parts `copies` and `strangers` run the client's search against hashes and files in memory. The part `time` runs
`detect` against a node, with and without cutouts, and adds up the processor time of both sides. Each result is a JSON
line. The thresholds were chosen with copies from other seeds, and FairFace's `train`.

Run: PYTHONPATH=tests python tests/bench/bench_avatars.py FAIRFACE --detector YUNET.onnx --cache FOLDER
"""

import argparse
import asyncio
import json
import tempfile
import time
from collections import Counter
from pathlib import Path
from unittest.mock import patch

import cv2
import numpy as np
from PIL import Image

from facechain.client import NodeClient
from facechain.client.auditing.image.near_duplicates import _with_cutouts, search_near_duplicates
from facechain.client.base.listing_responses import PerceptualMatch, PerceptualSearch
from facechain.gan import Portraits
from facechain.gan.models.recognition.onnx_recognizer import FIVE_POINTS
from facechain.gan.real_faces.fairface import find_landmarks
from facechain.media.anonymization import open_detector
from facechain.media.matching import cutouts
from facechain.media.verdict.examine_image import AuditedImage
from facechain.media.verdict.registry_search import VisualSearch
from facechain.node.index.hamming_scan import HashQuery, scan
from facechain.node.service import clock_ms
from support.api import write_objects
from support.api_thread import ApiThread
from support.avatars import aligned, jpeg, pixels, profile, rounded, sheet
from support.chain import make_genesis
from support.pictures import describe, picture_batch
from support.portrait_batches import encoded, put

REGISTERED = {"low": 4_000, "normal": 4_000, "high": 2_000}
STRANGERS = 2_000
OTHER_SCENES = 200
TIMED = 10


class Faces:
    """The registered portraits, with the requests of `NodeApi` that a visual search makes."""

    def __init__(self, options, run):
        self.options, self.run = options, run
        sets = (self.portraits("registered", variety, count) for variety, count in REGISTERED.items())
        self.images = [face for faces in sets for face in faces]
        self.registered = [describe(encoded(Image.fromarray(face), compress_level=0)) for face in self.images]
        self.files = {item.file_hash: item.data for item in self.registered}
        self.hashes = np.frombuffer(b"".join(item.phash for item in self.registered), np.uint64).reshape(
            -1, 4
        )

    def portraits(self, name, variety, count, scene=0):
        path = self.options.cache / f"{name}-{variety}-{scene}-{count}.npy"
        if not path.exists():
            made = Portraits(f"{name}-{variety}", count=2 * count, per_person=2, variety=variety)
            np.save(path, np.stack([made[2 * person + scene][0] for person in range(count)]))
        return np.load(path, mmap_mode="r")

    def photographs(self, start, count):
        return (
            Image.open(self.options.fairface / f"val/{start + at + 1}.jpg").convert("RGB")
            for at in range(count)
        )

    def strangers(self):
        yield "FairFace", self.photographs(0, STRANGERS)
        for variety in REGISTERED:
            yield variety, map(Image.fromarray, self.portraits("unregistered", variety, STRANGERS))

    async def search_looks(self, asked, *, limit):
        wanted = [HashQuery(phash=phash, max_distance=distance) for phash, distance in asked]
        matches = (
            PerceptualMatch(
                distance=distance,
                pixel_hash=self.registered[row].pixel_hash,
                file_hash=self.registered[row].file_hash,
                phash=asked[number][0],
            )
            for distance, row, number in scan(self.hashes, wanted, limit)
        )
        return PerceptualSearch(matches=tuple(matches), scanned=len(self.hashes), is_complete=True)

    async def image_object(self, digest):
        return self.files[digest]

    async def image_objects(self, digests):
        return [self.files[digest] for digest in digests]

    def outcome(self, image, original):
        checked = AuditedImage(
            path="", file_hash=b"", pixel_hash=None, phash=b"", note=None, pixels=pixels(image)
        )
        match = self.run(search_near_duplicates(self, checked)).best
        if match is None:
            return "not found"
        if not match.is_confirmed:
            return "resembles"
        if match.pixel_hash != original.pixel_hash:
            return "false copy"
        return "copy" if match.part is None else "contains"


def without_cutouts():
    return patch.object(cutouts, "find_cutouts", lambda _: {})


def copies_of(face, others, detector):
    landmarks, _ = find_landmarks(np.asarray(face), detector)
    arcface = np.polyfit(landmarks, FIVE_POINTS, 1)
    return {
        "round, transparent": rounded(face),
        "round, dark, JPEG": jpeg(rounded(face, colour="#111")),
        "round, 48 pixels, JPEG": jpeg(rounded(face, colour="white", side=48)),
        "rounded": rounded(face, 0.15, "white"),
        "aligned, black, JPEG": jpeg(aligned(face, *arcface)),
        "aligned, edge repeated": aligned(face, *arcface, cv2.BORDER_REPLICATE),
        "central 112 pixels": face.crop((8, 8, 120, 120)),
        "page, round, JPEG": jpeg(profile(rounded(face, side=96), others)),
        "page, square, JPEG": jpeg(profile(face.resize((96, 96)), others)),
        "dark page, over the banner": profile(
            rounded(face), others, top=116, ring=4, colours=("black", "#15202b")
        ),
        "sheet without gaps": sheet([*others, face], gap=0),
    }


def measure_copies(faces):
    detector, counts = open_detector(faces.options.detector).network, {}
    for row in range(0, len(faces.images), len(faces.images) // faces.options.copies):
        made = copies_of(Image.fromarray(faces.images[row]), list(faces.photographs(row // 10, 5)), detector)
        for name, copy in made.items():
            counts.setdefault(name, Counter())[faces.outcome(copy, faces.registered[row])] += 1
    yield from counts.items()


def measure_strangers(faces):
    """Count the matches that cutouts add. The search for the whole image does not depend on them, and is left out."""
    scenes = np.concatenate(
        [faces.portraits("registered", name, OTHER_SCENES, scene=1) for name in REGISTERED]
    )
    forms = {"square": lambda face: face, "round": rounded}
    harder = forms | {"aligned": aligned, "round, 36 pixels": lambda face: rounded(face, side=36)}
    for name, images in (("other scenes", map(Image.fromarray, scenes)), *faces.strangers()):
        counts = Counter()
        for face in images:
            for form, change in (harder if name == "other scenes" else forms).items():
                found = faces.run(_with_cutouts(faces, pixels(change(face)), VisualSearch()))
                counts[f"{form}: {'not found' if found.best is None else 'matched'}"] += 1
        yield name, counts


def measure_time(faces):
    sets = {name: [next(images) for _ in range(TIMED)] for name, images in faces.strangers()}
    sets |= {f"{name}, round": list(map(rounded, sets[name])) for name in ("FairFace", "low")}
    sets["page"] = [profile(rounded(face), sets["FairFace"]) for face in sets.pop("low")]
    sets["64 pixels"] = [face.reduce(2) for face in sets["normal"]]
    sets["64 pixels, round"] = [rounded(face, side=64) for face in sets["normal"]]
    genesis = make_genesis(heartbeat_ms=0, time_ms=clock_ms() - 3_600_000)
    with (
        tempfile.TemporaryDirectory() as folder,
        ApiThread(genesis, objects=Path(folder) / "objects") as node,
    ):
        write_objects(Path(folder) / "objects", faces.registered)
        for start in range(0, len(faces.registered), 2_000):
            put(node, *picture_batch(faces.registered[start : start + 2_000]))
        with NodeClient(node.url, data_dir=Path(folder) / "client") as client:

            def milliseconds(data):
                start = time.process_time()
                client.detect(data)
                return 1_000 * (time.process_time() - start)

            assert client.detect(encoded(rounded(Image.fromarray(faces.images[0])))).found.confirmed
            for name, images in sets.items():
                milliseconds(encoded(images[0]))
                before = after = 0
                for data in map(encoded, images):
                    after += milliseconds(data)
                    with without_cutouts():
                        before += milliseconds(data)
                yield name, {"ms": round(after / TIMED), "ratio": round(after / before, 2)}


PARTS = {"copies": measure_copies, "time": measure_time, "strangers": measure_strangers}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("fairface", type=Path, help="the folder that contains FairFace's val/")
    parser.add_argument("--detector", type=Path, help="YuNet's file, for aligning the copies")
    parser.add_argument("--cache", type=Path, default=Path("build/avatars"), help="keeps 800 MB of portraits")
    parser.add_argument("--copies", type=int, default=50)
    parser.add_argument("--part", action="append", choices=PARTS)
    options = parser.parse_args()
    options.cache.mkdir(parents=True, exist_ok=True)
    with asyncio.Runner() as runner:
        faces = Faces(options, runner.run)
        for part in options.part or PARTS:
            for name, figures in PARTS[part](faces):
                print(json.dumps({"part": part, "images": name, **figures}), flush=True)


if __name__ == "__main__":
    main()
