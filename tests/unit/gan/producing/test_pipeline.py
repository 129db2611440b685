"""Images are encoded while the rest are generated, and reach the store only once the batch is certain to have them."""

import errno
import threading
from dataclasses import replace

import numpy as np
import pytest

from facechain.gan.producing import stages, workers
from facechain.gan.producing.clusters.clustering import ClusteringOptions, SmallClusters
from facechain.gan.producing.clusters.face_attributes import FaceFeatures
from facechain.gan.producing.clusters.image_features import ClusterBy
from facechain.gan.producing.filtering.release_filter import FilterDecision
from facechain.gan.producing.imagestore import ImageStore
from facechain.gan.producing.options import BatchOptions
from facechain.gan.real_faces.face_framing import FaceFraming
from facechain.gan.real_faces.training_files import Coverage
from facechain.media.watermark.interface import BUILT_IN_WATERMARKS
from support.batch_folders import make_batch
from support.cluster_charts import skip_cluster_files
from support.onnx_generators import write_generator

BY_FACE = ClusteringOptions(clusters=2, by=ClusterBy.FACE, framing=FaceFraming.FAIRFACE)
OPTIONS = BatchOptions(count=10, seed=bytes(32), micro_batch=4, clustering=BY_FACE, duplicate_rms=0)


class RejectsEveryFourth:
    name, reference_digest, held_sets = "every-fourth", None, frozenset()
    framing_warning, coverage = None, Coverage()

    def check(self, images, _gpu):
        return FilterDecision(accepted=np.arange(len(images)) % 4 != 1)

    def facts(self):
        return {}


@pytest.fixture
def make(tmp_path, monkeypatch):
    """Make the batch NAME in chunks of two images, with its own store NAME-store."""
    skip_cluster_files(monkeypatch)
    monkeypatch.setattr(workers, "CHUNK_PIXELS", 2 * 256 * 256)
    generator = write_generator(tmp_path / "g.onnx", side=256)

    def make_named(name, options=OPTIONS, **parts):
        store = ImageStore(str(tmp_path / f"{name}-store"))
        return make_batch(
            tmp_path / name, generator, options, release_filter=RejectsEveryFourth(), store=store, **parts
        )

    return make_named


@pytest.fixture
def written(monkeypatch):
    """An event that is set once a chunk has been hashed."""
    event, hash_chunk = threading.Event(), stages._hash

    def hash_and_signal(*arguments, **options):
        event.set()
        return hash_chunk(*arguments, **options)

    monkeypatch.setattr(stages, "_hash", hash_and_signal)
    return event


def files_of(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize("watermarks", [None, BUILT_IN_WATERMARKS])
def test_images_are_encoded_during_generation_and_stored_after_it(
    make, written, tmp_path, monkeypatch, watermarks
):
    described, describe = [], FaceFeatures.__call__
    monkeypatch.setattr(
        FaceFeatures, "__call__", lambda self, images: described.append(len(images)) or describe(self, images)
    )

    def on_progress(step, done, total):
        if step == "generate" and done == total:
            assert written.wait(60)
            assert not (tmp_path / "small-store").exists()

    options = replace(OPTIONS, watermarks=watermarks)
    assert make("small", options, on_progress=on_progress).rejected == 4
    assert sum(described) == OPTIONS.count
    monkeypatch.setattr(workers, "CHUNK_PIXELS", 2**30)
    make("large", options)
    assert files_of(tmp_path / "small") == files_of(tmp_path / "large")
    assert files_of(tmp_path / "small-store") == files_of(tmp_path / "large-store")
    assert len(files_of(tmp_path / "small-store")) == OPTIONS.count


def test_signing_overlaps_generation(make, written):
    def on_progress(step, done, total):
        if step == "generate" and done == total:
            assert written.wait(60)

    batch = make(
        "batch", replace(OPTIONS, count=40), mark=lambda file: file + b"signed", on_progress=on_progress
    )
    assert all(path.read_bytes().endswith(b"signed") for path in batch.images)


def test_faces_are_described_again_if_the_whole_batch_has_another_framing(make, tmp_path, monkeypatch):
    framings = iter((FaceFraming.CELEBA, FaceFraming.FAIRFACE))
    monkeypatch.setattr(
        "facechain.gan.producing.clusters.image_features.recognise_framing", lambda _: next(framings)
    )
    make("recognised", replace(OPTIONS, clustering=replace(BY_FACE, framing=None)))
    make("given")
    assert files_of(tmp_path / "recognised") == files_of(tmp_path / "given")


def test_ctrl_c_ends_the_threads_and_leaves_no_image(make, written, tmp_path):
    def interrupt(_, done, total):
        if done == total:
            assert written.wait(60)
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        make("batch", on_progress=interrupt)
    assert sorted(path.name for path in tmp_path.iterdir()) == [".batch.unfinished", "g.onnx"]
    assert not [
        thread for thread in threading.enumerate() if thread.name.startswith(("calls", "render", "save"))
    ]


def test_a_full_disk_in_a_stage_fails_the_batch(make, tmp_path, monkeypatch):
    def disk_full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(stages, "_write", disk_full)
    with pytest.raises(OSError, match="No space"):
        make("batch")
    assert not list(tmp_path.rglob("*.png"))
    assert not (tmp_path / "batch-store").exists()


def test_withheld_images_reach_neither_the_folder_nor_the_store(make, tmp_path):
    clustering = ClusteringOptions(clusters=6, k_min_cluster_size=2, small=SmallClusters.WITHHOLD)
    batch = make("batch", replace(OPTIONS, clustering=clustering))
    assert batch.withheld > 0
    assert len(files_of(tmp_path / "batch/images")) == len(files_of(tmp_path / "batch-store")) == batch.count
