"""How many administrators decide, changed with the commands for roles."""

import json
from urllib.request import urlopen

import pytest

from facechain.cli.main import run
from facechain.consensus.params import Genesis
from support.api_thread import ApiThread
from support.chain import PRODUCER, make_genesis
from support.commands import Capture, failure, output
from unit.cli.conftest import ALICE, BOB

pytestmark = pytest.mark.usefixtures("data_dir")


@pytest.fixture
def genesis() -> Genesis:
    """Three administrators, all of whom decide."""
    return make_genesis(administrators=(ALICE, BOB, PRODUCER), quorum=3, heartbeat_ms=0, version=2)


@pytest.mark.slow
def test_three_administrators_make_two_enough(node: ApiThread, capsys: Capture) -> None:
    node.node.blocks_after_submit = 1
    proposal = output(capsys, "role", "quorum", "2", "--key", "alice", "--note", "one is away")
    assert run(["role", "list"]) == 0
    page = capsys.readouterr().out
    assert ("a quorum of 2 (one is away)" in page, "1 of 3" in page) == (True, True)
    for key in ("bob", "carol"):
        output(capsys, "role", "approve", proposal["id"], "--key", key)
    listed = output(capsys, "role", "list")
    assert (listed["quorum"], listed["proposals"][0]["quorum"]) == (2, 2)
    with urlopen(f"{node.url}/v1/checkpoints") as answer:
        shown = json.load(answer)
    assert (shown["quorum"], shown["administrators_changed"]) == (2, [3])
    minority = output(capsys, "role", "quorum", "1", "--yes", "--key", "alice")
    code, error = failure(capsys, "role", "approve", minority["id"], "--key", "bob")
    assert (code, "expected a quorum of 2 to 3, with 3 administrators, got 1" in error) == (5, True), error
