"""Clustering by the face, and of large images. The anonymiser paints faces of a known sex, age and pose."""

import csv
import json
import subprocess
import sys
import tracemalloc
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import ConfigError, DatasetError
from facechain.gan.base.provenance_records import make_record, write_stages
from facechain.gan.producing.clusters import face_attributes
from facechain.gan.producing.clusters.clustering import ClusteringOptions, cluster_features, cluster_images
from facechain.gan.producing.clusters.descriptions import describe_clusters
from facechain.gan.producing.clusters.image_features import ClusterBy, open_features
from facechain.gan.producing.clusters.stored_images import open_stored_images
from facechain.gan.real_faces.face_framing import FaceFraming
from facechain.media.anonymization.painter import shipped_painter
from facechain.media.faces.crop_geometry_and_attributes import AGE, MALE, YAW
from facechain.media.portraits.options import SAMPLING
from support.commands import failure, output
from support.faces import made_faces, png
from support.photographs import DETECTOR, YUNET, needs_yunet, scene

SEED = bytes(32)
BY_FACE = ClusteringOptions(clusters=4, by=ClusterBy.FACE)
KINDS = np.arange(24) % 4
WITHOUT_TORCH = """
import sys
class NoTorch:
    def find_spec(self, name, *_):
        if name == "torch":
            raise ModuleNotFoundError(name=name)
sys.meta_path.insert(0, NoTorch())
from facechain.cli.main import main
from facechain.gan.producing.filtering.build_release_filter import calibrate_filter
main()
"""


