"""No released cluster is below the minimum size, and a withheld image belongs to none."""

from dataclasses import replace

import numpy as np
import pytest

from facechain.gan.base.errors import ConfigError
from facechain.gan.producing.clusters.clustering import (
    MAX_CLUSTERS,
    WITHHELD,
    ClusteringOptions,
    SmallClusters,
    cluster_images,
    merge_small,
    withhold_small,
)
from support.clusterings import two_clusters


def random_clusters():
    """Yield labels, centroids and a minimum size. Some clusters are empty, and many have exactly that size."""
    draw = np.random.default_rng(0)
    for _ in range(100):
        count = draw.integers(1, 9)
        yield (
            draw.integers(count, size=14),
            draw.normal(size=(count, 3)).astype(np.float32),
            draw.integers(1, 9),
        )


def test_the_smallest_cluster_joins_its_nearest_until_all_are_large_enough():
    for labels, centroids, least in random_clusters():
        groups = [list(np.flatnonzero(labels == label)) for label in np.unique(labels)]
        places = centroids[labels]
        while len(smallest := min(groups, key=len)) < least:
            groups.remove(smallest)
            distances = [np.linalg.norm(places[group].mean(0) - places[smallest].mean(0)) for group in groups]
            groups[np.argmin(distances)] += smallest
        merged, centres = merge_small(labels, centroids, least=least)
        assert [set(np.flatnonzero(merged == n)) for n in range(len(centres))] == list(map(set, groups))
        assert np.allclose(centres, [places[group].mean(0) for group in groups], atol=1e-6)
        assert (merged.dtype, centres.dtype) == (np.int64, np.float32)


def test_merging_ends_with_one_cluster_if_there_are_too_few_images():
    labels, centres = merge_small(np.array([0, 1]), np.array([[0], [2]], np.float32), least=3)
    assert (labels.tolist(), centres.tolist()) == ([0, 0], [[1]])


def test_exactly_the_members_of_small_clusters_are_withheld():
    for labels, centroids, least in random_clusters():
        found, centres = withhold_small(labels, centroids, least=least)
        kept = found != WITHHELD
        assert kept.tolist() == [(labels == label).sum() >= least for label in labels]
        assert np.array_equal(centres[found[kept]], centroids[labels[kept]])
        assert set(found[kept]) == set(range(len(centres)))


@pytest.mark.parametrize("small, sizes", [(SmallClusters.MERGE, [3, 6]), (SmallClusters.WITHHOLD, [3, 4])])
def test_the_options_decide_what_happens_to_a_cluster_just_below_the_minimum(small, sizes):
    images = np.repeat(np.uint8([0, 200, 255]), [3, 4, 2]).repeat(3).reshape(9, 1, 1, 3)
    options = ClusteringOptions(clusters=3, k_min_cluster_size=3, small=small)
    assert sorted(cluster_images(images, options=options, seed=bytes(32)).sizes) == sizes


def test_removing_images_keeps_each_label_with_its_point_and_attributes():
    clustering = two_clusters(attributes=np.arange(8.0)[:, None])
    assert (clustering.sizes.tolist(), clustering.medoids.tolist()) == ([3, 4], [3, 5])
    left = clustering.without(clustering.labels != 0)
    assert (left.points[:, 0].tolist(), left.attributes[:, 0].tolist()) == ([0, 7, 2], [0, 2, 3])
    assert (left.sizes.tolist(), left.without_face, two_clusters().without_face) == ([3, 0], 0, 0)


def test_options_are_accepted_up_to_their_limits():
    options = ClusteringOptions(clusters=MAX_CLUSTERS, components=1)
    options.check_count(MAX_CLUSTERS)
    with pytest.raises(ConfigError, match="--clusters"):
        options.check_count(MAX_CLUSTERS - 1)
    for name, value in (("clusters", MAX_CLUSTERS + 1), ("clusters", -1), ("components", 0)):
        with pytest.raises(ConfigError, match=rf"\b{name}\b") as caught:
            replace(options, **{name: value})
        assert str(value) in str(caught.value)
