"""Measures which copies `anonymize` reports in its output folder, and how much quality ten corrections cost.

Copies of originals should be errors, and copies of results and unrelated photographs should not. Every second
photograph is anonymised, and the others are the unrelated ones. `--development` swaps the two halves.

Run: make bench BENCH=output_folder ARGS="--photos FOLDER --detector YUNET"
"""

import argparse
import io
import json
import shutil
import tempfile
from collections import Counter
from pathlib import Path

import cv2
import numpy as np
from anonymize.photographs import list_photographs
from PIL import Image, ImageEnhance

from facechain.media.anonymization import anonymize_files, open_detector
from facechain.media.anonymization.review.decisions import FORMAT

COPIES = {
    "half size": lambda image: image.reduce(2),
    "320 pixels": lambda image: shrunk(image, 320),
    "turned, brighter": lambda image: ImageEnhance.Brightness(
        shrunk(image, 800).rotate(90, expand=True)
    ).enhance(1.15),
}
CORRECTIONS = 10


def shrunk(image, side):
    image = image.copy()
    image.thumbnail((side, side))
    return image


def add_thumbnail(result, data, source):
    thumbnail = io.BytesIO()
    shrunk(Image.open(source), 160).save(thumbnail, "JPEG")
    result.write_bytes(data + thumbnail.getvalue())


def count_errors(photos, unrelated, detector, out):
    def errors(sources):
        return [Path(item.source) for item in anonymize_files(sources, out, detector, workers=1).failed]

    files = [file for file in anonymize_files(photos, out, detector, file_format="jpeg").files if file.faces]
    figures = {"results": len(files), "unrelated photographs": len(unrelated)}
    for kind in ("source", "result"):
        saved = [file.result.read_bytes() for file in files]
        for file, data in zip(files, saved, strict=True):
            add_thumbnail(file.result, data, getattr(file, kind))
        figures[f"thumbnail of {kind}"] = len(errors(photos))
        for file, data in zip(files, saved, strict=True):
            file.result.write_bytes(data)
    for kind in ("source", "result"):
        for name, change in COPIES.items():
            (folder := out / f"{kind}, {name}").mkdir()
            for file in files:
                change(Image.open(getattr(file, kind))).save(folder / file.result.name, quality=75)
    (out / "unrelated").mkdir()
    for path in unrelated:
        shutil.copy(path, out / "unrelated")
    Image.new("RGB", (64, 64)).save(blank := out.parent / "blank.png")
    for name, sources in (("with the photographs", photos), ("without them", blank)):
        figures[name] = Counter(path.parent.name for path in errors(sources))
    return figures


def quality_after_corrections(photo, detector, file_format, out):
    """Return the PSNR of the first result and of the last against the photograph, away from faces and boxes."""
    options = {"file_format": file_format, "quality": 60, "max_size": 500, "review_folder": f"{out}.review"}
    (file,) = anonymize_files(photo, out, detector, **options).files
    result, decisions = file.result, out.with_suffix(".json")
    first = np.array(Image.open(result))
    original = np.array(Image.open(photo).resize(first.shape[1::-1], Image.Resampling.LANCZOS))
    is_far = np.ones(first.shape[:2], bool)
    for left, top, right, bottom in ((0, 0, 500, 12), *(face.box for face in file.faces)):
        is_far[max(top - 16, 0) : bottom + 16, max(left - 16, 0) : right + 16] = False
    for step in range(CORRECTIONS):
        entry = {
            "boxes": [{"box": [20 * at, 0, 20 * at + 12, 12], "action": "fill"} for at in range(step + 1)]
        }
        decisions.write_text(json.dumps({"format": FORMAT, "photographs": {result.name: entry}}))
        anonymize_files(photo, out, detector, decisions=decisions, **options)
    return [
        round(cv2.PSNR(image[is_far], original[is_far]), 1) for image in (first, np.array(Image.open(result)))
    ]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--photos", type=Path, help="a folder of JPEG photographs with people")
    parser.add_argument("--detector", type=Path, help="YuNet's file; without it, it is downloaded")
    parser.add_argument(
        "--development", action="store_true", help="use the half on which limits may be chosen"
    )
    options = parser.parse_args()
    if not options.photos:
        print("Skipped: name a folder of photographs with --photos.")
        return
    paths, detector = list_photographs(options.photos), open_detector(options.detector)
    photos, unrelated = (paths[::2], paths[1::2]) if options.development else (paths[1::2], paths[::2])
    with tempfile.TemporaryDirectory() as scratch:
        figures = count_errors(photos, unrelated, detector, Path(scratch, "public"))
        for name in ("jpeg", "webp", "avif"):
            figures[f"{name}, dB"] = quality_after_corrections(photos[0], detector, name, Path(scratch, name))
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
