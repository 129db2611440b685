"""The outbox: what is written stays, whole, and is found again."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from facechain.cli.errors import CheckFailedError, RefusedError
from facechain.client.batch.batch_reader import read_batch
from facechain.client.submitting.outbox.store import Draft, Outbox
from facechain.client.submitting.preparing import planning
from facechain.client.submitting.request import SubmitRequest
from facechain.system.files.atomic_write import write_durably
from support.chain import SUBMITTER, ChainBuilder
from support.registry import make_png

NETWORK = bytes(range(32))


@pytest.fixture
def images(tmp_path: Path) -> Path:
    folder = tmp_path / "images"
    folder.mkdir()
    for number in range(3):
        (folder / f"{number}.png").write_bytes(make_png(number))
    return folder


@pytest.fixture
def outbox(tmp_path: Path) -> Outbox:
    return Outbox(tmp_path / "outbox")


def draft_of(images: Path, *, private: bool = False, network: bytes | None = NETWORK) -> Draft:
    request = SubmitRequest(
        author=SUBMITTER.public, network=network, key_name="alice", private=private, wait=2
    )
    return planning.draft_of(read_batch(images), request)


def test_a_batch_is_read_back_as_it_was_kept(outbox: Outbox, images: Path) -> None:
    batch, draft = read_batch(images), draft_of(images)
    saved = outbox.keep(draft, batch.records, batch.phashes)
    assert (saved.draft(), saved.records(), saved.phashes()) == (draft, batch.records, batch.phashes)
    assert outbox.keep(draft, batch.records, batch.phashes).path == saved.path
    assert [found.path for found in outbox.batches()] == [saved.path]
    assert {path.stat().st_mode & 0o077 for path in saved.path.iterdir()} == {0}


def test_sizes_are_kept_and_batches_of_release_0_1_0_have_one(outbox: Outbox, images: Path) -> None:
    (images / "large.png").write_bytes(make_png(9, size=64))
    batch, draft = read_batch(images), draft_of(images)
    saved = outbox.keep(draft, batch.records, batch.phashes)
    assert saved.draft().sizes == ((3, 32, 32), (1, 64, 64))
    path = saved.path / "batch.json"
    content = json.loads(path.read_text())
    path.write_text(json.dumps({**content, "sizes": [[3, 32]]}))
    with pytest.raises(CheckFailedError):
        saved.draft()
    del content["sizes"]
    path.write_text(json.dumps(content))
    assert saved.draft() == replace(draft, sizes=())


def test_private_and_public_and_other_networks_are_batches_of_their_own(outbox: Outbox, images: Path) -> None:
    batch = read_batch(images)
    public = outbox.keep(draft_of(images), batch.records, batch.phashes)
    private = outbox.keep(draft_of(images, private=True), batch.records, batch.phashes)
    elsewhere = outbox.keep(draft_of(images, network=bytes(32)), batch.records, batch.phashes)
    assert len({public.path, private.path, elsewhere.path}) == 3
    assert private.phashes() == ()
    assert len(outbox.batches()) == 3


def test_the_network_is_noted_once_it_is_known(outbox: Outbox, images: Path) -> None:
    batch = read_batch(images)
    saved = outbox.keep(draft_of(images, network=None), batch.records, batch.phashes)
    saved.set_network(NETWORK)
    assert saved.draft() == replace(draft_of(images), network=NETWORK)


def test_statements_receipts_and_stages_are_kept(outbox: Outbox, images: Path) -> None:
    batch = read_batch(images)
    saved = outbox.keep(draft_of(images), batch.records, batch.phashes)
    assert saved.statement("part-0000") is None
    assert saved.receipt() is None
    statement = ChainBuilder().batch()
    saved.keep_statement("part-0000", statement)
    saved.keep_receipt({"complete": True})
    assert saved.statement("part-0000") == statement
    assert saved.receipt() == {"complete": True}
    assert outbox.stage_id(NETWORK, SUBMITTER.public, b"stage") is None
    outbox.keep_stage(NETWORK, SUBMITTER.public, b"stage", statement.id)
    assert outbox.stage_id(NETWORK, SUBMITTER.public, b"stage") == statement.id
    assert outbox.stage_id(bytes(32), SUBMITTER.public, b"stage") is None


def test_a_batch_that_was_cut_off_while_it_was_written_is_not_there(outbox: Outbox, images: Path) -> None:
    batch = read_batch(images)
    saved = outbox.keep(draft_of(images), batch.records, batch.phashes)
    saved.path.rename(saved.path.with_name(f".{saved.path.name}.cut"))
    assert outbox.batches() == ()
    assert outbox.keep(draft_of(images), batch.records, batch.phashes).draft() == draft_of(images)


@pytest.mark.parametrize("damage", ["{", "[]", '{"format": "facechain-outbox-1"}', '{"format": "x"}'])
def test_damage_is_named(outbox: Outbox, images: Path, damage: str) -> None:
    batch = read_batch(images)
    saved = outbox.keep(draft_of(images), batch.records, batch.phashes)
    (saved.path / "batch.json").write_text(damage)
    with pytest.raises(CheckFailedError, match=r"batch\.json"):
        saved.draft()


def test_only_one_command_works_on_a_batch(outbox: Outbox, images: Path) -> None:
    batch = read_batch(images)
    saved = outbox.keep(draft_of(images), batch.records, batch.phashes)
    with saved.locked(), pytest.raises(RefusedError, match="another process is working"), saved.locked():
        pass
    with saved.locked():
        pass


def test_a_failed_write_leaves_what_was_there(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "file"
    write_durably(path, b"old")

    def fail(*_: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr("os.fsync", fail)
    with pytest.raises(OSError, match="No space"):
        write_durably(path, b"new")
    assert path.read_bytes() == b"old"
    assert [item.name for item in tmp_path.iterdir()] == ["file"]


def test_the_file_is_json_that_people_can_read(outbox: Outbox, images: Path) -> None:
    batch = read_batch(images)
    saved = outbox.keep(draft_of(images), batch.records, batch.phashes)
    content = json.loads((saved.path / "batch.json").read_text())
    assert content["network"] == NETWORK.hex()
    assert content["path"] == str(images)
