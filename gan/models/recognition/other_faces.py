"""Finds the faces of a real photograph besides its main one, because a generator may have learned any of them.

Nothing says who these people are, so they are compared with, but take no part in setting a threshold.
"""

from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Final

import numpy as np

from facechain.gan.real_faces.decode_image import decode_image
from facechain.media.faces.detection.candidates import FaceCandidate
from facechain.system.resources import usable_cores

from .face_reader import IMAGE_SIDE_MAX, SMALL_FACE_SIDE, FaceReader, named_files, shrunk
from .main_face import SEARCH_SIDES, faces_at_side, precise_landmarks
from .onnx_recognizer import Face
from .real_people import Progress
from .similarity import Floats, Numbers

SIDES: Final = (*SEARCH_SIDES, SMALL_FACE_SIDE, 2 * SMALL_FACE_SIDE, 2 * IMAGE_SIDE_MAX)
"""The sizes at which a photograph is searched, up to the first that shows all its pixels."""
HEIGHT_MIN: Final = 16
"""A face with fewer pixels from the hairline to the chin shows nobody in particular."""


def other_faces(reader: FaceReader, name: str, content: bytes) -> list[Face]:
    """Return all upright faces of an image file except the one that `FaceReader.find` takes for its main face."""
    image = decode_image(name, content, SIDES[-1], cut=shrunk)
    longer = max(image.shape[:2])
    sides = SIDES[: 1 + sum(side < longer for side in SIDES)]
    found = [face for side in sides for face in faces_at_side(image, reader.detector, side)]
    distinct: list[FaceCandidate] = []
    for face in sorted(found, key=lambda face: -face.confidence):
        if face.height >= HEIGHT_MIN and not any(map(face.is_same, distinct)):
            distinct.append(face)
    small = image if longer <= IMAGE_SIDE_MAX else decode_image(name, content, IMAGE_SIDE_MAX, cut=shrunk)
    if distinct and (main := reader.find(small)):
        scale = longer / max(small.shape[:2])
        main = replace(main, centre=main.centre * scale, height=main.height * scale)
        distinct = [face for face in distinct if not face.is_same(main)]
    return [(image, precise_landmarks(image, face, reader.detector)) for face in distinct]


def embed_other_faces(
    reader: FaceReader, path: Path, names: Sequence[str], on_progress: Progress
) -> tuple[Floats, Numbers]:
    """Return the embeddings of the other faces in the files `names`, and for each the place of its file in `names`."""
    files = ((file.path, file.read()) for file in named_files(path, names))
    parts: list[Floats] = []
    with ThreadPoolExecutor(usable_cores(), thread_name_prefix="recognizer") as pool:
        while some := list(islice(files, 4 * usable_cores())):
            parts += pool.map(partial(_embed, reader), some)
            on_progress("other real faces", len(parts), len(names))
    return np.concatenate(parts), np.repeat(np.arange(len(parts)), [len(part) for part in parts])


def _embed(reader: FaceReader, file: tuple[str, bytes]) -> Floats:
    faces = other_faces(reader, *file)
    if not faces:
        return np.empty((0, reader.recognizer.dimensions), np.float32)
    return reader.recognizer.embed(faces, reader.window, mirror=True)
