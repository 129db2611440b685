"""Measures identification on the Face Research Lab London Set (DeBruine and Jones 2017, CC BY 4.0).

The neutral portraits are enrolled, and the smiling ones are anonymised as whole photographs. As an attacker would, the
recognisers align each result by the landmarks that the detector finds in it. The set has no validation part.
"""

import sys

import numpy as np

from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import SIDE

from .cache import cached
from .figures import show
from .judges import still_faces
from .photographs import anonymizers, decode, list_photographs, open_detector, shrunk, shrunk_file
from .recognizers import identification, open_recognizers, worst_rank_1

ENROLLED, PROBES = "neutral_front", "smiling_front"
PORTRAIT_SIDE = 675
"""Half the published size, at which a face is about 220 pixels wide."""
LANDMARK_SIDE = 224
"""The size at which a portrait is searched for the landmarks that align it."""


def with_landmarks(data, network, fallback=None):
    """Return a portrait's pixels and the landmarks of its clearest face, or `fallback` if it shows none."""
    image = decode(data)
    small = shrunk(image, LANDMARK_SIDE)
    rows = network(small)
    if not len(rows):
        if fallback is None:
            sys.exit("The detector finds no face in one of the unchanged portraits.")
        return image, fallback
    points = (rows[rows[:, 14].argmax(), 4:14] + 0.5) * len(image) / len(small) - 0.5
    return image, points[::2] + 1j * points[1::2]


def examine(faces, recognizers):
    """Return each recogniser's embeddings of the faces, and the share of them that are still faces."""
    crops = (Placement.fit(landmarks).cut(image, SIDE) for image, landmarks in faces)
    return [recognizer.embed(faces) for recognizer in recognizers], still_faces(crops)


def read_portraits(folder, network, recognizers):
    """Return the people, shrunk files, landmarks and `examine` of a folder. File names begin with `PERSON_`."""
    paths = list_photographs(folder)
    files = [shrunk_file(path, PORTRAIT_SIDE) for path in paths]
    faces = [with_landmarks(data, network) for data in files]
    people = np.array([path.stem.partition("_")[0] for path in paths])
    return people, files, [landmarks for _, landmarks in faces], examine(faces, recognizers)


def read_both_sets(options, recognizers):
    """Return `read_portraits` of the enrolled portraits and of the probes."""
    network = open_detector(options.detector).network
    return cached(
        options,
        "portraits",
        (options.portraits.resolve(), [recognizer.digest for recognizer in recognizers]),
        lambda: [
            read_portraits(options.portraits / name, network, recognizers) for name in (ENROLLED, PROBES)
        ],
    )


def measure(options, painter):
    network, recognizers = open_detector(options.detector).network, open_recognizers(options)
    (enrolled, _, _, (galleries, _)), (people, files, landmarks, unchanged) = read_both_sets(
        options, recognizers
    )

    def summary(runs):
        figures = {}
        for at, recognizer in enumerate(recognizers):
            probes = [embeddings[at] for embeddings, _ in runs]
            figures |= identification(probes, galleries[at], people[:, None] == enrolled, recognizer.prefix)
        still = round(float(np.mean([share for _, share in runs])), 2)
        return worst_rank_1(figures, recognizers) | figures | {"still_faces": still}

    figures = {"people": len(enrolled), "unchanged": summary([unchanged])}
    for name, anonymize in anonymizers(options, painter).items():
        runs, counts = [], []
        for _ in range(options.runs):
            results = [anonymize(data) for data in files]
            faces = [
                with_landmarks(result.data, network, original)
                for result, original in zip(results, landmarks, strict=True)
            ]
            runs.append(examine(faces, recognizers))
            counts.append(count_faces(results))
        figures[name] = summary(runs) | {key: [run[key] for run in counts] for key in counts[0]}
    show("portraits", figures)
    return {"portraits": figures}


def count_faces(results):
    faces = [face for result in results for face in result.faces]
    return {
        "replaced": sum(face.is_replaced for face in faces),
        "covered": sum(not face.is_replaced for face in faces),
        "no_face_found": sum(not result.faces for result in results),
    }
