"""Draws the charts of a selection. Its images stay in the clusters of the original, whose model places them on the map."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import batched
from os import process_cpu_count
from pathlib import Path
from typing import TYPE_CHECKING

import numpy as np
from threadpoolctl import threadpool_limits

from facechain.gan.models.generators.generation import image_name
from facechain.gan.producing.clusters.clustering import Clustering, project_attributes
from facechain.gan.producing.clusters.earlier_clusters import EarlierClusters
from facechain.gan.producing.clusters.face_attributes import FaceFeatures
from facechain.gan.producing.clusters.feature_space import Floats, project
from facechain.gan.producing.clusters.files import label_sheets, shown_images, write_clustering
from facechain.gan.producing.clusters.image_features import (
    ClusterBy,
    FaceFraming,
    Features,
    PixelFeatures,
    Rows,
)
from facechain.gan.producing.clusters.quality import measure_quality, with_own_centroids
from facechain.gan.producing.remembering import rows_of_charts
from facechain.gan.producing.workers import chunk_images
from facechain.gan.real_faces.decode_image import decode_image
from facechain.media.dataset.layout import CLUSTERING_FOLDER, IMAGES
from facechain.system.workers.worker_calls import map_in_threads

if TYPE_CHECKING:
    from facechain.consensus.image_records import Record
    from facechain.gan.real_faces.datasets import Pixels
    from facechain.media.privacy.known_images import KnownImages

    from .original import Original


@dataclass(frozen=True, slots=True)
class _Files:
    folder: Path
    names: Sequence[str]

    def __getitem__(self, number: int, /) -> Pixels:
        return decode_image(self.names[number], (self.folder / self.names[number]).read_bytes(), None)


def write_charts(
    original: Original,
    records: Sequence[Record],
    folder: Path,
    index: KnownImages,
    on_done: Callable[[int], object],
) -> dict[str, object]:
    """Write the subfolder `clustering` of the selection in `folder`, and return the quality of its clusters."""
    earlier, charts = EarlierClusters.open(original.path), folder / CLUSTERING_FOLDER
    files = _Files(folder / IMAGES, [image_name(record.generator_index) for record in records])
    features: Features = PixelFeatures(space=earlier.feature_space)
    if is_by_face := earlier.by is ClusterBy.FACE:
        features = FaceFeatures.open(FaceFraming(earlier.details["framing"]))

    def describe(numbers: Sequence[int]) -> Floats:
        rows: Rows = features(np.stack([files[number] for number in numbers]))
        return rows if is_by_face else project(rows, earlier.mean, earlier.basis)

    groups, described = (
        batched(range(len(records)), chunk_images(original.width * original.height), strict=False),
        [],
    )
    with threadpool_limits(limits=1):  # so that the same selection has the same figures
        for rows in map_in_threads(describe, groups, threads=process_cpu_count() or 1):
            described.append(rows)
            on_done(sum(map(len, described)))
        rows = np.concatenate(described)
        clustering = Clustering(
            labels=np.array([record.cluster for record in records], np.int64),
            centroids=earlier.centroids,
            mean=earlier.mean,
            basis=earlier.basis,
            points=project_attributes(rows, earlier.mean, earlier.basis) if is_by_face else rows,
            explained=0.0,
            feature_space=earlier.feature_space,
            attributes=rows if is_by_face else None,
        )
        quality = measure_quality(with_own_centroids(clustering), seed=earlier.digest)
    write_clustering(clustering, files.names, files, charts)
    if original.facts.has_real_faces:
        label_sheets(charts)
    index.add(rows_of_charts(charts, [records[number].pixel_hash for number in shown_images(clustering)]))
    return quality.to_json()
