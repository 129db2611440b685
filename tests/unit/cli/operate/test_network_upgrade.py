"""Scheduling a protocol version through the API."""

import json
import re
from typing import Any

import pytest

from facechain.cli.main import run
from support.api_thread import ApiThread

pytestmark = pytest.mark.usefixtures("data_dir")


@pytest.fixture
def sealing(node: ApiThread) -> ApiThread:
    """A node that seals a block after each submission."""
    node.seal()
    node.node.blocks_after_submit = 1
    return node


def ask(verb: str, key: str, *numbers: str) -> int:
    return run(["network", "upgrade", verb, *numbers, "--key", key, "--wait", "1"])


def shown(capsys: pytest.CaptureFixture[str]) -> Any:
    capsys.readouterr()
    assert run(["network", "upgrade", "show", "--json"]) == 0
    return json.loads(capsys.readouterr().out)


NUMBERS = ("--version", "4", "--height", "50")


@pytest.mark.slow
@pytest.mark.usefixtures("sealing")
def test_two_administrators_schedule_a_version_and_take_it_back(capsys: pytest.CaptureFixture[str]) -> None:
    assert ask("propose", "alice", *NUMBERS) == 0
    assert "upgrade request" in capsys.readouterr().out
    (request,) = shown(capsys)["requests"]
    assert (request["version"], request["activation_height"], len(request["approvals"])) == (4, 50, 1)
    assert run(["network", "upgrade", "show"]) == 0
    assert "1 of 2" in capsys.readouterr().out
    assert ask("propose", "bob", *NUMBERS) == 0
    view = shown(capsys)
    assert view["scheduled"] == {"version": 4, "activation_height": 50, "known": False}
    assert (view["block_version"], view["supported"], view["requests"]) == (1, [1, 2, 3], [])
    assert run(["network", "upgrade", "show"]) == 0
    scheduled = capsys.readouterr().out.splitlines()[-1]
    assert all(fact in scheduled for fact in ("version 4", "block 50", "not supported"))
    assert ask("cancel", "alice") == 0
    assert shown(capsys)["scheduled"] is not None
    assert ask("cancel", "bob") == 0
    assert shown(capsys)["scheduled"] is None


@pytest.mark.slow
@pytest.mark.usefixtures("sealing")
def test_unknown_version_gets_a_warning_whose_command_cancels_it(capsys: pytest.CaptureFixture[str]) -> None:
    assert ask("propose", "alice", "--version", "3", "--height", "50") == 0
    assert "warning" not in capsys.readouterr().err
    for name in ("alice", "bob"):
        assert ask("propose", name, *NUMBERS) == 0
        said = capsys.readouterr().err
        assert said.startswith("warning: this release supports protocol versions up to 3, not 4")
    (cancel,) = re.findall("`facechain (.*?)`", said)
    for name in ("alice", "bob"):
        assert run(cancel.replace("ADMIN", name).split()) == 0
    assert shown(capsys)["scheduled"] is None


@pytest.mark.slow
@pytest.mark.usefixtures("sealing")
def test_what_cannot_be_asked_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    assert ask("cancel", "alice") == 5
    assert "no protocol upgrade is scheduled" in capsys.readouterr().err
    assert ask("propose", "alice", "--version", "2", "--height", "1") == 5
    assert "state-conflict" in capsys.readouterr().err
    assert ask("propose", "carol", *NUMBERS) == 5
    assert "unauthorized-author" in capsys.readouterr().err
    assert ask("propose", "alice", "--version", "0", "--height", "9") == 3
    assert ask("propose", "alice", "--version", "2") == 3
    assert ask("propose", "alice", *NUMBERS) == 0
    assert ask("propose", "alice", *NUMBERS) == 5
    assert "duplicate-approval" in capsys.readouterr().err


@pytest.mark.slow
@pytest.mark.usefixtures("sealing")
def test_proposing_the_version_in_force_does_nothing(
    capsys: pytest.CaptureFixture[str],
) -> None:
    current = ("--version", "1", "--height", "50", "--json")
    assert ask("propose", "alice", *current) == 0
    printed = capsys.readouterr()
    unneeded = json.loads(printed.out)
    assert (unneeded["id"], unneeded["in_force"], "nothing to do" in printed.err) == (None, True, True)
    assert [ask("propose", name, *NUMBERS) for name in ("alice", "bob")] == [0, 0]
    capsys.readouterr()
    assert [ask("propose", name, *current) for name in ("alice", "bob")] == [0, 0]
    assert shown(capsys)["scheduled"] is not None
