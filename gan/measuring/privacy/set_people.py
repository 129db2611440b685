"""Measure how well the people of a synthetic set stay apart, overall and for each skin tone.

Two images match if their plain cosine reaches the threshold at which a fixed share of real strangers match. That is
how a recogniser which is tested on the set would judge them.
"""

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import numpy as np

from facechain.gan.measuring.portraits.measurements import SKIN_LIGHTNESS, skin_lightness
from facechain.gan.models.recognition.face_reader import FaceReader
from facechain.gan.models.recognition.real_people import Share
from facechain.gan.models.recognition.similarity import (
    Embeddings,
    Numbers,
    OnRows,
    count_pairs,
    matching_pairs,
)
from facechain.gan.producing.existing_images.folder_labels import FolderLabels
from facechain.gan.real_faces.datasets import Pixels
from facechain.media.anonymization.skin_tone import measure_tone
from facechain.media.faces.crop_geometry_and_attributes import SIDE
from facechain.media.portraits.options import ATTRIBUTES

TONES: Final = tuple(ATTRIBUTES["skin"])
"""The skin tones of portraits, from dark to light."""
LABELLED_TONES_MAX: Final = 12
"""A column with more values than this is a measurement, and names no groups."""
UNKNOWN: Final = "unknown"
_TONE_HEADING: Final = re.compile(r"skin([ _-]?(tone|type|colou?r))?", re.IGNORECASE)


@dataclass(frozen=True, slots=True, kw_only=True)
class Separation:
    """How often the pairs of images of a group of people match."""

    people: int
    same_person: Share
    different_people: Share


def labelled_tones(labels: FolderLabels) -> list[str] | None:
    """Return each image's skin tone as the set's table has it, or None if it has none."""
    for heading, values in labels.columns.items():
        tones = [UNKNOWN if value is None else str(value) for value in values]
        if _TONE_HEADING.fullmatch(heading) and len(set(tones)) <= LABELLED_TONES_MAX:
            return tones
    return None


def measured_tone(reader: FaceReader, image: Pixels) -> str:
    """Return which of `TONES` the lightness of the main face's skin has. Dim light makes it darker."""
    face = reader.find(image)
    if face is None:
        return UNKNOWN
    colour = measure_tone(face.placement().cut(image, SIDE)[None])[:, 1:]
    darkest, step = SKIN_LIGHTNESS
    return TONES[min(max(round((float(skin_lightness(colour)[0]) - darkest) / step), 0), len(TONES) - 1)]


def separate(
    faces: Embeddings, tones: Sequence[str], threshold: float, on_rows: OnRows
) -> tuple[Separation, Mapping[str, Separation]]:
    """Count the matching pairs among all faces, and among those of each skin tone.

    A person has the tone that most of their images have.
    """
    names, groups = _groups(faces.people, tones)
    mixed = len(names)
    counts = np.zeros((2, mixed + 1), np.int64)
    for first, second in matching_pairs(faces, threshold, on_rows):
        group = np.where(groups[first] == groups[second], groups[first], mixed)
        is_same = faces.people[first] == faces.people[second]
        counts += [np.bincount(group[chosen], minlength=mixed + 1) for chosen in (is_same, ~is_same)]
    by_tone = {name: _separation(faces.people[groups == at], counts[:, at]) for at, name in enumerate(names)}
    return _separation(faces.people, counts.sum(axis=1)), by_tone


def _groups(people: Numbers, tones: Sequence[str]) -> tuple[list[str], Numbers]:
    """Return the tones that people have, in order, and for each face the place of its person's tone among them."""
    tone_of: dict[int, str] = {}
    for (person, tone), _ in Counter(zip(people.tolist(), tones, strict=True)).most_common():
        tone_of.setdefault(person, tone)
    used = set(tone_of.values())
    names = [*(tone for tone in TONES if tone in used), *sorted(used - set(TONES))]
    return names, np.array([names.index(tone_of[person]) for person in people.tolist()], dtype=np.int64)


def _separation(people: Numbers, matches: Numbers) -> Separation:
    same, different = count_pairs(people)
    return Separation(
        people=len(np.unique(people)),
        same_person=Share(matches=int(matches[0]), total=same),
        different_people=Share(matches=int(matches[1]), total=different),
    )
