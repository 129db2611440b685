"""Images that are examined in processes beside the one that asks."""

import sys
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest
from PIL import Image

from facechain.client.batch import parallel_hashing as images_module
from facechain.client.batch.batch_reader import read_batch
from facechain.client.batch.batch_rejection import BatchFolderSource, BatchRejected
from facechain.client.batch.decode_and_hash import examine_names
from facechain.client.batch.hashing_worker_process import HashingWorker
from facechain.media.marks.source_type_writer import COMPOSITE, with_source
from facechain.system.workers import worker_pool
from facechain.system.workers.python_process import can_start
from support.registry import make_png

NAMES = ("a.png", "b\n.png", "c.bmp", "damaged.png", "ü.png")


@pytest.fixture
def source(tmp_path: Path) -> BatchFolderSource:
    for number, name in enumerate(NAMES):
        (tmp_path / name).write_bytes(make_png(number) if name != "damaged.png" else b"no picture")
    Image.open(tmp_path / "a.png").save(tmp_path / "c.bmp")
    return BatchFolderSource(tmp_path)


@pytest.fixture
def process():
    process = HashingWorker()
    yield process
    process.close()


def _shown(found) -> list[object]:
    return [item.diagnostics() if isinstance(item, BatchRejected) else item for item in found]


def _kill_worker(workers: HashingWorker, source) -> None:
    workers.examine(source, NAMES[:1])
    (process,) = workers._pool._idle
    process.kill()
    process.wait()


def test_a_process_beside_finds_the_same(source, process) -> None:
    here = _shown(examine_names(source, NAMES))
    assert _shown(process.examine(source, NAMES)) == here
    assert _shown(process.examine(source, NAMES[2:])) == here[2:]
    assert process.is_alive, "so these are its answers"


def test_a_worker_does_not_lose_that_an_image_is_only_partly_generated(tmp_path, process) -> None:
    (tmp_path / "a.png").write_bytes(with_source(make_png(1), COMPOSITE).data)
    (found,) = process.examine(BatchFolderSource(tmp_path), ["a.png"])
    assert found.is_composite


def test_what_packages_print_is_no_answer(source, tmp_path_factory, monkeypatch) -> None:
    folder = tmp_path_factory.mktemp("packages")
    (folder / "sitecustomize.py").write_text("print('hello', flush=True)")
    (folder / "PIL.py").write_text(
        f"print('hello', flush=True); import sys; sys.path.remove({str(folder)!r})\ndel sys.modules['PIL']; import PIL"
    )
    monkeypatch.setenv("PYTHONPATH", str(folder))
    monkeypatch.syspath_prepend(folder)
    with closing(HashingWorker()) as process:
        assert _shown(process.examine(source, NAMES)) == _shown(examine_names(source, NAMES))
        assert process.is_alive


def test_what_a_process_leaves_when_it_dies_is_examined_here(source, process) -> None:
    _kill_worker(process, source)
    assert _shown(process.examine(source, NAMES)) == _shown(examine_names(source, NAMES))
    assert not process.is_alive


def test_more_groups_are_under_way_only_with_processes_and_a_dead_one_gets_no_more(
    source, monkeypatch
) -> None:
    monkeypatch.setattr(images_module, "PROCESSES", 1)
    small = images_module._SmallImages(source)
    assert small.ahead == 1
    small.expect(images_module.PROCESSES_FROM)
    assert small.ahead == images_module.SMALL_AHEAD
    _kill_worker(small._workers, source)
    for _ in range(2):
        assert _shown(small.examine(NAMES)) == _shown(examine_names(source, NAMES))
    assert small._free_slots.qsize() == 1
    small.close()


def test_a_batch_is_the_same_with_processes(source, tmp_path: Path, monkeypatch) -> None:
    alone = read_batch(tmp_path, skip_damaged=True)
    begun = []
    monkeypatch.setattr(images_module, "PROCESSES", 2)
    monkeypatch.setattr(images_module, "PROCESSES_FROM", 1)
    start = worker_pool.start_worker
    monkeypatch.setattr(worker_pool, "start_worker", lambda *given: begun.append(start(*given)) or begun[-1])
    together = read_batch(tmp_path, skip_damaged=True)
    assert 1 <= len(begun) <= 2
    assert None not in [process.poll() for process in begun]
    assert replace(together, damaged=()) == replace(alone, damaged=())
    assert _shown(together.damaged) == _shown(alone.damaged)


@pytest.mark.parametrize(
    "changes, is_small",
    [
        ({}, True),
        ({"width": 129}, False),
        ({"media_type": "image/webp"}, False),
        ({"is_composite": True}, False),
    ],
)
def test_unmarked_pngs_that_are_decoded_in_bulk_count_as_small_whatever_their_bytes(
    source, changes, is_small
) -> None:
    image = replace(
        examine_names(source, NAMES)[0], width=128, height=128, size_bytes=40_000, media_type="image/png"
    )
    assert images_module._are_small([replace(image, **changes)]) == is_small


def test_a_program_that_embeds_python_is_not_started_anew(monkeypatch) -> None:
    assert can_start()
    for executable in ("/opt/studio/studio", "", None):
        monkeypatch.setattr(sys, "executable", executable)
        assert not can_start()
