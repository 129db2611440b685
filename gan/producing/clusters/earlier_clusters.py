"""Read the clusters that `produce` or `cluster` saved, and sort other images into them."""

import hashlib
import io
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

import numpy as np
from numpy.typing import NDArray

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import DatasetError
from facechain.gan.base.result_folders import folder_stages
from facechain.media.dataset import layout
from facechain.system.errors import FileRejected
from facechain.system.files.text_tables import read_csv

from .clustering import WITHHELD, SmallClusters, project_attributes
from .face_attributes import WEIGHTS, FaceFeatures
from .feature_space import Floats, project
from .files import WITHHELD_NAME
from .image_features import PIXEL_SPACE, THUMBNAIL_SPACE, ClusterBy, Rows
from .kmeans import nearest_centroids

_ADVICE: Final = "specify a batch folder that `produce` wrote, or the --out folder of `cluster`"


@dataclass(frozen=True, slots=True, kw_only=True)
class EarlierClusters:
    """A saved clustering. `Clustering` explains the arrays."""

    folder: Path
    """The batch folder, or the output folder of `cluster`."""
    feature_space: str
    mean: Floats
    basis: Floats
    centroids: Floats
    labels: NDArray[np.int64]
    digest: bytes
    """The SHA-256 of the model's file."""
    details: Mapping[str, str]
    """The details of the clustering's provenance record, if it has one."""

    @classmethod
    def open(cls, folder: Path) -> Self:
        """Read a batch folder, its subfolder `clustering`, or the output folder of `cluster`.

        Raises:
            DatasetError: the folder has no clustering model, or its files are damaged.
        """
        real = folder.resolve()
        if real.name == layout.CLUSTERING_FOLDER and layout.is_produced_folder(real.parent):
            folder = real.parent
        batch = layout.batch_at(folder)
        files = folder if batch is None else folder / layout.CLUSTERING_FOLDER
        if not (model := files / layout.CLUSTERS_FILE).is_file():
            is_fetched = batch is not None and not batch.is_produced
            why = ", because it is a fetched folder and the model stays with its author" if is_fetched else ""
            raise DatasetError(f"{folder} has no clustering model ({model.name}){why}", advice=_ADVICE)
        space, (mean, basis, centroids) = _read_model(model)
        digest = hashlib.sha256(model.read_bytes()).digest()
        records = [stage for stage in folder_stages(folder) if stage.stage_type is StageType.CLUSTERING]
        if records and records[-1].artifact != digest:
            raise DatasetError(f"{model} is not the model that the records of {folder} name", advice=_ADVICE)
        return cls(
            folder=folder,
            feature_space=space,
            mean=mean,
            basis=basis,
            centroids=centroids,
            labels=_read_labels(files / layout.CLUSTER_LABELS_FILE, len(centroids)),
            digest=digest,
            details=dict(records[-1].details) if records else {},
        )

    @property
    def by(self) -> ClusterBy:
        return ClusterBy.FACE if self.feature_space == FaceFeatures.space else ClusterBy.PIXELS

    @property
    def sizes(self) -> NDArray[np.int64]:
        """The number of the earlier images in each cluster, with shape (K,)."""
        return np.bincount(self.labels[self.labels != WITHHELD], minlength=len(self.centroids))

    @property
    def may_be_merged(self) -> bool:
        """Whether small clusters may have been merged, which moves a centroid away from some of its members."""
        details = self.details
        merges = (
            details.get("small_clusters") == SmallClusters.MERGE and details.get("k_min_cluster_size") != "1"
        )
        return merges and details.get("clusters_asked") != details.get("clusters")

    def assign(self, rows: Rows) -> NDArray[np.int64]:
        """Return the cluster with the nearest centroid for each of the images whose features are `rows`."""
        from threadpoolctl import threadpool_limits

        with threadpool_limits(limits=1):  # as when the clusters were formed, so that the last bits agree
            projection = project_attributes if self.by is ClusterBy.FACE else project
            return nearest_centroids(projection(rows, self.mean, self.basis), self.centroids)


def _read_model(path: Path) -> tuple[str, tuple[Floats, Floats, Floats]]:
    """Return the name of a model's features, and its mean, basis and centroids."""
    from safetensors import SafetensorError, safe_open

    try:
        with safe_open(path, "np") as file:
            space = (file.metadata() or {}).get("feature_space", PIXEL_SPACE)
            mean, basis, centroids = map(file.get_tensor, ("mean", "basis", "centroids"))
    except (SafetensorError, TypeError) as error:
        raise DatasetError(f"{path} is damaged: {error}", advice=_ADVICE) from error
    if space not in {PIXEL_SPACE, THUMBNAIL_SPACE, FaceFeatures.space}:
        raise DatasetError(f"{path} uses features that this release does not know: {space:.80}")
    values = len(WEIGHTS) if space == FaceFeatures.space else mean.size
    if mean.shape != (values,) or basis.shape[1:] != (values,) or centroids.shape[1:] != basis.shape[:1]:
        raise DatasetError(f"{path} is damaged: the shapes of its arrays do not agree", advice=_ADVICE)
    return space, (mean, basis, centroids)


def _read_labels(path: Path, clusters: int) -> NDArray[np.int64]:
    """Read each image's cluster from a table, which a spreadsheet may have saved again."""
    data = path.read_bytes() if path.is_file() else b""
    # The names of the files are not needed, so they may be in any encoding.
    table = read_csv(
        str(path), lambda: io.BytesIO(data), {"file", "cluster"}.issubset, strict=False, errors="replace"
    )
    if table is None:
        raise DatasetError(f"{path} is missing, or does not have the columns `file` and `cluster`")
    numbers = {str(number): number for number in range(clusters)} | {WITHHELD_NAME: WITHHELD}
    labels, place = [], table.headings.index("cluster")
    try:
        for line, cells in table.rows:
            if (label := numbers.get("".join(cells[place : place + 1]).strip())) is None:
                raise DatasetError(f"{path} line {line} does not name one of the {clusters} clusters")
            labels.append(label)
    except FileRejected as error:
        raise DatasetError(error.message) from error
    if max(labels, default=WITHHELD) == WITHHELD:
        raise DatasetError(f"{path} does not list any image in a cluster")
    return np.array(labels, dtype=np.int64)
