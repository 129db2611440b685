"""Measures how often the recognisers identify people of the London set whose faces are covered, for each cover.

The smiling portraits are covered, and aligned by the landmarks of their originals. One attacker compares them with the
unchanged neutral portraits. A better one (`parrot`, after Newton et al. 2005) first covers those in the same way.
"""

import numpy as np

from facechain.media.anonymization import anonymize_image
from facechain.media.anonymization.face_covers import Cover

from .figures import show
from .photographs import decode, open_detector
from .portraits import read_both_sets
from .recognizers import identification, open_recognizers, worst_rank_1


def measure(options, _painter):
    detector, recognizers = open_detector(options.detector), open_recognizers(options)
    enrolled, probes = read_both_sets(options, recognizers)
    same = probes[0][:, None] == enrolled[0]

    def embeddings(portraits, cover):
        _, files, landmarks, _ = portraits
        results = (anonymize_image(data, detector, replace=False, cover=cover) for data in files)
        faces = [(decode(result.data), points) for result, points in zip(results, landmarks, strict=True)]
        return [recognizer.embed(faces) for recognizer in recognizers]

    def summary(covered, galleries):
        figures = {}
        for recognizer, rows, gallery in zip(recognizers, covered, galleries, strict=True):
            figures |= identification([rows], gallery, same, recognizer.prefix)
        return worst_rank_1(figures, recognizers) | figures

    figures = {"people": len(np.unique(enrolled[0]))}
    for cover in Cover:
        covered = embeddings(probes, cover)
        figures[str(cover)] = summary(covered, enrolled[3][0]) | {
            "parrot": summary(covered, embeddings(enrolled, cover))
        }
    show("covers", figures)
    return {"covers": figures}
