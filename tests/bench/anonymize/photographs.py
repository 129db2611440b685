"""Reads photographs, and anonymises them as the command does."""

import copy
import hashlib
import sys
from functools import cache, partial

import cv2
import numpy as np

from facechain.media import anonymization


def list_photographs(folder):
    """Return a folder's images. Hidden files, such as the `._` files of macOS in the London set, are left out."""
    paths = sorted(path for path in folder.glob("[!.]*") if path.suffix.lower() in {".jpg", ".jpeg", ".png"})
    if not paths:
        sys.exit(f"{folder} has no JPEG or PNG files.")
    return paths


def decode(data):
    return cv2.imdecode(np.frombuffer(data, np.uint8), cv2.IMREAD_COLOR_RGB)


def shrunk(image, side):
    """Return the image with a longer side of at most `side` pixels."""
    factor = min(1, side / max(image.shape[:2]))
    return cv2.resize(image, None, fx=factor, fy=factor, interpolation=cv2.INTER_AREA)


def shrunk_file(path, side):
    return cv2.imencode(".jpg", shrunk(cv2.imread(str(path)), side))[1].tobytes()


@cache
def open_detector(path):
    """Return the detector, changed so that it searches each image only once however often it is anonymised."""
    detector, faces = anonymization.open_detector(path), {}

    def search(image, **options):
        key = hashlib.sha256(image.tobytes()).digest()
        if key not in faces:
            faces[key] = detector.search(image, **options)
        return faces[key]

    remembering = copy.copy(detector)
    remembering.search = search
    return remembering


@cache
def _open_stand_ins(path, detector):
    return anonymization.open_stand_ins(path, detector)


def anonymizers(options, painter):
    """Return functions that anonymise the bytes of a file, by name: `painted`, and with `--stand-ins` also `stand_ins`."""
    detector, extras = open_detector(options.detector), {"painted": {}}
    if options.stand_ins:
        extras["stand_ins"] = {"stand_ins": _open_stand_ins(options.stand_ins, detector)}
    anonymize = partial(anonymization.anonymize_image, detector=detector, painter=painter)
    return {
        name: partial(anonymize, rng=np.random.default_rng(options.seed), **extra)
        for name, extra in extras.items()
    }
