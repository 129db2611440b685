"""With a GPU, images are encoded while the rest are generated, and the batch is the same as without that."""

import errno
import threading
from dataclasses import replace

import numpy as np
import pytest

from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing import overlap
from facechain.gan.producing.clusters.clustering import ClusteringOptions, SmallClusters
from facechain.gan.producing.clusters.face_attributes import FaceFeatures
from facechain.gan.producing.clusters.image_features import ClusterBy
from facechain.gan.producing.engine import LocalEngine
from facechain.gan.producing.filtering.release_filter import FilterDecision
from facechain.gan.producing.imagestore import ImageStore
from facechain.gan.producing.produce import produce
from facechain.gan.producing.provenance import ProduceOptions
from facechain.gan.real_faces.face_framing import FaceFraming
from support.onnx_generators import write_generator
from support.pretend_onnx_cuda import pretend_onnx_cuda

BY_FACE = ClusteringOptions(clusters=2, by=ClusterBy.FACE, framing=FaceFraming.FAIRFACE)
OPTIONS = ProduceOptions(count=10, seed=bytes(32), micro_batch=4, clustering=BY_FACE, duplicate_rms=0)


class RejectsEveryFourth:
    name = "every-fourth"

    def check(self, images):
        return FilterDecision(accepted=np.arange(len(images)) % 4 != 1)

    def facts(self):
        return {}


@pytest.fixture
def make(tmp_path, monkeypatch):
    """Make the batch NAME on a simulated card, with its own store NAME-store."""
    monkeypatch.setattr("facechain.gan.producing.produce.write_clustering", lambda *_: None)  # slow charts
    loaded, stages = open_any_generator(write_generator(tmp_path / "g.onnx"))

    def make_batch(name, options=OPTIONS, **arguments):
        store = ImageStore(str(tmp_path / f"{name}-store"))
        return produce(
            tmp_path / name,
            loaded=loaded,
            model_stages=stages,
            options=options,
            device="cuda",
            release_filter=RejectsEveryFourth(),
            store=store,
            **arguments,
        )

    with pretend_onnx_cuda():
        yield make_batch


@pytest.fixture
def written(monkeypatch):
    """An event that is set once the thread has written some files."""
    event, write = threading.Event(), overlap.write_image_files

    def write_and_signal(*arguments):
        write(*arguments)
        event.set()

    monkeypatch.setattr(overlap, "write_image_files", write_and_signal)
    return event


def files_of(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_images_are_encoded_during_generation_and_stored_after_it(make, written, tmp_path, monkeypatch):
    described, describe = [], FaceFeatures.__call__
    monkeypatch.setattr(
        FaceFeatures, "__call__", lambda self, images: described.append(len(images)) or describe(self, images)
    )

    def on_progress(step, *_):
        if step == "generate":
            assert written.wait(60)
            assert described
            assert not (tmp_path / "early-store").exists()

    assert make("early", on_progress=on_progress).rejected == 4
    assert sum(described) == OPTIONS.count
    monkeypatch.setattr(LocalEngine, "is_on_gpu", False)
    make("late")
    assert files_of(tmp_path / "early") == files_of(tmp_path / "late")
    assert files_of(tmp_path / "early-store") == files_of(tmp_path / "late-store")
    assert (
        len(files_of(tmp_path / "early-store")) == len(files_of(tmp_path / "early/images")) == OPTIONS.count
    )


def test_faces_are_described_again_if_the_whole_batch_has_another_framing(make, tmp_path, monkeypatch):
    framings = iter((FaceFraming.CELEBA, FaceFraming.FAIRFACE))
    monkeypatch.setattr(
        "facechain.gan.producing.clusters.image_features.recognise_framing", lambda _: next(framings)
    )
    make("recognised", replace(OPTIONS, clustering=replace(BY_FACE, framing=None)))
    make("given")
    assert files_of(tmp_path / "recognised") == files_of(tmp_path / "given")


def test_ctrl_c_ends_the_thread_and_leaves_no_image(make, written, tmp_path):
    def interrupt(*_):
        assert written.wait(60)
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        make("batch", on_progress=interrupt)
    assert [path.name for path in tmp_path.iterdir()] == ["g.onnx"]
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("overlap")]


def test_a_full_disk_in_the_thread_fails_the_batch(make, tmp_path, monkeypatch):
    def disk_full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(overlap, "write_image_files", disk_full)
    with pytest.raises(OSError, match="No space"):
        make("batch")
    assert [path.name for path in tmp_path.iterdir()] == ["g.onnx"]


def test_withheld_images_reach_neither_the_folder_nor_the_store(make, tmp_path):
    clustering = ClusteringOptions(clusters=6, k_min_cluster_size=2, small=SmallClusters.WITHHOLD)
    batch = make("batch", replace(OPTIONS, clustering=clustering))
    assert batch.withheld > 0
    assert len(files_of(tmp_path / "batch/images")) == len(files_of(tmp_path / "batch-store")) == batch.count
