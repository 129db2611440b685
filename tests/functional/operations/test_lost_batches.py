"""Submitting again and resuming ask the node, and do not trust an old receipt."""

import shutil
from contextlib import ExitStack
from dataclasses import replace
from functools import partial

import pytest

from facechain.cli.main import run
from facechain.client.base.api_tokens import ask_node
from facechain.client.base.low_level_client import NodeApi
from facechain.client.base.node_requests import NodeRefused
from facechain.client.submitting.outbox.store import Outbox
from facechain.client.submitting.upkeep.lost_batches import describe_lost
from facechain.consensus.payloads import Cancel
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.node.keys.keystore import Keystore
from facechain.system.data_dir import DataDir
from support.chain import ADMIN, PRODUCER, SUBMITTER, ChainBuilder
from support.commands import output
from support.pictures import make_picture
from support.submitting import another_outbox, images, serve, submit

FIRST = make_picture(0).file_hash.hex()


@pytest.fixture
def folder(image_node, tmp_path, capsys):
    """Three images that are confirmed and uploaded."""
    path = images(tmp_path / "images")
    assert output(capsys, *submit(path, "--wait", "1"))["objects"] == {"sent": 3}
    return path


@pytest.fixture
def other_branch(monkeypatch, tmp_path):
    """A function that turns to a node whose chain never had the batch."""
    with ExitStack() as stack:

        def turn(**params):
            node = stack.push(serve(monkeypatch, tmp_path / "other", **params))
            node.node.blocks_after_submit = 1
            return node

        yield turn


def resumed(capsys, code=0):
    return output(capsys, "submit", "--resume", code=code)["receipts"]


def stored(objects):
    return sorted(objects.glob("??/*"))


@pytest.mark.parametrize("again", ["folder", "resume"])
def test_lost_and_damaged_files_are_uploaded_again(folder, tmp_path, capsys, again):
    assert resumed(capsys) == []
    before = {path: path.read_bytes() for path in stored(tmp_path / "objects")}
    lost, damaged, _ = before
    lost.unlink()
    damaged.write_bytes(b"")
    (receipt,) = resumed(capsys) if again == "resume" else [output(capsys, *submit(folder))]
    assert receipt["objects"] == {"sent": 3}
    assert {path: path.read_bytes() for path in before} == before
    assert not list(tmp_path.glob("objects/damaged/*"))


def test_lost_files_whose_folder_is_gone_are_reported(folder, tmp_path, capsys):
    stored(tmp_path / "objects")[0].unlink()
    shutil.rmtree(folder)
    assert resumed(capsys, code=2)[0]["objects"]["failed"] == 1


def test_only_the_batch_that_left_the_chain_is_resumed(folder, other_branch, tmp_path, capsys, data_dir):
    other_branch()
    with another_outbox(data_dir):
        output(capsys, *submit(images(tmp_path / "winner", 2, start=5), "--wait", "1"))
    (receipt,) = resumed(capsys)
    assert (receipt["images"], receipt["confirmations"], receipt["objects"]) == (3, 1, {"sent": 3})
    assert resumed(capsys) == []


def test_files_that_were_kept_back_later_stay_back(folder, other_branch, tmp_path, capsys):
    output(capsys, *submit(folder, "--no-objects"))
    other_branch()
    assert len(resumed(capsys)) == 1
    assert not stored(tmp_path / "other")


@pytest.mark.parametrize("whole", [False, True])
def test_an_erasure_that_was_lost_with_its_batch_is_repeated(folder, other_branch, tmp_path, capsys, whole):
    target = output(capsys, *submit(folder))["batches"][0] if whole else FIRST
    output(capsys, "erase", target, "--key", "sam", "--wait", "1")
    node = other_branch()
    assert resumed(capsys)[0]["objects"] == {"sent": 0 if whole else 2}
    assert FIRST not in [path.name for path in stored(tmp_path / "other")]
    with node.node.chain.snapshot() as chain:
        assert len(node.node.chain.erasures.since(chain, 0)) == 1
    assert resumed(capsys) == []


@pytest.mark.parametrize("what", ["image", "batch", "killed"])
def test_a_withdrawn_batch_is_not_sent_again(folder, other_branch, data_dir, capsys, what):
    target = output(capsys, *submit(folder))["batches"][0] if what == "batch" else FIRST
    (batch,) = data_dir.glob("outbox/groups/*")
    if what == "killed":
        (batch / "receipt.json").unlink()
    output(capsys, "retract", target, "--reason", "a person", "--key", "sam", "--wait", "1")
    resumed(capsys)  # nothing is refused while the chain has the batch
    layout = DataDir(root=data_dir)
    diagnosis = ask_node(other_branch().url, layout, partial(describe_lost, outbox=Outbox.of(layout)))
    if what == "image":  # the link of the other images is dead
        assert str(folder) in diagnosis[0]
        assert ("outbox drop" in diagnosis[1], "--resume" in diagnosis[1]) == (True, False)
    elif what == "batch":
        assert diagnosis is None
    for command in (["submit", "--resume"], ["submit", "--resume"], submit(folder)):
        assert run(list(command)) != 0
        assert "undo a withdrawal" in " ".join(capsys.readouterr().err.split())
    assert output(capsys, "audit", FIRST, code=1)["result"] == "not-found"
    assert run(["outbox", "drop", batch.name]) == 0
    assert resumed(capsys) == []


