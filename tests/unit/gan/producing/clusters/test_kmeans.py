"""k-means uses all points, and its result depends only on them and on the seed."""

from types import SimpleNamespace

import numpy as np
import pytest

from facechain.gan.producing.clusters import kmeans
from facechain.gan.producing.clusters.kmeans import (
    KMeansBackend,
    choose_clusters,
    find_centroids,
    nearest_centroids,
)

PLACES = np.float32([[0, 0], [40, 0], [80, 40]])
POINTS = PLACES.repeat(40, axis=0) + np.random.default_rng(0).standard_normal((120, 2), np.float32)


@pytest.mark.parametrize("backend", KMeansBackend)
def test_sorted_points_beyond_one_batch_give_centroids_that_the_seed_repeats(monkeypatch, backend):
    monkeypatch.setattr(kmeans, "MINI_BATCH", 25)
    monkeypatch.setattr(kmeans, "LEAST_STEPS", 8)
    monkeypatch.setattr(kmeans, "FAISS_POINTS_PER_CLUSTER", 60)
    first, again, other = (
        find_centroids(POINTS, 1, backend=backend, random_state=n) for n in (1, 1, 2**31 + 2)
    )
    assert first.tolist() == again.tolist() != other.tolist()
    assert first.dtype == np.float32
    assert np.allclose(first, PLACES.mean(axis=0), atol=10)


def test_every_point_has_the_same_weight_in_its_centroid(monkeypatch):
    monkeypatch.setattr(kmeans, "MINI_BATCH", 30)
    monkeypatch.setattr(kmeans, "LEAST_STEPS", 3)
    found = find_centroids(POINTS, 3, backend=KMeansBackend.SKLEARN, random_state=1)
    assert np.allclose(sorted(found.tolist()), POINTS.reshape(3, 40, 2).mean(axis=1), atol=1e-4)


def test_points_of_every_chunk_get_their_nearest_centroid_even_far_from_the_origin(monkeypatch):
    monkeypatch.setattr(kmeans, "LABEL_CHUNK", 50)
    assert nearest_centroids(POINTS + 1e6, PLACES[::-1] + 1e6).tolist() == [2] * 40 + [1] * 40 + [0] * 40


@pytest.mark.parametrize("is_loaded", [True, False])
def test_a_blocked_torch_is_hidden_only_during_the_first_import_of_scikit_learn(monkeypatch, is_loaded):
    """The real import happens only once in a process, so the table of modules is the test's own."""
    modules, seen = {"torch": None} | ({"sklearn.cluster": object()} if is_loaded else {}), {}
    monkeypatch.setattr(kmeans, "sys", SimpleNamespace(modules=modules))
    importer = SimpleNamespace(import_module=lambda name: seen.update({name: "torch" in modules}))
    monkeypatch.setattr(kmeans, "importlib", importer)
    kmeans.load_scikit_learn()
    assert (seen, modules["torch"]) == ({"sklearn.cluster": is_loaded}, None)


def test_loading_scikit_learn_does_not_block_a_torch_that_is_merely_not_imported(monkeypatch):
    monkeypatch.setattr(kmeans, "sys", SimpleNamespace(modules={}))
    kmeans.load_scikit_learn()
    assert not kmeans.sys.modules


def test_faiss_uses_each_of_a_few_points_once_and_prints_no_warning(capfd):
    found = find_centroids(POINTS[::10], 1, backend=KMeansBackend.FAISS, random_state=1)
    assert np.allclose(found, POINTS[::10].mean(axis=0), atol=1e-4)
    assert not capfd.readouterr().err


def test_each_of_a_few_points_counts_in_the_choice_of_the_number_of_clusters(monkeypatch):
    monkeypatch.setattr(kmeans, "CHOICES", (1, 2))
    monkeypatch.setattr(kmeans, "LEAST_STEPS", 1)
    assert [
        choose_clusters(one_outlier[:, None], random_state=1) for one_outlier in np.eye(16, dtype=np.float32)
    ] == [2] * 16
