"""Images that wait in an outbox are listed, resumed, erased, and taken over after a key rotation."""

import asyncio
import logging
import subprocess
import sys

import numpy as np
import pytest

from facechain.cli.main import run
from facechain.client import AsyncMarkingClient, MarkingClient, NodeClient, RefusedError
from facechain.client.marking.queue_move_after_key_rotation import KeyLineage
from facechain.client.submitting.delivering.statement_sender import StatementSender
from facechain.client.submitting.lookups import key_rotation_lookup
from facechain.consensus.base.signing import LedgerKey
from facechain.node.keys.keystore import Keystore
from facechain.node.maintenance.backups.non_store_files import save_files
from support.chain import PRODUCER, SUBMITTER
from support.commands import failure, output
from support.live_folders import paths_in
from support.marking import signer_files
from support.pictures import make_picture
from support.portrait import make_portrait, picture_of
from support.submitting import images, submit

NEXT, LAST = (LedgerKey.from_seed(bytes([number]) * 32) for number in (91, 92))


@pytest.fixture
def connect(data_dir, tmp_path):
    """Return a function that makes a marking client, by default of the node in FACECHAIN_API."""
    files = signer_files(tmp_path)
    for name, key in (("next", NEXT), ("last", LAST), ("other", PRODUCER)):
        Keystore(data_dir / "keys").add(name, key, None)
    return lambda address=None, key=SUBMITTER, kind=MarkingClient, **options: kind(
        address, key=key, data_dir=data_dir, **files, **options
    )


def mark(client, seed=0, **options):
    noise = np.random.default_rng(seed).integers(0, 256, (16, 16, 3), np.uint8)
    return client.mark(noise, "m", watermark=False, **options)


def ask(node, question):
    with NodeClient(node.url, token=node.token) as client:
        return client.ask(question)


def authors(node, image):
    return [claim.author for claim in ask(node, lambda api: api.file_registrations(image.file_hash))]


def file_state(node, image):
    return ask(node, lambda api: api.find([image.file_hash]))[0].file_state


def is_stored(node, image):
    return bool(paths_in(node.config.objects, f"**/{image.file_hash.hex()}"))


def test_marked_images_are_listed_and_resumed(image_node, connect, silent, capsys, data_dir):
    with connect(silent) as client:
        marked = [mark(client), mark(client, 1, publish=True)]
    (row,) = output(capsys, "outbox", "list")
    assert (row["images"], row["state"], row["key"]) == (2, "not sent", SUBMITTER.public.hex())
    assert "marking client" in failure(capsys, "outbox", "drop", row["id"][:12])[1]
    assert "that key with --key" in failure(capsys, "submit", "--resume", "--key", "other")[1]
    assert output(capsys, "submit", "--resume", "--wait", "1")["marked"] == [{"key": row["key"], "images": 2}]
    assert [authors(image_node, item) for item in marked] == [[SUBMITTER.public]] * 2
    assert is_stored(image_node, marked[1])
    assert [row["state"] for row in output(capsys, "outbox", "list")] == ["unconfirmed"]
    image_node.seal(6)
    (data_dir / "keys/sam.pem").unlink()
    output(capsys, "submit", "--resume")
    assert output(capsys, "outbox", "list") == []


def test_a_client_that_is_not_closed_delivers_at_exit(image_node, data_dir, tmp_path):
    program = (
        "import sys, numpy, pathlib; from facechain.client import MarkingClient, read_key\n"
        "client = MarkingClient(sys.argv[1], key=read_key(pathlib.Path(sys.argv[2], 'keys/sam.pem')), data_dir=sys.argv[2],"
        " certificate=sys.argv[3], certificate_key=sys.argv[4]).open()\n"
        "print(client.mark(numpy.zeros((8, 8, 3), 'uint8'), 'm', watermark=False).handle)"
    )
    arguments = (image_node.url.replace("127.0.0.1", "localhost"), data_dir, *signer_files(tmp_path).values())
    done = subprocess.run(
        [sys.executable, "-c", program, *arguments], capture_output=True, text=True, check=True
    )
    assert done.stderr == ""
    assert ask(image_node, lambda api: api.claims(bytes.fromhex(done.stdout))) == 1


