"""Measures how long it takes to cluster a batch of generated images, by clustering them again.

The record saved by the original clustering contains no timings, because that record must be reproducible.
"""

import hashlib
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from facechain.gan.base.provenance_records import StageRecord
from facechain.gan.producing.clusters.clustering import ClusteringOptions, cluster_images
from facechain.gan.producing.clusters.kmeans import KMeansBackend

from .batch_sections import read_images

IMAGES_MAX: Final = 20_000
"""Maximum number of images that are clustered to time the clustering. Decoding them is the slower part."""
WARM_UP_IMAGES: Final = 256
SEED: Final = hashlib.sha256(b"facechain/report/clustering").digest()


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusteringTime:
    """The time that clustering took, excluding start-up and the decoding and shrinking of the images."""

    images: int
    clusters: int
    seconds: float
    """Elapsed wall-clock time."""
    processor_seconds: float


def time_clustering(folder: Path, record: StageRecord) -> ClusteringTime:
    """Cluster the images in `folder` again, and return the time taken.

    `record` was saved when these images were first clustered, and supplies the settings.

    Raises:
        ConfigError: the record's settings are invalid.
    """
    details: Mapping[str, Any] = dict(record.details)
    images = read_images(folder, IMAGES_MAX, as_thumbnails=True)
    clusters = min(int(details["clusters"]), len(images))
    options = ClusteringOptions(
        clusters=clusters,
        components=int(details["components"]),
        backend=KMeansBackend(details["backend"]),
    )
    # The first call loads libraries and starts threads, which takes far longer than clustering a small batch.
    cluster_images(images[: max(WARM_UP_IMAGES, clusters)], options=options, seed=SEED)
    started, processor = time.perf_counter(), time.process_time()
    cluster_images(images, options=options, seed=SEED)
    return ClusteringTime(
        images=len(images),
        clusters=clusters,
        seconds=time.perf_counter() - started,
        processor_seconds=time.process_time() - processor,
    )
