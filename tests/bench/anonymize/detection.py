"""Counts missed faces and false detections by face size, beside the detector of `deface`, and damaged animal photographs.

`--labelled` is a folder of photographs whose `boxes.json` lists each one's faces as [left, top, width, height]. A face is
found if its middle lies in a detection of 0.6 to 4 times its size, and a detection is false if it finds no face. The boxes of
`deface` get the same margin as ours. Only the second, fourth, sixth… file of each folder is measured, which leaves the
others for choosing thresholds. `select_wider.py` makes the manual's folder.

The manual's `--animals` are the dogs (n02085620 to n02113978) and cats (n02123045 to n02124075) of ImageNet in
https://github.com/EliSchwartz/imagenet-sample-images. These are left out because they may show a person's head
(model-labelled): n02087046, n02088466, n02093859, n02097298, n02098286, n02098413, n02102040, n02105641, n02107908,
n02108422, n02111129, n02111500 and n02113712.
"""

import json
import runpy
import time
from itertools import pairwise

import numpy as np

from facechain.media.anonymization import open_detector
from facechain.media.faces.detection.search import FILL_MARGIN

from .cache import cached
from .figures import show
from .photographs import decode, list_photographs, shrunk

WIDTHS = (0, 12, 24, 50, np.inf)
SIZES = ("below_12", "12_to_23", "24_to_49", "from_50")
DEFACE_THRESHOLD = 0.2
ANIMAL_SIDE = 800


def finders(options):
    """Return functions that give the boxes (left, top, right, bottom) of the faces in an RGB image, by name."""

    def ours(**settings):
        detector = open_detector(options.detector, **settings)
        return lambda image: [face.box for face in detector.find(image)]

    def deface(image):
        network = runpy.run_path(str(options.centerface.with_name("centerface.py")))["CenterFace"]
        boxes = network(backend="opencv")(image, DEFACE_THRESHOLD)[0][:, :4]
        margins = FILL_MARGIN * (boxes[:, 2:] - boxes[:, :2])
        return boxes + np.hstack((-margins, margins))

    found = {"normal": ours(), "high": ours(sensitivity="high")}
    if options.centerface:
        found |= {"with_centerface": ours(also_detector=options.centerface), "deface": deface}
    return found


def errors(detections, faces):
    """Return the widths of the missed faces and of the false detections in one photograph."""
    boxes, faces = np.reshape(detections, (-1, 4)), np.reshape(faces, (-1, 4))
    middles = (faces[:, :2] + faces[:, 2:] / 2)[:, None]
    ratios = (boxes[:, 2:] - boxes[:, :2]).max(axis=1) / np.maximum(faces[:, 2:].max(axis=1), 1)[:, None]
    finds = ((middles >= boxes[:, :2]) & (middles < boxes[:, 2:])).all(axis=2) & (ratios > 0.6) & (ratios < 4)
    widths = (boxes[:, 2] - boxes[:, 0]) / (1 + 2 * FILL_MARGIN)
    return faces[~finds.any(axis=1), 2], widths[~finds.any(axis=0)]


def by_size(widths):
    widths = np.concatenate(widths)
    counts = (int(((widths >= low) & (widths < high)).sum()) for low, high in pairwise(WIDTHS))
    return dict(zip(SIZES, counts, strict=True)) | {"all": len(widths)}


def timed(find, paths):
    images = [decode(path.read_bytes()) for path in paths]
    start = time.process_time()
    return [find(image) for image in images], (time.process_time() - start) / len(paths)


def measure(options, _painter):
    labels = json.loads((options.labelled / "boxes.json").read_text())
    paths = list_photographs(options.labelled)[1::2]
    truth = [labels[path.name] for path in paths]
    figures = {
        "photographs": len(paths),
        "faces": by_size([np.reshape(faces, (-1, 4))[:, 2] for faces in truth]),
    }
    for name, find in finders(options).items():
        if name == "deface":
            boxes, seconds = cached(options, name, paths, lambda find=find: timed(find, paths))
        else:
            boxes, seconds = timed(find, paths)
        missed, false = zip(*map(errors, boxes, truth, strict=True), strict=True)
        figures[name] = {
            "seconds_each": round(seconds, 2),
            "missed": by_size(missed),
            "false": by_size(false),
        }
    if options.animals:
        detector, paths = open_detector(options.detector), list_photographs(options.animals)[1::2]
        found = [detector.find(shrunk(decode(path.read_bytes()), ANIMAL_SIDE)) for path in paths]
        painted = sum(any(face.placement or face.profile_placement for face in faces) for faces in found)
        figures["animals"] = {"photographs": len(paths), "changed": sum(map(bool, found)), "painted": painted}
    show("detection", figures)
    return {"detection": figures}
