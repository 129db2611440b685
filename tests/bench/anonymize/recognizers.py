"""Face recognisers that try to identify anonymised faces: dlib's, and any in ONNX form. Embeddings are compared by their cosine."""

import numpy as np
from scipy.spatial.distance import cdist
from scipy.stats import binomtest

from facechain.gan.models.face_embedding import CELEBA_CROP, FaceEmbedding
from facechain.gan.models.recognition.onnx_recognizer import OnnxRecognizer
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import SIDE

from .figures import percent

FALSE_MATCH_RATE = 1e-3


class DlibRecognizer:
    name = digest = "dlib"
    prefix = ""

    def __init__(self):
        self.network = FaceEmbedding(CELEBA_CROP)

    def embed(self, faces):
        """Return an embedding for each pair of an RGB image and the five landmarks of its face."""
        return self.network.embed(np.stack([self._crop(*face) for face in faces]))

    def _crop(self, image, landmarks):
        if image.shape[:2] == (SIDE, SIDE):
            return image
        return Placement.fit(landmarks).enlarged(3).cut(image, 3 * SIDE)


class NamedRecognizer(OnnxRecognizer):
    """An ONNX recogniser whose figures carry the name of its file."""

    def __init__(self, path):
        super().__init__(path)
        self.name, self.prefix = path.stem, f"{path.stem}_"


def open_recognizers(options):
    return [DlibRecognizer(), *map(NamedRecognizer, options.recognizer)]


def identification(runs, gallery, same, prefix):
    """Return the mean figures of several runs of probes. `same` marks the pairs of probe and gallery that are one person.

    The threshold of the true matches is fitted to these very images, as an attacker would fit it. The runs share their
    people, so the interval is that of a single run.
    """
    hits, matches = [], []
    for probes in runs:
        distances = cdist(probes, gallery)
        hits.append(same[np.arange(len(probes)), distances.argmin(axis=1)])
        matches.append(distances[same] < np.quantile(distances[~same], FALSE_MATCH_RATE))
    interval = binomtest(round(np.sum(hits) / len(runs)), len(same)).proportion_ci(method="wilson")
    return {
        f"{prefix}rank_1": percent(hits),
        **({f"{prefix}rank_1_runs": [percent(run) for run in hits]} if len(runs) > 1 else {}),
        f"{prefix}rank_1_interval": [percent(end) for end in interval],
        f"{prefix}true_matches": percent(matches),
    }


def worst_rank_1(figures, recognizers):
    return {"worst_rank_1": max(figures[f"{recognizer.prefix}rank_1"] for recognizer in recognizers)}
