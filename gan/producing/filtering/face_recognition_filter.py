"""Reject generated faces that a face recogniser (dlib) takes for a person in the training set.

The pixel filter in `release_filter` finds only near copies of a photograph. This filter also finds other
views of the same person. Both are calibrated in the same way, and keep the training faces in memory only.
"""

import os
import threading
from functools import cache

import numpy as np
import torch
from threadpoolctl import ThreadpoolController

from facechain.gan.base.errors import FilterError
from facechain.gan.models.face_embedding import (
    CELEBA_CROP,
    IMAGES_AT_ONCE,
    SHA256,
    SIDE,
    WHOLE_IMAGE,
    FaceEmbedding,
    Framing,
)
from facechain.gan.producing.workers import workers_that_fit
from facechain.gan.real_faces.aligned_crops import is_aligned
from facechain.gan.real_faces.datasets import FaceSet, Pixels
from facechain.gan.real_faces.face_framing import FaceFraming, recognise_framing
from facechain.system.workers.worker_calls import THREAD_NAME, map_in_threads

from .release_filter import Floats, ReferenceFilter

FRAMINGS = (CELEBA_CROP, WHOLE_IMAGE)
FRAMING_PEOPLE = 48
"""Maximum number of people used to choose how faces are cropped for the recogniser. Each gives two images."""


@cache
def _openmp() -> ThreadpoolController:
    """Return the control of PyTorch's threads. Its limit applies only to the thread that sets it."""
    return ThreadpoolController().select(user_api="openmp")


class FaceEmbedder:
    """Maps images to unit vectors that are similar for the same person."""

    def __init__(self, framing: Framing) -> None:
        self.network = FaceEmbedding(framing)

    def embed(self, images: Pixels) -> Floats:
        """Map uint8 images (N, R, R, 3) to unit vectors (N, 128). They are divided among the cores."""
        # Side by side, threads of the pool and Ray's workers would each take all cores, and the memory for them.
        is_one_of_many = (
            threading.current_thread().name.startswith(THREAD_NAME)
            or os.environ.get("OMP_NUM_THREADS") == "1"
        )
        if is_one_of_many or len(images) <= IMAGES_AT_ONCE:
            return self._embed_on_one_core(images)
        parts = (images[start : start + IMAGES_AT_ONCE] for start in range(0, len(images), IMAGES_AT_ONCE))
        threads = workers_that_fit(SIDE * SIDE)
        return np.concatenate(
            list(map_in_threads(self._embed_on_one_core, parts, threads=threads, queued=threads))
        )

    def _embed_on_one_core(self, images: Pixels) -> Floats:
        torch.get_num_threads()  # PyTorch sets up each thread at its first call, which would undo the limit
        with _openmp().limit(limits=1):  # sums split by thread would differ in the last bits
            points = self.network.embed(images)
        unit: Floats = points / np.linalg.norm(points, axis=1, keepdims=True)
        return unit


class FaceFilter(ReferenceFilter):
    """Rejects a generated image if a face recogniser takes it for one of the people in the training set.

    The base class `ReferenceFilter` does the comparison with the training faces.

    Raises:
        MissingPackageError: the face recogniser's weights are not installed.
    """

    @property
    def name(self) -> str:
        return "top-1-face-similarity"

    def facts(self) -> dict[str, object]:
        features = {"features": "dlib-face-embedding", "weights_sha256": SHA256, "framing": self.framing.name}
        return {**super().facts(), **features}

    def _enrol(self, training: FaceSet) -> tuple[FaceEmbedder, Floats]:
        """Return the face recogniser, and its feature vector for each training face.

        Mirrored copies are not added, because the recogniser matches a mirrored face anyway.
        """
        self.framing = choose_framing(training)
        embedder = FaceEmbedder(self.framing)
        return embedder, embedder.embed(training.images)


def choose_framing(faces: FaceSet) -> Framing:
    """Choose the face crop (`Framing`) with which dlib's embedding best distinguishes the people in `faces`.

    That takes two people with two images each. Without them, only the framings of CelebA and FairFace can be
    recognised. FairFace was cropped by dlib, so the recogniser gets the whole of its images.

    Raises:
        FilterError: fewer than two people have two images, and the faces have neither framing.
    """
    people = faces.images_by_person().values()
    pairs = np.array([images[:2] for images in people if len(images) > 1][:FRAMING_PEOPLE])
    if len(pairs) < 2 and is_aligned(faces):
        return CELEBA_CROP
    if len(pairs) < 2 and recognise_framing(faces.images) is FaceFraming.FAIRFACE:
        return WHOLE_IMAGE
    if len(pairs) < 2:
        raise FilterError(
            f"cannot set up the face filter: fewer than two people in the training part of {faces.source} "
            "have more than one image",
            advice="add more images of the same people, or align the faces with `facechain crop`",
        )

    def separation(framing: Framing) -> float:
        embedder = FaceEmbedder(framing)
        similarities = embedder.embed(faces.images[pairs[:, 0]]) @ embedder.embed(faces.images[pairs[:, 1]]).T
        strangers = similarities[~np.eye(len(pairs), dtype=np.bool_)]
        return float((similarities.diagonal()[:, None] > strangers).mean())

    return max(FRAMINGS, key=separation)
