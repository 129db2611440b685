"""`hide BATCH --delete` spares the images of a later set, also while the node's chain lacks that set."""

import asyncio
import logging
from operator import length_hint

import pytest

from facechain.cli.main import run
from facechain.consensus.enums_and_permissions import Role
from facechain.node.image_store.due.operator_deletion import delete_marked
from facechain.node.image_store.storage.hashed_files import HashedFiles
from facechain.node.image_store.storage.operator_hidden import DELETED, hide, hide_statement
from facechain.node.mining import catch_up
from facechain.node.proofs.file_serving_status import CLAIMS_MAX
from facechain.node.settings.value_types import Endpoint
from support import mirrors
from support.chain import ADMIN, PRODUCER, SUBMITTER, keys
from support.file_requests import offer
from support.mirrors import PICTURES, counted, kept, picture_command, publish
from support.pictures import make_picture
from support.ports import free_ports
from support.statements import grant

authors, short_pauses, start = mirrors.authors, mirrors.short_pauses, mirrors.start
OWN, SHARED, LATER = PICTURES[:3]


async def command(*words):
    assert await asyncio.to_thread(run, [str(word) for word in words]) == 0


async def left_after_deleting(node):
    await node.node.hub.images.upkeep.delete_hidden()
    return {picture for picture in PICTURES if picture.data in kept(node).values()}


@pytest.fixture
async def lab_folder(tmp_path, authors, start):
    """Return the folder of a stopped lab that has deleted the first of two sets. `backup` lacks the second set."""
    folder = tmp_path / "lab"
    async with start(name="lab", mirror=False) as lab:
        first = await publish(lab, authors, [OWN, SHARED])
    await command("db", "backup", "--out", tmp_path / "backup", "--data-dir", folder)
    async with start(name="lab", mirror=False) as lab:
        await publish(lab, authors, [SHARED, LATER])
        async with start(lab) as library:
            await library.until(lambda: library.tip == lab.tip)
        await picture_command(lab, "hide", first.id.hex(), "--delete", "--yes")
        assert await left_after_deleting(lab) == {SHARED, LATER}
    return folder


@pytest.fixture
async def restored(tmp_path, lab_folder):
    await command("db", "restore", tmp_path / "backup", "--replace", "--data-dir", lab_folder)


async def test_set_that_a_rollback_returns_to_the_mempool_keeps_its_images(lab_folder, start):
    await command("db", "rollback", "--to", 1, "--data-dir", lab_folder)
    HashedFiles(lab_folder / "objects").write(OWN.file_hash, OWN.data)
    async with start(name="lab", mirror=False) as lab:
        assert lab.height == 1
        assert await left_after_deleting(lab) == {SHARED, LATER}


@pytest.mark.usefixtures("restored")
async def test_restored_node_deletes_only_after_it_has_caught_up(start, monkeypatch, caplog):
    monkeypatch.setattr(catch_up, "REDIAL_SECONDS", 0)
    caplog.set_level(logging.INFO)
    absent = Endpoint(host="127.0.0.1", port=free_ports(1)[0])
    async with start(absent, name="lab", mirror=False) as lab:
        assert await left_after_deleting(lab) == {OWN, SHARED, LATER}
        assert "until this node has caught up" in caplog.text
    async with start() as library, start(library, name="lab", mirror=False) as lab:
        await lab.until(lambda: lab.tip == library.tip and not lab.node.status().syncing)
        assert await left_after_deleting(lab) == {SHARED, LATER}


@pytest.mark.usefixtures("restored")
async def test_restored_node_without_peers_waits_only_for_a_node_that_may_dial_it(start, monkeypatch):
    monkeypatch.setattr(catch_up, "REDIAL_SECONDS", 3_600)
    async with start(name="lab", mirror=False) as lab:
        assert await left_after_deleting(lab) == {OWN, SHARED, LATER}
        monkeypatch.setattr(catch_up, "REDIAL_SECONDS", 0)
        assert await left_after_deleting(lab) == {LATER}


