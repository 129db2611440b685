import io
import tracemalloc
from dataclasses import replace
from functools import partial

import numpy as np
import pytest
from threadpoolctl import threadpool_info, threadpool_limits

from facechain.client.batch.batch_reader import read_batch
from facechain.gan.base.errors import FilterError
from facechain.gan.producing import image_spool, workers
from facechain.gan.producing.candidate_log import CandidateLog
from facechain.gan.producing.chunk import Chunk
from facechain.gan.producing.clusters import clustering, feature_space
from facechain.gan.producing.clusters.clustering import ClusteringOptions
from facechain.gan.producing.duplicates import unique_images
from facechain.gan.producing.image_spool import ImageSpool, scratch_file
from facechain.gan.producing.options import BatchOptions
from facechain.gan.producing.selection import Selection
from facechain.gan.research.report.batch_images import BatchImages, read_records
from facechain.media.portraits.options import PortraitOptions
from support.batch_folders import make_batch
from support.cluster_charts import skip_cluster_files
from support.onnx_generators import write_generator

SEED = bytes(32)
IMAGES = np.random.default_rng(0).integers(0, 256, (60, 8, 8, 3), dtype=np.uint8)


def select(images, *, count, rejected=(), per_person=1, available=None):
    """Choose among `images`, which are drawn in fives. The filter rejects those with the indices `rejected`."""

    def draw(blocks):
        for block in blocks:
            indices = range(len(images))[5 * block : 5 * block + 5]
            rows = [row for row, index in enumerate(indices) if index in rejected]
            yield Chunk(indices=indices, pixels=images[indices], rejected=rows)

    options = BatchOptions(count=count, micro_batch=5, portraits=PortraitOptions(per_person=per_person))
    selection = Selection(
        options, CandidateLog(io.BytesIO(), io.BytesIO()), chunk_images=3, available=available
    )
    chunks = list(selection.choose(draw))
    assert [index for chunk in chunks for index in chunk.indices] == selection.indices
    assert np.array_equal(np.concatenate([chunk.pixels for chunk in chunks]), images[selection.indices])
    assert {len(chunk.indices) for chunk in chunks[:-1]} <= {3}
    return selection


def test_a_rejected_or_repeated_image_drops_its_whole_person():
    images = IMAGES.copy()
    images[13] = images[1]
    images[17] = images[4]  # no duplicate, because image 4 was dropped
    found = select(images, rejected=[5], count=14, per_person=4)
    assert found.indices == [0, 1, 2, 3, 8, 9, 10, 11, 16, 17, 18, 19, 20, 21]
    assert (found.rejected, found.duplicates) == (4, 4)


def test_the_last_person_is_checked_whole_although_only_some_images_are_wanted():
    found = select(IMAGES, rejected=[6], count=5, per_person=4)
    assert found.indices == [0, 1, 2, 3, 8]


def test_a_source_that_ends_gives_what_it_has():
    found = select(IMAGES[:7], rejected=[2], count=7, available=7)
    assert (found.indices, found.candidates) == ([0, 1, 3, 4, 5, 6], 7)
    with pytest.raises(FilterError, match="only 0 of 7"):
        select(IMAGES[:7], rejected=range(7), count=7, available=7)


def test_a_generator_that_draws_one_image_is_told_so():
    with pytest.raises(FilterError, match="too many duplicates"):
        select(IMAGES[[0] * 60], count=2)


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
    assert list(select(images, count=90, available=90).indices) == expected


def test_a_spool_gives_back_what_it_was_given(tmp_path, monkeypatch):
    monkeypatch.setattr(image_spool, "IN_MEMORY_BYTES", 1_000)
    with scratch_file(tmp_path) as file:
        spool = ImageSpool(file)
        spool.append(IMAGES[:3])
        assert np.array_equal(spool[0], IMAGES[0])
        spool.append(IMAGES[3:])
        assert np.array_equal(spool.select([7, 2, 40]).select([0, 2])[:], IMAGES[[7, 40]])
        assert np.array_equal(spool[:], IMAGES)
    assert not list(tmp_path.iterdir())


def test_memory_does_not_grow_with_the_pixels_of_a_batch(tmp_path, monkeypatch):
    monkeypatch.setattr(image_spool, "IN_MEMORY_BYTES", 2**20)
    generator = write_generator(tmp_path / "g.onnx", side=512)
    options = BatchOptions(count=2, seed=SEED, micro_batch=1, clustering=ClusteringOptions(clusters=2))
    make = partial(make_batch, source=generator)
    monkeypatch.setattr("facechain.gan.models.generators.generation.usable_cores", lambda: 1)
    monkeypatch.setattr(workers, "usable_cores", lambda: 1)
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
    skip_cluster_files(monkeypatch)
    monkeypatch.setattr(image_spool, "IN_MEMORY_BYTES", 1_000)
    monkeypatch.setattr(feature_space, "FIT_SAMPLE", 8)
    monkeypatch.setattr(feature_space, "CHUNK_IMAGES", 8)
    given, project = [], feature_space.project
    monkeypatch.setattr(clustering, "project", lambda rows, *rest: given.append(rows) or project(rows, *rest))
    generator = write_generator(tmp_path / "g.onnx", side=side)
    options = BatchOptions(count=20, seed=SEED, micro_batch=4, clustering=ClusteringOptions(clusters=3))
    folder = make_batch(tmp_path / "batch", generator, options).path
    assert [type(rows) for rows in given] == [image_spool.ImageSpool]
    in_memory = clustering.cluster_images(
        np.stack([*BatchImages(folder).first(20)]), options=options.clustering, seed=SEED
    )
    assert [record.cluster for record in read_records(folder)] == in_memory.labels.tolist()


def test_images_are_filtered_and_compared_on_one_thread(tmp_path, monkeypatch):
    skip_cluster_files(monkeypatch)
    threads = set()

    def note_threads(step, *_):
        if step == "generate":
            threads.update(pool["num_threads"] for pool in threadpool_info() if pool["user_api"] == "blas")

    with threadpool_limits(limits=2):
        generator = write_generator(tmp_path / "g.onnx")
        make_batch(tmp_path / "batch", generator, BatchOptions(count=5, seed=SEED), on_progress=note_threads)
    assert threads <= {1}
