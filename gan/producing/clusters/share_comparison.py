"""Sort a set of images into earlier clusters, and compare the shares that the two sets have in each cluster."""

import math
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray

from facechain.gan.base.errors import ConfigError, DatasetError
from facechain.gan.base.plots import share_comparison
from facechain.gan.base.result_folders import face_folder, folder_stages
from facechain.gan.models.generators.copy_details import is_framed_as_portrait
from facechain.gan.real_faces.decode_image import decode_image
from facechain.gan.real_faces.thumbnails import FULL_SIZE_MAX
from facechain.media.dataset import layout
from facechain.media.dataset.batch_file import read_batch_file
from facechain.media.pixels.pixel_hashing import Pixels
from facechain.media.watermark.interface import BUILT_IN_WATERMARKS
from facechain.system.files.synced import make_folders

from .descriptions import csv_text
from .earlier_clusters import EarlierClusters
from .files import SHARES_CHART, SHARES_FILE, write_labels, write_table
from .image_features import PIXEL_SPACE, THUMBNAIL_SPACE, ClusterBy, FaceFraming, FeatureOptions
from .stage_record import IMAGE_SIZE
from .stored_images import StoredImages

CHANCE_DRAWS: Final = 100
WATERMARK_SAMPLE: Final = 3
"""How many images of a batch are searched for a watermark. Nothing in its folder records whether it has them."""
_MAY_DIFFER: Final = "so the nearest centroid is not always the cluster that an earlier image was given"


@dataclass(frozen=True, slots=True, kw_only=True)
class ShareComparison:
    """The clusters of a new set of images, beside those of the set from which the clusters were formed."""

    earlier: EarlierClusters
    names: Sequence[str]
    labels: NDArray[np.int64]
    without_face: int | None
    """The number of images in which no face was found, or None if no detector looked."""
    warnings: tuple[str, ...]

    @property
    def sizes(self) -> NDArray[np.int64]:
        return np.bincount(self.labels, minlength=len(self.earlier.centroids))

    @property
    def difference(self) -> float:
        """The share of the images that would have to change cluster for both sets to agree (total variation)."""
        return _total_variation(self.earlier.sizes, self.sizes)

    @property
    def chance_difference(self) -> float:
        """The mean `difference` when the images of both sets are dealt out again at random."""
        both, draw = self.earlier.sizes + self.sizes, np.random.Generator(np.random.Philox(0))
        dealt = draw.multivariate_hypergeometric(both, len(self.labels), size=CHANCE_DRAWS)
        return float(np.mean([_total_variation(both - sizes, sizes) for sizes in dealt]))

    def rows(self) -> list[dict[str, float]]:
        """Return the number and the share of each set's images in each cluster."""
        earlier = self.earlier.sizes.tolist()
        total = sum(earlier)
        return [
            {
                "cluster": cluster,
                "earlier_images": before,
                "earlier_share": round(before / total, 6),
                "images": now,
                "share": round(now / len(self.labels), 6),
            }
            for cluster, (before, now) in enumerate(zip(earlier, self.sizes.tolist(), strict=True))
        ]

    def write(self, folder: Path) -> None:
        """Write each image's cluster, and the shares as a table and a chart. No face is drawn."""
        make_folders(folder)
        write_labels(self.labels, self.names, folder)
        rows = self.rows()
        write_table(folder / SHARES_FILE, csv_text([rows[0].keys(), *(row.values() for row in rows)]))
        share_comparison(self.earlier.sizes, self.sizes, folder / SHARES_CHART)


def check_comparison_folder(out: Path) -> None:
    """Raise `ConfigError` if a comparison in `out` would replace the labels of a clustering."""
    if (out / layout.CLUSTERS_FILE).exists():
        raise ConfigError(
            f"{out} has a clustering, whose table of labels would be replaced",
            advice="choose a new folder for --out",
        )


