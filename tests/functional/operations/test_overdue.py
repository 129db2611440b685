"""`doctor`, the alert's metric and `--wait final` agree on what is overdue, and name the true cause."""

import asyncio
import re
from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import pytest

from facechain.cli.operate.doctor import _examine_running_node
from facechain.client.submitting import finality
from facechain.client.witnessing.vote_file import Vote, VoteFile
from facechain.node.api.base.limits import REGISTRATION_BLOCKS_MAX
from facechain.node.api.views import checkpoints
from facechain.node.api.views.checkpoints import OVERDUE_BLOCKS
from facechain.node.settings.config import load_config
from support.governance import ALICE, BOB, CAROL, LAB, governance
from support.submitting import images

START = "checkpoint witness --key"


@pytest.fixture
def net(monkeypatch, tmp_path, capsys):
    with governance(monkeypatch, tmp_path, capsys, version=3) as network:
        yield network


def settings(net):
    return load_config(
        overrides={"data_dir": net.folder / "data", "api": net.node.url.removeprefix("http://")}
    )


def doctor(net):
    return {item.name: item for item in _examine_running_node(settings(net), "a process")}


def complaint(net):
    """Return what doctor says about the checkpoint if it warns, after checking that the metric agrees."""
    finding = doctor(net)["checkpoint"]
    (metric,) = re.findall(r"^facechain_registration_overdue (\d)", net.page("metrics"), re.MULTILINE)
    assert (finding.state, metric) in {("good", "0"), ("warning", "1")}
    return f"{finding.found}; {finding.advice}" if metric == "1" else None


def with_status(net, monkeypatch, **fields):
    status = net.node.node.status
    monkeypatch.setattr(net.node.node, "status", lambda: replace(status(), **fields))


def test_only_a_waiting_registration_is_overdue(net):
    net.node.seal(2 * OVERDUE_BLOCKS)
    assert complaint(net) is None
    net.register(LAB, 1)
    net.node.seal(OVERDUE_BLOCKS - 1)
    assert complaint(net) is None
    net.register(LAB, 2)
    assert f"block {2 * OVERDUE_BLOCKS + 1} is still not final" in complaint(net)
    assert "no witness is voting" in complaint(net)
    net.checkpoint(ALICE)
    missing = ", ".join(sorted(key.public.hex() for key in (BOB, CAROL)))
    assert f"1 of the 2 required, with no vote from {missing}" in complaint(net)
    net.checkpoint(BOB)
    assert "different blocks" in complaint(net)
    net.checkpoint()
    assert complaint(net) is None


def test_a_registration_stays_overdue_below_the_recent_blocks(net):
    net.register(LAB, 1)
    net.node.seal(REGISTRATION_BLOCKS_MAX + 1)
    assert net.get("checkpoints")["overdue"] == {"height": 1, "blocks": REGISTRATION_BLOCKS_MAX + 1}


def test_a_burst_is_not_overdue(net, monkeypatch):
    monkeypatch.setattr(checkpoints, "OVERDUE_INTERVALS", 1_000)
    net.register(LAB, 1)
    net.node.seal(checkpoints.BURST_BLOCKS_MAX)
    assert complaint(net) is None
    net.node.seal()
    assert complaint(net)


@pytest.mark.parametrize(
    "case, cause",
    [
        ("no peers", "has no peers and has not mined the recent blocks"),
        ("stopped", "not growing"),
        ("stale vote", "refuses to vote: it signed block 90"),
        ("own witness", "the node's witness refuses to vote; cannot vote: the disk is full"),
    ],
)
def test_causes_beside_running_witnesses(net, monkeypatch, case, cause):
    net.register(LAB, 1)
    net.node.seal(1 if case == "stopped" else OVERDUE_BLOCKS)
    if case == "no peers":
        net.node.node.connected = []
    elif case == "stopped":
        net.node.node.clock.now_ms += 50 * net.node.genesis.params.spacing_ms
    elif case == "stale vote":
        with VoteFile.of(settings(net).layout, ALICE.public, net.node.genesis.network_id).held() as votes:
            votes.keep(Vote(height=90, hash=bytes(32), sequence=0, time_ms=0))
    else:
        with_status(net, monkeypatch, witness={"state": "refused", "text": "cannot vote: the disk is full"})
    text = complaint(net)
    assert (cause in text, START in text) == (True, False), text


def test_a_refusing_witness_is_reported_on_an_idle_chain(net):
    with VoteFile.of(settings(net).layout, ALICE.public, net.node.genesis.network_id).held() as votes:
        votes.keep(Vote(height=90, hash=bytes(32), sequence=0, time_ms=0))
    assert (complaint(net), "--abandon-final-blocks" in doctor(net)["votes"].advice) == (None, True)


def test_a_single_server_needs_no_peers(net, monkeypatch):
    net.node.node.connected = []
    assert (doctor(net)["peers"].state, "single_server 0" in net.page("metrics")) == ("warning", True)
    with_status(net, monkeypatch, mining=True, mined_recent_blocks=True)
    assert (doctor(net)["peers"].state, "single_server 1" in net.page("metrics")) == ("good", True)


def test_a_server_whose_peers_are_gone_is_told_so(net, monkeypatch):
    net.register(LAB, 1)
    net.node.seal(OVERDUE_BLOCKS)
    net.node.node.connected = []
    with_status(net, monkeypatch, mining=True, mined_recent_blocks=True, recent_peers=2)
    assert (doctor(net)["peers"].state, "single_server 0" in net.page("metrics")) == ("warning", True)
    assert "your second node" in doctor(net)["peers"].advice
    assert "the node has lost its peers" in complaint(net)


def test_wait_final_says_once_that_nobody_votes_and_goes_on(net, tmp_path, monkeypatch):
    pauses = count(1)

    async def vote_in_the_third_pause(_seconds):
        pause = next(pauses)
        assert pause <= 3, "the vote did not end the wait"
        if pause == 3:
            await asyncio.to_thread(net.checkpoint)

    monkeypatch.setattr(
        finality,
        "asyncio",
        SimpleNamespace(get_running_loop=asyncio.get_running_loop, sleep=vote_in_the_third_pause),
    )
    images(tmp_path / "faces", 1)
    net.node.node.blocks_after_submit = OVERDUE_BLOCKS + 1
    code, text = net.run("submit --batch faces --key lab --wait final")
    assert code == 0, text
    assert text.count("no witness is voting") == 1, text
