"""Commands and `doctor` warn of a quorum that is not a majority or has no spare key, and their advice mends it."""

import re
from contextlib import ExitStack

import pytest

from facechain.client.submitting.outbox.statement_signing import Author
from facechain.consensus.base.steps import StepKind
from facechain.node.maintenance.doctor_quorum_checks import examine_decisions, examine_quorum
from support.governance import ALICE, BOB, CAROL, LAB, NEW, governance
from support.manual import ROOT, find, steps_of


@pytest.fixture
def start(monkeypatch, tmp_path, capsys):
    with ExitStack() as stack:
        yield lambda **genesis: stack.enter_context(
            governance(monkeypatch, tmp_path, capsys, **{"version": 3, **genesis})
        )


def quorum_findings(network):
    found = examine_decisions(network.get("proposals"), network.get("checkpoints"))
    return [item for item in found if item.name == "quorum"]


def share(network):
    return re.search("(?m)^quorum (.*)", network.run("role list")[1])[1]


def commands(text):
    return re.findall("`facechain (.*?)`", text)


def decide(network, command, *voters, **names):
    """Run a printed command as the first voter, and let the others approve. Return what each of them was told."""
    for placeholder, name in {**names, "ADMIN": voters[0]}.items():
        command = command.replace(placeholder, name)
    results = [network.run(command)]
    proposal = re.search(r"(?m)^proposal +(\w+)", results[0][1])[1]
    results += [network.run(f"role approve {proposal} --key {name} --wait 1") for name in voters[1:]]
    assert {code for code, _ in results} == {0}, results
    return [text for _, text in results]


def test_first_advice_after_granting_a_lost_keys_successor_ends_at_two_of_three(start):
    network = start()
    proposed, approved = decide(network, "role propose admin new --grant --yes --key ADMIN", "alice", "bob")
    (finding,) = quorum_findings(network)
    assert commands(proposed) == commands(approved) == commands(finding.advice)
    told = decide(network, commands(approved)[0], "alice", "bob", OLD_KEY="carol")
    assert "warning" not in "".join(told)
    assert (share(network), quorum_findings(network)) == ("2 of 3", [])


def test_raising_the_quorum_before_revoking_a_lost_key_also_ends_at_two_of_three(start):
    network, voters = start(), ("alice", "bob", "new")
    granted = decide(network, "role propose admin new --grant --yes --key ADMIN", "alice", "bob")
    assert "warning" not in "".join(decide(network, commands(granted[1])[1], "alice", "bob"))
    assert share(network) == "3 of 4"
    told = decide(network, "role propose admin carol --revoke --key ADMIN", *voters)
    assert all("3 of 3 leaves no key to spare" in text for text in told)
    assert commands(told[-1]) == commands(quorum_findings(network)[0].advice)
    decide(network, commands(told[-1])[0], *voters)
    assert (share(network), quorum_findings(network)) == ("2 of 3", [])


@pytest.mark.parametrize(
    "line",
    [
        "role quorum 3",
        "role propose admin carol --revoke",
        "role revoke-stolen carol --suspect-since 1",
    ],
)
def test_change_without_a_spare_key_is_warned_of_before_it_is_signed(start, monkeypatch, line):
    network, say, before = start(), Author.say, []

    def signing(*arguments, **options):
        before.append(network.capsys.readouterr().err)
        return say(*arguments, **options)

    monkeypatch.setattr(Author, "say", signing)
    assert network.run(f"{line} --key alice")[0] == (8 if "stolen" in line else 0)
    assert "leaves no key to spare" in before[0]
    (add,) = commands(before[0])
    decide(network, add, "alice", "bob", NEW_KEY="new")
    assert share(network) == "2 of 4"


def test_approving_a_higher_quorum_before_the_grant_warns(start):
    network = start()
    ids = [
        network.json(f"role {change} --key alice")["id"]
        for change in ("quorum 3", "propose admin new --grant --yes")
    ]
    assert "3 of 3 leaves no key to spare" in network.run(f"role approve {' '.join(ids)} --key bob")[1]


def test_approving_the_grant_before_the_higher_quorum_does_not_warn(start):
    network = start()
    ids = [
        network.json(f"role {change} --key alice")["id"]
        for change in ("propose admin new --grant --yes", "quorum 3")
    ]
    assert "warning" not in network.run(f"role approve {' '.join(ids)} --key bob")[1]
    assert share(network) == "3 of 4"


def test_revocation_that_the_chain_refuses_says_what_comes_first(start):
    network = start(administrators=(ALICE, BOB))
    (text,) = decide(network, "role propose admin bob --revoke --key ADMIN", "alice")
    assert "will reject this change" in text
    decide(network, commands(text)[0], "alice", "bob", NEW_KEY="new")
    assert (share(network), quorum_findings(network)) == ("2 of 3", [])


def test_single_administrator_of_version_1_is_advised_up_to_two_of_three(start):
    network = start(administrators=(ALICE,), quorum=1, version=1)
    assert "warning" not in network.run("role propose producer bob --grant --key alice")[1]
    (text,) = decide(network, "role propose admin bob --grant --yes --key ADMIN", "alice")
    assert "1 of 2 is not a majority" in text
    assert StepKind.GRANTS_ROLE in quorum_findings(network)[0].advice.kind
    _, add, upgrade, raise_quorum = commands(text)
    decide(network, add, "alice", NEW_KEY="carol")
    assert network.run(upgrade.replace("HEIGHT", str(network.height + 2)).replace("ADMIN", "alice"))[0] == 0
    decide(network, raise_quorum, "alice")
    assert (share(network), quorum_findings(network)) == ("2 of 3", [])


