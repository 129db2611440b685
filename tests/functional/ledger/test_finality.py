"""Witnesses vote for blocks with registrations, and `--wait final` waits for that."""

import asyncio
import re
import threading
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace

import pytest

from facechain.cli.registry.submit import submit
from facechain.client.base.api_tokens import api_token
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting import finality
from facechain.client.submitting.outbox.statement_signing import Author
from facechain.client.submitting.wait_argument import FINAL_WAIT_SECONDS
from facechain.client.witnessing import witness
from facechain.client.witnessing.vote_file import Vote, VoteFile
from facechain.node.api.base.node_interface import PeerInfo
from facechain.system.data_dir import DataDir
from support.cluster_charts import skip_cluster_files
from support.deadline import wait_until
from support.governance import ALICE, BOB, LAB, governance
from support.submitting import images


@pytest.fixture
def net(monkeypatch, tmp_path, capsys):
    monkeypatch.setattr(finality, "POLL_SECONDS", 0.05)
    monkeypatch.setattr(witness, "RETRY_SECONDS", 0.05)
    with governance(monkeypatch, tmp_path, capsys, version=3) as network:
        yield network


@contextmanager
def witnessing(net, key, *, depth):
    """Run a witness in a thread, and yield its reports."""
    data_dir, reports, loop = DataDir(root=net.folder / "data"), [], asyncio.new_event_loop()

    def new_client():
        return NodeApi(net.node.url, token=api_token(data_dir))

    async def follow():
        author = Author(key=key, network_id=None)
        with suppress(asyncio.CancelledError):
            await witness.Witness(
                new_client(), author, data_dir, every=64, depth=depth, notify=reports.append
            ).run(new_client)
        await loop.shutdown_asyncgens()

    task = loop.create_task(follow())
    thread = threading.Thread(target=loop.run_until_complete, args=(task,))
    thread.start()
    try:
        yield reports
    finally:
        loop.call_soon_threadsafe(task.cancel)
        thread.join()
        loop.close()


@pytest.fixture
def has_peers(net, monkeypatch):
    """A witness with a quorum above one does not vote beside a node without peers."""
    peer = PeerInfo(
        node_key=bytes(32),
        address="127.0.0.1:7440",
        inbound=True,
        height=0,
        user_agent="",
        connected_seconds=1,
    )
    monkeypatch.setattr(net.node.node, "peers", lambda: [peer])


@pytest.mark.usefixtures("has_peers")
@pytest.mark.parametrize(
    "command",
    [
        "submit --batch faces",
        "submit --resume",
        "produce --images faces --model trial --out out --title T --publish-labels",
    ],
)
def test_wait_final_ends_when_a_stranger_can_verify(net, tmp_path, command):
    images(tmp_path / "faces", 2)
    if "--publish-labels" in command:
        (tmp_path / "faces/metadata.csv").write_text("file_name,age\n00000000.png,3\n00000001.png,4\n")
    if "--resume" in command:
        net.json("submit --batch faces --key lab --wait 1")
        code, text = net.run("submit --batch faces --key lab --wait final --timeout 1")
        assert (code, "submit --resume --wait final" in text) == (2, True), text
    with ExitStack() as stack:
        for key in (ALICE, BOB):
            stack.enter_context(witnessing(net, key, depth=0))
        code, text = net.run(f"{command} --key lab --wait final")
    assert (code, "final: proofs" in text) == (0, True), text
    assert len(text.splitlines()) <= 11, text  # the row `dropped` would be the twelfth
    assert net.audit_and_verify("faces/00000000.png") == ("verified", "verified")
    block = net.json("audit faces/00000000.png")["claims"][0]["story"]["block"]["height"]
    assert re.findall(r"^block +(\d+)$", text, re.MULTILINE) == (
        [] if "--resume" in command else [str(block)]
    )
    assert f" {block}, final; signature and proof of work checked" in net.run("audit faces/00000000.png")[1]
    (height,) = re.findall(r"^facechain_checkpoint_height (\d+)", net.page("metrics"), re.MULTILINE)
    assert int(height) == net.get("checkpoint")["checkpoint"]["height"]


@pytest.mark.usefixtures("has_peers")
def test_private_portraits_with_wait_final_leave_a_line_for_dropped_images(net, monkeypatch):
    skip_cluster_files(monkeypatch)
    with witnessing(net, ALICE, depth=0), witnessing(net, BOB, depth=0):
        code, text = net.run("produce --private --title T --variety low --count 2 --key lab --wait final")
    assert (code, "final: proofs" in text, len(text.splitlines()) <= 11) == (0, True, True), text


@pytest.mark.parametrize(
    "words, seconds",
    [("--wait final", FINAL_WAIT_SECONDS), ("--timeout 300 --wait final", 300), ("--wait 1", 300)],
)
def test_wait_final_has_a_longer_timeout(words, seconds):
    assert submit.make_context("submit", words.split()).params["timeout"] == seconds


@pytest.mark.usefixtures("has_peers")
def test_witness_reads_its_token_again(net, monkeypatch):
    monkeypatch.delenv("FACECHAIN_API_TOKEN")
    net.register(LAB, 1)
    with witnessing(net, ALICE, depth=0) as reports:
        wait_until(lambda: any("token" in item.text for item in reports), seconds=20, what="a refusal")
        (net.folder / "data" / "api-token").write_text(net.node.token)
        wait_until(lambda: reports[-1].state == "vouched", seconds=20, what="a vote")


@pytest.mark.usefixtures("has_peers")
def test_witness_votes_without_a_new_block_once_the_node_has_stopped_syncing(net, monkeypatch):
    net.register(LAB, 1)
    status = net.node.node.status
    monkeypatch.setattr(net.node.node, "status", lambda: replace(status(), syncing=True))
    with witnessing(net, ALICE, depth=0) as reports:
        wait_until(lambda: reports, seconds=20, what="a report")
        assert reports[-1].state == "waiting"
        monkeypatch.setattr(net.node.node, "status", status)
        wait_until(lambda: reports[-1].state == "vouched", seconds=20, what="a vote")


def test_key_leaves_a_stale_vote_only_upwards_and_after_enough_others(net):
    net.node.seal(9)
    with VoteFile.of(
        DataDir(root=net.folder / "data"), ALICE.public, net.node.genesis.network_id
    ).held() as votes:
        votes.keep(Vote(height=5, hash=bytes(32), sequence=0, time_ms=0))

    def may_vote(name, height):
        return net.run(f"checkpoint create {height} --key {name}")[0] == 0

    assert may_vote("bob", 7)
    assert may_vote("carol", 3)
    assert not may_vote("alice", 7)  # Carol could still complete a quorum for the stale block
    assert may_vote("carol", 6)
    assert [may_vote("alice", height) for height in (3, 5, 7)] == [False, False, True]
    assert net.get("checkpoint")["checkpoint"]["height"] == 7
    assert [may_vote("alice", height) for height in (3, 5)] == [True, False]
