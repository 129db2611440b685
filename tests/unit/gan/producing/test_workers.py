"""`generate` and `produce` write the same files with worker processes as on one core."""

import itertools
import threading
from contextlib import closing
from functools import partial

import numpy as np
import pytest

from facechain.cli.main import run
from facechain.gan.models.face_embedding import WHOLE_IMAGE
from facechain.gan.models.generators.generation import Renderer
from facechain.gan.models.generators.load_generator import open_any_generator
from facechain.gan.producing import stages, workers
from facechain.gan.producing.filtering import face_recognition_filter
from facechain.gan.producing.filtering.release_filter import ReferenceFilter
from facechain.gan.producing.generate_folder import generate_folder
from facechain.gan.producing.options import BatchOptions, ProducerSettings
from facechain.gan.real_faces.datasets import split_by_identity
from facechain.system.workers import worker_calls, worker_pool
from support.cluster_charts import skip_cluster_files
from support.faces import made_faces
from support.onnx_generators import write_generator, write_portraits

pytestmark = pytest.mark.slow


@pytest.fixture
def started(monkeypatch):
    """The worker processes that have been started. They take over at once, as in a long job."""
    processes, start = [], worker_pool.start_worker

    def noting(*arguments):
        processes.append(start(*arguments))
        return processes[-1]

    monkeypatch.setattr(worker_pool, "start_worker", noting)
    monkeypatch.setattr(worker_calls, "OWN_SECONDS", 0)
    monkeypatch.setattr(workers, "usable_cores", lambda: 2)
    monkeypatch.setattr(workers, "CHUNK_PIXELS", 1)
    return processes


def files_of(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    "command", [("generate", "--border"), ("produce", "--no-submit", "--watermark", "--clusters=2")], ids=str
)
def test_workers_give_the_bytes_of_one_core(command, started, tmp_path, monkeypatch):
    generator = write_portraits(tmp_path / "p.onnx", side=256)
    skip_cluster_files(monkeypatch)
    words = [*command, f"--generator={generator}", "--count=5", "--seed=1", "--micro-batch=1"]
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(tmp_path / "data"))
    with monkeypatch.context() as patch:
        patch.setattr("facechain.gan.producing.data_set.ROWS_AT_ONCE", 2)
        assert run([*words, f"--out={tmp_path}/two"]) == 0
    monkeypatch.setattr(workers, "usable_cores", lambda: 1)
    assert run([*words, f"--out={tmp_path}/one"]) == 0
    assert [process.returncode for process in started] == [-9, -9], "both work until the pool ends them"
    assert files_of(tmp_path / "two") == files_of(tmp_path / "one")


def test_ctrl_c_ends_the_workers_and_a_dead_one_loses_no_image(started, tmp_path, monkeypatch):
    def kill_newest(*_):
        started[-1].kill()

    def interrupt(*_):
        raise KeyboardInterrupt

    options = BatchOptions(generator=str(write_generator(tmp_path / "g.onnx")), seed=bytes(32), count=20)
    generate = partial(generate_folder, options, ProducerSettings(device="cpu"))
    with pytest.raises(KeyboardInterrupt):
        generate(tmp_path / "two", on_progress=interrupt)
    assert [process.returncode for process in started] == [-9, -9]
    generate(tmp_path / "two", on_progress=kill_newest)
    monkeypatch.setattr(workers, "usable_cores", lambda: 1)
    generate(tmp_path / "one")
    assert files_of(tmp_path / "two") == files_of(tmp_path / "one")


def test_large_arrays_of_any_layout_reach_a_worker(started):
    array = np.arange(2**16, dtype=np.float32).reshape(128, -1)
    arrays = [array, array.T, array[:, ::2]]
    with closing(worker_calls.WorkerCalls(2)) as calls:
        assert all(map(np.array_equal, calls.call(list, arrays), arrays, strict=True))
        assert calls.has_workers
    assert len(started) == 1


def test_the_pool_keeps_the_order_and_reads_only_a_few_arguments_ahead():
    numbers = itertools.count()
    with closing(worker_calls.WorkerCalls(3)) as calls:
        assert list(itertools.islice(calls.map(abs, numbers), 50)) == list(range(50))
    assert next(numbers) <= 50 + 2 * 3


@pytest.mark.parametrize("spare_mib, side, fitting", [(10**6, 128, 48), (100, 128, 1), (4_000, 4_096, 1)])
def test_each_core_gets_a_worker_if_memory_allows(monkeypatch, spare_mib, side, fitting):
    monkeypatch.setattr(workers, "usable_cores", lambda: 48)
    monkeypatch.setattr(workers, "spare_memory_bytes", lambda: spare_mib * 2**20)
    assert workers.workers_that_fit(side * side) == fitting


def test_the_filter_checks_several_micro_batches_at_once(tmp_path, monkeypatch):
    together = threading.Barrier(2, timeout=60)

    class Meeting(ReferenceFilter):
        def check(self, images, gpu):
            together.wait()
            return super().check(images, gpu)

    split = split_by_identity(made_faces(people=120, per_person=2), holdout_share=0.5)
    loaded, _ = open_any_generator(write_generator(tmp_path / "g.onnx"))
    renderer, release = Renderer(loaded, seed=bytes(32), device="cpu"), Meeting(*split, false_match_rate=1e-4)
    monkeypatch.setattr(workers, "usable_cores", lambda: 2)
    with workers.open_workers(128, 32 * 32) as pool:
        chunks = pool.run(stages.generate(renderer, range(2)), [stages.release_filter(release)])
        assert [chunk.indices[0] for chunk in chunks] == [0, 64]


@pytest.mark.usefixtures("started")
def test_reference_faces_get_the_same_embeddings_on_several_cores(monkeypatch):
    embedder = face_recognition_filter.FaceEmbedder(WHOLE_IMAGE)
    images = made_faces(people=20, per_person=1).images
    parts, embed = [], embedder.network.embed
    monkeypatch.setattr(embedder.network, "embed", lambda part: parts.append(len(part)) or embed(part))
    monkeypatch.setenv("OMP_NUM_THREADS", "1")  # as in a Ray worker
    alone = embedder.embed(images)
    monkeypatch.delenv("OMP_NUM_THREADS")
    with closing(worker_calls.WorkerCalls(2)) as calls:
        assert np.array_equal(*calls.map(embedder.embed, [images], here=True), alone)
    assert parts == [20, 20], "a worker starts no pool of its own"
    assert np.array_equal(embedder.embed(images), alone)
    assert sorted(parts[2:]) == [4, 16]
