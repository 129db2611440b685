"""Measures how long it takes to cluster a batch of generated images, by clustering them again.

The record saved by the original clustering contains no timings, because that record must be reproducible.
"""

import hashlib
import time
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import batched
from typing import Final

import numpy as np

from facechain.gan.base.errors import ReportError
from facechain.gan.producing.clusters.clustering import ClusteringOptions, SmallClusters, cluster_features
from facechain.gan.producing.clusters.image_features import ClusterBy, FaceFraming, open_features
from facechain.gan.producing.clusters.kmeans import KMeansBackend

from .batch_images import BatchImages

IMAGES_MAX: Final = 20_000
"""Maximum number of images that are clustered to time the clustering. Decoding them is the slower part."""
CHUNK_IMAGES: Final = 32
WARM_UP_IMAGES: Final = 256
SEED: Final = hashlib.sha256(b"facechain/report/clustering").digest()


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusteringTime:
    """The time that clustering took, excluding start-up and the decoding of the images."""

    images: int
    """The number of images that were clustered, which may be fewer than the batch has."""
    batch_images: int
    clusters: int
    feature_space: str
    seconds: float
    """Elapsed wall-clock time."""
    processor_seconds: float


def time_clustering(images: BatchImages, details: Mapping[str, str]) -> ClusteringTime:
    """Cluster a batch's images again by the method in the `details` of its clustering stage, and return the time taken.

    Raises:
        ReportError: no image is intact, or this release does not have that method.
        ConfigError: the settings are invalid, or the method needs a detector that cannot be loaded.
        MissingPackageError: the package that downloads the detector is not installed.
    """
    if (first := next(images.first(IMAGES_MAX), None)) is None:
        raise ReportError("the batch folder has none of its images")
    features = open_features(_options(details, 1), sample=[first])
    if features.space != details.get("feature_space"):
        raise ReportError(f"this release does not cluster such images by {details.get('feature_space')}")
    features(first[None])
    chunks, spent = [], np.zeros(2)
    for chunk in map(np.stack, batched(images.first(IMAGES_MAX), CHUNK_IMAGES, strict=False)):
        spent -= _clocks()
        chunks.append(features(chunk))
        spent += _clocks()
    rows = np.concatenate(chunks)
    # The first call loads libraries and starts threads, which takes far longer than clustering a small batch.
    few = ClusteringOptions(clusters=1, backend=KMeansBackend(details["backend"]))
    cluster_features(rows[:WARM_UP_IMAGES], features, options=few, seed=SEED)
    spent -= _clocks()
    found = cluster_features(rows, features, options=_options(details, len(rows)), seed=SEED)
    seconds, processor_seconds = (spent + _clocks()).tolist()
    return ClusteringTime(
        images=len(rows),
        batch_images=len(images.records),
        clusters=len(found.centroids),
        feature_space=found.feature_space,
        seconds=seconds,
        processor_seconds=processor_seconds,
    )


def _options(details: Mapping[str, str], images: int) -> ClusteringOptions:
    small, framing = SmallClusters(details["small_clusters"]), details.get("framing")
    # The images of withheld clusters are not in the batch.
    clusters = details["clusters" if small is SmallClusters.WITHHOLD else "clusters_asked"]
    return ClusteringOptions(
        by=ClusterBy.FACE if framing else ClusterBy.PIXELS,
        framing=FaceFraming(framing) if framing else None,
        clusters=min(int(clusters), images),
        k_min_cluster_size=int(details["k_min_cluster_size"]),
        small=small,
        components=int(details["components"]),
        backend=KMeansBackend(details["backend"]),
    )


def _clocks() -> tuple[float, float]:
    return time.perf_counter(), time.process_time()