@pytest.mark.usefixtures("restored")
async def test_giving_the_blocks_up_ends_the_wait_for_a_peer_that_is_gone(lab_folder, start):
    await command("db", "restore", "--abandon-final-blocks", "--yes", "--data-dir", lab_folder)
    async with start(Endpoint(host="127.0.0.1", port=free_ports(1)[0]), name="lab", mirror=False) as lab:
        assert await left_after_deleting(lab) == {LATER}


@pytest.mark.usefixtures("restored")
async def test_restored_miner_deletes_nothing_while_it_may_not_mine(start):
    absent = Endpoint(host="127.0.0.1", port=free_ports(1)[0])
    async with start(absent, name="lab", mirror=False, mining=PRODUCER) as lab:
        assert await left_after_deleting(lab) == {OWN, SHARED, LATER}


async def test_set_whose_authors_role_was_rolled_back_keeps_its_images(tmp_path, authors, start, caplog):
    caplog.set_level(logging.INFO)
    (newcomer,) = keys(1, start=70)
    async with start(name="lab", mirror=False) as lab:
        first = await publish(lab, authors, [OWN, SHARED])
        await authors.mine(lab, authors.builder.statement(ADMIN, grant(Role.SUBMITTER, newcomer)))
        later = await publish(lab, authors, [SHARED], key=newcomer)
        await picture_command(lab, "hide", first.id.hex(), "--delete", "--yes")
    await command("db", "rollback", "--to", 1, "--data-dir", tmp_path / "lab")
    async with start(name="lab", mirror=False) as lab:
        assert lab.node.pool.get_by_id(later.id) is None
        assert await left_after_deleting(lab) == {SHARED}
    assert f"pending batch {later.id.hex()}" in caplog.text
    await command("db", "rollback", "--to", 1, "--drop", later.id.hex(), "--data-dir", tmp_path / "lab")
    async with start(name="lab", mirror=False) as lab:
        assert await left_after_deleting(lab) == set()


async def test_newest_of_many_versions_keeps_its_images(authors, start):
    versions = [authors.batch(SUBMITTER, [SHARED, make_picture(100 + at)]) for at in range(CLAIMS_MAX + 1)]
    async with start(name="lab", mirror=False) as lab:
        await authors.mine(lab, *versions)
        assert await offer(lab, SHARED) == 200
        hidden = lab.node.config.layout.hidden_pictures
        for some, left in ((versions[:-1], {SHARED}), (versions, set())):
            for version in some:
                hide_statement(hidden, version.id)
                hide(hidden / DELETED, version.id)
            assert await left_after_deleting(lab) == left


@pytest.mark.parametrize("is_restored", [False, True])
def test_height_that_a_peer_only_claims_counts_only_after_a_restore(tmp_path, is_restored):
    if is_restored:
        (tmp_path / "marker").touch()
    claims_more = catch_up.PeerProgress(has_peers=True, is_answered=True, is_behind=True)
    waiting = catch_up.CatchUp(tmp_path / "marker", lambda: claims_more, has_blocks=True)
    assert waiting.awaits_forgotten_blocks() == is_restored


async def test_set_that_waits_only_in_a_mirrors_memory_keeps_its_images(authors, start):
    async with start(name="lab", mirror=False) as lab, start(lab) as library:
        first = await publish(lab, authors, [OWN, SHARED])
        await counted(library, 1)
        later = authors.batch(SUBMITTER, [SHARED])
        await lab.node.submit([later])
        await library.until(lambda: library.node.pool.get_by_id(later.id))
        await picture_command(library, "hide", first.id.hex(), "--delete", "--yes")
        assert await left_after_deleting(library) == {SHARED}


async def test_set_that_is_mined_while_the_mempool_is_read_keeps_its_images(authors, start):
    async with start(name="lab", mirror=False) as lab:
        first = await publish(lab, authors, [OWN, SHARED])
        images = lab.node.hub.images
        images.upkeep.may_lack_blocks = lambda: True  # so only this test's steps delete
        await picture_command(lab, "hide", first.id.hex(), "--delete", "--yes")
        mempool = iter([first])
        steps = delete_marked(images.mirror.contents, mempool=mempool)
        while length_hint(mempool):
            next(steps)
        await authors.mine(lab, authors.batch(SUBMITTER, [SHARED]))
        list(steps)
        assert await left_after_deleting(lab) == {SHARED}
