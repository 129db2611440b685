"""Counts the photographs of LFW whose crop keeps its person's name, and the named crops that show a bystander.

In LFW the named person is in the middle, so a crop whose face does not contain the middle shows somebody else.

Run: make bench BENCH=crop ARGS="lfw-deepfunneled [--detector YUNET] [--step 11]"
"""

import argparse
import json
from pathlib import Path

from facechain.gan.real_faces.cropping.face_crops import INNER_FACE, CropOptions, crop_faces
from facechain.media.anonymization import open_detector
from facechain.media.anonymization.strip_metadata import read_bare


def is_in_the_middle(crop, photograph):
    middle = crop.placement.to_crop(complex(*photograph.shape[1::-1]) / 2)
    rows, columns = INNER_FACE
    return rows.start <= middle.imag < rows.stop and columns.start <= middle.real < columns.stop


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("lfw", type=Path)
    parser.add_argument("--detector", type=Path)
    parser.add_argument("--step", type=int, default=11, help="take one in this many photographs")
    options = parser.parse_args()
    detector, paths = open_detector(options.detector), sorted(options.lfw.rglob("*.jpg"))[:: options.step]
    named, bystanders = 0, []
    for path in paths:
        photograph = read_bare(path.read_bytes()).rgb
        faces = crop_faces(photograph, detector, CropOptions())
        if faces.crops and not faces.is_group:
            named += 1
            if not is_in_the_middle(faces.crops[0], photograph):
                bystanders.append(path.name)
    print(json.dumps({"photographs": len(paths), "named": named, "bystanders": bystanders}))


if __name__ == "__main__":
    main()