def test_a_successor_registers_what_its_predecessors_left_once(image_node, connect, capsys, caplog):
    with connect() as old:
        early = mark(old)
        old.flush()
        output(capsys, "key", "rotate", "next", "--key", "sam")
        left = [old.mark(picture_of(make_portrait(256)), "m"), mark(old, 1, publish=True)]
        with pytest.raises(
            RefusedError, match=f"was rotated, so sign with its successor {NEXT.public.hex()}"
        ):
            old.flush()
        left.append(mark(old, 2))
        assert "was rotated" in left[-1].notes[-1]
    assert any(
        item.levelno == logging.ERROR and "NOT being registered" in item.message for item in caplog.records
    )
    output(capsys, "key", "rotate", "last", "--key", "next")
    with connect(key=PRODUCER) as unrelated:
        assert unrelated.backlog() == 0
    with connect(key=LAST) as new:
        assert new.backlog() == 4
        new.flush(wait=1)
        assert [authors(image_node, item) for item in (early, *left)] == [
            [SUBMITTER.public],
            *[[LAST.public]] * 3,
        ]
        image_node.seal(6)
        new.flush(wait=6)
        assert [new.receipt(item).level for item in (early, left[0])] == ["confirmed"] * 2
    assert output(capsys, "outbox", "list") == []
    assert is_stored(image_node, left[1])
    (claim,) = ask(image_node, lambda api: api.watermarked(left[0].watermark))
    assert claim.file_hash == left[0].file_hash
    with NodeClient(image_node.url, network=image_node.genesis.network_id.hex()) as auditor:
        assert auditor.audit(left[0].data).result == "verified"
    (height,) = {
        start
        for start, _ in ask(image_node, lambda api: key_rotation_lookup._role_intervals(api, LAST.public))
    }
    assert ask(image_node, lambda api: key_rotation_lookup._rotation_from_roles(api, height)) == [
        (NEXT.public, LAST.public)
    ]


def test_a_key_learns_its_predecessors_and_remembers_them(image_node, connect, capsys, tmp_path):
    async def learn(api):
        lineage = KeyLineage(tmp_path, api, LAST.public)
        assert await lineage.learn() == (LAST.public,)
        for old, new in (("sam", "next"), ("next", "last")):
            await asyncio.to_thread(output, capsys, "key", "rotate", new, "--key", old)
        return await lineage.learn()

    keys = ask(image_node, learn)
    assert keys == (LAST.public, NEXT.public, SUBMITTER.public)
    assert asyncio.run(KeyLineage(tmp_path, None, LAST.public).learn()) == keys


def test_a_key_with_a_role_or_a_predecessor_asks_only_once(image_node, connect, capsys, tmp_path):
    async def learn(api, key):
        lineage = KeyLineage(tmp_path / key.public.hex(), api, key.public)
        await lineage.learn()
        return lineage

    first = ask(image_node, lambda api: learn(api, SUBMITTER))
    for old, new in (("sam", "next"), ("next", "last")):
        output(capsys, "key", "rotate", new, "--key", old)
    second = ask(image_node, lambda api: learn(api, NEXT))
    first._api = second._api = None
    assert [asyncio.run(item.learn()) for item in (first, second)] == [
        (SUBMITTER.public,),
        (NEXT.public, SUBMITTER.public),
    ]


def test_an_erasure_of_a_waiting_image_is_sent_by_the_successor(image_node, connect, silent, capsys):
    with connect(silent) as old:
        erased, kept = (mark(old, seed, publish=True) for seed in (1, 2))
    assert output(capsys, "erase", erased.handle, "--key", "sam", "--api", silent)["waiting"] == 1
    output(capsys, "key", "rotate", "next", "--key", "sam")
    with connect(key=NEXT) as new:
        new.flush(wait=1)
        image_node.seal(6)
        new.flush(wait=6)
    assert [file_state(image_node, item) for item in (erased, kept)] == ["erased", "published"]


def test_resume_signs_only_with_a_batchs_own_key_or_its_successor(
    image_node, connect, silent, capsys, tmp_path
):
    assert failure(capsys, *submit(images(tmp_path / "images"), "--api", silent))[0] == 4
    with connect(silent) as client:
        marked = mark(client)
    assert run(["submit", "--resume", "--key", "other"]) == 5
    assert "belongs to key sam" in capsys.readouterr().err
    assert authors(image_node, make_picture(0)) == []
    output(capsys, "key", "rotate", "next", "--key", "sam")
    assert run(["submit", "--resume"]) == 5
    assert "sign with its successor" in capsys.readouterr().err
    assert authors(image_node, marked) == [NEXT.public], "the successor is found in the data directory"
    (receipt,) = output(capsys, "submit", "--resume", "--key", "next")["receipts"]
    assert (receipt["author"], authors(image_node, make_picture(0))) == (NEXT.public.hex(), [NEXT.public])


