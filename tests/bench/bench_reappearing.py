"""Measures how often a recogniser in the release filter finds another photograph of a reference person.

LFW gives a reference of 1,000 people, 400 of them with two photographs. The checked set has a further photograph of
100 of the others, and 200 strangers. The last line of the output is JSON.

Run: make bench BENCH=reappearing ARGS="WORK --lfw lfw-deepfunneled --recognizer mobilefacenet.onnx --detector yunet.onnx"
"""

import argparse
import json
import random
from collections import Counter
from pathlib import Path

from PIL import Image

from facechain.gan.measuring.privacy.set_report import open_comparison, open_set, report_on_set
from facechain.gan.producing.filtering.release_filter import DEFAULT_FALSE_MATCH_RATE

CELEBA_BOX = (42, 27, 209, 194)
"""The part of an image of LFW that has CelebA's framing."""


def choose_files(lfw, seed):
    """Map each file of the two sets to its photograph."""
    albums = {person.name: sorted(person.glob("*.jpg")) for person in lfw.iterdir()}
    names = sorted(albums)
    random.Random(seed).shuffle(names)
    known = [name for name in names if len(albums[name]) >= 2][:1_000]
    strangers = [name for name in names if len(albums[name]) == 1][:200]
    enrolled = [albums[name][0] for name in known] + [albums[name][1] for name in known[-400:]]
    return (
        {f"reference/{file.parent.name}/{file.stem}.png": file for file in enrolled}
        | {f"set/known-{name}.png": albums[name][1] for name in known[:100]}
        | {f"set/stranger-{name}.png": albums[name][0] for name in strangers}
    )


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("work", type=Path)
    parser.add_argument("--lfw", type=Path, required=True)
    parser.add_argument("--recognizer", type=Path, required=True)
    parser.add_argument("--detector", type=Path)
    parser.add_argument("--seed", type=int, default=1, help="chooses the people")
    options = parser.parse_args()
    work = options.work / f"seed-{options.seed}"
    for name, source in choose_files(options.lfw, options.seed).items():
        (work / name).parent.mkdir(parents=True, exist_ok=True)
        with Image.open(source) as photograph:
            photograph.crop(CELEBA_BOX).resize((128, 128), Image.Resampling.LANCZOS).save(
                work / name, compress_level=1
            )
    folder = open_set(work / "set", work / "reference", work / "sheet.png")
    real = open_comparison(
        folder,
        work / "reference",
        recognizer=options.recognizer,
        detector=options.detector,
        false_match_rate=DEFAULT_FALSE_MATCH_RATE,
    )
    found = Counter(
        pair.image.partition("-")[0] for pair in report_on_set(folder, real, work / "sheet.png").matches
    )
    print(json.dumps({"known_of_100": found["known"], "strangers_of_200": found["stranger"]}))


if __name__ == "__main__":
    main()
