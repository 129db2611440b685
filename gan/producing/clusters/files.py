"""Write a clustering to disk: its model, each image's label, and charts."""

import hashlib
import warnings
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Protocol

import numpy as np
from numpy.typing import NDArray
from PIL import Image

from facechain.consensus.base.steps import Step
from facechain.gan.base.errors import MissingPackageError
from facechain.gan.base.plots import (
    MapFace,
    cluster_composition,
    cluster_scatter,
    largest_clusters,
    save_for_print,
    size_histogram,
)
from facechain.gan.models.latents import derive_seed
from facechain.gan.real_faces.datasets import Pixels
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
from facechain.media.files.file_origin import REAL_FACES_KEYWORD, has_sheet_keyword
from facechain.media.formats.chunks import png_chunk, png_chunks
from facechain.system.files.atomic_write import write_atomically, write_file
from facechain.system.files.spreadsheet_cells import without_formula
from facechain.system.files.synced import make_folders
from facechain.system.install_advice import install_advice

from .clustering import WITHHELD, Clustering
from .descriptions import CATEGORIES, csv_text, describe_clusters, description_table
from .feature_space import Floats
from .member_sheet import PREVIEW_SIDE, member_sheet, typical_members

WITHHELD_NAME = "withheld"
SCATTER_POINTS_MAX = 20_000
UMAP_NEIGHBOURS = 15
MEDOID_COLUMNS = 8
"""The most clusters in one row of the sheet of their faces."""
SHARES_FILE = "cluster-shares.csv"
SHARES_CHART = "cluster-shares.png"
"""The files that `cluster --from` adds to the table of labels. A batch folder never has them."""


class NumberedImages(Protocol):
    """Images that can be looked up by their number, such as an array or a reader of files."""

    def __getitem__(self, number: int, /) -> Pixels: ...


def write_clustering(
    clustering: Clustering, names: Sequence[str], images: NumberedImages, folder: Path
) -> bytes:
    """Write a k-means clustering into `folder`, and return the SHA-256 of its model file.

    The other files are a table of each image's cluster, a table of the clusters, and charts. Only the `shown_images`
    are looked up in `images`, and of those only the clusters' representatives must be there.
    """
    make_folders(folder)
    model = clustering.encode()
    write_atomically(folder / CLUSTERS_FILE, lambda path: path.write_bytes(model))
    write_labels(clustering.labels, names, folder)
    write_table(folder / DESCRIPTIONS_FILE, description_table(clustering, names))
    for name in (
        COMPOSITION_FILE,
        SHARES_FILE,
        SHARES_CHART,
    ):  # those of an earlier run describe other clusters
        (folder / name).unlink(missing_ok=True)
    members, sizes = typical_members(clustering), clustering.sizes
    faces = {cluster: _read_faces(images, numbers) for cluster, numbers in members.items()}
    plotted = _plotted_images(clustering)
    planar = np.asarray(clustering.points[plotted, :2])
    planar = np.pad(planar, ((0, 0), (0, 2 - planar.shape[1])))
    on_map = _map_faces(clustering, plotted, planar, {cluster: own[0] for cluster, own in faces.items()})
    cluster_scatter(planar, clustering.labels[plotted], folder / SCATTER_FILE, on_map, sizes[sizes > 0])
    size_histogram(sizes[sizes > 0], folder / HISTOGRAM_FILE)
    if descriptions := describe_clusters(clustering):
        cluster_composition(descriptions.counts, CATEGORIES, folder / COMPOSITION_FILE)
    sheet = member_sheet(faces, sizes, most_columns=MEDOID_COLUMNS)
    write_atomically(folder / MEDOIDS_FILE, lambda path: save_for_print(sheet, path))
    return hashlib.sha256(model).digest()


def label_sheets(folder: Path) -> None:
    """Make those charts in `folder` that show faces say that the faces are real, so that they are never published."""
    label = png_chunk(b"tEXt", REAL_FACES_KEYWORD.encode() + b"\0This shows real people. Do not publish it.")
    for path in filter(Path.exists, (folder / name for name in (MEDOIDS_FILE, SCATTER_FILE, UMAP_FILE))):
        if not has_sheet_keyword(data := path.read_bytes()):
            header_end = next(png_chunks(data)).end
            write_file(path, data[:header_end] + label + data[header_end:])


def shown_images(clustering: Clustering) -> list[int]:
    """Return the numbers of the images that the charts of a clustering show. No withheld image is among them."""
    return [number for members in typical_members(clustering).values() for number in members]


def write_labels(labels: NDArray[np.int64], names: Sequence[str], folder: Path) -> None:
    """Write the table of each image's cluster into `folder`."""
    cells = [WITHHELD_NAME if label == WITHHELD else label for label in labels.tolist()]
    rows = [("file", "cluster"), *zip(map(without_formula, names), cells, strict=True)]
    write_table(folder / LABELS_FILE, csv_text(rows))


def write_table(path: Path, text: str) -> None:
    """Write a table as UTF-8. A file name in another encoding keeps its bytes."""
    write_atomically(path, lambda temporary: temporary.write_bytes(text.encode(errors="surrogateescape")))


def _read_faces(images: NumberedImages, numbers: Sequence[int]) -> list[Pixels]:
    faces = [_shrunk(images[numbers[0]])]
    for number in numbers[1:]:
        with suppress(KeyError):
            faces.append(_shrunk(images[number]))
    return faces


def _shrunk(image: Pixels) -> Pixels:
    """Shrink a large image, so that the images of all clusters fit into memory."""
    small = Image.fromarray(image)
    small.thumbnail((PREVIEW_SIDE, PREVIEW_SIDE), Image.Resampling.BOX, reducing_gap=1)
    return np.asarray(small)


def write_umap(
    clustering: Clustering, folder: Path, *, seed: bytes, images: NumberedImages | None = None
) -> None:
    """Write a map of the clusters in a UMAP embedding (McInnes et al. 2018). With `images`, it shows their faces.

    Raises:
        MissingPackageError: umap-learn is not installed.
    """
    plotted, medoids, sizes = _plotted_images(clustering), clustering.medoids.tolist(), clustering.sizes
    planar = _umap(np.asarray(clustering.points[plotted]), derive_seed(seed, "facechain/umap") % 2**31)
    faces = (
        {} if images is None else {cluster: images[medoids[cluster]] for cluster in largest_clusters(sizes)}
    )
    on_map, names = (
        _map_faces(clustering, plotted, planar, faces),
        ("first UMAP dimension", "second UMAP dimension"),
    )
    cluster_scatter(planar, clustering.labels[plotted], folder / UMAP_FILE, on_map, sizes, axes_names=names)


def _map_faces(
    clustering: Clustering, plotted: NDArray[np.int64], planar: Floats, faces: Mapping[int, Pixels]
) -> list[MapFace]:
    """Give the clusters' representative `faces` their points. `planar` has those of the images `plotted`."""
    rows = np.searchsorted(plotted, clustering.medoids)
    return [
        MapFace(cluster=cluster, point=tuple(planar[rows[cluster]]), pixels=pixels)
        for cluster, pixels in faces.items()
    ]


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


def _plotted_images(clustering: Clustering) -> NDArray[np.int64]:
    """Return the sorted numbers of the images on a map: evenly spaced ones, and the clusters' representatives."""
    released = np.flatnonzero(clustering.labels != WITHHELD)
    return np.union1d(released[:: max(1, -(-len(released) // SCATTER_POINTS_MAX))], clustering.medoids)
