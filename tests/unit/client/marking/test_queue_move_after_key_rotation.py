"""A new key takes over its predecessors' queued images whole, once, and with their pending erasures."""

import logging
from contextlib import ExitStack, closing

import pytest

from facechain.client.marking import queue_move_after_key_rotation as moving
from facechain.client.marking.queue import BacklogLimits, BatchKey, ImageQueue, QueuedImage, queue_folder
from facechain.client.submitting.removals.pending_erasures import PendingErasures
from facechain.consensus.base.hashing import sha256
from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.marks import Model

NEW, OLD, OLDEST, UNRELATED = (bytes([number]) * 32 for number in range(4))
LIMITS = BacklogLimits(images=1_000, file_bytes=1_000)


@pytest.fixture
def queue_of(tmp_path):
    with ExitStack() as stack:
        yield lambda key: stack.enter_context(closing(ImageQueue.open(queue_folder(tmp_path, key))))


def lineage_of(queue, *predecessors):
    (queue.folder / moving.FILE).write_bytes(b"".join(predecessors))
    return moving.KeyLineage(queue.folder, None, NEW)


def add(queue, file, model="m", **options):
    kind = BatchKey(model=Model(name=model), publication=Publication.UNPUBLISHED, size=(8, 6))
    seed, number = queue.take_number(kind, LIMITS)
    record = Record(
        pixel_hash=sha256(b"pixels" + file),
        file_hash=sha256(file),
        generator_index=number,
        cluster=NO_CLUSTER,
    )
    entry = QueuedImage(
        kind=kind, seed=seed, record=record, phash=sha256(b"look" + file), size=(8, 6), file=file, **options
    )
    queue.add(entry, LIMITS, now_ms=7)


def images_in(queue):
    """Return everything about each image but its id and that of its batch."""
    columns = "kind, seed, number, width, height, pixel_hash, file_hash, look, time_ms, statement, record"
    return queue.rows(f"SELECT content, {columns} FROM images LEFT JOIN files ON image = id ORDER BY 1, 2")


def counted(queue):
    return queue.rows("SELECT images, file_bytes FROM counter")[0]


async def test_images_keep_their_batches_registrations_and_files(queue_of, monkeypatch, caplog):
    monkeypatch.setattr(moving, "IMAGES_AT_ONCE", 2)
    new, old, oldest, unrelated = map(queue_of, (NEW, OLD, OLDEST, UNRELATED))
    add(new, b"0")
    for file in (b"1", b"2", b"3"):
        add(old, file)
    add(old, b"4", model="other")
    sent, _ = old.gather(age_ms=0, now_ms=7)
    old.keep_places(sent, [(b"s" * 32, number) for number in range(3)])
    add(old, b"5", is_resent=True)
    for file in (b"6", b"7", b"8"):
        add(old, file)
    add(oldest, b"9")
    add(unrelated, b"x")
    before = [*images_in(new), *images_in(old), *images_in(oldest)]
    with caplog.at_level(logging.INFO, "facechain.marking"):
        await moving.take_over(new, lineage_of(new, OLD, OLDEST))
    assert images_in(new) == before
    assert [counted(queue) for queue in (new, old, oldest, unrelated)] == [(10, 10), (0, 0), (0, 0), (1, 1)]
    batches = new.rows("SELECT content, batch FROM images JOIN files ON image = id WHERE batch ORDER BY id")
    assert batches == [(b"5", -2), (b"1", 3), (b"2", 3), (b"3", 3), (b"4", 6)]
    assert caplog.messages == [
        f"Took over {count} marked images from the rotated key {key.hex()}"
        for count, key in ((8, OLD), (1, OLDEST))
    ]


async def test_a_pending_erasure_moves_and_the_erased_file_does_not(queue_of):
    new, old = queue_of(NEW), queue_of(OLD)
    for file in (b"erased", b"kept"):
        add(old, file)
    for file in (b"erased", b"not in this queue"):
        PendingErasures(old.folder).add(sha256(file))
    await moving.take_over(new, lineage_of(new, OLD))
    assert PendingErasures(new.folder).hashes() == {sha256(b"erased")}
    assert [row[0] for row in images_in(new)] == [None, b"kept"]


@pytest.mark.parametrize(
    "owner, step", [(PendingErasures, "add"), (ImageQueue, "add_file"), (ImageQueue, "remove_images")]
)
async def test_a_move_that_is_interrupted_loses_and_repeats_nothing(queue_of, monkeypatch, owner, step):
    def fail(*_):
        raise OSError("the disk is full")

    new, old = queue_of(NEW), queue_of(OLD)
    for file in (b"erased", b"1", b"2"):
        add(old, file)
    PendingErasures(old.folder).add(sha256(b"erased"))
    old.shred(sha256(b"erased"))
    before, lineage = images_in(old), lineage_of(new, OLD)
    with monkeypatch.context() as patch:
        patch.setattr(owner, step, fail)
        with pytest.raises(OSError, match="the disk is full"):
            await moving.take_over(new, lineage)
    await moving.take_over(new, lineage)
    assert (images_in(new), counted(new), counted(old)) == (before, (3, 2), (0, 0))
    assert PendingErasures(new.folder).hashes() == {sha256(b"erased")}


async def test_one_file_that_waits_under_two_models_is_not_taken_for_a_repeat(queue_of):
    new, old = queue_of(NEW), queue_of(OLD)
    add(new, b"file")
    add(old, b"file", model="other")
    await moving.take_over(new, lineage_of(new, OLD))
    assert new.count() == 2


def test_any_other_queue_may_be_inherited_until_the_predecessors_are_known(queue_of):
    new = queue_of(NEW)
    add(new, b"own")
    assert not lineage_of(new).may_inherit()
    add(queue_of(UNRELATED), b"file")
    assert (lineage_of(new).may_inherit(), lineage_of(new, OLD).may_inherit()) == (True, False)
    queue_of(OLD)
    assert lineage_of(new, OLD).may_inherit()


def test_a_damaged_queue_may_be_that_of_a_predecessor(queue_of, tmp_path):
    new, damaged = queue_of(NEW), queue_folder(tmp_path, OLD)
    damaged.mkdir()
    (damaged / moving.DATABASE).write_bytes(b"damaged" * 1_000)
    assert lineage_of(new).may_inherit()
