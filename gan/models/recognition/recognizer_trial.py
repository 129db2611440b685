"""Try a recogniser on a few real faces, before hours are spent on a comparison that would find nobody."""

from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import numpy as np

from facechain.gan.base.errors import ConfigError, FilterError
from facechain.gan.real_faces.datasets import FaceSet
from facechain.system.resources import usable_cores

from .face_reader import FaceReader, named_files, read_whole
from .onnx_recognizer import INPUT_FORMS, RANGES, Face, InputForm, OnnxRecognizer, Window
from .similarity import spread

PAIRS: Final = 48
PAIRS_MIN: Final = 12
FALSE_MATCH_RATE: Final = 0.05
PEOPLE_FOUND_MIN: Final = 0.5
"""The share of the people whose second photograph a recogniser must find, if it accepts `FALSE_MATCH_RATE`."""
EDITS_FOUND_MIN: Final = 0.9
"""The same for an edited copy of a photograph, which stands in if too few people have two."""
PEOPLE_FOUND_STRONG: Final = 0.85
EDITS_FOUND_STRONG: Final = 0.97
"""Below these shares the user is warned."""
SHARE_TOLERANCE: Final = 0.05
"""A form of input that finds this many fewer people than another is not considered."""
SEPARATION_TOLERANCE: Final = 0.03
"""A less usual form of input is taken only if it is better by more than this share."""
RIVAL_SHARE_MIN: Final = 2 / 3
"""Another range of values may be the right one if it reaches this share of both scores of the best form.

With a few dozen people, a wrong range can separate them a third better than the right one, and still miss half of the
matches at the strict threshold of a real comparison.
"""
SPREAD_MIN: Final = 1e-6
"""Below this, similarities differ only by rounding."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Trial:
    """What a recogniser's trial found."""

    window: Window
    """The window of the real images."""
    warnings: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class _Score:
    share_found: float
    separation: float
    """How much more alike one person's images are than those of strangers, in standard deviations of the latter.

    The share cannot rank forms, because with so few people it is often 100% for a wrong one too.
    """


def try_recognizer(reader: FaceReader, path: Path, faces: FaceSet) -> Trial:
    """Check that the recogniser tells the people of `faces` apart, and find the window of their images.

    An ONNX file does not say which range of values and which order of colours it expects. So all usual ones are tried,
    and the best is set in the recogniser, followed by the other ranges that the trial cannot rule out.

    Raises:
        FilterError: the recogniser fails, or hardly any face is found.
    """
    people = [rows for rows in faces.images_by_person().values() if len(rows) > 1]
    chosen = [people[number] for number in spread(np.arange(len(people)), PAIRS)]
    found = _locate(reader, path, faces, [row for rows in chosen for row in (rows[0], rows[-1])])
    pairs = [(one, other) for one, other in zip(found[::2], found[1::2], strict=True) if one and other]
    needed, strong, second = PEOPLE_FOUND_MIN, PEOPLE_FOUND_STRONG, "another photograph"
    if len(pairs) < PAIRS_MIN:
        found = _locate(reader, path, faces, spread(np.arange(len(faces)), PAIRS).tolist())
        pairs = [(face, _edited(face)) for face in found if face]
        needed, strong, second = EDITS_FOUND_MIN, EDITS_FOUND_STRONG, "an edited copy of the photograph"
    if len(pairs) < PAIRS_MIN:
        raise FilterError(
            f"a face was found in only {len(pairs)} of the {len(found)} images sampled from {faces.source}",
            advice="use upright photographs of real people",
        )
    recognizer = reader.recognizer
    share = _set_forms(recognizer, pairs).share_found
    result = (
        f"it recognises {second} for only {share:.0%} of {len(pairs)} people with its best input format "
        f"({recognizer.forms[0]}), even when {FALSE_MATCH_RATE:.0%} of pairs of different people are allowed to match"
    )
    if share < needed:
        raise FilterError(
            f"{recognizer.path} cannot tell the people in {faces.source} apart: {result}",
            advice="use a trained face recogniser, and check that the data set's names or folders "
            "correspond to people",
        )
    warning = (
        f"{recognizer.path} performs poorly on {faces.source} and will miss some people: {result}. It may "
        "expect a different input range or alignment"
    )
    return Trial(window=Window.of([face for face, _ in pairs]), warnings=(warning,) if share < strong else ())


def _set_forms(recognizer: OnnxRecognizer, pairs: Sequence[tuple[Face, Face]]) -> _Score:
    """Give the recogniser the best form of input for each range that may be right, and return the first one's score."""
    scores, failures = {}, []
    for form in INPUT_FORMS:
        recognizer.forms = (form,)
        try:
            scores[form] = _score(recognizer, pairs)
        except ConfigError as error:  # values that are too large for a network can overflow in it
            failures.append(error)
    if not scores:
        raise failures[0]
    forms = [_best_form(scores)]
    best = scores[forms[0]]
    for values in RANGES:
        rivals = {
            form: score
            for form, score in scores.items()
            if form.values == values != forms[0].values
            and score.share_found >= RIVAL_SHARE_MIN * best.share_found
            and score.separation >= RIVAL_SHARE_MIN * best.separation
        }
        if rivals:
            forms.append(_best_form(rivals))
    recognizer.forms = tuple(forms)
    return best


def _best_form(scores: Mapping[InputForm, _Score]) -> InputForm:
    # A form that leaves a network without signal makes most strangers equally alike, which inflates the separation.
    most = max(score.share_found for score in scores.values())
    scores = {form: score for form, score in scores.items() if score.share_found >= most - SHARE_TOLERANCE}
    best = max(score.separation for score in scores.values())
    enough = best - SEPARATION_TOLERANCE * abs(best)
    return next(form for form, score in scores.items() if score.separation >= enough)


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


def _score(recognizer: OnnxRecognizer, pairs: Sequence[tuple[Face, Face]]) -> _Score:
    with ThreadPoolExecutor(usable_cores(), thread_name_prefix="recognizer") as pool:
        vectors = np.stack(list(pool.map(recognizer.embed, pairs))).astype(np.float64)
    similarities = vectors[:, 0] @ vectors[:, 1].T
    same, strangers = similarities.diagonal(), similarities[~np.eye(len(pairs), dtype=np.bool_)]
    return _Score(
        share_found=float((same > np.quantile(strangers, 1 - FALSE_MATCH_RATE)).mean()),
        separation=float((same.mean() - strangers.mean()) / max(strangers.std(), SPREAD_MIN)),
    )
