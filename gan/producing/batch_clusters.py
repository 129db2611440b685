"""Collects the features of a batch's images as they pass through the pipeline, and then clusters them."""

import importlib
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from functools import partial
from threading import Thread
from typing import IO, Any

import numpy as np
from numpy.typing import NDArray

from facechain.gan.real_faces.datasets import Pixels
from facechain.gan.real_faces.face_framing import SAMPLE_IMAGES

from . import stages
from .chunk import Chunk
from .clusters.clustering import Clustering, cluster_features
from .clusters.face_attributes import FaceFeatures
from .clusters.image_features import PIXEL_SPACE, open_features
from .clusters.kmeans import load_scikit_learn
from .image_spool import ImageSpool
from .options import BatchOptions
from .selection import Selection
from .workers import Stage, Workers


class BatchClusters:
    """The features of one batch. Its `first` images decide which are used, and thumbnails wait in the file `scratch`.

    Raises:
        ConfigError: the faces are not aligned, and the detector cannot be loaded.
    """

    def __init__(self, options: BatchOptions, first: Pixels, scratch: IO[bytes]) -> None:
        self._options = options
        self._features = open_features(options.clustering, sample=first)
        self._attributes: list[NDArray[Any]] = []
        self._thumbnails = ImageSpool(scratch)

    @property
    def describe(self) -> Stage | None:
        """The stage that computes the features. Small images are clustered by their own pixels, and need none."""
        return stages.describe(None if self._features.space == PIXEL_SPACE else self._features)

    def collect(self, chunks: Iterable[Chunk]) -> Iterator[Chunk]:
        """Keep the features of the chunks, and pass the chunks on."""
        keep = (
            self._attributes.append if isinstance(self._features, FaceFeatures) else self._thumbnails.append
        )
        for chunk in chunks:
            if chunk.features is not None:
                keep(chunk.features)
            yield chunk

    def start(self, selection: Selection, workers: Workers) -> Future[Clustering]:
        """Begin to cluster the whole selection in a thread.

        The faces are described again first if a sample of all of them has another framing than the first ones had.
        """
        images, features = selection.images, self._features
        options = self._options.clustering.for_count(len(images))
        options.check_count(len(images))
        rows: NDArray[Any] | ImageSpool = images if features.space == PIXEL_SPACE else self._thumbnails
        if isinstance(features, FaceFeatures):
            self._features = open_features(options, sample=images[:: -(-len(images) // SAMPLE_IMAGES)])
            if self._features != features:
                self._attributes.clear()
                for _ in self.collect(workers.run(selection.chunks(), [self.describe])):
                    pass
            rows = np.concatenate(self._attributes)
        work = partial(cluster_features, rows, self._features, options=options, seed=self._options.seed)
        return _in_thread(work, name="cluster")


def load_libraries_meanwhile() -> None:
    """Import what the clustering and its charts need in a thread, while the images are being made."""

    def load() -> None:
        load_scikit_learn()
        importlib.import_module("matplotlib.figure")

    _in_thread(load, name="import")


def _in_thread[ResultT](work: Callable[[], ResultT], *, name: str) -> Future[ResultT]:
    """Run `work` in a daemon thread. Unlike with an executor, Ctrl-C does not wait for it to finish."""
    future: Future[ResultT] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except BaseException as error:  # noqa: BLE001 - Future.result() re-raises it
            future.set_exception(error)

    Thread(target=run, name=name, daemon=True).start()
    return future
