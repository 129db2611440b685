"""Run k-means on points that need not fit into memory, and choose the number of clusters.

One backend feeds the shuffled points to scikit-learn's `MiniBatchKMeans.partial_fit`. The other runs faiss on
a sample of the points. Callers must limit the number of threads to get reproducible results, because the last
bits of a sum depend on how it is split between threads.
"""

import importlib
import sys
from enum import StrEnum

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.base.steps import Step
from facechain.gan.base.errors import MissingPackageError
from facechain.system.install_advice import install_advice

from .feature_space import Floats

MINI_BATCH = 4_096
LEAST_STEPS = 120
"""The minimum number of mini-batch updates in k-means. A small set of points is passed over repeatedly to reach it."""
MAX_PASSES = 100
FAISS_PASSES = 20
FAISS_POINTS_PER_CLUSTER = 256
"""Number of points per cluster in the sample on which faiss trains."""
LABEL_CHUNK = 65_536
CHOICES = (8, 16, 32, 64, 125, 250, 500)
LEAST_POINTS_PER_CLUSTER = 8
CHOICE_SAMPLE = 4_000
KEPT_GAIN = 0.9
"""Used to choose the number of k-means clusters automatically, from a list of candidate numbers.

The smallest candidate is chosen that explains at least this share of the variance that the largest explains.
"""


class KMeansBackend(StrEnum):
    """The library that runs k-means."""

    SKLEARN = "sklearn"
    FAISS = "faiss"


def load_scikit_learn() -> None:
    """Import scikit-learn. Call this before limiting threads, because a limit misses libraries that are loaded later."""
    # SciPy's import fails on the None with which Python lets a user block PyTorch.
    is_blocked = sys.modules.get("torch", True) is None and "sklearn.cluster" not in sys.modules
    blocked = {"torch": sys.modules.pop("torch")} if is_blocked else {}
    try:
        importlib.import_module("sklearn.cluster")
    finally:
        sys.modules.update(blocked)


def find_centroids(points: Floats, clusters: int, *, backend: KMeansBackend, random_state: int) -> Floats:
    """Run k-means on points (N, C) and return the centroids (K, C).

    Raises:
        MissingPackageError: the backend is not installed.
    """
    if backend is KMeansBackend.FAISS:
        return _faiss(points, clusters, random_state)
    from sklearn.cluster import MiniBatchKMeans

    # Given a number, `partial_fit` would seed a new generator in every call, and use only the first.
    state = np.random.RandomState(random_state)
    means = MiniBatchKMeans(
        n_clusters=clusters, batch_size=MINI_BATCH, n_init=1, random_state=state, compute_labels=False
    )
    draw = np.random.Generator(np.random.Philox(random_state))
    size = max(min(len(points), MINI_BATCH), clusters)
    batches = max(1, len(points) // size)
    for _ in range(min(MAX_PASSES, -(-LEAST_STEPS // batches))):
        order = draw.permutation(len(points))
        for number in range(batches):
            means.partial_fit(points[np.sort(order[number * size : (number + 1) * size])])
    centroids: Floats = means.cluster_centers_.astype(np.float32)
    return centroids


def _faiss(points: Floats, clusters: int, random_state: int) -> Floats:
    try:
        import faiss
    except ImportError as error:
        raise MissingPackageError(
            f"the faiss backend is not installed ({error})",
            advice=Step("omit --cluster-backend, or ", install_advice("faiss")),
        ) from error
    draw = np.random.Generator(np.random.Philox(random_state))
    most = min(len(points), clusters * FAISS_POINTS_PER_CLUSTER)
    sample = np.ascontiguousarray(points[np.sort(draw.choice(len(points), most, replace=False))])
    means = faiss.Kmeans(
        points.shape[1],
        clusters,
        niter=FAISS_PASSES,
        seed=random_state % 2**31,
        min_points_per_centroid=1,
        max_points_per_centroid=FAISS_POINTS_PER_CLUSTER,
    )
    means.train(sample)
    return np.asarray(means.centroids, dtype=np.float32).reshape(clusters, -1)


def nearest_centroids(points: Floats, centroids: Floats) -> NDArray[np.int64]:
    """Return the index of the nearest centroid for each point, with shape (N,)."""
    norms = (centroids.astype(np.float64) ** 2).sum(axis=1)
    labels = np.empty(len(points), dtype=np.int64)
    for start in range(0, len(points), LABEL_CHUNK):
        chunk = np.asarray(points[start : start + LABEL_CHUNK], dtype=np.float64)
        labels[start : start + len(chunk)] = (norms - 2 * chunk @ centroids.T.astype(np.float64)).argmin(
            axis=1
        )
    return labels


def choose_clusters(points: Floats, *, random_state: int) -> int:
    """Choose how many clusters to sort `points` into.

    It runs k-means on a sample for each candidate number. The result is the smallest number that explains at
    least 90% (`KEPT_GAIN`) as much variance as the largest candidate. The silhouette and similar scores are
    of no use here: faces lie on a continuum, so those scores would always pick the smallest number.
    """
    draw = np.random.Generator(np.random.Philox(random_state))
    count = min(len(points), CHOICE_SAMPLE)
    sample = np.asarray(points[np.sort(draw.choice(len(points), count, replace=False))])
    fitting = [k for k in CHOICES if k * LEAST_POINTS_PER_CLUSTER <= count] or [1]
    total = float(((sample - sample.mean(axis=0)) ** 2).sum())
    explained = [1 - _inertia(sample, k, random_state) / total if total > 0 else 1.0 for k in fitting]
    return next(k for k, share in zip(fitting, explained, strict=True) if share >= KEPT_GAIN * explained[-1])


def _inertia(sample: Floats, clusters: int, random_state: int) -> float:
    centroids = find_centroids(sample, clusters, backend=KMeansBackend.SKLEARN, random_state=random_state)
    labels = nearest_centroids(sample, centroids)
    return float(((sample - centroids[labels]) ** 2).sum())
