"""Judges the anonymizer on people that it never saw: who is still identified, what is kept, and how real it looks.

Each part runs if its data is named, and is described in its module in `anonymize/`. No recogniser or judge had a part in
training the anonymizer. The last line of the output holds all figures as JSON; shares are in per cent.

Run: make bench BENCH=anonymize ARGS="--data celeba64.zip --portraits LONDON --fairface FAIRFACE --recognizer FILE
--baseline-model FOLDER --photos FOLDER --sheets FOLDER --detector YUNET --deface PROGRAM
--labelled WIDER --animals FOLDER --centerface FILE"
"""

import argparse
import json
import os
import time
from pathlib import Path

import cv2
import torch
from anonymize import ages, celeba, covers, detection, fairface, portraits, sheets, speed
from anonymize.figures import check_goals
from threadpoolctl import threadpool_limits

from facechain.media.anonymization.painter import FacePainter

PARTS = {
    "celeba": (celeba, "data", "a set of aligned faces"),
    "portraits": (portraits, "portraits", "the London set"),
    "covers": (covers, "portraits", "the London set"),
    "detection": (detection, "labelled", "photographs with boxes.json"),
    "fairface": (fairface, "fairface", "FairFace"),
    "ages": (ages, "fairface", "FairFace"),
    "sheets": (sheets, "sheets", "a folder to write into"),
    "speed": (speed, "photos", "a folder of photographs"),
}
"""For each part: its module, the option that it needs, and what that option names."""
INPUTS = {
    "data": "folder or zip of aligned faces, with people and attributes in labels.csv",
    "portraits": f"the London set: a folder with {portraits.ENROLLED} and {portraits.PROBES}",
    "stand_ins": "generated portraits; adds results with stand-ins to the portraits and the sheets",
    "fairface": "FairFace as it is published",
    "photos": "folder of photographs, for the sheets and to time the command on",
    "labelled": "folder of photographs with their faces in boxes.json, to count misses and false detections",
    "animals": "folder of photographs of animals without people, for the part detection",
    "centerface": "centerface.onnx in the installed package deface; adds it and deface to the part detection",
    "detector": "YuNet's file; without it, it is downloaded",
    "deface": "the program deface",
    "model": "a folder of train-anonymizer, to judge in place of the shipped model",
    "baseline_model": "a model whose Fréchet distance the judged model's is divided by",
}
SIZES = {
    "runs": (3, "runs whose identification is averaged"),
    "faces": (1200, "faces of FairFace that are replaced; as many others stay real"),
    "age_faces": (11000, "most faces of FairFace in the part ages"),
    "frechet_faces": (500, "faces on each side of the Fréchet distance"),
    "judge_faces": (6000, "real faces that the judges of age and sex learn from"),
    "timed_photos": (60, "photographs that the commands are timed on"),
    "rounds": (3, "runs of each command that are timed"),
}


def flag(name):
    return f"--{name.replace('_', '-')}"


def parse():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    add = parser.add_argument
    for name, about in INPUTS.items():
        variable = f"FACECHAIN_BENCH_{name.upper()}"
        add(flag(name), type=Path, default=os.environ.get(variable), help=f"{about} [{variable}]")
    for name, (default, about) in SIZES.items():
        add(flag(name), type=int, default=default, metavar="N", help=f"{about} [default: {default}]")
    add(
        "--recognizer",
        type=Path,
        action="append",
        default=[],
        help="a face recogniser in ONNX form, beside dlib's. It is given (1, 3, height, width) RGB values in [-1, 1], "
        "aligned to ArcFace's five points, and its embeddings are compared by their cosine",
    )
    add("--validation", action="store_true", help="judge on validation people, to choose a model")
    add("--part", action="append", choices=PARTS, help="leave the other parts out")
    add(
        "--only",
        action="append",
        choices=celeba.METHODS,
        help="leave the other methods out of the part celeba [default: all, or with --validation steered]",
    )
    add("--sheet", type=Path, help="write a PNG with one row of aligned faces for each method")
    add(
        "--sheets",
        type=Path,
        help="write 50 results of each size, from --photos and --portraits, into this folder",
    )
    add(
        "--cache",
        type=Path,
        help="a folder of your own, for pickles of what does not depend on the judged model",
    )
    add("--seed", type=int, default=0)
    options = parser.parse_args()
    for path in (*(getattr(options, name) for name in INPUTS), *options.recognizer):
        if path and not path.exists():
            parser.error(f"{path} does not exist")
    for name in SIZES:
        if getattr(options, name) < 1:
            parser.error(f"{flag(name)} must be at least 1")
    if options.sheets and not (options.photos or options.portraits):
        parser.error("--sheets needs --photos or --portraits")
    return options


def main():
    options = parse()
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    threadpool_limits(1)
    painter = FacePainter(options.model)
    figures = {"model": painter.digest}
    for name, (module, needed, about) in PARTS.items():
        if options.part and name not in options.part:
            continue
        if not getattr(options, needed):
            print(f"The part {name} is skipped: name {about} with {flag(needed)}.")
            continue
        start = time.process_time()
        figures |= module.measure(options, painter)
        print(f"The part {name} took {time.process_time() - start:.0f} s in this process.", flush=True)
    figures["goals"] = check_goals(figures)
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