def test_single_administrator_replaces_the_key_without_a_warning_about_spare_keys(start):
    network = start(administrators=(ALICE,), quorum=1)
    (text,) = decide(network, "role propose admin bob --grant --yes --key ADMIN", "alice")
    network.checkpoint(ALICE)
    assert "warning" not in decide(network, commands(text)[0], "bob", OLD_KEY="alice")[0]
    assert (share(network), quorum_findings(network)) == ("1 of 1", [])


def test_grant_that_waits_for_a_block_is_counted(start):
    network = start(administrators=(ALICE,), quorum=1)
    network.node.node.blocks_after_submit = 0
    network.run("role propose admin bob --grant --yes --key alice")
    assert "1 of 3 is not a majority" in network.run("role propose admin carol --grant --yes --key alice")[1]


def test_approvals_warn_of_their_joint_effect(start):
    network = start(administrators=(ALICE, BOB))
    ids = [
        network.json(f"role propose admin {name} --grant --yes --key alice")["id"]
        for name in ("carol", "new")
    ]
    assert "2 of 4 is not a majority" in network.run(f"role approve {' '.join(ids)} --key bob")[1]


@pytest.mark.parametrize("version, verbs", [(1, ["propose"]), (2, ["quorum"])])
def test_quorum_is_lowered_only_where_the_protocol_allows_it(version, verbs):
    (finding,) = examine_quorum(3, 3, version)
    assert [command.split()[2] for command in finding.advice.commands] == verbs


@pytest.mark.parametrize(
    "administrators, quorum, change, code",
    [
        ((ALICE,), 1, "propose admin new --grant", 5),
        ((ALICE, BOB, CAROL), 2, "propose admin new --grant", 5),
        ((ALICE, BOB, CAROL), 2, "quorum 1", 5),
        ((ALICE, BOB), 2, "propose admin new --grant", 0),
        ((ALICE, BOB, CAROL), 3, "quorum 2", 0),
        ((ALICE, BOB, CAROL), 1, "propose admin carol --revoke", 0),
        ((ALICE, BOB, CAROL), 1, "propose producer new --grant", 0),
    ],
)
def test_proposal_that_leaves_no_majority_needs_a_yes(start, administrators, quorum, change, code):
    network = start(administrators=administrators, quorum=quorum)
    assert network.run(f"role {change} --key alice --wait 1")[0] == code
    assert len(network.get("proposals")["proposals"]) == (0 if code else 1)


@pytest.mark.parametrize(
    "administrators, change, code",
    [
        ((ALICE, BOB), "propose admin carol --grant", 5),
        ((ALICE, BOB), "propose admin new --grant", 0),
        ((ALICE, BOB, CAROL), "quorum 2", 5),
    ],
)
def test_open_grants_count_towards_a_lost_majority(start, administrators, change, code):
    network = start(administrators=administrators, quorum=len(administrators))
    network.json("role propose admin new --grant --key alice --wait 1")
    found, text = network.run(f"role {change} --key bob --wait 1")
    assert (found, "1 open grant are in force, a quorum of 2 of 4" in text) == (code, bool(code))


def test_commands_in_the_refusal_end_with_a_majority(start):
    network = start(administrators=(ALICE,), quorum=1)
    grant, _, add, raise_quorum = commands(network.run("role propose admin bob --grant --key alice")[1])
    for command in (grant, add, raise_quorum):
        decide(network, command, "alice", NEW_KEY="carol")
    assert share(network) == "2 of 3"


def test_proposing_the_version_in_force_signs_nothing(start):
    network = start()
    assert network.json("network upgrade propose --version 3 --height 1 --key alice")["in_force"]
    assert network.get(f"accounts/{ALICE.public.hex()}")["next_sequence"] == 0


def test_proposing_the_version_in_force_shows_how_to_cancel_a_scheduled_upgrade(start):
    network = start(administrators=(ALICE,), quorum=1)
    network.json("network upgrade propose --version 4 --height 50 --key alice --wait 1")
    current = "network upgrade propose --version 3 --height 50 --key alice"
    text = network.run(current)[1]
    assert "version 4 at block 50 is still scheduled" in text
    network.json(commands(text)[0].replace("ADMIN", "alice"))
    assert "scheduled" not in network.run(current)[1]


def test_guide_for_an_organisation_that_leaves(start, tmp_path):
    guide = (ROOT / "docs" / "create-network.md").read_text()
    (tmp_path / "leaving.md").write_text(guide.split("### An organisation leaves")[1].split("\n### ")[0])
    network = start()
    network.register(LAB, 1)
    keys = {"DAVE_KEY": NEW, "CAROL_KEY": CAROL, "CAROL_SUBMITTER_KEY": LAB}
    copied, warnings = {name: key.public.hex() for name, key in keys.items()}, []
    for step in steps_of("leaving", tmp_path):
        for line in step.commands.splitlines():
            code, text = network.run(" ".join(copied.get(word, word) for word in line.split()[1:]))
            assert code == 0, text
            warnings += re.findall("(?m)^warning: .*", text)
            if proposal := re.search(r"(?m)^proposal +(\w+)", text):
                copied["PROPOSAL_ID"] = proposal[1]
        assert find(step.shown, text)
        network.checkpoint()
    assert ["2 of 4 is not a majority" in text for text in warnings] == [True, True]
    assert quorum_findings(network) == []
    assert network.audit_and_verify("1.png") == ("verified", "verified")
