"""Anonymised faces, judged by identity verification: ours beside blur, pixelation and black fill of the same mask.

Each person's first image is enrolled and up to three more are probes. The recogniser is dlib's embedding, the judge of
"still a face" is dlib's HOG detector, and attributes are judged by support vector machines on gradient histograms of
the face. None of them had a part in training the anonymizer.

Run: make bench BENCH=anonymize ARGS="--data celeba64.zip --photos FOLDER --detector YUNET --deface PROGRAM"
"""

import argparse
import json
import os
import resource
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from functools import partial
from pathlib import Path

import cv2
import dlib
import numpy as np
import torch
from scipy.stats import binomtest
from sklearn.svm import SVC

from facechain.gan.anonymizer_training.examples import open_split, read_attributes
from facechain.gan.faces.sheets import sample_grid
from facechain.gan.model.face_embedding import CELEBA_CROP, FaceEmbedding
from facechain.media.anonymization.face_crop import ATTRIBUTES, MASK, SIDE, VALUES
from facechain.media.anonymization.painter import FacePainter

PROBES_OF_A_PERSON = 3
FALSE_MATCH_RATE = 1e-3
INNER_FACE = cv2.erode(MASK.astype(np.uint8), np.ones((13, 13), np.uint8), borderValue=0) > 0
"""Where skin tone is judged: more of the face than the cheeks that steer it."""
COPIES = 5
"""Of each photograph in the longer of the two timed runs."""


def obscured(change):
    return lambda crops: np.where(MASK[..., None], np.stack([change(crop) for crop in crops]), crops)


