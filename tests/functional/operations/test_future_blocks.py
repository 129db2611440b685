"""A single server has mined while its clock was ahead, and its operator follows the plan that `doctor` prints."""

import re
import shlex
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.node.maintenance.doctor_findings import CheckSeverity
from facechain.node.maintenance.future_blocks import examine_clock
from facechain.node.maintenance.rollback import roll_back
from facechain.node.settings.config import NodeConfig
from support.commands import failure, output
from support.lab import GENESIS, Lab

DAY_MS = 86_400_000


@pytest.fixture
def lab(tmp_path, capsys, monkeypatch):
    """A stopped server whose blocks from 3 on are a day ahead. Block 3 is final, and has the batch `lab.batch`."""
    monkeypatch.chdir(tmp_path)
    lab = Lab(capsys, monkeypatch)
    with lab.running():
        lab.publish("a")
    lab.json("db backup --out backup")
    with lab.running():
        clock = lab.node.node.clock
        lab.now_ms = clock.now_ms
        clock.now_ms += DAY_MS
        (lab.batch,) = lab.publish("bb")
    return lab


def finding(lab, now_ms=None):
    return examine_clock(NodeConfig(data_dir=lab.layout.root), now_ms or lab.now_ms)


def follow_repairs(plan):
    for command in plan.commands:
        if command.startswith("facechain db"):
            words = shlex.split(command.replace("BACKUP", "backup"))[1:]
            assert run([*words, *(["--yes"] if "--abandon-final-blocks" in words else [])]) == 0, command


def test_the_plan_names_the_cost_and_leads_to_a_server_that_makes_blocks_final(lab, capsys):
    plan = finding(lab).advice
    assert "24 hours" in plan
    assert re.search(r"final blocks? \d", plan)
    assert re.findall(r"/statement/(\w+)", plan) == [lab.batch]
    assert plan.command.startswith("facechain db backup")
    follow_repairs(plan)
    capsys.readouterr()
    assert finding(lab).state is CheckSeverity.GOOD
    with lab.running():
        lab.node.seal(1)
        assert output(capsys, *lab.vote, "--wait", "1")["in_force"]
        assert lab.result("audit bb/00000002.png", "lab") == "verified"
        assert lab.publish("bb") == [lab.batch]


def test_a_backup_prevents_giving_up_only_blocks_that_were_lost_by_accident(lab, capsys):
    lab.json("db backup --out newest")
    abandon = "db", "restore", "--abandon-final-blocks", "--yes"
    lab.restore("--replace")
    assert failure(capsys, *abandon)[0] == 5
    lab.json("db restore newest --replace --yes")
    roll_back(lab.layout.store, 2, refuse=True, force=True)  # as if the command was interrupted after this
    assert output(capsys, *abandon)["released_votes"] == 1


def test_a_pruned_store_goes_back_to_an_older_backup(lab):
    lab.json("db prune --keep 1 --yes")
    follow_repairs(finding(lab).advice)
    assert (finding(lab).state, len(lab.votes.abandoned())) == (CheckSeverity.GOOD, 1)
    assert Path("facechain-before-rollback-1/store").is_dir()


def test_no_rollback_is_advised_when_it_cannot_help_or_is_not_needed(lab):
    before_the_genesis = finding(lab, GENESIS.time_ms - DAY_MS)
    assert (before_the_genesis.state, before_the_genesis.advice.commands) == (CheckSeverity.PROBLEM, ())
    assert finding(lab, lab.now_ms + 2 * DAY_MS).state is CheckSeverity.GOOD
