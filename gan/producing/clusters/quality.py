"""Measure how well clusters are separated: silhouette score, Davies-Bouldin index and inertia."""

from dataclasses import dataclass, replace

import numpy as np

from facechain.gan.models.latents import derive_seed

from .clustering import WITHHELD, Clustering

SILHOUETTE_SAMPLE = 5_000
"""Maximum number of points on which the silhouette score is computed, because it compares all pairs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterQuality:
    """Quality scores of one clustering. A score is None if it is undefined, as for a single cluster."""

    silhouette: float | None
    """Mean silhouette score of a sample, from -1 to 1. Higher is better (Rousseeuw 1987)."""
    silhouette_points: int
    davies_bouldin: float | None
    """The Davies-Bouldin index (1979). Lower is better."""
    inertia: float
    """Mean squared distance from a point to its cluster's centroid."""
    variance_explained: float
    """Share of the variance that the clusters explain: 1 - (variance within the clusters / total variance)."""

    def to_json(self) -> dict[str, object]:
        return {
            "silhouette": rounded_score(self.silhouette),
            "silhouette_points": self.silhouette_points,
            "davies_bouldin": rounded_score(self.davies_bouldin),
            "inertia": round(self.inertia, 4),
            "variance_explained": round(self.variance_explained, 4),
        }


def measure_quality(clustering: Clustering, *, seed: bytes) -> ClusterQuality:
    """Compute a clustering's quality scores. Images whose cluster was dropped as too small are ignored."""
    from sklearn.metrics import davies_bouldin_score, silhouette_score

    kept = clustering.labels != WITHHELD
    points, labels = clustering.points[kept], clustering.labels[kept]
    distances = ((points - clustering.centroids[labels]) ** 2).sum(axis=1)
    total = float(((points - points.mean(axis=0)) ** 2).sum(axis=1).mean())
    draw = np.random.Generator(np.random.Philox(derive_seed(seed, "facechain/silhouette")))
    count = min(len(points), SILHOUETTE_SAMPLE)
    sample = np.sort(draw.choice(len(points), count, replace=False))
    parted = 1 < len(np.unique(labels[sample])) < count
    return ClusterQuality(
        silhouette=float(silhouette_score(points[sample], labels[sample])) if parted else None,
        silhouette_points=count,
        davies_bouldin=float(davies_bouldin_score(points, labels)) if parted else None,
        inertia=float(distances.mean()),
        variance_explained=1 - float(distances.mean()) / total if total > 0 else 1.0,
    )


def with_own_centroids(clustering: Clustering) -> Clustering:
    """Move each centroid to the mean of its members. A selection's scores would otherwise depend on dropped images."""
    centroids = clustering.centroids.copy()
    for label in np.unique(clustering.labels[clustering.labels != WITHHELD]):
        centroids[label] = clustering.points[clustering.labels == label].mean(axis=0)
    return replace(clustering, centroids=centroids)


def rounded_score(value: float | None) -> float | None:
    """Round a score to four decimals for a report. An undefined score stays None."""
    return None if value is None else round(value, 4)
