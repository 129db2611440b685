"""The only server of a network is restored from a backup that lacks final blocks, with and without a second node."""

import asyncio
import shutil
import time
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.cli.operate.doctor import _examine_outbox, _examine_stored_votes
from facechain.client.base.api_tokens import ask_node
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting import finality
from facechain.client.submitting.outbox.statement_signing import Author
from facechain.client.witnessing.witness import Witness
from facechain.consensus.base.hashing import sha256
from facechain.node.mining import catch_up
from facechain.node.mining.recent_peers import RecentPeers
from facechain.node.sync import image_fetch_schedule
from support.chain import ADMIN, PRODUCER, make_genesis
from support.commands import failure, output
from support.lab import GENESIS, Lab, follow
from support.live import TOKEN, live_node
from support.live_folders import paths_in
from support.submitting import images
from support.whole_steps import chain_tips


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def lab(capsys, monkeypatch):
    """A lab that has lost its store. Its backup has the batch `a`, but not the final batches `bb` and `ccc`."""
    lab = Lab(capsys, monkeypatch)
    with lab.running():
        lab.publish("a")
    lab.json("db backup --out backup --with-keys")
    with lab.running():
        lab.lost = [lab.publish(name) for name in ("bb", "ccc")]
        lab.json("submit --batch bb --key publisher")  # now the newest in the outbox
        lab.json("submit --resume")  # notes that all are final
        for auditor in ("lab", "auditor"):
            assert lab.result("audit ccc/00000003.png --proof old.fcproof", auditor) == "verified"
    shutil.rmtree(lab.layout.store)
    return lab


def resumed(lab):
    return [receipt["batches"] for receipt in lab.json("submit --resume --wait 1")["receipts"]]


def test_restore_older_than_the_votes_says_so_and_a_second_run_abandons_them(lab, capsys):
    votes = lab.votes.read()
    said = lab.restore()
    assert (said.count("lost final blocks up to 5"), said.count("--abandon-final-blocks")) == (1, 1)
    assert _examine_stored_votes(lab.layout) == [], "the finding on the lost blocks covers the votes"
    with lab.running():
        lab.node.seal(8)
        code, text = failure(capsys, *lab.vote)
    assert (code, "older backup" in text, "--abandon-final-blocks" in text) == (5, True, True)
    assert lab.votes.read() == votes

    assert "abandoned the lost blocks up to 5" in lab.restore("--abandon-final-blocks")
    assert (lab.votes.read(), lab.votes.abandoned()) == (votes[:1], votes[1:])
    assert lab.restore("--abandon-final-blocks") == ""
    with lab.running():
        assert lab.node.node.chain.tree.tip.height == 10
        assert resumed(lab) == lab.lost
        assert output(capsys, *lab.vote, "--wait", "1")["in_force"]


def test_doctors_command_for_lost_batches_names_the_data_directory(lab, monkeypatch):
    lab.restore("--abandon-final-blocks")
    with lab.running():
        findings = partial(ask_node, lab.node.url, lab.layout, partial(_examine_outbox, layout=lab.layout))
        (finding,) = findings()
        monkeypatch.delenv("FACECHAIN_DATA_DIR")
        assert follow(finding.advice, "facechain submit --resume") == 0
        assert findings() == []


def test_auditors_after_final_blocks_were_abandoned(lab, capsys):
    lab.restore("--abandon-final-blocks")
    audit, verify = "audit ccc/00000003.png", "verify ccc/00000003.png old.fcproof"
    with lab.running():
        resumed(lab)
        output(capsys, *lab.vote)
        assert [lab.result(audit, name) for name in ("lab", "stranger")] == ["verified", "verified"]
        assert lab.result(audit, "auditor") != "verified"
        for path in Path("auditor/audits").glob(f"{GENESIS.network_id.hex()}.*"):
            path.unlink()
        assert lab.result(f"{audit} --proof new.fcproof", "auditor") == "verified"
    assert lab.result(verify, "empty") == "verified"
    assert lab.result(verify, "auditor") != "verified"
    assert lab.result("verify ccc/00000003.png new.fcproof", "auditor") == "verified"


def test_a_lost_batch_that_was_withdrawn_does_not_come_back(lab, capsys):
    lab.restore("--abandon-final-blocks")
    with lab.running():
        resumed(lab)
        output(capsys, *lab.vote)
        lab.json("submit --resume")
        lab.json(f"retract {lab.lost[1][0]} --key publisher --reason mistake --wait 1")
    lab.restore("--abandon-final-blocks", "--replace")
    with lab.running():
        assert run(["submit", "--resume"]) == 5
        assert "could undo a withdrawal" in capsys.readouterr().err


@pytest.mark.parametrize("has_outbox", [False, True])
def test_new_server_works_and_needs_the_outbox_for_the_old_links(lab, has_outbox):
    if has_outbox:
        shutil.copytree("lab/outbox", "new/outbox")
    shutil.rmtree("lab")
    lab.move("new")
    assert "made blocks above 2 final" in lab.restore()
    with lab.running():
        assert ([lab.publish("bb"), lab.publish("ccc")] == lab.lost) is has_outbox
        assert lab.result("audit a/00000001.png", "new") == "verified"


def test_abandoning_on_a_new_server_says_that_later_votes_are_unknown(lab):
    lab.move("new")
    assert "made blocks above 2 final" in lab.restore("--abandon-final-blocks")


