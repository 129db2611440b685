"""The release filter cuts the reference as the generator saw it, and warns if it could not find a copy."""

import json
from dataclasses import replace

import numpy as np
import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.gan.base.errors import FilterError
from facechain.gan.measuring.metrics.evaluate import framing_warning
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.models.generators.training_framing import framed_as_in_training
from facechain.gan.producing.batch_run import produce_batch
from facechain.gan.producing.clusters.clustering import ClusteringOptions
from facechain.gan.producing.existing_images.image_folder import open_image_folder
from facechain.gan.producing.filtering.build_release_filter import FIRST_VERSION, ReferenceFaces
from facechain.gan.producing.filtering.filter_framing import check_framing
from facechain.gan.producing.options import BatchOptions
from facechain.gan.producing.source import BatchSource
from facechain.gan.producing.unfinished_run import open_run, unfinished_folder
from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.real_faces.face_framing import framed_like_celeba_32
from support.batch_folders import make_batch, make_producer
from support.cluster_charts import skip_cluster_files
from support.framed_faces import (
    SMALL_REFERENCE,
    celeba_frame,
    crops,
    framed,
    surrounded,
    wide_frame,
    write_faces,
)

pytestmark = pytest.mark.slow
pytest.importorskip("torch")


@pytest.fixture(scope="module")
def frames(tmp_path_factory):
    return write_faces(tmp_path_factory.mktemp("celeba") / "frames", map(celeba_frame, crops()))


@pytest.fixture(scope="module")
def source():
    return BatchSource.of_generator(*open_any_generator("celeba-32"))


@pytest.fixture(scope="module")
def reference(source, frames):
    return source.reference_faces(frames, kind="pixels", **SMALL_REFERENCE)


def test_copies_by_celeba_32_are_found_in_celebas_frames_without_a_warning(reference):
    release_filter = ReferenceFaces.from_json(json.loads(json.dumps(reference.to_json()))).open_filter()
    assert not release_filter.check(crops()).accepted.any()
    check_framing(release_filter, crops()[:4])
    assert release_filter.framing_warning is None
    assert "comparison" not in release_filter.facts()


def test_only_frames_are_cut_and_at_any_scale(tmp_path):
    faces = crops()[:4]
    halved = [np.asarray(Image.fromarray(celeba_frame(face)).resize((89, 109))) for face in faces]
    cropped = [framed(face, (178, 218), 0, 20, 178) for face in faces]
    for name, images in {"halved": halved, "square": faces, "cropped": cropped}.items():
        folder = write_faces(tmp_path / name, images)
        cut = framed_like_celeba_32(folder, open_dataset(folder, resolution=32))
        assert np.abs(cut.images.astype(int) - faces).mean() < 8, name


def test_a_run_that_began_with_the_first_filter_keeps_it_and_records_its_doubt(
    source, reference, tmp_path, monkeypatch
):
    skip_cluster_files(monkeypatch)
    options = BatchOptions(count=4, seed=bytes(32), micro_batch=8, clustering=ClusteringOptions(clusters=1))
    out, producer = tmp_path / "batch", make_producer(source, options, tmp_path / "data", reference=reference)
    began = producer.with_reference(replace(reference, version=FIRST_VERSION)).with_filter().description
    with pytest.raises(KeyboardInterrupt), open_run(out) as stopped:
        stopped.begin(began, options.seed, is_seed_drawn=False)
        raise KeyboardInterrupt
    path = unfinished_folder(out) / "run.json"
    saved = json.loads(path.read_text())
    for added in ("version", "is_for_celeba_32"):
        del saved["description"]["reference"][added]
    path.write_text(json.dumps(saved))
    with produce_batch(producer, out) as batch:
        assert batch.rejected < 100  # the current filter would reject all 224 faces of the reference
    stages = json.loads((out / "batch.json").read_text())["stages"]
    assert any(["comparison", "unreliable"] in stage["details"] for stage in stages)


