import tracemalloc
from dataclasses import replace
from functools import partial
from uuid import uuid4

import numpy as np
import pytest
from threadpoolctl import threadpool_info, threadpool_limits

from facechain.client.batch.batch_reader import read_batch
from facechain.gan.base.errors import CheckpointError, FilterError
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing import image_spool, ray_engine
from facechain.gan.producing.clusters import clustering, feature_space
from facechain.gan.producing.clusters.clustering import ClusteringOptions
from facechain.gan.producing.engine import Candidates
from facechain.gan.producing.image_spool import open_spool
from facechain.gan.producing.produce import produce
from facechain.gan.producing.provenance import ProduceOptions
from facechain.gan.producing.selection import select_images
from facechain.gan.real_faces.generated_duplicates import unique_images
from facechain.gan.research.report.batch_sections import read_images, read_records
from support.faces import made_faces, write_zip
from support.onnx_generators import write_generator
from support.reference_filters import reference_filter

SEED = bytes(32)
IMAGES = np.random.default_rng(0).integers(0, 256, (60, 8, 8, 3), dtype=np.uint8)


class Given:
    """An engine that hands out `images` in fives, and rejects those with the indices `rejected`."""

    def __init__(self, images, rejected=()):
        self.images, self.rejected = images, rejected

    def candidates(self, blocks):
        for block in blocks:
            indices = np.arange(len(self.images))[5 * block : 5 * block + 5]
            accepted = ~np.isin(indices, self.rejected)
            yield Candidates(block=block, images=self.images[indices], accepted=accepted)


def test_a_rejected_or_repeated_image_drops_its_whole_person():
    images = IMAGES.copy()
    images[13] = images[1]
    images[17] = images[4]  # no duplicate, because image 4 was dropped
    found = select_images(Given(images, rejected=[5]), count=14, micro_batch=5, per_person=4)
    assert found.indices == (0, 1, 2, 3, 8, 9, 10, 11, 16, 17, 18, 19, 20, 21)
    assert (found.rejected, found.duplicates) == (4, 4)
    assert np.array_equal(found.images, images[list(found.indices)])


def test_the_last_person_is_checked_whole_although_only_some_images_are_wanted():
    found = select_images(Given(IMAGES, rejected=[6]), count=5, micro_batch=5, per_person=4)
    assert found.indices == (0, 1, 2, 3, 8)


def test_a_source_that_ends_gives_what_it_has():
    found = select_images(Given(IMAGES[:7], rejected=[2]), count=7, micro_batch=5, available=7)
    assert (found.indices, found.candidates) == ((0, 1, 3, 4, 5, 6), 7)
    with pytest.raises(FilterError, match="only 0 of 7"):
        select_images(Given(IMAGES[:7], rejected=range(7)), count=7, micro_batch=5, available=7)


def test_a_generator_that_draws_one_image_is_told_so():
    with pytest.raises(FilterError, match="too many duplicates"):
        select_images(Given(IMAGES[[0] * 60]), count=2, micro_batch=5)


@pytest.mark.parametrize("height, width", [(3, 5), (15, 9), (32, 32)])
def test_duplicates_of_any_shape_are_those_of_a_full_comparison(height, width):
    random = np.random.default_rng(1)
    originals = random.integers(20, 236, (6, height, width, 3))
    noise = random.normal(0, 1, (90, height, width, 3)) + random.normal(0, 3, (90, 1, 1, 3))
    images = (originals[random.integers(0, 6, 90)] + noise).round().astype(np.uint8)
    expected = []
    for number, image in enumerate(images.astype(float)):
        if all(np.sqrt(((image - images[other]) ** 2).mean()) > 4 for other in expected):
            expected.append(number)
    assert 6 < len(expected) < 80
    assert np.flatnonzero(unique_images(images)).tolist() == expected
    assert list(select_images(Given(images), count=90, micro_batch=5, available=90).indices) == expected


def test_a_spool_gives_back_what_it_was_given(tmp_path, monkeypatch):
    monkeypatch.setattr(image_spool, "IN_MEMORY_BYTES", 1_000)
    with open_spool(tmp_path) as spool:
        spool.append(IMAGES[:3])
        assert np.array_equal(spool[0], IMAGES[0])
        spool.append(IMAGES[3:])
        assert np.array_equal(spool.select([7, 2, 40]).select([0, 2])[:], IMAGES[[7, 40]])
        assert spool.shape == IMAGES.shape
    assert not list(tmp_path.iterdir())


