"""Write a clustering to disk: its model, each image's label, and charts."""

from __future__ import annotations

import csv
import hashlib
import io
import warnings
from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

import numpy as np
from PIL import Image

from facechain.consensus.base.steps import Step
from facechain.gan.data.datasets import Pixels
from facechain.gan.data.decode_image import fit
from facechain.gan.errors import MissingPackageError
from facechain.gan.faces.contact_sheets import FACE_SIDE, captioned_sheet
from facechain.gan.model.latents import derive_seed
from facechain.gan.plots import cluster_composition, cluster_scatter, size_histogram
from facechain.media.dataset.layout import CLUSTER_DESCRIPTIONS_FILE as DESCRIPTIONS_FILE
from facechain.media.dataset.layout import CLUSTER_LABELS_FILE as LABELS_FILE
from facechain.media.dataset.layout import (
    CLUSTERS_FILE,
    COMPOSITION_FILE,
    HISTOGRAM_FILE,
    MEDOIDS_FILE,
    SCATTER_FILE,
    UMAP_FILE,
)
from facechain.media.files.atomic_write import write_atomically
from facechain.media.files.spreadsheet_cells import without_formula
from facechain.media.files.synced import make_folders
from facechain.media.system.install_advice import install_advice

from .clustering import WITHHELD, Clustering
from .descriptions import CATEGORIES, describe_clusters
from .feature_space import Floats

WITHHELD_NAME = "withheld"
SCATTER_POINTS_MAX = 20_000
UMAP_NEIGHBOURS = 15
MEDOID_COLUMNS = 16


class NumberedImages(Protocol):
    """Images that can be looked up by their number, such as an array or a reader of files."""

    def __getitem__(self, number: int, /) -> Pixels: ...


def write_clustering(
    clustering: Clustering, names: Sequence[str], images: NumberedImages, folder: Path
) -> bytes:
    """Write a k-means clustering into `folder`, and return the SHA-256 of its model file.

    The other files are a table of each image's cluster, charts, and the most central image of each cluster.
    Only those are looked up in `images`. Clusters by the face also get a table and a chart that describe them.
    """
    make_folders(folder)
    model = clustering.encode()
    write_atomically(folder / CLUSTERS_FILE, lambda path: path.write_bytes(model))
    write_atomically(folder / LABELS_FILE, lambda path: path.write_bytes(_label_table(clustering, names)))
    shown = _plotted_slice(clustering)
    planar = np.asarray(clustering.points[shown, :2])
    if planar.shape[1] < 2:
        planar = np.pad(planar, ((0, 0), (0, 1)))
    cluster_scatter(planar, clustering.labels[shown], folder / SCATTER_FILE)
    size_histogram(clustering.sizes, folder / HISTOGRAM_FILE)
    captions = [f"{number}: {size}" for number, size in enumerate(clustering.sizes.tolist())]
    if descriptions := describe_clusters(clustering):
        write_atomically(folder / DESCRIPTIONS_FILE, lambda path: path.write_text(descriptions.table()))
        cluster_composition(descriptions.counts, CATEGORIES, folder / COMPOSITION_FILE)
    else:  # those of an earlier run would describe other clusters
        for name in (DESCRIPTIONS_FILE, COMPOSITION_FILE):
            (folder / name).unlink(missing_ok=True)
    sheet = captioned_sheet(
        [_shrunk(images[number]) for number in clustering.medoids.tolist()],
        captions,
        columns=min(MEDOID_COLUMNS, len(captions)),
        title="the face nearest to each centroid; cluster: faces",
    )
    write_atomically(folder / MEDOIDS_FILE, lambda path: path.write_bytes(sheet))
    return hashlib.sha256(model).digest()


def _label_table(clustering: Clustering, names: Sequence[str]) -> bytes:
    labels = [WITHHELD_NAME if label == WITHHELD else label for label in clustering.labels.tolist()]
    text = io.StringIO()
    csv.writer(text, lineterminator="\n").writerows(
        [("file", "cluster"), *zip(map(without_formula, names), labels, strict=True)]
    )
    return text.getvalue().encode(errors="surrogateescape")


def _shrunk(image: Pixels) -> Pixels:
    """Shrink a large image to its size on the sheet, so that the images of all clusters fit into memory."""
    return fit(Image.fromarray(image), FACE_SIDE) if max(image.shape[:2]) > FACE_SIDE else image


def write_umap(clustering: Clustering, folder: Path, *, seed: bytes) -> None:
    """Write a scatter plot of the clusters in a UMAP embedding (McInnes et al. 2018).

    Raises:
        MissingPackageError: umap-learn is not installed.
    """
    shown = _plotted_slice(clustering)
    planar = _umap(np.asarray(clustering.points[shown]), derive_seed(seed, "facechain/umap") % 2**31)
    cluster_scatter(planar, clustering.labels[shown], folder / UMAP_FILE, axes_names=("UMAP 1", "UMAP 2"))


def _umap(points: Floats, random_state: int) -> Floats:
    try:
        import umap
    except ImportError as error:
        raise MissingPackageError(
            f"UMAP is not installed ({error})", advice=Step("omit --umap, or ", install_advice("umap"))
        ) from error
    neighbours = max(2, min(UMAP_NEIGHBOURS, len(points) - 1))
    embedding = umap.UMAP(n_neighbors=neighbours, random_state=random_state, n_jobs=1)
    with warnings.catch_warnings():
        # umap-learn 0.6 warns that a later release will place points differently. Users cannot act on that.
        warnings.simplefilter("ignore", FutureWarning)
        return np.asarray(embedding.fit_transform(points), dtype=np.float32)


def _plotted_slice(clustering: Clustering) -> slice:
    return slice(None, None, max(1, -(-len(clustering.labels) // SCATTER_POINTS_MAX)))
