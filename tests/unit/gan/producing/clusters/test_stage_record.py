"""The record on the chain states the clusters as they were released, and their quality."""

import hashlib

import numpy as np
import pytest
from safetensors import safe_open
from sklearn.metrics import silhouette_score

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.producing.clusters import quality, stage_record
from facechain.gan.producing.clusters.clustering import ClusteringOptions, SmallClusters
from facechain.gan.producing.clusters.quality import measure_quality
from facechain.gan.producing.clusters.stage_record import clustering_record, histogram
from facechain.gan.real_faces.face_framing import FaceFraming
from support.clusterings import clustering_of, two_clusters


@pytest.mark.parametrize("framing", [{}, {"framing": FaceFraming.FAIRFACE}])
def test_the_record_has_the_sizes_and_scores_without_the_withheld_image(framing):
    clustering, released = two_clusters(**framing), np.array([0, 7, 2, 20, 22, 25, 25])
    options = ClusteringOptions(clusters=5, k_min_cluster_size=2, small=SmallClusters.WITHHOLD)
    record = clustering_record(clustering, options, "filter")
    assert (record.stage_type, record.name, record.inputs) == (
        StageType.CLUSTERING,
        "mini-batch k-means",
        ("filter",),
    )
    assert record.artifact == hashlib.sha256(clustering.encode()).digest()
    assert dict(record.details) == {
        **framing,
        "feature_space": "pca-of-pixels",
        "components": "3",
        "variance_kept": "0.75",
        "clusters_asked": "5",
        "clusters": "2",
        "k_min_cluster_size": "2",
        "small_clusters": "withhold",
        "backend": "sklearn",
        "images": "7",
        "centroids_sha256": hashlib.sha256(np.float32([3, 1, 2, 23, 1, 2])).hexdigest(),
        "sizes": "3:1 4:1",
        "smallest": "3",
        "largest": "4",
        "silhouette": f"{silhouette_score(released[:, None], released > 10):.4g}",
        "silhouette_points": "7",
        "davies_bouldin": f"{(8 / 3 + 2) / 20:.4f}",
        "inertia": f"{44 / 7:.4f}",
        "variance_explained": f"{1 - 44 / 7 / released.var():.4f}",
    }


def test_the_recorded_model_has_the_projection_the_centroids_and_the_name_of_the_features(tmp_path):
    clustering = two_clusters(feature_space="faces")
    (tmp_path / "model").write_bytes(clustering.encode())
    with safe_open(tmp_path / "model", "numpy") as model:
        assert model.metadata() == {"feature_space": "faces"}
        for name in ("mean", "basis", "centroids"):
            assert np.array_equal(model.get_tensor(name), getattr(clustering, name))


def test_sizes_are_counted_in_ranges_only_if_their_list_is_too_long(monkeypatch):
    assert histogram(np.arange(1, 322)) == " ".join([*(f"{n}-:10" for n in range(1, 311, 10)), "311-:11"])
    monkeypatch.setattr(stage_record, "MAX_VALUE_BYTES", len("3:2 9:1"))
    assert histogram(np.array([3, 9, 3])) == "3:2 9:1"


@pytest.mark.parametrize(
    "points, labels, explained", [([0, 1], [0, 0], 0), ([0, 1], [0, 1], 1), ([1, 1], [0, 0], 1)]
)
def test_one_cluster_or_one_for_each_image_has_no_score_of_separation(points, labels, explained):
    scores = measure_quality(clustering_of(np.c_[points], labels), seed=bytes(32)).to_json()
    assert (scores["silhouette"], scores["davies_bouldin"], scores["variance_explained"]) == (
        None,
        None,
        explained,
    )


def test_the_seed_chooses_the_sample_for_the_silhouette(monkeypatch):
    monkeypatch.setattr(quality, "SILHOUETTE_SAMPLE", 20)
    clustering = clustering_of(np.c_[:60], np.arange(60) // 30)
    first, again, other = (measure_quality(clustering, seed=bytes([n]) * 32) for n in (0, 0, 1))
    assert first == again != other
    assert first.silhouette_points == 20