@pytest.fixture(scope="module")
def faces():
    """Women who look left, women who look right, young men and old men, each with light and with dark skin."""
    values = np.tile(np.array([0, 0, 0, 200, 150, 125, 0, 0, 0, 0], np.float32), (len(KINDS), 1))
    values[:, [MALE, AGE, YAW]] = np.array([(0, 0, -6), (0, 0, 6), (1, 0, 0), (1, 1.5, 0)])[KINDS]
    values[len(KINDS) // 2 :, 3:6] = (120, 80, 60)
    return shipped_painter().synthesize(values, rng=np.random.default_rng(0))


def tight(faces):
    """Return the faces as FairFace frames them."""
    return np.array([Image.fromarray(face).resize((128, 128), box=(10, 20, 54, 64)) for face in faces])


def save(folder, images):
    folder.mkdir()
    for number, image in enumerate(images):
        (folder / f"{number:03d}.png").write_bytes(png(image))
    return str(folder)


@pytest.mark.parametrize("framed, framing", [(np.asarray, FaceFraming.CELEBA), (tight, FaceFraming.FAIRFACE)])
def test_clusters_follow_sex_age_and_pose_but_not_the_skin(faces, framed, framing):
    clustering = cluster_images(framed(faces), options=BY_FACE, seed=SEED)
    assert clustering.framing is framing
    usual = [np.bincount(clustering.labels[kind == KINDS]).argmax() for kind in range(4)]
    assert (clustering.labels == np.take(usual, KINDS)).mean() > 0.85
    left, right, young, old = map(describe_clusters(clustering).summary, usual)
    assert [(words["sex"], words["pose"]) for words in (left, right, young)] == [
        ("female", "left"),
        ("female", "right"),
        ("male", "front"),
    ]
    assert int(young["age"].split()[0]) < 50 <= int(old["age"].split()[0])


@pytest.mark.parametrize("by", ClusterBy)
def test_features_of_chunks_give_the_clusters_of_the_whole(faces, by):
    images, options = tight(faces), replace(BY_FACE, by=by).for_portraits()
    features = open_features(options, sample=images[:1])
    rows = np.concatenate([features(chunk) for chunk in np.array_split(images, 5)])
    assert rows[0].nbytes <= 32 * 32 * 3
    clustering = cluster_features(rows, features, options=options, seed=SEED)
    assert clustering.encode() == cluster_images(images, options=options, seed=SEED).encode()


def test_an_image_without_a_face_is_clustered_but_not_described(monkeypatch):
    monkeypatch.setattr(face_attributes, "open_detector", {Path("named.onnx"): DETECTOR}.get)
    images = np.array([scene(600, 400, *faces) for faces in ([(50, 60, 200)], [(400, 200, 50)], [])])
    options = replace(BY_FACE, clusters=1, framing=FaceFraming.DETECT, detector=Path("named.onnx"))
    clustering = cluster_images(images, options=options, seed=SEED)
    assert (clustering.without_face, clustering.sizes.tolist()) == (1, [3])
    assert clustering.attributes.dtype == np.float32
    assert np.allclose([clustering.points[2], clustering.points[:2].mean(axis=0)], 0, atol=1e-4)
    assert describe_clusters(clustering).counts["sex"].sum() == 2
    with pytest.raises(ConfigError, match=r"no face in any image.*--cluster-by pixels"):
        cluster_images(images[2:], options=options, seed=SEED)


@needs_yunet
def test_the_detector_finds_faces_that_are_not_aligned(faces, tmp_path, capsys):
    images = np.pad(faces, ((0, 0), (10, 60), (90, 20), (0, 0)), mode="edge")
    arguments = (
        "--cluster-by",
        "face",
        "--clusters",
        "4",
        "--detector",
        YUNET,
        "--out",
        str(tmp_path / "out"),
    )
    result = output(capsys, "cluster", "--images", save(tmp_path / "faces", images), *arguments)
    assert (result["framing"], result["without_face"]) == ("detect", 0)


def test_large_files_are_not_kept_in_memory_and_give_a_small_model(tmp_path):
    small = made_faces(people=24, per_person=1, side=8).images
    for number, image in enumerate(small):
        Image.fromarray(image).resize((512, 512)).save(tmp_path / f"{number}.jpg")
    options = ClusteringOptions(clusters=2)
    cluster_images(small, options=options, seed=SEED)  # imports the libraries
    tracemalloc.start()
    try:
        clustering = open_stored_images(tmp_path).cluster(options, seed=SEED)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert peak < 8 * 512 * 512 * 3
    assert (clustering.feature_space, clustering.basis.shape) == ("pca-of-pixels-at-32x32", (24, 32 * 32 * 3))


def test_images_of_64_pixels_are_clustered_at_their_own_size(faces):
    clustering = cluster_images(faces, options=ClusteringOptions(clusters=2), seed=SEED)
    assert (clustering.feature_space, len(clustering.mean)) == ("pca-of-pixels", 64 * 64 * 3)
    assert b"__metadata__" not in clustering.encode()


def test_the_command_lowers_its_default_and_describes_the_clusters_without_torch(faces, tmp_path, capsys):
    out = tmp_path / "out"
    command = ("cluster", "--images", save(tmp_path / "faces", faces), "--out", str(out))
    program = [sys.executable, "-c", WITHOUT_TORCH, *command, "--cluster-by", "face", "--json"]
    done = subprocess.run(program, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    rows = list(csv.DictReader((out / "cluster-descriptions.csv").read_text().splitlines()))
    assert len(rows) == 3
    assert sum(int(row["sex female"]) + int(row["sex male"]) for row in rows) == len(faces)
    assert [row["sex"] for row in rows] == [row["sex"] for row in json.loads(done.stdout)["descriptions"]]
    assert (out / "cluster-descriptions.png").exists()
    assert output(capsys, *command)["feature_space"] == "pca-of-pixels"
    assert not (out / "cluster-descriptions.png").exists()


def test_a_number_of_clusters_that_the_user_gave_is_not_lowered(faces, tmp_path, capsys):
    np.save(tmp_path / "faces.npy", faces)
    arguments = ("--images", str(tmp_path / "faces.npy"), "--out", str(tmp_path), "--clusters", "125")
    assert "more clusters than images" in failure(capsys, "cluster", *arguments)[1]


def test_portraits_are_clustered_by_the_face_unless_the_user_chooses(faces, tmp_path, capsys):
    folder = save(tmp_path / "faces", tight(faces[:8]))
    write_stages(
        tmp_path / "faces",
        [make_record(StageType.GENERATION, "8 images", {"sampling": SAMPLING}, source=None)],
    )
    command = ("cluster", "--images", folder, "--out", str(tmp_path / "out"))
    result = output(capsys, *command)
    assert result["framing"] == "fairface"
    assert run(list(command)) == 0
    assert "without face" not in capsys.readouterr().out, "no detector looked"
    assert output(capsys, *command, "--cluster-by", "pixels")["feature_space"] == "pca-of-pixels-at-32x32"


def test_a_chart_among_the_faces_is_refused_although_its_thumbnail_would_fit(tmp_path):
    save(tmp_path / "faces", [*made_faces(people=2, per_person=1, side=32).images, scene(800, 400)])
    with pytest.raises(
        DatasetError, match=r"002\.png is not the same size as 000\.png: 800x400 instead of 32x32"
    ):
        open_stored_images(tmp_path / "faces")


def test_portraits_have_their_own_framing_unless_the_user_chooses():
    assert ClusteringOptions().for_portraits().by is ClusterBy.FACE
    assert BY_FACE.for_portraits().framing is FaceFraming.FAIRFACE
    assert replace(BY_FACE, framing=FaceFraming.CELEBA).for_portraits().framing is FaceFraming.CELEBA


def test_the_framing_of_a_folder_is_not_that_of_its_first_image_alone(faces, tmp_path):
    save(tmp_path / "faces", [tight(faces[:1])[0, ::2, ::2], *faces[1:8]])
    assert open_stored_images(tmp_path / "faces").cluster(BY_FACE, seed=SEED).framing is FaceFraming.CELEBA