@pytest.mark.parametrize("version", [1, 2])
def test_a_folder_that_an_older_filter_made_is_repaired(source, reference, tmp_path, monkeypatch, version):
    if version == 2:  # that version finds the copies in CelebA's frames, but not before another background
        reference = replace(
            reference, path=write_faces(tmp_path / "real", surrounded(crops(), crops()[::-1, ::-1]))
        )
    skip_cluster_files(monkeypatch)
    if version == 1:  # that version had no such check
        monkeypatch.setattr("facechain.gan.producing.producer.check_framing", lambda *_: None)
    options = BatchOptions(
        count=4, first=216, seed=bytes(32), micro_batch=8, clustering=ClusteringOptions(clusters=1)
    )
    out = tmp_path / "batch"

    def produce(reference):
        make_batch(out, source, options, reference=reference)
        return {path: path.read_bytes() for path in (out / "images").iterdir()}

    made = produce(replace(reference, version=version))
    assert int(min(made).stem) < len(crops())  # a copy, which the current filter would reject
    min(made).write_bytes(b"")
    assert produce(reference) == made
    assert not unfinished_folder(out).exists()


def test_a_repair_tries_an_older_filter_if_the_current_one_leaves_too_few_images(source, reference, tmp_path):
    real = write_faces(tmp_path / "real", surrounded(crops(), crops()[::-1, ::-1]))
    images = tmp_path / "images"
    images.mkdir()
    for number, face in enumerate(crops()[:4]):
        Image.fromarray(face).save(images / f"{number}.png")
    folder = BatchSource.of_folder(open_image_folder(images), model=None)
    options = BatchOptions(count=4, seed=bytes(32), clustering=ClusteringOptions(clusters=1))
    out = tmp_path / "batch"

    def produce(**version):
        faces = replace(reference, path=real, **version)
        make_batch(out, folder, options, reference=faces)
        return {path: path.read_bytes() for path in (out / "images").iterdir()}

    with pytest.raises(FilterError):
        produce()
    made = produce(version=2)
    min(made).write_bytes(b"")
    assert produce() == made


def test_slightly_moved_copies_are_found_and_no_more_strangers_are_rejected(source, tmp_path):
    real = write_faces(tmp_path / "real", crops()[:210])
    reference = source.reference_faces(real, kind="pixels", **SMALL_REFERENCE)
    current, first = reference.open_filter(), replace(reference, version=FIRST_VERSION).open_filter()
    turned = [
        Image.fromarray(face).rotate(4, Image.Resampling.BICUBIC, translate=(2, -1)) for face in crops()[:20]
    ]
    copies = np.concatenate([np.stack(turned), np.stack(turned)[:, :, ::-1]])
    assert current.check(copies).accepted.mean() <= 0.1
    assert first.check(copies).accepted.mean() > 0.3
    others = np.concatenate([crops()[210:], np.zeros_like(crops()[:1])])
    assert current.check(others).accepted.tolist() == first.check(others).accepted.tolist()


def test_faces_that_share_an_oval_mask_are_not_taken_for_moved_copies(source, tmp_path):
    rows, columns = np.mgrid[:32, :32]
    oval = ((columns - 15.5) / 10) ** 2 + ((rows - 16) / 13) ** 2 < 1
    masked = np.where(oval[:, :, None], crops(), 255).astype(np.uint8)
    real = write_faces(tmp_path / "real", masked[:210])
    release_filter = source.reference_faces(real, kind="pixels", **SMALL_REFERENCE).open_filter()
    others = masked[210:]
    only_as_moved = ~release_filter.check(others).accepted & ~release_filter.reaches_threshold(others)
    assert only_as_moved.mean() <= 0.1


@pytest.mark.parametrize("reframe, is_warned", [(wide_frame, True), (celeba_frame, False)])
def test_an_evaluation_warns_of_another_framing_but_cuts_celebas_frames(source, tmp_path, reframe, is_warned):
    data = write_faces(tmp_path / "real", map(reframe, crops()[:12]))
    faces = framed_as_in_training(data, open_dataset(data, resolution=32), source.loaded, source.stages)
    assert (framing_warning(crops()[-12:], source.loaded, faces) is not None) == is_warned


def test_expressions_of_whole_photographs_come_with_a_warning(tmp_path, capsys):
    whole = [framed(face, (100, 75), 32, 10, 32) for face in crops()[:4]]
    for name, images in {"whole": whole, "faces": crops()[:4]}.items():
        assert run(["expression", "predict", str(write_faces(tmp_path / name, images))]) == 0
        assert ("facechain crop" in capsys.readouterr().err) == (name == "whole")