def compare_shares(
    earlier: EarlierClusters,
    stored: StoredImages,
    options: FeatureOptions,
    *,
    advance: Callable[[int], object] = lambda _: None,
) -> ShareComparison:
    """Give each of the `stored` images the nearest of the `earlier` centroids. `options` say where the faces are.

    Raises:
        DatasetError: the images are not of the kind from which the clusters were formed.
    """
    framing = options.framing or _recorded_framing(stored.path)
    features = stored.open_features(replace(options, by=earlier.by, framing=framing))
    rows, without_face = stored.rows(features, advance), None
    if earlier.by is ClusterBy.PIXELS:
        _check_size(earlier, stored, features.space, rows.shape[1:])
    elif getattr(features, "framing", None) is FaceFraming.DETECT:
        without_face = int(np.isnan(rows[:, 0]).sum())
        if without_face == len(rows):
            raise DatasetError(
                f"the clusters of {earlier.folder} describe faces, but no face was found in {stored.path}"
            )
    return ShareComparison(
        earlier=earlier,
        names=stored.faces.names,
        labels=earlier.assign(rows),
        without_face=without_face,
        warnings=tuple(_warnings(earlier, rows.shape[1:])),
    )


def _recorded_framing(images: Path) -> FaceFraming | None:
    """Return where the faces are according to the records beside a folder of images, if they say."""
    is_batch = images.name == layout.IMAGES and layout.is_produced_folder(images.parent)
    for stage in reversed(folder_stages(images.parent if is_batch else images)):
        details = dict(stage.details)
        with suppress(KeyError, ValueError):
            return FaceFraming(details["framing"])
        if is_framed_as_portrait(details):
            return FaceFraming.FAIRFACE
    return None


def _check_size(earlier: EarlierClusters, stored: StoredImages, space: str, shape: tuple[int, ...]) -> None:
    """Raise `DatasetError` unless the images' features, with this `space` and `shape`, are those of the clusters."""
    is_same = space == earlier.feature_space and math.prod(shape) == len(earlier.mean)
    side = math.isqrt(len(earlier.mean) // 3)
    wanted = (
        f"{side}x{side} pixels" if 3 * side**2 == len(earlier.mean) else f"{len(earlier.mean) // 3} pixels"
    )
    large = f"more than {FULL_SIZE_MAX} pixels a side"
    got = large if space == THUMBNAIL_SPACE else f"{shape[1]}x{shape[0]} pixels"
    if earlier.feature_space == THUMBNAIL_SPACE:
        wanted = large
    elif size := _recorded_size(earlier):
        wanted = f"{size} pixels"
        is_same = is_same and got == wanted
    if not is_same:
        raise DatasetError(
            f"the clusters of {earlier.folder} compare the pixels of images with {wanted}, but the images in "
            f"{stored.path} have {got}",
            advice="resize the images, or form the clusters with --cluster-by face, which works at any size",
        )


def _recorded_size(earlier: EarlierClusters) -> str | None:
    """Return the size of the earlier images, such as `32x48`, if it is known. The model alone cannot tell that from 48x32."""
    if not layout.is_produced_folder(earlier.folder):
        return earlier.details.get(IMAGE_SIZE)
    batch = read_batch_file(earlier.folder / layout.BATCH_FILE).content
    return f"{batch.get('width')}x{batch.get('height')}"


def _warnings(earlier: EarlierClusters, shape: tuple[int, ...]) -> Iterator[str]:
    if earlier.feature_space == PIXEL_SPACE and shape[0] != shape[1] and _recorded_size(earlier) is None:
        yield (
            f"{earlier.folder} does not record the size of its images, so check that they also had "
            f"{shape[1]}x{shape[0]} pixels"
        )
    if withheld := len(earlier.labels) - int(earlier.sizes.sum()):
        yield (
            f"the shares of {earlier.folder} leave out {withheld:,} of its images, which were dropped. Here every "
            "image gets a cluster, so even the same images can show a difference"
        )
    if earlier.may_be_merged:
        yield f"{earlier.folder} was clustered with small clusters merged, {_MAY_DIFFER}"
    if layout.is_produced_folder(earlier.folder) and _has_watermarks(face_folder(earlier.folder)):
        yield f"the images of {earlier.folder} were watermarked after they were clustered, {_MAY_DIFFER}"


def _has_watermarks(images: Path) -> bool:
    for path in islice(images.glob("*.png"), WATERMARK_SAMPLE):
        with suppress(DatasetError):  # the comparison does not need the earlier images
            if BUILT_IN_WATERMARKS.read(Pixels.from_array(decode_image(path.name, path.read_bytes(), None))):
                return True
    return False


def _total_variation(left: NDArray[np.int64], right: NDArray[np.int64]) -> float:
    return float(np.abs(left / left.sum() - right / right.sum()).sum() / 2)
