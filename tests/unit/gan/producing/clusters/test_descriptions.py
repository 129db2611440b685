"""A cluster is described by the released faces in it."""

import csv

import numpy as np
import pytest

from facechain.gan.producing.clusters.clustering import WITHHELD
from facechain.gan.producing.clusters.descriptions import describe_clusters
from facechain.gan.producing.clusters.face_attributes import AGE, MALE, WEIGHTS, YAW
from support.clusterings import clustering_of, two_clusters


def describe(faces, labels):
    attributes = np.zeros((len(faces), len(WEIGHTS)), np.float32)
    attributes[:, [AGE, MALE, YAW]] = faces
    return describe_clusters(clustering_of([[0]] * len(faces), labels, attributes=attributes))


@pytest.mark.parametrize(
    "faces, words",
    [
        ([(0.24, 0.49, -1.3)], ("20 to 29", "female", "left")),
        ([(0.26, 0.51, -1.2)], ("30 to 49", "male", "front")),
        ([(-2, 1, 1.2), (2, 1, 1.3), (2, 0, 1.3)], ("70 and over", "male", "right")),
        ([(-2, 0, 1.2)] * 3 + [(2, 1, 1.3)] * 2, ("0 to 2", "mixed", "mixed")),
        ([(0, 1, 0), (np.nan,) * 3], ("20 to 29", "male", "front")),
        ([(np.nan,) * 3], ("no face",) * 3),
    ],
)
def test_a_cluster_has_its_median_age_and_the_sex_and_pose_of_two_thirds(faces, words):
    summary = dict(zip(("age", "sex", "pose"), words, strict=True))
    assert describe(faces, [0] * len(faces)).to_json() == [{"cluster": 0, "images": len(faces), **summary}]


def test_the_table_counts_no_withheld_face():
    table = describe([(0, 0, 3), (1, 1, 0), (0, 0, -3), (1, 1, 0)], [0, 1, WITHHELD, 1]).table()
    _, row = csv.DictReader(table.splitlines())
    assert "\r" not in table
    summary = {"cluster": "1", "images": "2", "age": "50 to 69", "sex": "male", "pose": "front"}
    counts = {"age 50 to 69": "2", "sex male": "2", "pose front": "2"}
    assert {name: value for name, value in row.items() if value != "0"} == summary | counts


def test_clusters_of_pixels_have_no_description():
    assert describe_clusters(two_clusters()) is None
