"""Compares adults of the varieties `studio` and `low` in each skin tone: their light, and how often strangers match.

It also counts the faces that SCRFD finds with and without a border, and writes shuffled sheets on which flaws can be
counted without knowing the variety. A vision model gets the sheets as they are, without key.json, and this task:

    List each face with a flaw that shows at a glance: garbled or mismatched eyes, garbled teeth or lips, broken
    glasses, blotchy skin, or a distorted shape. Low resolution and a smeared background are no flaws. Judge each face
    by itself: a sheet may have none, or many.

Run: make bench BENCH=studio ARGS="--recognizer mobilefacenet.onnx --scrfd scrfd.onnx --sheets FOLDER"
"""

import argparse
import json
from pathlib import Path

import numpy as np
from PIL import Image

from facechain.gan.models.generators.contact_sheets import sample_grid
from facechain.gan.models.generators.portraits import Portraits
from facechain.gan.producing.filtering.build_release_filter import RecognizerFiles
from facechain.media.onnx_network import OnnxNetwork
from facechain.media.portraits.options import ATTRIBUTES, SAMPLINGS
from support.portrait_light import face_levels

VARIETIES = ("low", "studio")
LOW_MATCH_RATE = 0.042
"""The share of strangers of `low` who match where 0.1% of FairFace's do. It sets the threshold without real faces."""
SCRFD_SIDE, SCRFD_SCORE, SCRFD_FACES = 640, 0.7, 100
SHEET_SIDE, SHEET_FACES = 5, 300


def parse():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    add = parser.add_argument
    add("--recognizer", type=Path, help="a face recogniser in ONNX form")
    add("--detector", type=Path, help="YuNet's file; without it, it is downloaded")
    add("--scrfd", type=Path, help="InsightFace's SCRFD in ONNX form")
    add(
        "--sheets",
        type=Path,
        help="a folder for the shuffled sheets, and for key.json, which names the varieties",
    )
    add("--faces", type=int, default=400, help="faces of each tone and variety [default: 400]")
    add("--seed", default="studio-2")
    return parser.parse_args()


def adults(seed, count, variety, *restrictions):
    portraits = Portraits(seed, count=count, variety=variety, restrictions=["age=adult", *restrictions])
    return np.stack([image for image, _ in portraits])


def print_matches(faces, options):
    reader = RecognizerFiles(recognizer=options.recognizer, detector=options.detector).open_reader(
        is_for_portraits=True
    )
    vectors = {
        key: reader.recognizer.embed(map(reader.locate, images), reader.window)
        for key, images in faces.items()
    }
    for variety in VARIETIES:
        vectors[variety, "all"] = np.concatenate([vectors[variety, tone] for tone in ATTRIBUTES["skin"]])
    pairs = {key: (rows @ rows.T)[np.triu_indices(len(rows), 1)] for key, rows in vectors.items()}
    threshold = np.quantile(pairs["low", "all"], 1 - LOW_MATCH_RATE)
    for (variety, tone), similarities in pairs.items():
        print(f"{variety:<7}{tone:<13} {np.mean(similarities > threshold):.1%} of strangers match")


def count_found(network, images):
    """Return in how many images SCRFD finds a face. Its first three outputs are the scores of its three strides."""
    found = 0
    for image in images:
        scaled = np.asarray(
            Image.fromarray(image).resize((SCRFD_SIDE, SCRFD_SIDE), Image.Resampling.BILINEAR)
        )
        planes = (scaled.transpose(2, 0, 1)[None] - 127.5) / 128
        scores = network.outputs(**{network.inputs[0].name: planes})[:3]
        found += max(stride.max() for stride in scores) >= SCRFD_SCORE
    return found


def print_detections(network, seed):
    for variety in SAMPLINGS:
        for tone in ATTRIBUTES["skin"]:
            portraits = Portraits(
                seed, count=SCRFD_FACES, variety=variety, restrictions=f"skin={tone}", border=True
            )
            found = count_found(network, (image for image, _ in portraits))
            print(f"{variety:<7}{tone:<13} SCRFD finds {found} of {SCRFD_FACES} with a border", flush=True)
    found = count_found(network, (image for image, _ in Portraits(seed, count=SCRFD_FACES, variety="studio")))
    print(f"studio all           SCRFD finds {found} of {SCRFD_FACES} without a border")


def write_sheets(folder, seed):
    # Each variety has its own seed, because one seed gives similar people, whom the judge would compare.
    images = np.concatenate([adults(f"{seed} {variety}", SHEET_FACES, variety) for variety in VARIETIES])
    order = np.random.default_rng(list(seed.encode())).permutation(len(images))
    folder.mkdir(parents=True, exist_ok=True)
    for number, rows in enumerate(order.reshape(-1, SHEET_SIDE**2), 1):
        (folder / f"{number}.png").write_bytes(sample_grid(images[rows], columns=SHEET_SIDE, scale=1))
    (folder / "key.json").write_text(json.dumps([VARIETIES[row // SHEET_FACES] for row in order]))


def main():
    options = parse()
    if options.sheets:
        write_sheets(options.sheets, options.seed)
    faces = {
        (variety, tone): adults(f"{options.seed} {tone}", options.faces, variety, f"skin={tone}")
        for variety in VARIETIES
        for tone in ATTRIBUTES["skin"]
    }
    for (variety, tone), images in faces.items():
        highlights, median = face_levels(images)
        print(f"{variety:<7}{tone:<13} highlights {highlights:.0f}, median {median:.0f}", flush=True)
    highlights, _ = face_levels(adults(options.seed, options.faces, "studio", "skin=dark", "smile=no"))
    print(f"studio dark          highlights {highlights:.0f} without a smile")
    if options.recognizer:
        print_matches(faces, options)
    if options.scrfd:
        print_detections(OnnxNetwork(options.scrfd.read_bytes()), options.seed)


if __name__ == "__main__":
    main()