@pytest.mark.usefixtures("image_node")
def test_a_list_of_bytes_that_no_node_received_is_not_resumed(silent, data_dir, capsys):
    with NodeClient(silent, data_dir=data_dir) as client, pytest.raises(Exception, match="refused"):
        client.submit([make_picture(number).data for number in range(2)], key=SUBMITTER)
    assert output(capsys, "submit", "--resume", "--key", "sam")["receipts"] == []


@pytest.mark.parametrize("is_node_down", [True, False])
def test_a_marked_image_that_is_erased_while_it_waits_is_never_uploaded(
    image_node, connect, silent, capsys, data_dir, *, is_node_down
):
    with connect(silent) as client:
        erased, kept = (mark(client, seed, publish=True) for seed in (1, 2))
    damaged = data_dir / "outbox/marking" / ("0" * 64)
    damaged.mkdir()
    (damaged / "queue.sqlite").write_bytes(b"another key's queue is damaged" * 100)
    assert "outbox of key" in failure(capsys, "erase", erased.handle, "--key", "other")[1]
    done = output(
        capsys, "erase", erased.handle, "--key", "sam", "--api", silent if is_node_down else image_node.url
    )
    assert (done["waiting"], done["statements"]) == (1, [])
    on_disk = b"".join(path.read_bytes() for path in data_dir.glob("outbox/marking/*/queue.sqlite*"))
    assert (erased.data[-200:-100] in on_disk, kept.data[-200:-100] in on_disk) == (False, True)
    with connect() as client:
        client.flush(wait=1)
        image_node.seal(6)
        client.flush(wait=6)
    assert [(is_stored(image_node, item), file_state(image_node, item)) for item in (erased, kept)] == [
        (False, "erased"),
        (True, "published"),
    ]
    assert not list(data_dir.glob("outbox/marking/*/erasures/*"))


def test_a_submitted_image_that_is_erased_while_it_waits_is_never_uploaded(
    image_node, silent, capsys, tmp_path
):
    folder = images(tmp_path / "images")
    assert failure(capsys, *submit(folder, "--api", silent))[0] == 4
    assert output(capsys, "erase", str(folder / "00000001.png"), "--key", "sam")["waiting"] == 1
    (folder / "00000001.png").unlink()
    output(capsys, "submit", "--resume")
    assert [is_stored(image_node, make_picture(number)) for number in range(3)] == [True, False, True]
    assert file_state(image_node, make_picture(1)) == "erased"


def test_an_image_that_is_erased_while_submit_runs_is_never_uploaded(
    image_node, capsys, tmp_path, monkeypatch
):
    folder, submit_all = images(tmp_path / "images"), StatementSender.send_all

    async def erase_first(self, on_progress):
        assert await asyncio.to_thread(run, ["erase", str(folder / "00000001.png"), "--key", "sam"]) == 0
        await submit_all(self, on_progress)

    monkeypatch.setattr(StatementSender, "send_all", erase_first)
    assert run(list(submit(folder))) == 0
    assert "will not be uploaded" in capsys.readouterr().out
    assert [is_stored(image_node, make_picture(number)) for number in range(3)] == [True, False, True]
    assert file_state(image_node, make_picture(1)) == "erased"


def test_an_image_in_the_mempool_is_erased_with_its_block_and_only_once(image_node, connect, capsys):
    image_node.node.blocks_after_submit = 0
    with connect() as client:
        marked = mark(client, publish=True)
    assert output(capsys, "erase", marked.handle, "--key", "sam")["files"] == 1
    output(capsys, "submit", "--resume")
    assert [item.kind.label for item in image_node.waiting()] == ["stage", "image-batch", "cancel"]
    image_node.seal()
    assert file_state(image_node, marked) == "erased"


async def test_what_was_signed_in_advance_is_delivered_without_the_key(
    image_node, connect, data_dir, tmp_path
):
    image_node.node.blocks_after_submit = 0
    async with connect(kind=AsyncMarkingClient, sign_in_advance=True) as client:
        await mark(client)
        await client.flush()
        marked = [await mark(client, seed, perceptual_hash=seed != 2) for seed in (1, 2, 3)]
        crashed = tmp_path / "crashed"
        crashed.mkdir()
        save_files(data_dir, crashed)
        await asyncio.to_thread(run, ["submit", "--resume", "--data-dir", str(crashed)])
        batches = [item.header.batch.record_count for item in image_node.waiting() if item.header.batch]
    assert batches == [1, 2, 1]
    await asyncio.to_thread(image_node.seal)
    assert [await asyncio.to_thread(authors, image_node, item) for item in marked] == [[SUBMITTER.public]] * 3
