"""The queue numbers watermarks and gathers batches; the time is the test's."""

import shutil
import sqlite3
from contextlib import closing
from itertools import pairwise

import pytest

from facechain.client import CheckFailedError
from facechain.client.marking import watermark_counter
from facechain.client.marking.issued_watermarks_file import has_issued
from facechain.client.marking.queue import (
    BacklogLimits,
    BatchKey,
    ImageQueue,
    QueuedImage,
    keys_with_backlog,
    queue_folder,
)
from facechain.client.marking.watermark_counter import RUN_NUMBERS
from facechain.consensus.base.hashing import sha256
from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.marks import Model
from facechain.media.watermark.registration_code import watermark_code
from facechain.node.maintenance.backups.non_store_files import restore_files, save_files

LIMITS = BacklogLimits(images=1_000, file_bytes=1)
INTERVAL_MS = 60_000


@pytest.fixture
def queue(tmp_path):
    with closing(ImageQueue.open(queue_folder(tmp_path, bytes(32)))) as opened:
        yield opened


def add(queue, model="m", now_ms=0):
    kind = BatchKey(model=Model(name=model), publication=Publication.UNPUBLISHED, size=(8, 8))
    seed, number = queue.take_number(kind, LIMITS)
    digest = sha256(seed + number.to_bytes(4))
    record = Record(pixel_hash=digest, file_hash=digest, generator_index=number, cluster=NO_CLUSTER)
    queue.add(
        QueuedImage(kind=kind, seed=seed, record=record, phash=digest, size=(8, 8)), LIMITS, now_ms=now_ms
    )
    return seed, number


def gathered(queue, now_ms):
    batches = queue.gather(age_ms=INTERVAL_MS, now_ms=now_ms)
    return [[record.generator_index for record, _ in queue.images_of(batch)] for batch in batches]


@pytest.fixture
def from_zero(monkeypatch):
    """Let the numbers of each seed start at 0 instead of a random place."""
    monkeypatch.setattr(watermark_counter.secrets, "choice", lambda starts: starts[0])


def overwrite(database, backup):
    """Put a backup into a database in place, as SQLite's own tools do. The file keeps its inode."""
    with closing(sqlite3.connect(backup)) as source, closing(sqlite3.connect(database)) as target:
        source.backup(target)


@pytest.mark.parametrize("restore", [shutil.copyfile, lambda backup, file: overwrite(file, backup)])
def test_no_number_repeats_after_a_backup_is_put_back_in_place(tmp_path, restore):
    def numbers():
        with closing(ImageQueue.open(tmp_path / "outbox/marking/key")) as opened:
            return {add(opened, model) for model in "aab"}

    database, before = tmp_path / "outbox/marking/key/queue.sqlite", numbers()
    shutil.copyfile(database, tmp_path / "backup")
    lost = numbers()
    restore(tmp_path / "backup", database)
    assert len(before | lost | numbers()) == 9


def test_no_number_repeats_after_a_restore_under_an_open_queue_or_a_long_pause(queue, tmp_path):
    issued = {add(queue)}
    overwrite(tmp_path / "backup", queue.folder / "queue.sqlite")
    issued |= {add(queue), add(queue)}
    overwrite(queue.folder / "queue.sqlite", tmp_path / "backup")
    seed, number = add(queue)
    assert (seed, number) not in issued
    assert keys_with_backlog(tmp_path) == (bytes(32),)
    assert add(queue) == (seed, number + 1), "reading the queue does not end the seed"
    queue._connection.execute(
        "UPDATE counter_use SET time_ms = time_ms - ?", (watermark_counter.PAUSE_MS + 1,)
    )
    assert add(queue)[0] != seed
    assert all(has_issued(queue.folder, watermark_code(*pair)) for pair in issued)
    assert not has_issued(queue.folder, watermark_code(seed, number ^ 2**31))


@pytest.mark.usefixtures("from_zero")
def test_a_batch_is_made_once_in_an_interval_and_not_while_the_one_before_is_unsent(queue):
    add(queue)
    add(queue, now_ms=INTERVAL_MS - 1)
    assert gathered(queue, INTERVAL_MS - 1) == []
    assert gathered(queue, INTERVAL_MS) == [[0, 1]]
    for hour in (1, 2, 24):
        add(queue, now_ms=hour * 3_600_000)
        assert gathered(queue, (hour + 1) * 3_600_000) == [[0, 1]]
    (first,) = queue.gather(age_ms=INTERVAL_MS, now_ms=0)
    queue.keep_places(first, [(b"s" * 32, 0), (b"s" * 32, 1)])
    assert gathered(queue, 25 * 3_600_000) == [[0, 1], [2, 3, 4]]


def test_the_numbers_of_batches_do_not_interleave_however_the_models_do(queue):
    for number in range(12):
        add(queue, model=f"model {number % 4}")
    spans = sorted((min(numbers), max(numbers)) for numbers in gathered(queue, INTERVAL_MS))
    assert len(spans) == 4
    assert all(before[1] < after[0] for before, after in pairwise(spans))


@pytest.mark.usefixtures("from_zero")
def test_a_batch_ends_with_its_run_and_a_seed_with_its_numbers(queue):
    seed, _ = add(queue)
    add(queue, model="other")
    queue._connection.execute("UPDATE runs SET free = free + ?", (RUN_NUMBERS - 2,))
    assert [add(queue), add(queue)] == [(seed, RUN_NUMBERS - 1), (seed, 2 * RUN_NUMBERS)]
    assert gathered(queue, INTERVAL_MS) == [[0, RUN_NUMBERS - 1], [RUN_NUMBERS], [2 * RUN_NUMBERS]]
    queue._connection.execute("UPDATE counter SET free = ?", (2**32,))
    other, number = add(queue, model="third")
    assert (other != seed, number) == (True, 0)


def test_a_damaged_or_newer_database_is_named(queue, tmp_path):
    queue._connection.execute("PRAGMA user_version = 2")
    with pytest.raises(CheckFailedError, match="upgrade facechain"):
        ImageQueue.open(queue.folder)
    (tmp_path / "queue.sqlite").write_bytes(b"damaged" * 1_000)
    with pytest.raises(OSError, match=r"queue\.sqlite: file is not a database"):
        ImageQueue.open(tmp_path)


@pytest.mark.usefixtures("from_zero")
def test_a_backup_holds_a_queue_that_is_in_use_as_one_file(queue, tmp_path):
    backup, restored = tmp_path / "backup", tmp_path / "restored"
    backup.mkdir()
    restored.mkdir()
    for _ in range(3):
        add(queue)
    assert (queue.folder / "queue.sqlite-wal").stat().st_size, "the newest images are not in the main file"
    save_files(tmp_path, backup)
    assert [path.name for path in backup.rglob("queue.*")] == ["queue.sqlite"]
    restore_files(backup, restored)
    with closing(ImageQueue.open(queue_folder(restored, bytes(32)))) as copy:
        assert gathered(copy, INTERVAL_MS) == [[0, 1, 2]]
