"""Checks portraits of each variety for the real people of FairFace from whom their generator learned.

This is `facechain privacy-report SET --data REAL --recognizer FILE` for each set, with the real faces embedded once.
WORK gets links to the photographs that training chooses, the sets and the sheets. Each report is one line of JSON.

Run: make bench BENCH=real_people ARGS="WORK --fairface FAIRFACE --recognizer mobilefacenet.onnx --detector yunet.onnx"
"""

import argparse
import json
from pathlib import Path

import numpy as np

from facechain.cli.main import run
from facechain.gan.measuring.portraits.labels import KEPT_SHARE, attributes_of, choose_photographs
from facechain.gan.measuring.portraits.measurements import measure_faces
from facechain.gan.measuring.privacy.set_report import open_comparison, open_set, report_on_set
from facechain.gan.models.portrait_code import SIDE
from facechain.gan.producing.filtering.release_filter import DEFAULT_FALSE_MATCH_RATE
from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.real_faces.fairface import label_files
from facechain.media.anonymization import open_detector

VARIETIES = ("studio", "low", "normal", "high")


def link_chosen_photographs(fairface, detector, out):
    """Fill `out` with links to the photographs that `facechain train --preset portraits` chooses."""
    faces = open_dataset(fairface, resolution=SIDE)
    published = label_files(fairface, faces.names)
    faces = faces.subset(np.array([image is not None for image in published]))
    measured = measure_faces(faces.images, open_detector(detector).network)
    attributes = attributes_of(measured, list(filter(None, published)))
    for name in np.array(faces.names)[choose_photographs(measured, attributes, KEPT_SHARE)]:
        link = out.with_suffix(".part") / name
        link.parent.mkdir(parents=True, exist_ok=True)
        link.unlink(missing_ok=True)
        link.symlink_to(fairface.resolve() / name)
    out.with_suffix(".part").rename(out)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("work", type=Path)
    parser.add_argument(
        "--fairface", type=Path, required=True, help="FairFace's folder, with its label files"
    )
    parser.add_argument("--recognizer", type=Path, required=True)
    parser.add_argument("--detector", type=Path)
    parser.add_argument(
        "--count", type=int, default=2_000, help="portraits of each variety, 4 of each person"
    )
    parser.add_argument("--variety", nargs="+", choices=VARIETIES, default=VARIETIES)
    options = parser.parse_args()
    data, real = options.work / "real", None
    if not data.exists():
        link_chosen_photographs(options.fairface, options.detector, data)
    for variety in options.variety:
        images, sheet = options.work / variety, options.work / f"{variety}.png"
        command = f"generate --generator portraits --seed real-people --per-person 4 --variety {variety}"
        if not images.exists() and run(
            [*command.split(), "--count", str(options.count), "--out", str(images)]
        ):
            raise SystemExit(1)
        folder = open_set(images, data, sheet)
        real = real or open_comparison(
            folder,
            data,
            recognizer=options.recognizer,
            detector=options.detector,
            false_match_rate=DEFAULT_FALSE_MATCH_RATE,
        )
        report = report_on_set(folder, real, sheet).to_json()
        print(json.dumps({"variety": variety, **report, "matches": len(report["matches"])}), flush=True)


if __name__ == "__main__":
    main()
