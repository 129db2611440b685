"""Counts the adults of FairFace who get a child's face, without and with the age checks, and whom the checks cover.

`requested` counts what the painter is asked for, also for small and blurred copies. `painted` counts the adults' results that
look like a child under 10: to the model's own probe, which the checks use too, and to an independent but weak judge. Both
also take some real adults for children, which `real` counts.
"""

from unittest import mock

import cv2
import numpy as np

from facechain.media.anonymization import replacement
from facechain.media.anonymization.age_checks import asks_for_child, is_age_in_doubt, looks_like_child
from facechain.media.faces.crop_geometry_and_attributes import SIDE
from facechain.media.faces.new_face_checks import FACE_WIDTH

from .cache import cached
from .fairface import open_judges
from .fairface_faces import CHILD_YEARS, from_plain, labels, to_plain, unseen_faces
from .figures import percent, show
from .judges import inner_face_features
from .photographs import decode, shrunk

ADULT_YEARS = 20


def small(crop, width):
    """Return a crop as it would be cut from a JPEG file in which the face is `width` pixels wide."""
    pixels = shrunk(crop, round(SIDE * width / FACE_WIDTH))[..., ::-1]
    return cv2.resize(decode(cv2.imencode(".jpg", pixels, (cv2.IMWRITE_JPEG_QUALITY, 85))[1]), (SIDE, SIDE))


COPIES = {
    "unchanged": lambda crop: crop,
    "24_pixels": lambda crop: small(crop, 24),
    "14_pixels": lambda crop: small(crop, 14),
    "blurred": lambda crop: cv2.GaussianBlur(crop, (0, 0), 1.5),
}


def requested(painter, crops, groups, races):
    values = painter.describe(crops)
    child = np.array([asks_for_child(row) for row in values])
    covered = np.array([is_age_in_doubt(painter.model, *face) for face in zip(crops, values, strict=True)])
    counted = {"child_unchecked": child, "child": child & ~covered, "covered": covered}
    figures = {
        name: {"faces": int(group.sum())} | {key: int(hits[group].sum()) for key, hits in counted.items()}
        for name, group in groups.items()
    }
    by_race = {str(race): percent(covered[groups["children"] & (races == race)]) for race in np.unique(races)}
    return figures | {"children_covered": by_race}


def results(face, painter, seed):
    """Return a face's new crop without and with the age checks. The second is None if the face is covered."""
    with mock.patch.object(replacement, "looks_like_child", wraps=looks_like_child) as check:
        unchecked = checked = face.replaced(painter, np.random.default_rng(seed))
    if checked is None or check.call_count > 1:
        with mock.patch.multiple(
            replacement, looks_like_child=lambda *_: False, is_age_in_doubt=lambda *_: False
        ):
            unchecked = face.replaced(painter, np.random.default_rng(seed))
    return face.crop(unchecked), None if checked is None else face.crop(checked)


def judged(crops, painter, judge):
    crops = np.stack([crop for crop in crops if crop is not None])
    return {
        "faces": len(crops),
        "child_to_probe": sum(map(asks_for_child, painter.describe(crops))),
        "child_to_judge": int(judge.predict(inner_face_features(crops)).sum()),
    }


def measure(options, painter):
    key = (options.fairface.resolve(), options.validation, options.age_faces)
    faces = from_plain(
        cached(options, "ages", key, lambda: to_plain(unseen_faces(options, options.age_faces)))
    )
    crops, races = np.stack([face.crop() for face in faces]), labels(faces, "race")
    group = np.digitize(labels(faces, "first_age"), (CHILD_YEARS, ADULT_YEARS))
    groups = {name: group == at for at, name in enumerate(("children", "teenagers", "adults"))}
    requests = {
        name: requested(painter, np.stack(list(map(copy, crops))), groups, races)
        for name, copy in COPIES.items()
    }
    show("ages requested", requests)
    adults, (judge, _) = np.flatnonzero(groups["adults"]), open_judges(options)
    unchecked, checked = zip(*(results(faces[at], painter, (options.seed, at)) for at in adults), strict=True)
    sets = {"real": crops[adults], "unchecked": unchecked, "checked": checked}
    painted = {name: judged(items, painter, judge) for name, items in sets.items()}
    show("ages painted", painted)
    return {"ages": {"requested": requests, "painted": painted}}
