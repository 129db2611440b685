"""An outbox entry is saved whole or not at all, and a damaged one does not get in the way of the others."""

import json
import shlex
import shutil
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient
from facechain.client.batch.batch_reader import read_batch
from facechain.client.submitting.outbox import store
from facechain.client.submitting.preparing import planning
from facechain.client.submitting.request import SubmitRequest
from support.chain import SUBMITTER
from support.registry import make_png

DAMAGE = [
    ("batch.json", None),
    ("batch.json", b"{"),
    ("records.bin", None),
    ("records.bin", b"short"),
    ("looks.bin", None),
    ("looks.bin", b""),
    ("receipt.json", b"{}"),
    ("part-0000.statement", b"short"),
]


@pytest.fixture
def outbox(tmp_path):
    return store.Outbox(tmp_path / "outbox")


def save(outbox, number):
    images = outbox.data_dir / f"images-{number}"
    images.mkdir(exist_ok=True)
    (images / "face.png").write_bytes(make_png(number))
    batch = read_batch(images)
    draft = planning.draft_of(batch, SubmitRequest(author=SUBMITTER.public, key_name="alice", wait=0))
    return outbox.keep(draft, batch.records, batch.phashes)


def damage(batch, name, content):
    if content is None:
        (batch.path / name).unlink()
    else:
        (batch.path / name).write_bytes(content)
    return str(batch.path / name)


@pytest.mark.parametrize("remove", [shutil.rmtree, lambda folder: (folder / "records.bin").unlink()])
def test_nothing_is_saved_if_another_process_removes_the_temporary_files(outbox, monkeypatch, remove):
    write = store.write_file

    def write_and_lose(path, content, **options):
        write(path, content, **options)
        if path.name == "records.bin":
            remove(path.parent)

    monkeypatch.setattr(store, "write_file", write_and_lose)
    with pytest.raises(FileNotFoundError):
        save(outbox, 1)
    assert outbox.batches() == ()


@pytest.mark.parametrize("name, content", DAMAGE)
def test_list_and_drop_name_a_damaged_entry_and_work_on_the_others(outbox, capsys, name, content):
    damaged, other, options = save(outbox, 1), save(outbox, 2), ["--data-dir", str(outbox.data_dir)]
    file = damage(damaged, name, content)
    assert run(["outbox", "list", "--json", *options]) == 0
    printed = capsys.readouterr()
    states = {row["id"]: row["state"] for row in json.loads(printed.out)}
    assert states == {damaged.path.name: "damaged", other.path.name: "not sent"}
    assert f"{file} is damaged" in printed.err
    assert "outbox drop" not in printed.err
    for batch in (other, damaged):
        assert run(["outbox", "drop", batch.path.name[:12], *options]) == 0
    assert outbox.batches() == ()


@pytest.mark.parametrize("name, content", [DAMAGE[0], *DAMAGE[2:6]])
def test_saving_the_same_images_repairs_an_entry(outbox, name, content):
    batch = save(outbox, 1)
    whole = (batch.path / name).read_bytes()
    damage(batch, name, content)
    assert save(outbox, 1).damage() is None
    assert (batch.path / name).read_bytes() == whole


def test_the_advised_command_keeps_the_signed_statements(outbox):
    batch = save(outbox, 1)
    (batch.path / "part-0000.statement").write_bytes(b"the only copy")
    damage(batch, "batch.json", None)
    with pytest.raises(store.CheckFailedError) as caught:
        save(outbox, 1)
    program, source, target = shlex.split(caught.value.steps[0].command)
    assert program == "mv"
    shutil.move(source, target)
    assert save(outbox, 1).damage() is None
    assert Path(target, "part-0000.statement").read_bytes() == b"the only copy"


@pytest.mark.slow
def test_the_others_are_sent_and_doctor_names_each_damaged_entry(outbox, image_node, capsys, monkeypatch):
    files = [damage(save(outbox, number), *kind) for number, kind in enumerate(DAMAGE)]
    waiting = save(outbox, 100)
    with NodeClient(image_node.url, token=image_node.token, data_dir=outbox.data_dir) as node:
        assert node.submit([make_png(101)], key=SUBMITTER, wait=1).batch is not None
        results = node.resume(key=SUBMITTER, wait=1)
    assert sum(result.error is not None for result in results) == len(files)
    assert waiting.batch_id() is not None
    monkeypatch.setenv("FACECHAIN_API", image_node.url)
    monkeypatch.setenv("FACECHAIN_DATA_DIR", str(outbox.data_dir))
    run(["doctor", "--json"])
    findings = json.loads(capsys.readouterr().out)
    named = [item["found"].partition(" is damaged")[0] for item in findings if "outbox entry" in item["name"]]
    assert sorted(named) == sorted(files)
