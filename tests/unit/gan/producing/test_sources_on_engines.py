"""`produce` with each source and a release filter that rejects something, in one process and on Ray's engine."""

import json
import shutil
import stat
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
import onnx
import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import BUILT_IN
from facechain.gan.models.generators.training_framing import CROP_KEY
from facechain.gan.producing import ray_workers
from facechain.gan.producing.existing_images.image_folder import open_image_folder
from facechain.gan.producing.source import BatchSource
from facechain.media.portraits.codes import SCENE
from support.cluster_charts import skip_charts
from support.commands import joined, output
from support.faces import made_faces, write_folder
from support.onnx_generators import write_generator, write_portraits
from support.pretended_ray import PretendedRay

FILTER = ("--reference", "real", "--holdout-share", "0.5", "--false-match-rate", "1e-4")
BATCH = ("produce", "--no-submit", "--count", "12", "--clusters", "2", "--cluster-by", "pixels")
RAY = ("--engine", "ray", "--ray-address", "pretended")
PORTRAITS = ("--generator", "p.onnx", "--per-person", "3", "--with", "age=20-29,70+")
COPIED = (1, 5, 9)


@pytest.fixture(autouse=True)
def _in_a_folder_with_generators(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_charts(monkeypatch)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    monkeypatch.setitem(sys.modules, "ray", PretendedRay(CPU=2))
    write_generator(Path("g.onnx"), side=16)
    model = onnx.load(write_portraits(Path("p.onnx"), side=16))
    model.metadata_props.add(key=CROP_KEY, value="0.5 0.5 0.5")
    # The scene dominates, so that the filter rejects one image of a person and accepts the others.
    weights = onnx.numpy_helper.to_array(model.graph.initializer[0]) / 8
    weights[SCENE] *= 16
    model.graph.initializer[0].raw_data = weights.tobytes()
    onnx.save(model, "p.onnx")


def pixels(path):
    with Image.open(path) as image:
        return np.asarray(image)


def write_real_faces(*, margin=0):
    """Write a data set that has the images `COPIED` of the folder `all`, some of them among the held-out people."""
    faces = made_faces(people=210, per_person=1)
    faces.images[: len(COPIED)] = [pixels(f"all/{index:08d}.png") for index in COPIED]
    images = np.pad(faces.images, ((0, 0), (margin, 0), (margin, 0), (0, 0)))
    write_folder(replace(faces, images=images), Path("real"))


def table(folder):
    rows = map(json.loads, Path(folder, "metadata.jsonl").read_text().splitlines())
    return {int(Path(row.pop("file_name")).stem): row for row in rows}


def contents(folder):
    return {path.relative_to(folder): path.read_bytes() for path in Path(folder).rglob("*.*")}


def check_images(batch):
    """Check that the batch's table lists exactly its files, which are the right ones. Return the table."""
    rows = table(batch)
    assert list(rows) == sorted(int(path.stem) for path in Path(batch, "images").iterdir())
    assert len(rows) == 12
    assert rows.keys().isdisjoint(COPIED)
    for index in rows:
        assert np.array_equal(pixels(f"{batch}/images/{index:08d}.png"), pixels(f"all/{index:08d}.png"))
    return rows


@pytest.mark.parametrize("source", ["portraits", "onnx", "torch"])
def test_copies_of_real_faces_are_dropped_alike_on_both_engines(source, request, capsys):
    generator = str(request.getfixturevalue("run_folder")) if source == "torch" else "g.onnx"
    options = PORTRAITS if source == "portraits" else ("--generator", generator)
    options += ("--seed", "s", "--micro-batch", "4")
    output(capsys, "generate", *options, "--count", "128", "--out", "all")
    write_real_faces(margin=16 if source == "portraits" else 0)
    assert output(capsys, *BATCH, *options, *FILTER, "--out", "local")["rejected"] >= len(COPIED)
    rows = check_images("local")
    if source == "portraits":
        people, requested = [row["person"] for row in rows.values()], table("all")
        assert all(people.count(person) == 3 for person in people)
        assert all(requested[index].items() <= row.items() for index, row in rows.items())
    output(capsys, *BATCH, *options, *FILTER, *RAY, "--out", "ray")
    assert contents("ray") == contents("local")


def test_copies_of_real_faces_are_dropped_from_a_folder(capsys):
    output(capsys, "generate", "--generator", "g.onnx", "--seed", "s", "--count", "24", "--out", "all")
    write_real_faces()
    options = (*BATCH, *FILTER, "--images", "all", "--model", "theirs", "--micro-batch", "5")
    output(capsys, *options, "--out", "local")
    assert all(row["source"] == f"{index:08d}.png" for index, row in check_images("local").items())
    assert run([*options, *RAY, "--out", "ray"]) == 3
    assert "--engine ray requires a generator" in capsys.readouterr().err


@pytest.mark.parametrize("generator", ["p.onnx", "g.onnx"])
def test_a_folder_of_portraits_states_their_framing(generator, capsys):
    output(capsys, "generate", "--generator", generator, "--count", "1", "--out", "all")
    source = BatchSource.of_folder(open_image_folder(Path("all")), model=None)
    reference = source.reference_faces(Path("real"), kind="pixels", false_match_rate=1e-4, holdout_share=0.5)
    assert reference.is_for_portraits == (generator == "p.onnx")


def test_a_worker_with_other_reference_faces_refuses(monkeypatch, capsys):
    write_folder(made_faces(people=210, per_person=1), Path("real"))
    monkeypatch.setitem(sys.modules, "ray", PretendedRay(CPU=2, on_init=Path("real/0000/000.png").unlink))
    assert run([*BATCH, "--generator", "g.onnx", *FILTER, *RAY, "--out", "ray"]) == 3
    assert "reference faces on one of the Ray workers" in capsys.readouterr().err


def test_a_worker_with_another_generator_refuses(monkeypatch, capsys):
    monkeypatch.setitem(
        sys.modules, "ray", PretendedRay(CPU=2, on_init=lambda: write_generator(Path("g.onnx"), seed=1))
    )
    assert run([*BATCH, "--generator", "g.onnx", *RAY, "--out", "ray"]) == 3
    assert "different on one of the Ray workers" in joined(capsys.readouterr().err)


def test_a_worker_takes_a_built_in_generator_from_its_own_installation(monkeypatch, capsys):
    copy = Path(shutil.copy(BUILT_IN["portraits"], "copy.onnx"))
    monkeypatch.setitem(sys.modules, "ray", PretendedRay(CPU=2, on_init=copy.unlink))
    assert output(capsys, *BATCH, "--generator", "copy.onnx", *RAY, "--out", "ray")["images"] == 12


@pytest.mark.parametrize(
    "cluster, options, tasks",
    [
        ({"CPU": 48}, (), 12),
        ({"CPU": 48}, ("--workers", "3"), 3),
        ({"CPU": 48, "GPU": 2}, ("--device", "cuda"), 4),
        ({"CPU": 48, "grows_to": {"GPU": 3}}, ("--device", "cuda"), 6),
    ],
)
def test_the_number_of_tasks_follows_the_cluster(cluster, options, tasks, monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "ray", ray := PretendedRay(**cluster))
    monkeypatch.setattr(
        ray_workers, "Renderer", lambda loaded, **given: Renderer(loaded, **given | {"device": "cpu"})
    )
    batch = output(
        capsys, *BATCH, "--generator", "g.onnx", "--micro-batch", "1", *RAY, *options, "--out", "ray"
    )
    assert batch["device"] == "cpu", "the records name what the workers computed with"
    assert ray.most_tasks == tasks


def test_a_cluster_that_gets_no_gpu_is_refused(capsys):
    assert run([*BATCH, "--generator", "g.onnx", *RAY, "--device", "cuda", "--out", "ray"]) == 5
    assert "error: the Ray cluster has no GPU" in capsys.readouterr().err


def test_private_copies_are_closed_to_other_users():
    assert run([*BATCH, "--generator", "g.onnx", *RAY, "--private", "--store", "store", "--out", "ray"]) == 0
    assert {copy.stat().st_mode & stat.S_IRWXO for copy in Path("store").glob("*/*")} == {0}


def test_the_cluster_encodes_while_it_generates(monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "ray", ray := PretendedRay(CPU=1))
    monkeypatch.setattr("facechain.gan.producing.workers.CHUNK_PIXELS", 1)
    output(capsys, *BATCH, "--generator", "g.onnx", "--micro-batch", "1", *RAY, "--out", "ray")
    assert sorted(ray.started) == ["_apply"] * 12 + ["_draw"] * 12
    assert "_apply" in ray.started[:12]
