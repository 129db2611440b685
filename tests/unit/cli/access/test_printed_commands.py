"""The commands that advice gives to administrators work as printed, with only their placeholders filled in."""

import re
import shlex

import pytest

from facechain.cli.main import run
from facechain.consensus.base.steps import StepKind
from facechain.node.maintenance.doctor_quorum_checks import examine_decisions, examine_producers
from facechain.node.settings.quorum_advice import vote_command
from support.governance import LAB, NEW, OTHER, governance


@pytest.fixture
def net(monkeypatch, tmp_path, capsys):
    with governance(monkeypatch, tmp_path, capsys, version=3) as running:
        yield running


def commands(text):
    return re.findall("`(facechain .*?)`", text)


def follow(net, command, **placeholders):
    """Run a command that must succeed, and return what it printed."""
    code = run([placeholders.get(word, word) for word in shlex.split(command)[1:]])
    text = "".join(net.capsys.readouterr())
    assert code == (8 if "NOT FINISHED" in text else 0), text
    return text


def test_second_proposal_for_the_same_names_the_approval_of_the_first(net):
    line = f"role propose submitter {NEW.public.hex()} --grant --key"
    net.run(f"{line} alice")
    (approve,) = commands(net.run(f"{line} carol")[1])
    assert "approved, in force" in follow(net, approve, ADMIN="bob")


def test_doctor_names_the_grant_to_a_second_producer(net):
    (finding,) = examine_producers(3, 1)
    assert StepKind.GRANTS_ROLE in finding.advice.kind
    assert "1 of 2 approvals" in follow(net, finding.advice.command, NEW_KEY=NEW.public.hex(), ADMIN="alice")


def test_theft_is_undone_with_the_printed_commands(net):
    since = net.height + 1
    first, second = (net.register(LAB, number).id.hex() for number in (1, 2))
    net.register(OTHER, 3)
    net.json("retract 1.png --reason stolen --key lab --wait 1")
    stolen = f"{LAB.public.hex()} --suspect-since {since}"

    revoke, approve = commands(net.run(f"reinstate --withdrawn-by {stolen} --key alice")[1])
    assert "approved, in force" in follow(net, approve, ADMIN="bob")
    (again,) = commands(follow(net, revoke, ADMIN="alice"))
    (vote,) = commands(follow(net, again, ADMIN="bob"))
    assert vote == vote_command(net.height)
    for name in ("alice", "bob", "alice"):  # a witness may have voted first
        follow(net, vote, ADMIN=name)
    assert not [
        item for item in examine_decisions(net.get("proposals"), net.get("checkpoints")) if item.advice
    ]

    retract, erase = commands(net.run(f"role trace {stolen}")[1])
    follow(net, retract, BATCH=first, ADMIN="alice")
    follow(net, erase, BATCH=second, ADMIN="alice")
    removed = [net.get(f"batches/{batch}/withdrawals") for batch in (first, second)]
    assert (removed[0]["withdrawn"], removed[1]["erased"]) == ([0], [0])
