"""The options for sorting faces into clusters, which `produce` and `cluster` share."""

from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING

import click

from .options import add_options, bundle_options, file_option

if TYPE_CHECKING:
    from facechain.gan.producing.clusters.clustering import ClusteringOptions


def clustering_options(command: Callable[..., object]) -> Callable[..., object]:
    """Add the options for sorting faces into clusters. The command receives them as `clustering: ClusteringOptions`."""
    return add_options(
        bundle_options("clustering", _clustering)(command),
        click.option(
            "--clusters",
            type=click.IntRange(0),
            default=None,
            help="Number of clusters. Use 0 to choose the number from the data. [default: one for every 8 images, "
            "up to 125]",
        ),
        click.option(
            "--cluster-by",
            type=click.Choice(("pixels", "face")),
            default=None,
            help="'pixels' groups by light, background and hair; 'face' by apparent age, sex, pose and "
            "expression. [default: face for the portraits generator, otherwise pixels]",
        ),
        click.option(
            "--framing",
            type=click.Choice(("celeba", "fairface", "detect")),
            default=None,
            help="How --cluster-by face locates each face: by assuming the framing of CelebA or FairFace, or by "
            "running the detector. [default: inferred from the images]",
        ),
        file_option(
            "--detector",
            exists=True,
            default=None,
            help="Model file of the YuNet face detector, for faces that are not aligned. [default: downloaded "
            "once from huggingface.co]",
        ),
        click.option(
            "--k-min-cluster-size",
            type=click.IntRange(1),
            default=1,
            help="Minimum number of images in a cluster. This does not provide k-anonymity.",
        ),
        click.option(
            "--small-clusters",
            type=click.Choice(("merge", "withhold")),
            default="merge",
            help="What to do with a cluster that is too small: merge it with the nearest one, or drop its images (withhold).",
        ),
        click.option(
            "--cluster-backend",
            type=click.Choice(("sklearn", "faiss")),
            default="sklearn",
            help="Library to use for clustering. faiss needs the 'faiss' extra.",
        ),
    )


def _clustering(
    *,
    clusters: int | None,
    cluster_by: str | None,
    framing: str | None,
    detector: Path | None,
    k_min_cluster_size: int,
    small_clusters: str,
    cluster_backend: str,
) -> ClusteringOptions:
    from facechain.gan.producing.clusters.clustering import ClusteringOptions, SmallClusters
    from facechain.gan.producing.clusters.image_features import ClusterBy, FaceFraming
    from facechain.gan.producing.clusters.kmeans import KMeansBackend

    return ClusteringOptions(
        clusters=clusters,
        by=None if cluster_by is None else ClusterBy(cluster_by),
        framing=None if framing is None else FaceFraming(framing),
        detector=detector,
        k_min_cluster_size=k_min_cluster_size,
        small=SmallClusters(small_clusters),
        backend=KMeansBackend(cluster_backend),
    )
