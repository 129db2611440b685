"""An honest key signs no sequence number twice, and its lost batches come back under their old numbers."""

import asyncio
import json
import os
import re
import shlex
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

import pytest

from facechain.cli.main import run
from facechain.client import NodeClient, RefusedError
from facechain.client.base.errors import UnreachableError
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.outbox.statement_signing import Author
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.upkeep import lost_batches
from facechain.client.witnessing.checkpoint_signer import CheckpointSigner
from facechain.client.witnessing.vote_file import Vote, VoteFile
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Cancel
from facechain.node.keys.keystore import Keystore
from support.chain import ADMIN, SUBMITTER
from support.commands import joined, output
from support.pictures import make_picture
from support.submitting import images, produced, serve, submit


def lag(monkeypatch, answers):
    """Make the next `answers` offer the number 0."""
    account, left = NodeApi.account, [True] * answers

    async def stale(client, key):
        found = await account(client, key)
        return replace(found, next_sequence=0) if left and left.pop() else found

    monkeypatch.setattr(NodeApi, "account", stale)


async def say(client, note, *, key=SUBMITTER, outbox=None):
    author = Author(key=key, network_id=None, outbox=outbox)
    return await author.say(client, Kind.CANCEL, Cancel(note=note), wait=0, timeout=0)


@pytest.fixture
def publish(capsys, tmp_path, image_node):
    return lambda number: output(
        capsys, *submit(images(tmp_path / str(number), 1, start=number), "--wait", "1")
    )


@pytest.fixture
def restore(monkeypatch, tmp_path):
    def restored():
        node = stack.push(serve(monkeypatch, tmp_path / "objects"))
        node.node.blocks_after_submit = 1
        return node

    with ExitStack() as stack:
        yield restored


def resumed(capsys):
    return [item["batch"] for item in output(capsys, "submit", "--resume")["receipts"]]


async def test_client_remembers_the_number_that_it_used(image_node, monkeypatch):
    lag(monkeypatch, 100)
    async with NodeApi(image_node.url, token=image_node.token) as client:
        for note in "abc":
            await say(client, note)
    assert (image_node.node.pool.offered_sequence(SUBMITTER.public), len(image_node.node.equivocations)) == (
        3,
        0,
    )


async def test_programs_with_one_outbox_take_turns(image_node, tmp_path):
    async def program(note):
        async with NodeApi(image_node.url, token=image_node.token) as client:
            await say(client, note, outbox=tmp_path / ("outbox" if note == "a" else f"outbox/marking/{note}"))

    await asyncio.gather(*map(program, "abcd"))
    assert (image_node.node.pool.offered_sequence(SUBMITTER.public), len(image_node.node.equivocations)) == (
        4,
        0,
    )


async def test_saved_vote_whose_number_is_taken_gets_a_new_one(image_node, tmp_path):
    file = VoteFile(tmp_path / "votes.jsonl")
    async with NodeApi(image_node.url, token=image_node.token) as client:
        image_node.seal(2)
        with file.held() as votes:
            votes.keep(Vote(height=2, hash=image_node.block_hash(2), sequence=0, time_ms=1))
        signer = CheckpointSigner(ADMIN, image_node.genesis.network_id, file)
        await signer.vouch(client, 1)
        await signer.vouch(client, 2)
    assert (file.read()[-1].sequence, len(image_node.node.equivocations)) == (1, 0)


def test_links_survive_a_lost_statement_between_the_batches(publish, image_node, restore, capsys):
    first = publish(0)["batch"]
    image_node._call(
        image_node.node.submit([image_node.node.sign(SUBMITTER, Cancel(note="from elsewhere"), sequence=1)])
    )
    second = publish(1)["batch"]
    restore()
    assert run(["submit", "--resume"]) == 0
    out, err = capsys.readouterr()
    assert (first in out, second in out, "1 of the lost statements" in err) == (True, True, True)


def test_final_batches_come_back_although_another_data_directory_was_restored(
    publish, restore, capsys, data_dir
):
    receipts = [publish(0), publish(1)]
    Keystore(data_dir / "keys").add("admin", ADMIN, None)
    output(capsys, "checkpoint", "create", str(receipts[1]["parts"][0]["height"]), "--key", "admin")
    assert (resumed(capsys), len(list(data_dir.glob("outbox/groups/*/final")))) == ([], 2)
    restore()
    assert resumed(capsys) == [item["batch"] for item in receipts]


def fail_once(monkeypatch):
    original = NodeApi.submit

    async def dropped(*_):
        monkeypatch.setattr(NodeApi, "submit", original)
        raise UnreachableError("the connection was dropped")

    monkeypatch.setattr(NodeApi, "submit", dropped)


