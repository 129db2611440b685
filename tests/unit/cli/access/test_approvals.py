"""The administrators' commands and `doctor` say whether a decision is in force, and what is still waiting."""

import json
from urllib.request import urlopen

import pytest

from facechain.cli.main import run
from facechain.node.maintenance import doctor_quorum_checks
from support.api_thread import ApiThread
from support.commands import Capture, output
from unit.cli.conftest import BOB

pytestmark = pytest.mark.usefixtures("data_dir")

GRANT = ("role", "propose", "submitter", "carol", "--grant")


def progress(receipt: dict) -> tuple[int, int, bool]:
    return receipt["approvals"], receipt["quorum"], receipt["in_force"]


def findings(node: ApiThread) -> dict[str, tuple[str, str, str]]:
    def get(name: str) -> dict:
        with urlopen(f"{node.url}/v1/{name}") as answer:
            return json.load(answer)

    found = doctor_quorum_checks.examine_decisions(get("proposals"), get("checkpoints"))
    return {item.name: (item.state, item.found, item.advice) for item in found}


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [("checkpoint", "create", "1"), ("network", "upgrade", "propose", "--version", "2", "--height", "99")],
)
def test_a_vote_is_not_in_force_before_the_quorum(node: ApiThread, capsys: Capture, command) -> None:
    node.seal()
    node.node.blocks_after_submit = 1
    assert run([*command, "--key", "alice", "--wait", "1"]) == 0
    assert "1 of 2 approvals, not yet in force" in capsys.readouterr().out
    assert progress(output(capsys, *command, "--key", "bob", "--wait", "1")) == (2, 2, True)


@pytest.mark.slow
def test_approvals_that_are_not_in_a_block_yet_are_counted(node: ApiThread, capsys: Capture) -> None:
    proposal = output(capsys, *GRANT, "--key", "alice")
    assert progress(proposal) == (1, 2, False)
    node.seal()
    assert run(["role", "approve", proposal["id"], "--key", "bob"]) == 0
    assert "2 of 2 approvals, in force once this is in a block" in capsys.readouterr().out


@pytest.mark.slow
def test_doctor_warns_of_what_has_waited_long(node: ApiThread, capsys: Capture, monkeypatch) -> None:
    monkeypatch.setattr(doctor_quorum_checks, "WAITING_BLOCKS", 3)
    node.node.blocks_after_submit = 1
    forgotten = output(capsys, *GRANT, "--key", "alice", "--wait", "1")
    output(capsys, "checkpoint", "create", "1", "--key", "alice", "--wait", "1")
    assert {name: row[0] for name, row in findings(node).items()} == {
        "quorum": "warning",
        "proposal": "good",
    }
    node.seal(3)
    found = findings(node)
    assert f"{BOB.public.hex()} to run `facechain role approve {forgotten['id']}" in found["proposal"][2]
    again = output(capsys, *GRANT, "--key", "bob", "--wait", "1")
    assert progress(output(capsys, "role", "approve", again["id"], "--key", "alice", "--wait", "1")) == (
        2,
        2,
        True,
    )
    output(capsys, "checkpoint", "create", "1", "--key", "bob", "--wait", "1")
    assert set(findings(node)) == {"quorum"}


@pytest.mark.parametrize(
    "options, warning",
    [
        ("--admin bob", "2 of 2"),
        ("--admin bob --admin carol", None),
        ("--admin bob --admin carol --param quorum=3", "3 of 3"),
    ],
)
def test_a_quorum_that_one_lost_key_ends_gets_a_warning(capsys: Capture, options: str, warning) -> None:
    assert run(f"network init --name n --producer carol --dry-run --admin alice {options}".split()) == 0
    said = capsys.readouterr().err
    assert said.startswith(f"warning: the quorum is {warning},") if warning else "warning" not in said
