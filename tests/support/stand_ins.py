"""Drawn portraits to use as stand-ins, with a detector and a painter that need no real faces."""

import tempfile
from functools import cache
from pathlib import Path
from unittest import mock

import cv2
import numpy as np

from facechain.media.anonymization import ALIGNED, FacePainter, open_stand_ins
from facechain.media.anonymization.painter import shipped_painter
from facechain.media.anonymization.stand_ins import portraits
from facechain.media.faces.crop_geometry_and_attributes import VALUES
from support.photographs import file_of

TYPICAL = dict.fromkeys(VALUES, 0) | {"red": 200, "green": 150, "blue": 120}
GREEN = (0, 200, 0)


class Frontal(FacePainter):
    """The built-in painter, except that every face has the same steering values."""

    def __init__(self, **values):
        vars(self).update(vars(shipped_painter()))
        self.values = TYPICAL | values

    def describe(self, crops, *, blind=False):
        return np.tile(np.float32(list(self.values.values())), (len(crops), 1))


def portrait(number, side=256):
    """Return an aligned crop with a face on green, whose mouth has a pattern of its own."""
    image = np.full((256, 256, 3), GREEN, np.uint8)
    cv2.ellipse(image, (127, 162), (72, 90), 0, 0, 360, (200, 150, 120), -1)
    for x in (95, 160):
        cv2.circle(image, (x, 135), 4, (90, 70, 60), -1)
        cv2.line(image, (x - 16, 118), (x + 16, 118), (90, 70, 60), 4)
    pattern = np.random.default_rng(number).uniform(0.4, 1.2, (6, 8, 1)).repeat(8, axis=0).repeat(8, axis=1)
    image[180:228, 96:160] = image[180:228, 96:160] * pattern
    return cv2.resize(image, (side, side), interpolation=cv2.INTER_AREA)


@cache
def _portrait_file(number):
    return file_of(portrait(number))


def write_portraits(folder, count=20):
    folder.mkdir()
    for number in range(count):
        (folder / f"{number}.png").write_bytes(_portrait_file(number))
    return folder


def frontal_portraits():
    """Return a context in which the built-in model takes every drawn portrait for frontal."""
    return mock.patch.object(portraits, "shipped_painter", cache(Frontal))


@cache
def made_stand_ins():
    with tempfile.TemporaryDirectory() as folder, frontal_portraits():
        return open_stand_ins(write_portraits(Path(folder) / "portraits"), ALIGNED)