def test_failure_of_one_lost_batch_costs_no_link(publish, restore, capsys, monkeypatch):
    ids = [publish(number)["batch"] for number in range(2)]
    restore()
    fail_once(monkeypatch)
    assert run(["submit", "--resume"]) == 4
    capsys.readouterr()
    assert resumed(capsys) == ids


def test_damaged_lost_batch_keeps_its_link_until_it_is_repaired(publish, restore, capsys, data_dir):
    first = publish(0)["batch"]
    (receipt,) = data_dir.glob("outbox/groups/*/receipt.json")
    second, intact = publish(1)["batch"], receipt.read_bytes()
    restore()
    receipt.write_bytes(intact[:20])
    assert run(["submit", "--resume"]) == 2
    capsys.readouterr()
    receipt.write_bytes(intact)
    assert resumed(capsys) == [first, second]


def test_new_batch_waits_until_the_lost_ones_are_sent_again(publish, restore, capsys, tmp_path):
    old = publish(0)
    restore()
    assert run(list(submit(images(tmp_path / "new", 1, start=1)))) == 5
    assert old["link"] in capsys.readouterr().err
    first, _ = resumed(capsys)
    assert first == old["batch"]
    assert publish(2)["complete"]


@pytest.mark.parametrize("obstacle", ["syncing", "unanswered", "records.bin", "receipt.json"])
def test_resuming_signs_no_waiting_batch_while_it_skips_a_lost_one(
    publish, restore, capsys, tmp_path, data_dir, *, obstacle
):
    old = publish(0)["batch"]
    (folder,) = data_dir.glob("outbox/groups/*")
    intact = {path: path.read_bytes() for path in folder.iterdir()}
    node = restore().node
    assert run(submit(images(tmp_path / "new", 1, start=1))) == 5
    capsys.readouterr()

    async def unanswered(*_):
        raise UnreachableError("the connection was dropped")

    with pytest.MonkeyPatch.context() as patch:
        if obstacle == "syncing":
            behind = replace(node.status(), syncing=True)
            patch.setattr(node, "status", lambda: behind)
        elif obstacle == "unanswered":
            patch.setattr(lost_batches, "batch_height", unanswered)
        else:
            (folder / obstacle).write_bytes(b"{")
        assert run(["submit", "--resume"]) != 0
    advice = {"syncing": "wait until the node has caught up", "unanswered": "submit --resume"}
    assert advice.get(obstacle, "from a backup") in joined(capsys.readouterr().err)
    for path, content in intact.items():
        path.write_bytes(content)
    first, _ = resumed(capsys)
    assert first == old


def test_new_batch_waits_although_an_older_lost_one_is_back(publish, restore, capsys, tmp_path, data_dir):
    publish(0)
    second = publish(1)
    Keystore(data_dir / "keys").add("admin", ADMIN, None)
    output(capsys, "checkpoint", "create", str(second["parts"][0]["height"]), "--key", "admin")
    resumed(capsys)  # both are now marked as final
    restore().seal(9)
    output(capsys, *submit(tmp_path / "0", "--wait", "1"))
    assert run(submit(images(tmp_path / "new", 1, start=2))) == 5
    assert second["link"] in capsys.readouterr().err
    first, _ = resumed(capsys)
    assert first == second["batch"]


def test_lost_batch_is_not_signed_again_ahead_of_an_older_one(publish, restore, capsys, tmp_path):
    ids = [publish(number)["batch"] for number in range(2)]
    restore()
    assert run(submit(tmp_path / "1")) == 5
    capsys.readouterr()
    assert resumed(capsys) == ids


@pytest.fixture
def lost_with_rotation(*, image_node, restore, capsys, tmp_path, data_dir, silent):
    """The receipt of a batch that `sam` drafted and `next` signed. The node has lost the batch and the rotation."""
    Keystore(data_dir / "keys").add("next", LedgerKey.from_seed(bytes([91]) * 32), None)
    assert run([*submit(images(tmp_path / "waiting", 1)), "--api", silent]) == 4
    output(capsys, "key", "rotate", "next", "--key", "sam", "--wait", "1")
    (sent,) = output(capsys, "submit", "--resume", "--key", "next", "--wait", "1")["receipts"]
    restore()
    return sent


def advised_by_refusal(capsys, *options):
    """Return the arguments of the commands with which resuming is refused."""
    assert run(["submit", "--resume", *options]) == 5
    error = joined(capsys.readouterr().err).rpartition("error: ")[2]
    return [shlex.split(command) for command in re.findall("`facechain (.*?)`", error)]