def pixelated(crop):
    small = cv2.resize(crop, (SIDE // 4, SIDE // 4), interpolation=cv2.INTER_AREA)
    return small.repeat(4, axis=0).repeat(4, axis=1)


def methods(painter, rng):
    return {
        "unchanged": lambda crops: crops,
        "blur": obscured(lambda crop: cv2.GaussianBlur(crop, (0, 0), 3)),
        "pixelation": obscured(pixelated),
        "black": obscured(np.zeros_like),
        "blind": partial(painter.replace, blind=True, rng=rng),
        "steered": partial(painter.replace, rng=rng),
    }


def percent(hits):
    return round(100 * float(np.mean(hits)), 2)


def identification(probes, gallery, same, prefix=""):
    """The threshold of the true matches is fitted to these very images, as an attacker would fit it."""
    distances = torch.cdist(torch.from_numpy(probes), torch.from_numpy(gallery)).numpy()
    first = same[np.arange(len(probes)), distances.argmin(axis=1)]
    interval = binomtest(int(first.sum()), len(first)).proportion_ci(method="wilson")
    return {
        f"{prefix}rank_1": percent(first),
        f"{prefix}rank_1_interval": [percent(end) for end in interval],
        f"{prefix}true_matches": percent(distances[same] < np.quantile(distances[~same], FALSE_MATCH_RATE)),
    }


def gradient_histograms(crops):
    """Of the face alone, so that hair cannot answer for it: 12 directions in cells of 4x4 pixels."""
    down, across = np.gradient(crops[:, 24:64, 16:48].mean(axis=3, dtype=np.float32), axis=(1, 2))
    angle, strength = np.arctan2(down, across), np.hypot(down, across)
    cells = np.stack(
        [
            (strength * np.cos(angle - direction).clip(0) ** 8).reshape(-1, 10, 4, 8, 4).sum(axis=(2, 4))
            for direction in np.linspace(0, 2 * np.pi, 12, endpoint=False, dtype=np.float32)
        ],
        axis=3,
    )
    rows = np.sqrt(cells / (cells.sum(axis=3, keepdims=True) + 100)).reshape(len(crops), -1)
    return rows - rows.mean(axis=1, keepdims=True)


class Judges:
    """One classifier for each attribute, fitted to real training faces."""

    def __init__(self, crops, labels):
        known = np.isfinite(labels).all(axis=1)
        self.rows = gradient_histograms(crops[known])
        self.width = 2 * self.rows.var(axis=0).sum()
        kernel = self.kernel(self.rows)
        self.machines = [
            SVC(C=3, kernel="precomputed", class_weight="balanced").fit(kernel, column)
            for column in labels[known].T
        ]

    def kernel(self, rows):
        return np.exp(
            -(torch.cdist(torch.from_numpy(rows), torch.from_numpy(self.rows)).numpy() ** 2) / self.width
        )

    def judge(self, crops, labels):
        """Balanced accuracy against the real faces' labels: 50 is guessing, also for rare attributes."""
        known = np.isfinite(labels).all(axis=1)
        kernel, figures = self.kernel(gradient_histograms(crops[known])), {}
        for name, machine, truth in zip(VALUES[ATTRIBUTES], self.machines, labels[known].T, strict=True):
            said = machine.predict(kernel)
            figures[name] = percent([np.mean(said[truth == side] == side) for side in (0, 1)])
        return figures


def skin_tones(crops):
    """CIELAB of the median colour of each inner face."""
    colours = np.median(crops[:, INNER_FACE], axis=1).astype(np.float32) / 255
    return cv2.cvtColor(colours[None], cv2.COLOR_RGB2Lab)[0]


def skin_kept(real, shown):
    """For the darkest and the lightest tenth of the faces: mean colour difference, and mean change of lightness."""
    before, after = skin_tones(real), skin_tones(shown)
    tenths, figures = np.array_split(before[:, 0].argsort(), 10), {}
    for name, group in (("dark", tenths[0]), ("light", tenths[-1])):
        change = (after - before)[group].astype(float)
        figures[f"{name}_skin_delta_e"] = round(np.linalg.norm(change, axis=1).mean(), 1)
        figures[f"{name}_skin_lightness_change"] = round(change[:, 0].mean(), 1)
    return figures


def still_faces(crops, detector):
    return percent(
        [len(detector(cv2.resize(crop, (160, 160), interpolation=cv2.INTER_CUBIC))) > 0 for crop in crops]
    )


def places(people):
    """How many images of the same person come before each image."""
    seen = Counter()
    for person in people:
        yield seen[person]
        seen[person] += 1


def compare(options):
    split = open_split(options.data)
    faces = split.validation if options.validation else split.held_out
    judges = Judges(split.training.images, read_attributes(options.data, split.training))
    labels, people = read_attributes(options.data, faces), np.array(faces.identities)
    place = np.fromiter(places(people), int)
    enrolled, asked = place == 0, (place > 0) & (place <= PROBES_OF_A_PERSON)
    if not asked.any() or "" in people:
        sys.exit(
            f"{options.data} must name the person of each image, and have several images of some people."
        )
    same = people[asked][:, None] == people[enrolled]
    network, detector, painter = (
        FaceEmbedding(CELEBA_CROP),
        dlib.get_frontal_face_detector(),
        FacePainter(options.model),
    )
    figures, galleries, sheet = {}, {}, []
    for name, method in methods(painter, np.random.default_rng(options.seed)).items():
        if options.only and name not in {"unchanged", *options.only}:
            continue
        shown = method(faces.images)
        probes, galleries[name] = network.embed(shown[asked]), network.embed(shown[enrolled])
        figures[name] = {
            **identification(probes, galleries["unchanged"], same),
            **identification(probes, galleries[name], same, "anonymised_gallery_"),
            "still_faces": still_faces(shown[asked], detector),
            **judges.judge(shown, labels),
            **skin_kept(faces.images, shown),
        }
        print(f"{name}:", ", ".join(f"{key} {value}" for key, value in figures[name].items()), flush=True)
        sheet.append(shown[np.linspace(0, len(shown) - 1, 14, dtype=int)])
    if options.sheet:
        options.sheet.write_bytes(sample_grid(np.concatenate(sheet), columns=14))
    counts = {"people": enrolled, "probes": asked, "labelled": np.isfinite(labels).all(axis=1)}
    return {
        "model": painter.digest,
        **{name: int(chosen.sum()) for name, chosen in counts.items()},
        **figures,
    }


def processor_seconds(command, photos, copies):
    """Of one run of a program, on one core, over a folder with copies of the photographs."""
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch, "in")
        folder.mkdir()
        for number, photo in enumerate(photos * copies):
            shutil.copyfile(photo, folder / f"{number}{photo.suffix}")
        before = resource.getrusage(resource.RUSAGE_CHILDREN)
        subprocess.run(command(folder), check=True, capture_output=True)
        after = resource.getrusage(resource.RUSAGE_CHILDREN)
        written = [
            path for path in Path(scratch).rglob("*") if path.suffix in {photo.suffix for photo in photos}
        ]
        if len(written) < 2 * copies * len(photos):
            sys.exit(f"{command(folder)[0]} did not write a result for every photograph.")
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def speed(options):
    """Whole commands. The difference between a long and a short run leaves out the time that they take to start."""
    photos = sorted(
        path for path in options.photos.iterdir() if path.suffix.lower() in {".jpg", ".jpeg", ".png"}
    )
    if not photos:
        sys.exit(f"{options.photos} has no JPEG or PNG files.")
    ours = [
        sys.executable,
        "-m",
        "facechain",
        "anonymize",
        *(["--detector", options.detector] if options.detector else []),
    ]
    commands = {"facechain": lambda folder: [*ours, folder, "--out", folder.with_name("out")]}
    if options.deface:
        commands["deface"] = lambda folder: [options.deface, folder]
    else:
        print(
            "deface is not timed: install it in an environment of its own and name the program with --deface."
        )
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    figures = {"photographs": len(photos)}
    for name, command in commands.items():
        _cold, short, long = (processor_seconds(command, photos, copies) for copies in (1, 1, COPIES))
        each = (long - short) / (COPIES - 1) / len(photos)
        figures[f"{name}_seconds_per_photograph"] = round(each, 3)
        figures[f"{name}_start_seconds"] = round(short - each * len(photos), 2)
    if options.deface:
        ratio = figures["facechain_seconds_per_photograph"] / figures["deface_seconds_per_photograph"]
        figures["ratio_to_deface"] = round(ratio, 2)
    return figures


def parse():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    for name, about in (
        ("data", "folder or zip of aligned faces, with people and attributes in labels.csv"),
        ("photos", "folder of photographs to time the command on"),
        ("detector", "YuNet's file; without it the command downloads it"),
        ("deface", "the program deface"),
        ("model", "a folder of train-anonymizer, to judge in place of the shipped model"),
    ):
        variable = f"FACECHAIN_BENCH_{name.upper()}"
        parser.add_argument(
            f"--{name}", type=Path, default=os.environ.get(variable), help=f"{about} [{variable}]"
        )
    parser.add_argument(
        "--validation", action="store_true", help="judge on validation people, to choose a model"
    )
    parser.add_argument(
        "--only", action="append", choices=("blind", "steered"), help="leave the other methods out"
    )
    parser.add_argument("--sheet", type=Path, help="write a PNG with one row of faces for each method")
    parser.add_argument("--seed", type=int, default=0)
    options = parser.parse_args()
    for path in (options.data, options.photos, options.detector, options.deface, options.model):
        if path and not path.exists():
            parser.error(f"{path} does not exist")
    return options


def main():
    options, figures = parse(), {}
    torch.set_num_threads(1)
    if options.data:
        figures |= compare(options)
    else:
        print(
            "Identification is not measured: name a set of aligned faces with --data or FACECHAIN_BENCH_DATA."
        )
    if options.photos:
        figures |= speed(options)
    else:
        print("Speed is not measured: name a folder of photographs with --photos or FACECHAIN_BENCH_PHOTOS.")
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