def test_restore_names_a_key_that_it_brings_back(lab):
    (lab.layout.keys / "admin.pem").unlink()
    said = lab.restore()
    assert ("admin.pem was restored" in said, "publisher.pem" in said) == (True, False)


async def test_a_former_peer_without_newer_blocks_does_not_end_the_wait(monkeypatch):
    monkeypatch.setattr(catch_up, "REDIAL_SECONDS", 0)
    monkeypatch.setattr(catch_up, "POLL_SECONDS", 0)
    one_of_two = catch_up.PeerProgress(
        has_peers=True, is_answered=True, is_behind=False, absent=1, is_sufficient=False
    )
    for last in (replace(one_of_two, absent=0), replace(one_of_two, is_sufficient=True)):
        Path("marker").touch()
        answers = [*[one_of_two] * 5, last]
        waiting = catch_up.CatchUp(Path("marker"), partial(answers.pop, 0), has_blocks=True)
        await waiting.before_mining(is_enabled=True)
        assert not answers


def test_restore_completes_an_emptied_votes_file(lab):
    lab.votes.path.write_bytes(b"")
    assert "votes/ dates from the backup" in lab.restore()
    assert [vote.height for vote in lab.votes.read()] == [1]


def test_abandoning_does_not_stand_in_for_replace(lab, capsys):
    lab.layout.create()
    with lab.running():
        lab.node.seal(3)
    code, text = failure(capsys, "db", "restore", "backup", "--abandon-final-blocks")
    assert (code, "add --replace" in text, lab.votes.abandoned()) == (5, True, [])


@asynccontextmanager
async def serving(lab):
    """Run the lab's node, which mines and dials nobody, with a witness."""
    async with live_node(lab.layout.root, lab.genesis, mining=PRODUCER, max_outbound=0) as server:
        api = f"http://{server.addresses.api}"
        lab.monkeypatch.setenv("FACECHAIN_API", api)
        lab.monkeypatch.setenv("FACECHAIN_API_TOKEN", TOKEN)
        new_client, server_reports = partial(NodeApi, api, token=TOKEN), []
        author = Author(key=ADMIN, network_id=None)
        witness = Witness(new_client(), author, lab.layout, every=4, depth=1, notify=server_reports.append)
        task = asyncio.create_task(witness.run(new_client))
        try:
            yield server, server_reports
        finally:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task


@pytest.mark.parametrize("case", ["new server", "abandoned", "joined after the backup"])
async def test_a_second_node_that_dials_the_first_gives_everything_back(capsys, monkeypatch, case):
    monkeypatch.setattr(finality, "POLL_SECONDS", 0.05)
    monkeypatch.setattr(image_fetch_schedule, "UPLOAD_SECONDS", 0.1)
    now_ms = time.time_ns() // 1_000_000
    genesis = make_genesis(
        submitters=(), version=3, time_ms=now_ms, spacing_ms=200, heartbeat_ms=150, half_life_ms=10**7
    )
    lab, file = Lab(capsys, monkeypatch, genesis), images(Path("faces"), 1) / "00000000.png"
    digest, has_known = sha256(file.read_bytes()), case != "joined after the backup"
    async with live_node(Path("second").absolute(), genesis) as second:
        async with serving(lab) as (server, _):
            await second.node.peer_control.add("127.0.0.1", server.addresses.peer.port)
            await server.until(lambda: RecentPeers(lab.layout.root).keys)
        if not has_known:
            (lab.layout.root / "recent-peers.json").unlink()
        await asyncio.to_thread(lab.json, "db backup --out backup --with-keys")
        async with serving(lab) as (server, _):
            await asyncio.to_thread(lab.json, "submit --batch faces --key publisher --wait final")
            await second.node.peer_control.add("127.0.0.1", server.addresses.peer.port)
            final = server.node.chain.checkpoint_height
            await second.until(lambda: second.node.chain.checkpoint_height >= final)
            await second.until(lambda: paths_in("second/objects", f"**/{digest.hex()}"))
        last = second.node.chain.tree.active[final]
        if case == "abandoned":
            shutil.rmtree(lab.layout.store)
        else:
            lab.move("new")
        said = await asyncio.to_thread(lab.restore, *["--abandon-final-blocks"] * (case == "abandoned"))
        has_known = case == "new server"
        assert ("this node had peers" in said) is has_known
        monkeypatch.setattr(catch_up, "REDIAL_SECONDS", 0 if has_known else 600)
        async with serving(lab) as (server, reports):
            await server.until(lambda: reports)
            assert ("was restored" in reports[0].text, server.node.miner.blocks_mined) == (True, 0)
            await second.node.peer_control.add("127.0.0.1", server.addresses.peer.port)
            await server.until(lambda: server.height >= second.height)
            if not has_known:
                assert not server.node.miner.blocks_mined
                monkeypatch.setattr(catch_up, "REDIAL_SECONDS", 0)
            height = server.height
            await second.until(lambda: second.node.chain.checkpoint_height > height)
            await server.until(lambda: paths_in(lab.layout.objects, f"**/{digest.hex()}"))
            assert server.node.chain.tree.active[final].hash == last.hash
            assert len(chain_tips(second.node.chain.tree)) == 1