@pytest.mark.parametrize("rotated_to", [None, "next", "third"])
def test_batch_that_a_successor_signed_is_not_signed_again_by_the_old_key(
    lost_with_rotation, capsys, data_dir, rotated_to
):
    Keystore(data_dir / "keys").add("third", LedgerKey.from_seed(bytes([92]) * 32), None)
    if rotated_to:
        output(capsys, "key", "rotate", rotated_to, "--key", "sam", "--wait", "1")
    advised_by_refusal(capsys)
    *steps, resume, _ = advised_by_refusal(capsys)
    for step in steps:
        output(capsys, *step)
    (again,) = output(capsys, *resume)["receipts"]
    assert again["batch"] == lost_with_rotation["batch"]


def test_link_of_a_lost_successor_can_be_given_up(lost_with_rotation, capsys, tmp_path):
    assert output(capsys, *submit(images(tmp_path / "new", 1, start=1)))["complete"]
    assert run(advised_by_refusal(capsys, "--key", "next")[-1]) == 0
    assert output(capsys, *submit(tmp_path / "waiting"))["complete"]


def test_old_key_signs_again_once_the_lost_rotation_is_dismissed(lost_with_rotation, capsys):
    assert run(["submit", "--resume", "--json"]) == 5
    (rotation,) = json.loads(capsys.readouterr().out)["lost_decisions"]
    assert run(shlex.split(rotation["dismiss"])[1:]) == 0
    assert run(["submit", "--resume"]) == 0
    assert "the new link is" in joined(capsys.readouterr().err)


@pytest.mark.parametrize("offset_seconds", [-1, 0, 1], ids=["older", "as old", "newer"])
def test_lost_batch_guards_the_images_that_it_shares(
    offset_seconds, *, publish, restore, capsys, tmp_path, data_dir
):
    first = publish(0)
    output(capsys, *submit(images(tmp_path / "both", 2), "--wait", "1", "--yes"))
    restore()
    kept, lost = Outbox(data_dir / "outbox").batches()
    lost.path.rename(tmp_path / "aside")
    assert resumed(capsys) == [first["batch"]] == [kept.batch_id()]
    (tmp_path / "aside").rename(lost.path)  # as if the backup had had only the first batch
    changed_ns = kept.path.stat().st_mtime_ns + offset_seconds * 10**9
    os.utime(lost.path, ns=(changed_ns, changed_ns))
    assert run(["erase", first["batch"], "--key", "sam"]) == 5
    assert "would lose 1 image" in joined(capsys.readouterr().err)


def test_refusal_names_the_way_to_give_a_lost_batch_up(publish, restore, data_dir):
    publish(0)
    restore()
    with NodeClient(data_dir=data_dir) as client:
        submit_bytes = partial(client.submit, [make_picture(1).data], key=SUBMITTER, yes=True)
        with pytest.raises(RefusedError) as refusal:
            submit_bytes()
        (drop,) = (command for command in advice_of(refusal.value).commands if "outbox drop" in command)
        assert run(shlex.split(drop)[1:]) == 0
        assert submit_bytes().batch is not None


def test_lost_batches_whose_shared_stage_cannot_come_back_hold_nothing_up(
    image_node, restore, capsys, tmp_path
):
    for seed in range(2):
        output(capsys, *submit(produced(tmp_path / str(seed), 1, seed=seed), "--wait", "1"))
    node = restore()
    node._call(node.node.submit([node.node.sign(SUBMITTER, Cancel(note="from elsewhere"), sequence=0)]))
    node.seal()
    assert output(capsys, *submit(images(tmp_path / "new", 1), "--wait", "1"))["complete"]
    assert len(resumed(capsys)) == 2


def test_link_that_cannot_be_kept_is_named_with_the_new_one(publish, restore, capsys, monkeypatch):
    old = publish(0)["link"]
    node = restore()
    node._call(node.node.submit([node.node.sign(SUBMITTER, Cancel(note="from elsewhere"), sequence=0)]))
    node.seal()
    fail_once(monkeypatch)
    assert run(["submit", "--resume"]) == 4
    assert run(["submit", "--resume", "--wait", "9", "--timeout", "0.1"]) == 2
    assert run(["submit", "--resume"]) == 0
    out, err = capsys.readouterr()
    new = err.partition(f"{old} no longer works, and the new link is ")[2].split()[0]
    assert (new in out, new != old, len(node.node.equivocations)) == (True, True, 0)


def test_withdrawal_goes_through_and_names_the_link_that_it_costs(publish, restore, capsys, tmp_path):
    first, second = publish(0), publish(1)
    restore()
    output(capsys, *submit(tmp_path / "0", "--wait", "1"))
    assert run(["retract", first["batch"], "--reason", "bad", "--key", "sam"]) == 0
    assert f"may never work again, starting with {second['link']}" in capsys.readouterr().err
