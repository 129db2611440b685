"""The files of a clustering give each image its own label, and show no withheld face."""

import hashlib
from dataclasses import replace

import numpy as np
import pytest
from matplotlib.figure import Figure
from PIL import Image

from facechain.gan.clusters import files
from facechain.gan.clusters.descriptions import describe_clusters
from facechain.gan.clusters.files import write_clustering
from facechain.gan.faces.contact_sheets import FACE_SIDE
from support.cluster_charts import skip_charts
from support.clusterings import two_clusters

NAMES = ["a", "b", "=c", "d,e", "\udcff", "f", "g", "h"]
IMAGES = [np.full((200, 200, 3), (255, 0, number), np.uint8) for number in range(8)]


@pytest.fixture
def charts(monkeypatch):
    """The first panel of each chart by its file's name. Rendering them would take most of the time."""
    panels = {}
    monkeypatch.setattr(
        Figure, "savefig", lambda figure, path, **_: panels.update({path.name: figure.axes[0]})
    )
    return panels


def test_the_model_the_labels_and_the_medoids_are_those_of_the_clustering(tmp_path, monkeypatch):
    skip_charts(monkeypatch)
    digest = write_clustering(two_clusters(), NAMES, IMAGES, tmp_path)
    model = (tmp_path / "clusters.safetensors").read_bytes()
    assert (model, digest) == (two_clusters().encode(), hashlib.sha256(model).digest())
    table = b'file,cluster\na,0\nb,withheld\n\'=c,0\n"d,e",0\n\xff,1\nf,1\ng,1\nh,1\n'
    assert (tmp_path / "clusters.csv").read_bytes() == table
    with Image.open(tmp_path / "cluster-medoids.png") as sheet:
        pixels = np.asarray(sheet)
    shown = pixels[(pixels[..., :2] == (255, 0)).all(axis=2), 2]
    assert shown.tolist() == ([3] * FACE_SIDE + [5] * FACE_SIDE) * FACE_SIDE
    with pytest.raises(ValueError, match="zip"):
        write_clustering(two_clusters(), NAMES[1:], IMAGES, tmp_path)


@pytest.mark.parametrize("components, most, step, height", [(1, 8, 1, 0), (3, 3, 3, 1)])
def test_the_scatter_shows_two_components_of_evenly_spaced_images(
    tmp_path, monkeypatch, charts, *, components, most, step, height
):
    monkeypatch.setattr(files, "SCATTER_POINTS_MAX", most)
    whole = two_clusters()
    clustering = replace(
        whole, points=whole.points[:, :components], centroids=whole.centroids[:, :components]
    )
    write_clustering(clustering, NAMES, IMAGES, tmp_path)
    (dots,) = charts["clusters-pca.png"].collections
    assert dots.get_offsets().tolist() == [[x, height] for x in whole.points[::step, 0]]
    assert dots.get_array().tolist() == whole.labels[::step].tolist()


def test_descriptions_are_written_and_removed_with_the_clusters_that_they_describe(
    tmp_path, monkeypatch, charts
):
    skip_charts(monkeypatch)
    clustering = two_clusters(attributes=np.zeros((8, 6), np.float32))
    write_clustering(clustering, NAMES, IMAGES, tmp_path)
    assert (tmp_path / "cluster-descriptions.csv").read_text() == describe_clusters(clustering).table()
    assert list(charts) == ["cluster-descriptions.png"]
    write_clustering(two_clusters(), NAMES, IMAGES, tmp_path)
    assert not list(tmp_path.glob("cluster-descriptions.*"))
