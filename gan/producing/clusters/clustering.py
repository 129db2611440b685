"""Groups synthetic faces into clusters of similar images.

A cluster that is too small is merged into another, or its images are withheld from release.

`image_features` decides what similar means: by pixels, clusters reflect lighting, background and hair, and by
the face they reflect apparent age, sex, pose and expression. They never reflect identity.
"""

from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Self

import numpy as np
from numpy.typing import NDArray

from facechain.gan.base.errors import ConfigError, TooFewImagesError, check_range
from facechain.gan.models.latents import derive_seed
from facechain.gan.real_faces.datasets import Pixels

from .face_attributes import FACTORS, FaceFeatures
from .feature_space import Floats, SlicedImages, allocate, fit_components, principal_components, project
from .image_features import PIXEL_SPACE, FaceFraming, FeatureOptions, Features, Rows, open_features
from .kmeans import (
    LEAST_POINTS_PER_CLUSTER,
    KMeansBackend,
    choose_clusters,
    find_centroids,
    load_scikit_learn,
    nearest_centroids,
)

DEFAULT_CLUSTERS = 125
MAX_CLUSTERS = 65_534
DEFAULT_COMPONENTS = 64
WITHHELD = -1
"""Label of an image that is in no cluster and must not be released."""


class SmallClusters(StrEnum):
    """How to treat clusters that are below the minimum size."""

    MERGE = "merge"
    WITHHOLD = "withhold"


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusteringOptions(FeatureOptions):
    clusters: int | None = None
    """Number of clusters. With 0, `choose_clusters` picks it, and with None, `for_count`."""
    k_min_cluster_size: int = 1
    """Minimum number of images in a cluster. This does not provide k-anonymity.

    A smaller cluster is merged into another, or its images are not released.
    """
    small: SmallClusters = SmallClusters.MERGE
    components: int = DEFAULT_COMPONENTS
    backend: KMeansBackend = KMeansBackend.SKLEARN

    def __post_init__(self) -> None:
        check_range("clusters", self.clusters or 0, 0, MAX_CLUSTERS)
        if self.k_min_cluster_size < 1 or self.components < 1:
            raise ConfigError(
                f"k_min_cluster_size ({self.k_min_cluster_size}) and components ({self.components}) must be "
                "at least 1"
            )

    def for_count(self, images: int) -> Self:
        """Return these options with the default filled in: one cluster for every 8 images, up to `DEFAULT_CLUSTERS`."""
        if self.clusters is not None:
            return self
        return replace(self, clusters=min(DEFAULT_CLUSTERS, max(1, images // LEAST_POINTS_PER_CLUSTER)))

    def check_count(self, images: int) -> None:
        """Raise `ConfigError` if there are fewer images than clusters."""
        if images < (self.clusters or 0):
            raise TooFewImagesError(
                f"there are more clusters than images ({self.clusters} versus {images})",
                advice="lower --clusters or generate more images",
            )


@dataclass(frozen=True, slots=True, kw_only=True)
class Clustering:
    """The clusters of N images, and the projection (PCA) in which they were found.

    There are K clusters. Each image has D input values, which are reduced to C principal components.

    Attributes:
        labels: (N,) cluster of each image, 0..K-1, or `WITHHELD` where its cluster was too small. Only a
            selection has clusters without a member.
        centroids: (K, C) centre of each cluster, after the projection.
        mean: (D,) subtracted from the features before the projection.
        basis: (C, D) principal components.
        points: (N, C) images after the projection.
        explained: share of the variance that the components keep.
        feature_space: the name of the features.
        framing: where the faces were found, if the images were clustered by the face.
        attributes: (N, D) attributes of the faces in that case, NaN for an image without a face.
    """

    labels: NDArray[np.int64]
    centroids: Floats
    mean: Floats
    basis: Floats
    points: Floats
    explained: float
    feature_space: str = PIXEL_SPACE
    framing: FaceFraming | None = None
    attributes: Floats | None = None

    @property
    def sizes(self) -> NDArray[np.int64]:
        """The number of images in each cluster, with shape (K,)."""
        return np.bincount(self.labels[self.labels != WITHHELD], minlength=len(self.centroids)).astype(
            np.int64
        )

    @property
    def medoids(self) -> NDArray[np.int64]:
        """For each cluster, the index of the member that is nearest to its centroid, or else 0. The shape is (K,)."""
        return np.array([next(iter(members), 0) for members in self.ranked_members()], dtype=np.int64)

    def ranked_members(self) -> list[NDArray[np.int64]]:
        """Return the indices of each cluster's images, from the nearest to its centroid to the farthest."""
        distances = ((self.points - self.centroids[self.labels]) ** 2).sum(axis=1)
        order = np.lexsort((distances, self.labels))
        order = order[self.labels[order] != WITHHELD]
        return np.split(order.astype(np.int64), self.sizes.cumsum()[:-1])

    def without(self, gone: NDArray[np.bool_]) -> Clustering:
        """Return this clustering without the images where `gone` (N,) is true."""
        attributes = None if self.attributes is None else self.attributes[~gone]
        return replace(self, labels=self.labels[~gone], points=self.points[~gone], attributes=attributes)

    @property
    def without_face(self) -> int:
        """The number of images in which the detector found no face."""
        return 0 if self.attributes is None else int(np.isnan(self.attributes[:, 0]).sum())

    def encode(self) -> bytes:
        """Serialise the clustering model as safetensors: the PCA mean, the PCA basis and the centroids.

        The metadata names the features, unless they are the images' own pixels. The batch's provenance on the
        ledger records the SHA-256 of these bytes.
        """
        from safetensors.numpy import save

        tensors = {"mean": self.mean, "basis": self.basis, "centroids": self.centroids}
        # A single key, because safetensors writes several in an order that differs from run to run.
        metadata = None if self.feature_space == PIXEL_SPACE else {"feature_space": self.feature_space}
        return save({name: np.ascontiguousarray(value) for name, value in tensors.items()}, metadata)


def cluster_images(images: Pixels, *, options: ClusteringOptions, seed: bytes) -> Clustering:
    """Cluster (N, H, W, 3) uint8 images. The same images, options and seed give the same result.

    `images` may be memory-mapped from a file. It is read in chunks, and never copied whole.

    Raises:
        ConfigError: there are fewer images than clusters, or the chosen clustering library is not installed.
    """
    options.check_count(len(images))
    features = open_features(options, sample=images)
    return cluster_features(feature_rows(images, features), features, options=options, seed=seed)


def feature_rows(images: Pixels, features: Features) -> Rows:
    """Return the features of images that may be memory-mapped, without copying the images."""
    rows: Rows = images
    if features.space != PIXEL_SPACE:
        first = features(images[:1])
        rows = allocate((len(images), *first.shape[1:]), first.dtype)
        for number in range(len(images)):
            rows[number] = features(images[number : number + 1])[0]
    return rows


def cluster_features(
    rows: Rows | SlicedImages, features: Features, *, options: ClusteringOptions, seed: bytes
) -> Clustering:
    """Cluster images by the `rows` that `features` returned for them. The result is that of `cluster_images`.

    Pixels are only read in slices, so they need not be in memory.

    Raises:
        ConfigError: there are fewer images than clusters, no image shows a face, or the chosen clustering
            library is not installed.
    """
    options.check_count(len(rows))
    framing = features.framing if isinstance(features, FaceFeatures) else None
    attributes: Rows | None = None if framing is None else rows[:]
    from threadpoolctl import threadpool_limits

    random_state = derive_seed(seed, "facechain/clustering")
    load_scikit_learn()
    with threadpool_limits(limits=1):  # sums split by thread would differ in the last bits
        if attributes is None:
            mean, basis, explained = principal_components(rows, options.components)
            points = project(rows, mean, basis)
        else:
            mean, basis, explained = _attribute_components(attributes, options.components)
            points = project_attributes(attributes, mean, basis)
        count = options.for_count(len(points)).clusters or choose_clusters(points, random_state=random_state)
        centroids = find_centroids(points, count, backend=options.backend, random_state=random_state)
        labels = nearest_centroids(points, centroids)
    treat_small = merge_small if options.small is SmallClusters.MERGE else withhold_small
    labels, centroids = treat_small(labels, centroids, least=options.k_min_cluster_size)
    if not len(centroids):
        raise TooFewImagesError(
            f"every cluster is dropped, because none of the {count} clusters has at least "
            f"{options.k_min_cluster_size} faces",
            advice="lower --k-min-cluster-size or --clusters",
        )
    return Clustering(
        labels=labels,
        centroids=centroids,
        mean=mean,
        basis=basis,
        points=points,
        explained=explained,
        feature_space=features.space,
        framing=framing,
        attributes=attributes,
    )


def project_attributes(attributes: Floats, mean: Floats, basis: Floats) -> Floats:
    """Project the attributes of faces onto principal components. An image without a face counts as the mean face."""
    points: Floats = np.nan_to_num(attributes - mean) @ basis.T
    return points


def _attribute_components(attributes: Floats, components: int) -> tuple[Floats, Floats, float]:
    """Fit PCA to the weighted attributes of faces. The mean and the basis apply to the unweighted ones."""
    faces = attributes[~np.isnan(attributes[:, 0])]
    if not len(faces):
        raise ConfigError("the detector found no face in any image", advice="use --cluster-by pixels")
    mean, basis, explained = fit_components(faces * FACTORS, components)
    return mean / FACTORS, basis * FACTORS, explained


def merge_small(
    labels: NDArray[np.int64], centroids: Floats, *, least: int
) -> tuple[NDArray[np.int64], Floats]:
    """Merge each cluster with fewer than `least` members into the cluster with the nearest centroid.

    The smallest is merged first, and empty clusters are dropped. Returns the new labels, numbered from 0
    without gaps, and the new centroids.
    """
    sizes = np.bincount(labels, minlength=len(centroids)).astype(np.int64)
    target = np.arange(len(centroids))
    places = centroids.astype(np.float64)
    alive = sizes > 0
    while alive.sum() > 1:
        small = int(np.where(alive, sizes, np.iinfo(np.int64).max).argmin())
        if sizes[small] >= least:
            break
        distances = np.where(alive, ((places - places[small]) ** 2).sum(axis=1), np.inf)
        distances[small] = np.inf
        into = int(distances.argmin())
        total = sizes[into] + sizes[small]
        places[into] = (places[into] * sizes[into] + places[small] * sizes[small]) / total
        sizes[into], sizes[small], alive[small] = total, 0, False
        target[target == small] = into
    numbers = np.cumsum(alive) - 1
    return numbers[target[labels]].astype(np.int64), places[alive].astype(np.float32)


def withhold_small(
    labels: NDArray[np.int64], centroids: Floats, *, least: int
) -> tuple[NDArray[np.int64], Floats]:
    """Drop the clusters with fewer than `least` images, and return the new labels and centroids.

    The images of those clusters get the label -1 (`WITHHELD`). The remaining clusters are renumbered from 0.
    """
    kept = np.bincount(labels, minlength=len(centroids)) >= max(1, least)
    numbers = np.where(kept, np.cumsum(kept) - 1, WITHHELD)
    return numbers[labels].astype(np.int64), centroids[kept]
