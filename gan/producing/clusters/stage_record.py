"""Build the record of the clustering stage, which goes on the chain with a batch's provenance."""

import hashlib
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import MAX_VALUE_BYTES
from facechain.gan.base.provenance_records import make_record, without_plain_digests
from facechain.gan.base.result_folders import folder_stages
from facechain.media.dataset.stage_records import StageRecord

from .clustering import Clustering, ClusteringOptions
from .image_features import PIXEL_SPACE
from .quality import measure_quality

HISTOGRAM_BINS = 32
IMAGE_SIZE = "image_size"
"""The detail that has the width and height of images that were clustered by their own pixels, such as `32x48`."""


def clustering_record(
    clustering: Clustering, options: ClusteringOptions, source: str | None, *, shape: tuple[int, ...] = ()
) -> StageRecord:
    """Return the provenance record that describes how a batch's images were clustered.

    `source` is the label of the record for the earlier step that produced the images, or None if there is
    none. `shape` is the images' height and width, for a clustering outside a batch, where nothing else records them.
    """
    sizes, model = clustering.sizes, hashlib.sha256(clustering.encode()).digest()
    facts = {
        "feature_space": clustering.feature_space,
        **({} if clustering.framing is None else {"framing": clustering.framing}),
        **(
            {IMAGE_SIZE: f"{shape[1]}x{shape[0]}"}
            if shape and clustering.feature_space == PIXEL_SPACE
            else {}
        ),
        "components": clustering.basis.shape[0],
        "variance_kept": clustering.explained,
        "clusters_asked": options.for_count(len(clustering.labels)).clusters,
        "k_min_cluster_size": options.k_min_cluster_size,
        "small_clusters": options.small,
        "backend": options.backend,
        "centroids_sha256": hashlib.sha256(clustering.centroids.tobytes()).hexdigest(),
        **size_facts(sizes),
        **measure_quality(clustering, seed=model).to_json(),
    }
    return make_record(StageType.CLUSTERING, "mini-batch k-means", facts, source=source, artifact=model)


def size_facts(sizes: NDArray[np.int64]) -> dict[str, object]:
    """Return the details that count the images of clusters with these sizes."""
    return {
        "clusters": len(sizes),
        "images": int(sizes.sum()),
        "sizes": histogram(sizes),
        "smallest": int(sizes.min()),
        "largest": int(sizes.max()),
    }


def stages_before_clustering(images: Path) -> tuple[StageRecord, ...]:
    """Return the records of how the images in a folder were made, without those of an earlier clustering."""
    made = (stage for stage in folder_stages(images) if stage.stage_type is not StageType.CLUSTERING)
    return without_plain_digests(tuple(made))


def histogram(sizes: NDArray[np.int64]) -> str:
    """Summarise how many clusters have each size, as text such as `3:10 4:7` (ten clusters of 3 images, seven of 4).

    If that text is too long for a provenance record, ranges of sizes are counted instead.
    """
    values, counts = np.unique(sizes, return_counts=True)
    text = " ".join(f"{size}:{count}" for size, count in zip(values.tolist(), counts.tolist(), strict=True))
    if len(text) <= MAX_VALUE_BYTES:
        return text
    edges = np.unique(np.quantile(sizes, np.linspace(0, 1, HISTOGRAM_BINS + 1)).astype(np.int64))
    counts, _ = np.histogram(sizes, bins=edges)
    return " ".join(
        f"{edge}-:{count}" for edge, count in zip(edges[:-1].tolist(), counts.tolist(), strict=True)
    )
