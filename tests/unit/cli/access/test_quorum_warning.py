"""The role commands and `doctor` warn of a quorum that is no majority, and their advice mends it."""

import re

from facechain.node.maintenance.doctor_quorum_checks import examine_decisions, examine_quorum
from support.governance import ALICE, BOB, governance


def quorum_findings(network):
    found = examine_decisions(network.get("proposals"), network.get("checkpoints"))
    return " ".join(item.found for item in found if item.name == "quorum")


def test_grant_to_a_partner_warns_with_the_command_that_mends_the_quorum(monkeypatch, tmp_path, capsys):
    with governance(monkeypatch, tmp_path, capsys, administrators=(ALICE,), quorum=1) as network:
        network.json("network upgrade propose --version 2 --height 2 --key alice --wait 1")
        assert "majority" not in network.run("role propose producer bob --grant --key alice")[1]
        code, text = network.run("role propose admin bob --grant --key alice")
        assert (code, "a quorum of 1 of 2 is no majority" in text) == (0, True)
        assert "1 of 2 is no majority" in quorum_findings(network)
        code, text = network.run(re.search("`facechain (.*?)`", text)[1].replace("ADMIN", "alice"))
        assert (code, "majority" in text + quorum_findings(network)) == (0, False)


def test_grant_that_waits_for_a_block_is_counted(monkeypatch, tmp_path, capsys):
    with governance(monkeypatch, tmp_path, capsys, administrators=(ALICE,), quorum=1) as network:
        network.node.node.blocks_after_submit = 0
        network.run("role propose admin bob --grant --key alice")
        assert "1 of 3 is no majority" in network.run("role propose admin carol --grant --key alice")[1]


def test_approvals_warn_of_their_joint_effect(monkeypatch, tmp_path, capsys):
    with governance(monkeypatch, tmp_path, capsys, administrators=(ALICE, BOB)) as network:
        ids = [
            network.json(f"role propose admin {name} --grant --key alice")["id"] for name in ("carol", "new")
        ]
        text = network.run(f"role approve {' '.join(ids)} --key bob")[1]
        assert re.search("2 of 4 is no majority.*role quorum 3", text)
        assert "majority" not in network.run("role propose admin new --revoke --key alice")[1]


def test_protocol_version_1_must_be_left_before_the_quorum_can_change():
    assert [
        ["network upgrade" in item.cure for item in examine_quorum(1, 3, version)] for version in (1, 2)
    ] == [[True], [False]]
