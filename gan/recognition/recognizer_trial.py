"""Try a recogniser on a few real faces, before hours are spent on a comparison that would find nobody."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import numpy as np

from ..data.datasets import FaceSet
from ..errors import FilterError
from .face_reader import FaceReader, named_files, read_whole
from .onnx_recognizer import Face, OnnxRecognizer, Window
from .similarity import spread

PAIRS: Final = 48
PAIRS_MIN: Final = 12
FALSE_MATCH_RATE: Final = 0.05
PEOPLE_FOUND_MIN: Final = 0.5
"""The share of the people whose second photograph a recogniser must find, if it accepts `FALSE_MATCH_RATE`."""
EDITS_FOUND_MIN: Final = 0.9
"""The same for an edited copy of a photograph, which stands in if too few people have two."""


def try_recognizer(reader: FaceReader, path: Path, faces: FaceSet) -> Window:
    """Check that the recogniser tells the people of `faces` apart, and return the window of their images.

    An ONNX file does not say which range of values it expects. So both usual ones are tried, and the better one is set.

    Raises:
        FilterError: the recogniser fails, or hardly any face is found.
    """
    people = [rows for rows in faces.images_by_person().values() if len(rows) > 1]
    chosen = [people[number] for number in spread(np.arange(len(people)), PAIRS)]
    found = _locate(reader, path, faces, [row for rows in chosen for row in (rows[0], rows[-1])])
    pairs = [(one, other) for one, other in zip(found[::2], found[1::2], strict=True) if one and other]
    needed, second = PEOPLE_FOUND_MIN, "another photograph"
    if len(pairs) < PAIRS_MIN:
        found = _locate(reader, path, faces, spread(np.arange(len(faces)), PAIRS).tolist())
        pairs = [(face, _edited(face)) for face in found if face]
        needed, second = EDITS_FOUND_MIN, "an edited copy of the photograph"
    if len(pairs) < PAIRS_MIN:
        raise FilterError(
            f"a face is found in only {len(pairs)} of {len(found)} images that were tried of {faces.source}",
            hint="name upright photographs of real people",
        )
    recognizer, shares = reader.recognizer, []
    for recognizer.takes_bytes in (False, True):
        shares.append(_share_found(recognizer, pairs))
    recognizer.takes_bytes = shares[1] > shares[0]
    if max(shares) < needed:
        raise FilterError(
            f"{recognizer.path} cannot tell the people of {faces.source} apart: it recognises {second} for only "
            f"{max(shares):.0%} of {len(pairs)} people, even if {FALSE_MATCH_RATE:.0%} of strangers may match",
            hint="name a trained face recogniser, and check that the data set's names or folders are people",
        )
    return Window.of([face for face, _ in pairs])


def _locate(reader: FaceReader, path: Path, faces: FaceSet, rows: Sequence[int]) -> list[Face | None]:
    names = [faces.names[row] for row in rows]
    found = {file.name: reader.locate(read_whole(file)) for file in named_files(path, names)}
    return [found[name] for name in names]


def _edited(face: Face) -> Face:
    """Return the face mirrored, lit from above, and aligned a little differently."""
    image, landmarks = face
    middle, width = landmarks.mean(), abs(landmarks[1] - landmarks[0]) + 1
    light = 0.8 - 0.35 * np.tanh((np.arange(len(image)) - middle.imag) / width)
    lit = (image[:, ::-1] * light[:, None, None]).clip(0, 255).astype(np.uint8)
    moved = middle + (landmarks - middle) * (1.05 + 0.05j) + 0.1j * width
    return lit, image.shape[1] - 1 - moved[[1, 0, 2, 4, 3]].conj()


def _share_found(recognizer: OnnxRecognizer, pairs: Sequence[tuple[Face, Face]]) -> float:
    first, second = (recognizer.embed(side) for side in zip(*pairs, strict=True))
    scores = first @ second.T
    threshold = np.quantile(scores[~np.eye(len(pairs), dtype=np.bool_)], 1 - FALSE_MATCH_RATE)
    return float((scores.diagonal() > threshold).mean())
