"""Face recognisers that try to identify anonymised faces: dlib's, and any in ONNX form.

An ONNX recogniser has one input of shape (1, 3, height, width), and returns one embedding. It is given RGB values scaled to
[-1, 1]; put any other channel order or scaling into its graph. Faces are aligned as for ArcFace and SphereFace: a similarity
transform brings the eyes, the nose and the corners of the mouth closest to `FIVE_POINTS`. Embeddings are compared by their
cosine.
"""

import hashlib
import sys

import cv2
import numpy as np
import onnx
from scipy.spatial.distance import cdist
from scipy.stats import binomtest

from facechain.gan.model.face_embedding import CELEBA_CROP, FaceEmbedding
from facechain.media.anonymization.alignment import Placement
from facechain.media.anonymization.crop_geometry_and_attributes import SIDE, to_planes
from facechain.media.anonymization.onnx_network import OnnxNetwork

from .figures import percent

FIVE_POINTS = np.array(
    [38.2946 + 51.6963j, 73.5318 + 51.5014j, 56.0252 + 71.7366j, 41.5493 + 92.3655j, 70.7299 + 92.2041j]
)
"""The usual landmarks (x + iy) in 112 x 112 pixels. They are scaled to the input's height and centred in its width."""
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


class OnnxRecognizer:
    def __init__(self, path):
        content = path.read_bytes()
        self.name, self.prefix, self.digest = path.stem, f"{path.stem}_", hashlib.sha256(content).hexdigest()
        try:
            self.network, graph = OnnxNetwork(content), onnx.load_from_string(content).graph
        except ValueError:
            sys.exit(f"Cannot read {path} as an ONNX network.")
        weights = {tensor.name for tensor in graph.initializer}
        first = next(item for item in graph.input if item.name not in weights)
        shape = [axis.dim_value for axis in first.type.tensor_type.shape.dim]
        if len(shape) != 4 or shape[1] != 3 or not all(shape[2:]):
            sys.exit(f"The input of {path} must have the shape (1, 3, height, width), with a fixed size.")
        self.input, (self.height, self.width) = first.name, shape[2:]
        self.points = (FIVE_POINTS - 56) * self.height / 112 + self.width / 2

    def embed(self, faces):
        """Return an embedding of length 1 for each pair of an RGB image and the five landmarks of its face."""
        planes = (to_planes(self._crop(*face)[None]) for face in faces)
        rows = np.stack([self.network(**{self.input: face}).ravel() for face in planes])
        return rows / np.linalg.norm(rows, axis=1, keepdims=True)

    def _crop(self, image, landmarks):
        step, origin = np.polyfit(self.points, landmarks, 1)
        placement = Placement(origin=complex(origin), step=complex(step))
        square = placement.cut(image, max(self.height, self.width), interpolation=cv2.INTER_CUBIC)
        return square[: self.height, : self.width]


def open_recognizers(options):
    return [DlibRecognizer(), *map(OnnxRecognizer, options.recognizer)]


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
