"""Checkpoints through the API."""

import json
import shutil
from pathlib import Path

import pytest

from facechain.cli.access.checkpoint import MARGIN_BLOCKS
from facechain.cli.main import run
from facechain.client.witnessing.vote_file import Vote, VoteFile
from facechain.system.data_dir import DataDir
from support.api_thread import ApiThread
from support.commands import failure, output

from ..conftest import ALICE, BOB

pytestmark = pytest.mark.usefixtures("data_dir")


@pytest.mark.slow
def test_two_administrators_vouch_for_the_block_below_the_margin(
    node: ApiThread, capsys: pytest.CaptureFixture[str]
) -> None:
    node.seal(MARGIN_BLOCKS + 2)
    node.node.blocks_after_submit = 1
    assert run(["checkpoint", "show"]) == 1
    assert "no checkpoint has enough approvals yet" in capsys.readouterr().err
    assert run(["checkpoint", "create", "--key", "alice", "--wait", "1"]) == 0
    headline, first_row, *_ = capsys.readouterr().out.splitlines()
    assert headline.endswith("checkpoint of block 2")
    assert first_row.startswith("statement id  ")
    assert run(["checkpoint", "create", "2", "--key", "bob", "--wait", "1"]) == 0
    capsys.readouterr()
    expected = {"height": 2, "hash": node.block_hash(2).hex(), "lacking": []}
    assert output(capsys, "checkpoint", "show") == {**expected, "proof_height": 2}


@pytest.mark.slow
def test_show_says_whose_votes_are_missing(node: ApiThread, capsys: pytest.CaptureFixture[str]) -> None:
    node.seal(2)
    node.node.blocks_after_submit = 1
    output(capsys, "checkpoint", "create", "1", "--key", "alice")
    found = output(capsys, "checkpoint", "show", code=1)
    missing = {"height": 1, "hash": node.block_hash(1).hex(), "administrators": [BOB.public.hex()]}
    assert found == {"height": None, "hash": None, "proof_height": None, "lacking": [missing]}
    output(capsys, "checkpoint", "create", "1", "--key", "bob")
    output(capsys, "checkpoint", "create", "2", "--key", "bob")
    assert run(["checkpoint", "show"]) == 0
    assert capsys.readouterr().out.splitlines()[-1].split() == ["2", "1", "of", "2", ALICE.public.hex()]


def test_a_key_that_vouched_for_another_chain_is_refused(
    node: ApiThread, data_dir: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    node.seal(2)
    votes = VoteFile.of(DataDir(root=data_dir), ALICE.public, node.genesis.network_id)
    with votes.held() as said:
        said.keep(Vote(height=1, hash=bytes(32), sequence=0, time_ms=0))
    for height in ("1", "2"):
        code, err = failure(capsys, "checkpoint", "create", height, "--key", "alice")
        assert code == 5
        assert f"this key signed block 1 {bytes(32).hex()} as a checkpoint" in err
    assert node.waiting() == []


@pytest.mark.slow
@pytest.mark.parametrize("is_mined", [False, True])
@pytest.mark.parametrize("is_recorded", [False, True])
def test_repeated_vote_succeeds_and_sends_nothing(
    node: ApiThread, data_dir: Path, capsys: pytest.CaptureFixture[str], is_mined: bool, is_recorded: bool
) -> None:
    node.seal()
    first = output(capsys, "checkpoint", "create", "1", "--key", "alice")
    if is_mined:
        node.seal()
    if not is_recorded:  # as if a witness with another data directory had voted
        shutil.rmtree(data_dir / "votes")
    waiting = node.waiting()
    for _ in range(2):
        assert (
            run(["checkpoint", "create", "1", "--key", "alice", "--json", "--wait", str(int(is_mined))]) == 0
        )
        printed, said = capsys.readouterr()
        again = json.loads(printed)
        assert "already has this key's vote for block 1" in said
        assert again.keys() == first.keys()
        assert again["id"] == (first["id"] if is_mined or is_recorded else None)
        assert (again["approvals"], node.waiting()) == (1, waiting)


@pytest.mark.parametrize("height", [[], ["5"]])
def test_chain_that_is_too_short_is_a_usage_error(
    height: list[str], node: ApiThread, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run(["checkpoint", "create", *height, "--key", "alice"]) == 3
    assert "the node's tip is at height" in capsys.readouterr().err
