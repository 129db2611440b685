"""Describe clusters by their size and their representative image, and by apparent age, sex and pose if those are known."""

import csv
import io
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

import numpy as np
from numpy.typing import NDArray

from facechain.gan.models.portrait_code import YAW_UNIT
from facechain.media.faces.crop_geometry_and_attributes import AGE_GROUPS
from facechain.system.files.spreadsheet_cells import without_formula

from .clustering import WITHHELD, Clustering
from .face_attributes import AGE, MALE, YAW

TURNED_YAW: Final = YAW_UNIT / 2
"""A face counts as turned if it is closer to a portrait's `left` or `right` than to its `front`."""
MAJORITY: Final = 2 / 3
"""A cluster is called by a sex or a pose only if at least this share of its faces has it."""

_AGE_LEVELS: Final = np.array(list(AGE_GROUPS.values()))
CATEGORIES: Final = {
    # "3 to 9" and not "3-9", which a spreadsheet takes for a date
    "age": (
        *(f"{first} to {after - 1}" for first, after in pairwise(AGE_GROUPS)),
        f"{max(AGE_GROUPS)} and over",
    ),
    "sex": ("female", "male"),
    "pose": ("left", "front", "right"),
}
"""The values of each property. The pose is the side of the image towards which the face is turned."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterDescriptions:
    """How many faces of each of K clusters fall into each of the `CATEGORIES`.

    Attributes:
        sizes: (K,) images in each cluster, including those in which no face was found.
        counts: for age, sex and pose, an array (K, values).
    """

    sizes: NDArray[np.int64]
    counts: dict[str, NDArray[np.int64]]

    def summary(self, cluster: int) -> dict[str, str]:
        """Return a cluster's median age group, and its prevailing sex and pose or the word "mixed"."""
        ages = self.counts["age"][cluster].cumsum()
        if not ages[-1]:
            return dict.fromkeys(CATEGORIES, "no face")
        words = {"age": CATEGORIES["age"][int(np.searchsorted(ages, ages[-1] / 2))]}
        for name in ("sex", "pose"):
            counts = self.counts[name][cluster]
            words[name] = (
                CATEGORIES[name][counts.argmax()] if counts.max() / ages[-1] >= MAJORITY else "mixed"
            )
        return words

    def to_json(self) -> list[dict[str, object]]:
        return [
            {"cluster": cluster, "images": size, **self.summary(cluster)}
            for cluster, size in enumerate(self.sizes.tolist())
        ]

    def rows(self) -> list[list[object]]:
        """Return a header and a row for each cluster: its summary, and then the number of faces in each category."""
        counted = [f"{name} {value}" for name, values in CATEGORIES.items() for value in values]
        counts = np.hstack([self.counts[name] for name in CATEGORIES]).tolist()
        rows = ([*row.values(), *numbers] for row, numbers in zip(self.to_json(), counts, strict=True))
        return [["cluster", "images", *CATEGORIES, *counted], *rows]

    def table(self) -> str:
        """Return `rows` as CSV."""
        return csv_text(self.rows())


def description_table(clustering: Clustering, names: Sequence[str]) -> str:
    """Return CSV with a row for each cluster, which ends with the name of the image nearest to its centroid."""
    descriptions = describe_clusters(clustering)
    sizes = [("cluster", "images"), *enumerate(clustering.sizes.tolist())]
    last = ["representative", *(without_formula(names[number]) for number in clustering.medoids.tolist())]
    rows = descriptions.rows() if descriptions else sizes
    return csv_text([*row, name] for row, name in zip(rows, last, strict=True) if row[1])


def csv_text(rows: Iterable[Iterable[object]]) -> str:
    """Return rows as CSV, with the same line ends on every system."""
    text = io.StringIO()
    csv.writer(text, lineterminator="\n").writerows(rows)
    return text.getvalue()


def describe_clusters(clustering: Clustering) -> ClusterDescriptions | None:
    """Count the faces of each cluster by age, sex and pose. Return None unless they were clustered by the face."""
    if clustering.attributes is None:
        return None
    counted = (clustering.labels != WITHHELD) & ~np.isnan(clustering.attributes[:, 0])
    labels, attributes = clustering.labels[counted], clustering.attributes[counted]
    values = {
        "age": np.digitize(attributes[:, AGE], (_AGE_LEVELS[1:] + _AGE_LEVELS[:-1]) / 2),
        "sex": np.digitize(attributes[:, MALE], [0.5]),
        "pose": np.digitize(attributes[:, YAW], [-TURNED_YAW, TURNED_YAW]),
    }
    counts = {name: np.zeros((len(clustering.centroids), len(CATEGORIES[name])), np.int64) for name in values}
    for name, value in values.items():
        np.add.at(counts[name], (labels, value), 1)
    return ClusterDescriptions(sizes=clustering.sizes, counts=counts)