def lose_chain(served):
    """Reorganise to a longer branch, on which the submitter's first sequence number is taken."""
    rival = ChainBuilder(served.genesis)
    blocks = [rival.mine([rival.statement(SUBMITTER, Cancel(note="rival"))])]
    blocks += [rival.mine() for _ in range(served.node.chain.tree.tip.height + 1)]
    served.node.clock.now_ms = blocks[-1].header.time_ms
    served._call(served.node.chain_writer.add_blocks(blocks, lambda _: None))
    assert served.node.chain.tree.tip.hash == blocks[-1].hash
    served.seal()


@pytest.mark.parametrize("key", [SUBMITTER, ADMIN], ids=["author", "administrator"])
@pytest.mark.parametrize("command", ["erase", "retract --reason person"])
def test_a_lost_batch_that_was_taken_back_from_elsewhere_is_not_sent(
    folder, image_node, tmp_path, capsys, *, command, key
):
    Keystore(tmp_path / "desk/keys").add("desk", key, None)
    output(capsys, *command.split(), FIRST, "--key", "desk", "--data-dir", str(tmp_path / "desk"))
    lose_chain(image_node)
    for again in (["submit", "--resume"], submit(folder)):
        assert run(again) != 0
        assert "undo a withdrawal" in " ".join(capsys.readouterr().err.split())
    assert output(capsys, "audit", FIRST, code=1)["result"] == "not-found"


def test_own_and_unentitled_erasures_do_not_hold_a_lost_batch_back(folder, image_node, capsys):
    batch = bytes.fromhex(output(capsys, *submit(folder))["batches"][0])
    output(capsys, "erase", FIRST, "--key", "sam")
    image_node._call(image_node.node.put(PRODUCER, Erasure(batch=batch).payload()))
    lose_chain(image_node)
    assert resumed(capsys)[0]["objects"] == {"sent": 2}


def test_a_file_that_was_erased_from_elsewhere_is_not_sent(folder, data_dir, tmp_path, capsys):
    output(
        capsys, "erase", FIRST, "--key", str(data_dir / "keys/sam.pem"), "--data-dir", str(tmp_path / "desk")
    )
    (tmp_path / "objects" / FIRST[:2] / FIRST).unlink()
    assert resumed(capsys) == []
    assert output(capsys, *submit(folder))["objects"] == {"sent": 2}


def test_a_batch_is_checked_until_a_checkpoint_covers_it(folder, image_node, data_dir, capsys, silent):
    assert run(["submit", "--resume", "--api", silent]) == 0
    assert "could not check" in capsys.readouterr().err
    Keystore(data_dir / "keys").add("admin", ADMIN, None)
    output(capsys, "checkpoint", "create", "1", "--key", "admin", "--wait", "1")
    assert resumed(capsys) == []
    assert run(["submit", "--resume", "--api", silent]) == 0
    assert capsys.readouterr().err == ""


def test_nothing_is_sent_to_another_network_or_a_node_that_is_behind(
    folder, other_branch, capsys, monkeypatch
):
    other_branch(max_statements=99)
    assert resumed(capsys) == []
    node = other_branch().node
    behind = replace(node.status(), syncing=True)
    monkeypatch.setattr(node, "status", lambda: behind)
    assert resumed(capsys) == []


def test_an_erasure_is_not_repeated_on_another_network(folder, other_branch, data_dir, tmp_path, capsys):
    output(capsys, "erase", FIRST, "--key", "sam", "--wait", "1")
    (data_dir / "genesis.json").unlink()
    node = other_branch(max_statements=99).node
    assert output(capsys, *submit(images(tmp_path / "more", 4), "--wait", "1"))["objects"] == {"sent": 4}
    with node.chain.snapshot() as chain:
        assert not node.chain.erasures.since(chain, 0)


@pytest.mark.parametrize("situation", ["killed", "unpublished", "rate-limited"])
def test_a_resumed_upload_leaves_out_what_was_erased_from_elsewhere(
    image_node, data_dir, tmp_path, capsys, *, monkeypatch, situation
):
    options = ["--unpublished", "--disclose", "previews"] if situation == "unpublished" else []
    output(capsys, *submit(images(tmp_path / "images"), "--wait", "1", *options))
    for path in (*data_dir.glob("outbox/groups/*/receipt.json"), *stored(tmp_path / "objects")):
        path.unlink()
    output(
        capsys, "erase", FIRST, "--key", str(data_dir / "keys/sam.pem"), "--data-dir", str(tmp_path / "desk")
    )
    sent = []

    async def record(_client, *arguments):
        """Note what leaves the client, which a node would refuse only after it has arrived."""
        sent.extend(arguments[-1])
        return len(arguments[-1])

    async def refuse(*_):
        raise NodeRefused("rate-limited", "too many requests", retry_after_seconds=1)

    monkeypatch.setattr(NodeApi, "put_references" if options else "put_objects", record)
    if situation == "rate-limited":
        monkeypatch.setattr(NodeApi, "find", refuse)
    resumed(capsys, code=5 if situation == "rate-limited" else 0)
    others = [] if situation == "rate-limited" else [make_picture(1), make_picture(2)]
    assert set(sent) == {item.file_hash if options else item.data for item in others}
