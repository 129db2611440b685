"""The count of sets reads only what has changed, and is never ahead of what it has read."""

import threading
from dataclasses import replace

import pytest

from facechain.consensus.base.hashing import sha256
from facechain.consensus.payloads import Retract
from facechain.node.image_store.due.contents import SetContents
from facechain.node.image_store.exchange import upkeep
from facechain.node.image_store.storage.operator_hidden import hide
from support import mirrors
from support.chain import SUBMITTER
from support.file_requests import ask, offer, on_disk, shows
from support.mirrors import PICTURES, TABLE, copies_on, counted, findings, folder_of, publish
from support.pictures import make_picture

authors, lab, short_pauses, start = mirrors.authors, mirrors.lab, mirrors.short_pauses, mirrors.start


@pytest.fixture
def read_sets(monkeypatch):
    """The id of each set whose files were compared with the disk."""
    found, groups = [], SetContents.groups

    def noting(self, facts):
        found.append(facts.batch.id)
        return groups(self, facts)

    monkeypatch.setattr(SetContents, "groups", noting)
    return found


def numbers(node):
    sets = node.node.status().data_sets
    return sets.whole, sets.total, sets.incomplete


async def test_a_new_set_is_counted_without_reading_the_whole_ones(lab, authors, start, read_sets):
    for number in range(upkeep.NEWEST_SETS + 2):
        await publish(lab, authors, [make_picture(100 + number)])
    async with start(lab) as mirror:
        for node in (lab, mirror):
            await counted(node, upkeep.NEWEST_SETS + 2)
            await node.node.hub.images.upkeep.count()  # ends after any pass that the new peer has caused
        read_sets.clear()
        new = await publish(lab, authors, PICTURES[:2], TABLE)
        for node in (lab, mirror):
            await counted(node, upkeep.NEWEST_SETS + 3)
        assert set(read_sets) == {new.id}


async def test_a_new_set_is_in_the_total_at_once_and_causes_no_warning(lab, authors):
    await publish(lab, authors, PICTURES[:1])
    await counted(lab, 1)
    async with lab.node.hub.images.upkeep._reading:  # no count can begin
        batch = authors.batch(SUBMITTER, PICTURES[1:2])
        others = (
            *authors.unpublished(SUBMITTER, PICTURES[2:3]),
            authors.batch(SUBMITTER, PICTURES[3:4], public=False),
        )
        await authors.mine(lab, batch, *others)
        assert await offer(lab, PICTURES[1]) == 200
        assert numbers(lab) == (1, 2, 0)
        assert [item.state for item in lab.node.status().data_sets.others] == ["not-counted"]
        assert not any(item.advice for item in await findings(lab) if item.name == "data sets")
        assert batch.id.hex() not in (await ask(lab, "/metrics"))[1].decode()
    await counted(lab, 2)


async def test_a_new_set_does_not_wait_for_a_full_pass(lab, authors):
    await counted(lab, 0)
    async with lab.node.hub.images.upkeep._counting:
        await publish(lab, authors, PICTURES[:1])
        await counted(lab, 1)


async def test_an_old_set_becomes_whole_when_its_files_arrive(lab, authors):
    late = authors.batch(SUBMITTER, PICTURES[:1])
    await authors.mine(lab, late)
    for number in range(upkeep.NEWEST_SETS):
        await publish(lab, authors, [make_picture(100 + number)])
    await counted(lab, upkeep.NEWEST_SETS, (late, "not-uploaded"))
    assert await offer(lab, PICTURES[0]) == 200
    await counted(lab, upkeep.NEWEST_SETS + 1)


@pytest.mark.parametrize(
    "change", ["reorganisation", "withdrawal", "image lost", "attachment lost", "hidden"]
)
async def test_a_whole_set_is_counted_again_after(lab, authors, monkeypatch, change):
    monkeypatch.setattr(upkeep, "REPEAT_SECONDS", 3_600)
    fork = authors.builder.tip
    batch = await publish(lab, authors, PICTURES[:2], TABLE)
    await counted(lab, 1)
    others = []
    if change == "reorganisation":
        for block in authors.builder.mine_many(2, parent=fork):
            await lab.node.submit_block(block)
    elif change == "withdrawal":
        await authors.mine(
            lab, authors.builder.statement(SUBMITTER, Retract(target=batch.id, record=None, reason=""))
        )
    elif change == "hidden":
        hide(lab.node.config.layout.hidden_pictures, PICTURES[0].file_hash)
        others = [(batch, "hidden")]
    else:
        digest = PICTURES[0].file_hash if change == "image lost" else sha256(TABLE)
        copies_on(lab, digest)[0].unlink()
        await lab.node.hub.images.upkeep.survey()
        others = [(batch, "lost")]
    await counted(lab, 0, *others)
    assert numbers(lab)[1] == len(others)


async def test_a_set_that_is_mined_again_during_a_full_pass_stays_in_the_count(lab, authors, monkeypatch):
    monkeypatch.setattr(upkeep, "REPEAT_SECONDS", 3_600)
    fork, batch = authors.builder.tip, authors.batch(SUBMITTER, PICTURES[:1])
    await authors.mine(lab, batch)
    assert await offer(lab, PICTURES[0]) == 200
    await counted(lab, 1)
    facts, was_missed, is_back = SetContents.facts, threading.Event(), threading.Event()

    def pausing(self, set_id):
        if (found := facts(self, set_id)) is None:
            was_missed.set()
            is_back.wait(60)
        return found

    monkeypatch.setattr(SetContents, "facts", pausing)
    for block in (branch := authors.builder.mine_many(2, parent=fork)):
        await lab.node.submit_block(block)
    await lab.until(was_missed.is_set)
    await lab.node.submit_block(authors.builder.mine([batch], parent=branch[-1]))
    is_back.set()
    async with lab.node.hub.images.upkeep._counting:  # the pass has ended
        await counted(lab, 1)


async def test_a_set_is_counted_again_when_a_cached_file_is_damaged(authors, start, monkeypatch):
    monkeypatch.setattr(upkeep, "REPEAT_SECONDS", 3_600)
    batch = authors.batch(SUBMITTER, PICTURES[:1])
    async with start(mirror=False) as node:
        cache = node.node.peering.images.fetched
        assert cache.keep({PICTURES[0].file_hash: PICTURES[0].data}, 1)
        await authors.mine(node, batch)
        await counted(node, 1)
        copies_on(node, PICTURES[0].file_hash)[0].write_bytes(b"damaged")
        assert cache.get(PICTURES[0].file_hash) is None
        await counted(node, 0, (batch, "not-mirrored"))


async def test_a_stored_set_whose_pixels_were_erased_is_not_whole(lab, authors):
    data = PICTURES[0].data + b"\0"
    copy = replace(PICTURES[0], data=data, file_hash=sha256(data))
    first = await publish(lab, authors, PICTURES[:1])
    await publish(lab, authors, [copy])
    await counted(lab, 2)
    await authors.mine(lab, authors.erasure(SUBMITTER, first))
    await counted(lab, 0)
    assert (await shows(lab, copy), on_disk(folder_of(lab), copy), numbers(lab)) == (False, True, (0, 0, 0))
