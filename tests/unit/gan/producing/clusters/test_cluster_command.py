"""`facechain cluster` on batches and runs, and with the clusters of an earlier result."""

import csv
import json
import shutil
from pathlib import Path

import numpy as np
import pytest

from facechain.cli.main import run
from facechain.media.dataset.layout import MEDOIDS_FILE
from facechain.media.files.file_origin import CROPS_FILE, CROPS_FORMAT, has_sheet_keyword
from support.cluster_charts import skip_charts
from support.commands import failure, output
from support.faces import made_faces, write_folder

PRODUCE = ("produce", "--no-submit", "--seed", "1", "--clusters", "4", "--model", "made")


@pytest.fixture(scope="module")
def batch(tmp_path_factory):
    folder = tmp_path_factory.mktemp("clustered")
    faces = write_folder(made_faces(people=4, per_person=6), folder / "faces")
    assert (
        run(
            [
                *PRODUCE,
                "--images",
                str(faces),
                "--out",
                str(folder / "batch"),
                "--data-dir",
                str(folder / "data"),
            ]
        )
        == 0
    )
    return folder / "batch"


@pytest.fixture(autouse=True)
def _home(batch, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    skip_charts(monkeypatch)
    shutil.copytree(batch, "batch")
    capsys.readouterr()


def files_of(folder):
    return {path: path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


def test_only_the_faces_of_a_batch_or_its_archive_are_clustered(capsys):
    for images in ("batch", shutil.make_archive("packed", "zip", "batch")):
        assert (
            output(capsys, "cluster", "--images", images, "--clusters", "2", "--out", "out")["images"] == 24
        )


@pytest.mark.parametrize("out", ["batch", "batch/clustering", "link", "run"])
def test_the_records_of_a_run_or_a_batch_are_not_replaced(capsys, run_folder, out):
    shutil.copytree(run_folder, "run")
    Path("link").symlink_to("batch/clustering")
    before = files_of(".")
    assert "must not be replaced" in failure(capsys, "cluster", "--images", "batch", "--out", out)[1]
    assert files_of(".") == before


def test_a_batch_sorted_into_its_own_clusters_gets_its_own_labels(capsys):
    result = output(capsys, "cluster", "--images", "batch", "--from", "batch", "--out", "out")
    assert Path("out/clusters.csv").read_bytes() == Path("batch/clustering/clusters.csv").read_bytes()
    assert result["difference"] == 0
    assert result["warnings"] == []
    assert not Path("out/stage.json").exists()


def test_the_shares_of_another_set_are_compared_with_the_earlier_ones(capsys):
    faces = made_faces(people=4, per_person=6)
    np.save("all.npy", faces.images)
    np.save("one.npy", faces.images[:6])
    output(capsys, "cluster", "--images", "all.npy", "--clusters", "4", "--out", "earlier")
    table = Path("earlier/clusters.csv")
    table.write_text(table.read_text().replace(",", ";"), encoding="utf-16")  # as a spreadsheet may save it
    result = output(capsys, "cluster", "--images", "one.npy", "--from", "earlier", "--out", "out")
    assert result["difference"] == 0.75
    assert result["difference_by_chance"] < 0.5
    assert result["empty_clusters"] == 3
    rows = list(csv.DictReader(Path("out/cluster-shares.csv").read_text().splitlines()))
    assert sorted(float(row["share"]) for row in rows) == [0, 0, 0, 1]
    assert {row["earlier_share"] for row in rows} == {"0.25"}


def test_merged_clusters_are_mentioned(capsys):
    output(
        capsys,
        "cluster",
        "--images",
        "batch",
        "--clusters",
        "12",
        "--k-min-cluster-size",
        "4",
        "--out",
        "merged",
    )
    (warning,) = output(capsys, "cluster", "--images", "batch", "--from", "merged", "--out", "out")[
        "warnings"
    ]
    assert "small clusters merged" in warning


def test_portraits_are_sorted_by_their_faces(capsys):
    options = ("--generator", "portraits", "--count", "4", "--clusters", "2", "--seed", "1")
    output(capsys, "produce", *options, "--no-submit", "--out", "faces", "--data-dir", "data")
    result = output(capsys, "cluster", "--images", "faces", "--from", "faces", "--out", "out")
    assert result["difference"] == 0
    assert result["without_face"] is None


def test_watermarks_are_mentioned(capsys):
    faces = write_folder(made_faces(people=4, per_person=1, side=256), Path("large"))
    output(capsys, *PRODUCE, "--images", str(faces), "--watermark", "--out", "marked", "--data-dir", "data")
    (warning,) = output(capsys, "cluster", "--images", "marked", "--from", "marked", "--out", "out")[
        "warnings"
    ]
    assert "watermarked" in warning


@pytest.mark.parametrize("shape", [(32, 32), (8, 32), (128, 128)])
def test_images_of_another_size_are_refused(capsys, shape):
    np.save("other.npy", np.zeros((3, *shape, 3), np.uint8))
    assert (
        "16x16 pixels"
        in failure(capsys, "cluster", "--images", "other.npy", "--from", "batch", "--out", "out")[1]
    )
    assert not Path("out").exists()


def test_what_cannot_be_compared_is_refused_with_its_cause(capsys):
    def refusal(earlier, *options):
        return failure(capsys, "cluster", "--images", "batch", "--from", earlier, "--out", "out", *options)[1]

    shutil.copytree("batch/images", "fetched/images")
    Path("fetched/registration.json").write_text(json.dumps({"format": "facechain-registration-1"}))
    assert "fetched folder" in refusal("fetched")
    assert "--clusters is for new clusters" in refusal("batch", "--clusters", "3")
    shutil.copytree("batch/clustering", "out")
    assert "would be replaced" in refusal("out")
    Path("batch/clustering/clusters.csv").write_text("file,cluster\na.png,4\n")
    assert "line 2 does not name one of the 4 clusters" in refusal("batch")
    Path("batch/clustering/clusters.safetensors").write_bytes(b"cut")
    assert "is damaged" in refusal("batch")


@pytest.mark.parametrize(
    "images, is_real", [("crops", True), ("crops/single", True), ("crops.zip", True), ("batch", False)]
)
def test_sheets_of_real_crops_say_what_they_show(images, is_real):
    shutil.copytree("batch/images", "crops/single")
    Path("crops", CROPS_FILE).write_text(json.dumps({"format": CROPS_FORMAT}))
    shutil.make_archive("crops", "zip", "crops")
    assert run(["cluster", "--images", images, "--clusters", "2", "--out", "out"]) == 0
    assert has_sheet_keyword(Path("out", MEDOIDS_FILE).read_bytes()) == is_real


def test_another_shape_with_as_many_pixels_is_refused_or_mentioned(capsys):
    np.save("wide.npy", np.zeros((3, 8, 32, 3), np.uint8))
    compare = ("cluster", "--images", "wide.npy", "--out", "out", "--from")
    output(capsys, "cluster", "--images", "batch", "--clusters", "2", "--out", "earlier")
    assert "with 16x16 pixels" in failure(capsys, *compare, "earlier")[1]
    shutil.copytree("batch/clustering", "without-size")
    (warning,) = output(capsys, *compare, "without-size")["warnings"]
    assert "check that they also had 32x8 pixels" in warning


def test_withheld_images_are_mentioned(capsys):
    np.save("wide.npy", made_faces(people=4, per_person=6).images[:20, :8])
    options = ("--clusters", "4", "--k-min-cluster-size", "4", "--small-clusters", "withhold")
    output(capsys, "cluster", "--images", "wide.npy", *options, "--out", "earlier")
    result = output(capsys, "cluster", "--images", "wide.npy", "--from", "earlier", "--out", "out")
    (warning,) = result["warnings"]
    assert f"leave out {20 - result['earlier_images']} of its images" in warning
