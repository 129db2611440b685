"""The files of a clustering give each image its own label, and show no withheld face."""

import csv
import hashlib
import signal
import sys
from dataclasses import replace

import numpy as np
import pytest
from PIL import Image

from facechain.gan.base import plots
from facechain.gan.base.json_files import PNG_BYTES_MAX
from facechain.gan.producing.clusters import files
from facechain.gan.producing.clusters.files import shown_images, write_clustering
from support.cluster_charts import skip_charts
from support.clusterings import clustering_of, two_clusters

NAMES = ["a", "b", "=c", "d,e", "\udcff", "=f", "g", "h"]
IMAGES = [np.full((200, 200, 3), (255, 0, number), np.uint8) for number in range(8)]


def images_in(chart):
    """Return how many pixels each of `IMAGES` covers in a chart."""
    with Image.open(chart) as image:
        pixels = np.asarray(image)
    return np.bincount(pixels[(pixels[..., :2] == (255, 0)).all(axis=2), 2], minlength=len(IMAGES))


def test_the_model_and_the_tables_are_those_of_the_clustering(tmp_path, monkeypatch):
    skip_charts(monkeypatch)
    digest = write_clustering(two_clusters(), NAMES, IMAGES, tmp_path)
    model = (tmp_path / "clusters.safetensors").read_bytes()
    assert model == two_clusters().encode()
    assert digest == hashlib.sha256(model).digest()
    table = b"file,cluster\na,0\nb,withheld\n'=c,0\n\"d,e\",0\n\xff,1\n'=f,1\ng,1\nh,1\n"
    assert (tmp_path / "clusters.csv").read_bytes() == table
    descriptions = 'cluster,images,representative\n0,3,"d,e"\n1,4,\'=f\n'
    assert (tmp_path / "cluster-descriptions.csv").read_text() == descriptions
    with pytest.raises(ValueError, match="zip"):
        write_clustering(two_clusters(), NAMES[1:], IMAGES, tmp_path)


def test_the_charts_show_representatives_and_members_but_no_withheld_image(tmp_path):
    write_clustering(two_clusters(), NAMES, IMAGES, tmp_path)
    on_sheet = images_in(tmp_path / "cluster-medoids.png")
    assert np.flatnonzero(on_sheet).tolist() == sorted(shown_images(two_clusters())) == [0, 2, 3, 4, 5, 6, 7]
    assert sorted(np.argsort(on_sheet)[-2:]) == [3, 5], "the representatives are drawn largest"
    assert np.flatnonzero(images_in(tmp_path / "clusters-pca.png")).tolist() == [3, 5]
    for chart in tmp_path.glob("*.png"):
        with Image.open(chart) as image:
            assert image.width == 1800
            assert round(image.info["dpi"][0]) == 300


def test_a_caller_may_supply_only_the_representatives(tmp_path, monkeypatch):
    skip_charts(monkeypatch)
    write_clustering(two_clusters(), NAMES, {3: IMAGES[3], 5: IMAGES[5]}, tmp_path)
    assert np.flatnonzero(images_in(tmp_path / "cluster-medoids.png")).tolist() == [3, 5]


def test_the_map_has_a_sample_of_the_released_images_and_every_representative(tmp_path, monkeypatch):
    skip_charts(monkeypatch)
    drawn, whole = [], two_clusters()
    monkeypatch.setattr(files, "cluster_scatter", lambda *arguments: drawn.extend(arguments))
    monkeypatch.setattr(files, "SCATTER_POINTS_MAX", 3)
    write_clustering(
        replace(whole, points=whole.points[:, :1], centroids=whole.centroids[:, :1]), NAMES, IMAGES, tmp_path
    )
    points, labels, _, faces, _ = drawn
    assert points.tolist() == [[x, 0] for x in (0, 2, 20, 22, 25)]
    assert labels.tolist() == [0, 0, 1, 1, 1]
    assert [face.point for face in faces] == [(2, 0), (22, 0)]


def test_charts_of_many_clusters_show_the_largest_and_fit_into_a_report(tmp_path):
    draw = np.random.default_rng(0)
    labels = np.concatenate([np.arange(200), np.arange(72, 200).repeat(4)])
    clustering = clustering_of(draw.normal(size=(len(labels), 2)), labels)
    noise = draw.integers(0, 256, (len(labels), 100, 100, 3), dtype=np.uint8)
    write_clustering(clustering, list(map(str, labels)), noise, tmp_path)
    assert set(labels[shown_images(clustering)]) == set(range(200 - plots.CLUSTERS_SHOWN, 200))
    assert max(chart.stat().st_size for chart in tmp_path.glob("*.png")) <= PNG_BYTES_MAX
    assert len((tmp_path / "cluster-descriptions.csv").read_text().splitlines()) == 201


def test_descriptions_of_faces_keep_their_columns_and_go_with_their_clusters(tmp_path, monkeypatch):
    skip_charts(monkeypatch)
    write_clustering(two_clusters(attributes=np.zeros((8, 6), np.float32)), NAMES, IMAGES, tmp_path)
    header, first, _ = csv.reader((tmp_path / "cluster-descriptions.csv").read_text().splitlines())
    assert header[:5] == ["cluster", "images", "age", "sex", "pose"]
    assert header[-2:] == ["pose right", "representative"]
    assert first[-1] == "d,e"
    assert (tmp_path / "cluster-descriptions.png").exists()
    write_clustering(two_clusters(), NAMES, IMAGES, tmp_path)
    assert not (tmp_path / "cluster-descriptions.png").exists()


def test_withheld_points_are_left_off_the_map(tmp_path):
    points, labels = np.arange(8, dtype=np.float32).reshape(4, 2), np.array([0, 1, 1, -1])
    plots.cluster_scatter(points, labels, tmp_path / "all.png")
    plots.cluster_scatter(points[:3], labels[:3], tmp_path / "released.png")
    assert (tmp_path / "all.png").read_bytes() == (tmp_path / "released.png").read_bytes()


def test_ctrl_c_while_a_chart_is_drawn_stays_an_interrupt(tmp_path, monkeypatch):
    from matplotlib.transforms import AffineBase

    to_array = AffineBase.__array__

    def interrupted(transform, *arguments, **options):
        if sys._getframe(1).f_code.co_name == "draw_path":  # the native renderer is asking
            signal.raise_signal(signal.SIGINT)
        return to_array(transform, *arguments, **options)

    monkeypatch.setattr(AffineBase, "__array__", interrupted)
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            plots.size_histogram(np.array([3, 4]), tmp_path / "sizes.png")
    finally:
        signal.signal(signal.SIGINT, before)
