"""Witnesses vote for the blocks that take something back, and commands say whether a revocation is final."""

import random
import re
from dataclasses import replace

import pytest

from facechain.client.base.checkpoint_status import Checkpoints
from facechain.node.maintenance.doctor_quorum_checks import examine_decisions
from support.governance import ALICE, LAB, NEW, governance


@pytest.fixture
def net(monkeypatch, tmp_path, capsys):
    with governance(monkeypatch, tmp_path, capsys, version=3) as running:
        yield running


def due(net, depth=0):
    return Checkpoints.of(net.get("checkpoints")).due(ALICE.public, every=64, depth=depth)


def doctor(net):
    return str(list(examine_decisions(net.get("proposals"), net.get("checkpoints"))))


def test_witnesses_vote_for_each_kind_of_removal_at_the_usual_depth(net):
    net.register(LAB, 1)
    net.checkpoint()
    net.decide(f"role propose submitter {NEW.public.hex()} --grant")
    net.json(f"role propose submitter {NEW.public.hex()} --revoke --key alice --wait 1")
    assert not due(net), "neither a grant nor an open proposal takes anything back"
    (proposal,) = (item["id"] for item in net.get("proposals")["proposals"] if item["open"])
    for line in (
        f"role approve {proposal} --key bob",
        "retract 1.png --reason wrong --key lab",
        "erase 1.png --key lab",
        "key rotate newer --key lab",
    ):
        net.json(f"{line} --wait 1")
        assert net.height in due(net)
        assert net.height not in due(net, depth=1)


def test_a_witness_of_release_0_10_finds_a_vote_at_each_of_its_heights(net):
    empty, draw = Checkpoints.of(net.get("checkpoints")), random.Random(1)
    for _ in range(200):
        old = replace(
            empty, height=70, registrations=frozenset(draw.sample(range(1, 70), draw.randrange(40)))
        )
        new = replace(old, removals=frozenset(draw.sample(range(1, 65), 9)))
        before, now = (set(item.due(ALICE.public, every=64, depth=6)) for item in (old, new))
        assert before | new.removals <= now


@pytest.mark.parametrize("has_ended", [False, True])
def test_the_printed_checkpoint_makes_a_revocation_final(net, has_ended):
    if has_ended:
        net.decide(f"role propose submitter {LAB.public.hex()} --revoke")
        net.checkpoint()
    line = f"role revoke-stolen {LAB.public.hex()} --suspect-since 1 --wait 1 --key"
    assert net.step(f"{line} alice")["final"] is False
    code, text = net.run(f"{line} bob")
    (command,) = re.findall(r"facechain (checkpoint create .*)`", text)
    assert (code, command) == (0, f"checkpoint create {net.height} --key ADMIN --wait 1")
    assert "The key is revoked" in text
    for name in ("alice", "bob"):
        assert command in doctor(net)
        assert command in net.run(f"{line} carol")[1]
        net.json(command.replace("ADMIN", name))
    assert net.json(f"{line} alice")["final"] is True
    assert "not final" not in doctor(net)