def test_memory_does_not_grow_with_the_pixels_of_a_batch(tmp_path, monkeypatch):
    monkeypatch.setattr(image_spool, "IN_MEMORY_BYTES", 2**20)
    monkeypatch.setattr(image_spool, "CHUNK_BYTES", 2**20)
    loaded, stages = open_any_generator(write_generator(tmp_path / "g.onnx", side=512))
    options = ProduceOptions(count=2, seed=SEED, micro_batch=1, clustering=ClusteringOptions(clusters=2))
    make = partial(produce, loaded=loaded, model_stages=stages, device="cpu")
    monkeypatch.setattr("facechain.gan.models.generators.generation.usable_cores", lambda: 1)
    monkeypatch.setattr("facechain.gan.models.generators.image_workers.usable_cores", lambda: 1)
    make(tmp_path / "imports", options=options)
    tracemalloc.start()
    try:
        make(tmp_path / "batch", options=replace(options, count=40))
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 40 * 512 * 512 * 3 * 0.6
    assert len(read_batch(tmp_path / "batch").names) == 40


@pytest.mark.parametrize("side", [32, 96], ids=["pixels", "thumbnails"])
def test_clustering_reads_its_pixels_from_a_file_in_slices(tmp_path, monkeypatch, side):
    monkeypatch.setattr("facechain.gan.producing.produce.write_clustering", lambda *_: None)  # slow charts
    monkeypatch.setattr(image_spool, "IN_MEMORY_BYTES", 1_000)
    monkeypatch.setattr(feature_space, "FIT_SAMPLE", 8)
    monkeypatch.setattr(feature_space, "CHUNK_IMAGES", 8)
    given, project = [], feature_space.project
    monkeypatch.setattr(clustering, "project", lambda rows, *rest: given.append(rows) or project(rows, *rest))
    loaded, stages = open_any_generator(write_generator(tmp_path / "g.onnx", side=side))
    options = ProduceOptions(count=20, seed=SEED, micro_batch=4, clustering=ClusteringOptions(clusters=3))
    folder = produce(tmp_path / "batch", loaded=loaded, model_stages=stages, options=options).path
    assert [type(rows) for rows in given] == [image_spool.ImageSpool]
    in_memory = clustering.cluster_images(read_images(folder, 20), options=options.clustering, seed=SEED)
    assert [record.cluster for record in read_records(folder)] == in_memory.labels.tolist()


def test_duplicates_are_sought_on_one_thread_whatever_yields_the_candidates():
    threads = set()

    def note_threads(*_):
        threads.update(pool["num_threads"] for pool in threadpool_info() if pool["user_api"] == "blas")

    with threadpool_limits(limits=2):
        select_images(Given(IMAGES), count=5, micro_batch=5, on_progress=note_threads)
    assert threads <= {1}


def test_a_failed_batch_leaves_nothing_behind(tmp_path):
    loaded, stages = open_any_generator(write_generator(tmp_path / "g.onnx"))
    options = ProduceOptions(count=2, seed=SEED, clustering=ClusteringOptions(clusters=1))
    with pytest.raises(ZeroDivisionError):
        produce(
            tmp_path / "a/b", loaded=loaded, model_stages=stages, options=options, annotate=lambda _: 1 / 0
        )
    assert not list((tmp_path / "a").iterdir())


@pytest.fixture
def work(tmp_path):
    loaded, _ = open_any_generator(write_generator(tmp_path / "g.onnx", side=16))
    return ray_engine.RayWork(
        generator=loaded.path,
        digest=loaded.digest,
        seed=SEED,
        micro_batch=4,
        make_filter=None,
        store_url=None,
    )


def test_a_ray_worker_with_other_reference_faces_or_another_generator_refuses(work, tmp_path):
    faces = made_faces(people=80, per_person=3)
    path = write_zip(faces, tmp_path / "faces.zip")
    make = partial(reference_filter, path, resolution=16, holdout_share=0.5, false_match_rate=1e-4)
    work = replace(work, make_filter=make, reference_digest=make().reference_digest)
    assert len(ray_engine._render(uuid4(), work, 0, None)[0].accepted) == 4
    write_zip(faces.subset(np.arange(len(faces)) >= 3), path)
    with pytest.raises(FilterError, match=r"reference faces.*Ray worker"):
        ray_engine._render(uuid4(), work, 0, None)
    write_generator(work.generator, seed=1)
    with pytest.raises(CheckpointError, match=r"generator.*Ray worker"):
        ray_engine._render(uuid4(), work, 0, None)


def test_the_stage_names_what_the_workers_computed_with(work, tmp_path):
    class Tasks:
        def candidates(self, blocks):
            return (ray_engine._render(uuid4(), work, block, None)[0] for block in blocks)

        def encode(self, indices, images, encoding, on_done):
            return ray_engine._encode_part(work, indices, images, encoding)

    loaded, stages = open_any_generator(work.generator)
    options = ProduceOptions(count=6, seed=SEED, micro_batch=4, clustering=ClusteringOptions(clusters=2))
    produce(
        tmp_path / "b", loaded=loaded, model_stages=stages, options=options, device="cuda", engine=Tasks()
    )
    details = dict(read_batch(tmp_path / "b").stages[1].details)
    assert details["device"] == "cpu"
    assert "onnxruntime" in details
