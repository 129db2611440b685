"""The three rules of protocol version 3. The second implementation checks every block too."""

import random
from dataclasses import replace

import pytest

from facechain.consensus.base.encoding import pack
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.enums_and_permissions import Role, RoleAction
from facechain.consensus.payloads import ProtocolUpgrade, RoleApproval
from facechain.consensus.reinstatement import MAX_TARGETS, TARGET_BYTES, Target, hash_targets
from facechain.consensus.state import StageEntry
from support.agreement import A0, A1, A2, FRESH, P0, S0, S1, Pair, quorum_genesis
from support.chain import make_stage
from support.reinstated import ONE_BLOCK_A_DAY
from support.statements import grant, reinstate, revoke, withdraw

NEW = FRESH[0]
each_target = pytest.mark.parametrize("name", ["image", "batch", "stage"])


def network(version=3):
    pair = Pair.of(quorum_genesis(version=version, **ONE_BLOCK_A_DAY))
    batch, stage = pair.mine(pair.chain.batch(S0, 3), pair.say(S0, make_stage())).body.statements
    return pair, {
        "image": Target(statement=batch.id, record=1),
        "batch": Target(statement=batch.id),
        "stage": Target(statement=stage.id),
    }


def approve(pair, proposal, key=A1):
    return pair.say(key, RoleApproval(proposal=proposal.id))


def decided(pair, payload):
    proposal = pair.say(A0, payload)
    return proposal, approve(pair, proposal)


def upgrade(pair):
    if pair.chain.tip.header.version < 3:
        request = ProtocolUpgrade(version=3, activation_height=pair.chain.height + 2)
        pair.mine(pair.say(A0, request), pair.say(A1, request))


def status(pair, target):
    """Return whether the state has the target as withdrawn, and when it was reinstated."""
    view = pair.chain.view()
    if target.record is None:
        withdrawn = view.stage(target.statement).retracted_height
    else:
        withdrawn = view.image_withdrawals(target.statement, target.record).count
    return bool(withdrawn), view.reinstated_height(target.statement, target.record)


@each_target
def test_reinstating_needs_a_quorum_and_leaves_other_targets(name):
    pair, targets = network()
    pair.mine(*(pair.say(S0, withdraw(item)) for item in targets.values()))
    pair.mine(proposal := pair.say(A0, reinstate(targets[name])))
    assert status(pair, targets[name]) == (True, 0)
    block = pair.mine(approve(pair, proposal))
    assert {key: status(pair, item) for key, item in targets.items()} == dict.fromkeys(targets, (True, 0)) | {
        name: (False, 4)
    }
    assert pair.chain.undo(block).entries == pair.chain.states[block.header.previous].entries
    pair.mine(*decided(pair, reinstate(targets[name])))
    assert status(pair, targets[name]) == (False, 4)


@each_target
def test_spare_reinstatement_does_not_undo_a_later_withdrawal(name):
    pair, targets = network()
    target = targets[name]
    pair.mine(pair.say(S0, withdraw(target)))
    spare = pair.say(A2, reinstate(target))
    pair.mine(spare, *decided(pair, reinstate(target)), pair.say(S0, withdraw(target)))
    assert status(pair, target) == (True, 3)
    pair.mine(approve(pair, spare))
    assert status(pair, target) == (True, 3)


@each_target
def test_withdrawal_during_the_vote_keeps_only_its_target_withdrawn(name):
    pair, targets = network()
    pair.mine(*(pair.say(A2, withdraw(item)) for item in targets.values()))
    pair.mine(proposal := pair.say(A0, reinstate(*targets.values())))
    pair.mine(pair.say(S0, withdraw(targets[name])), approve(pair, proposal))
    assert [key for key, item in targets.items() if status(pair, item)[0]] == [name]


def test_largest_proposal_is_stored_and_approved():
    pair, targets = network()
    many = [targets["stage"]] * (MAX_TARGETS - 1) + [targets["image"]]
    pair.mine(*decided(pair, replace(reinstate(*many), note="x" * 512)))
    assert (status(pair, targets["image"]), status(pair, targets["stage"])) == ((False, 2), (False, 0))
    assert str(targets["image"]) == f"{targets['batch']}:1"


def test_invalid_reinstatements_are_refused():
    pair, targets = network(2)
    good = reinstate(targets["image"])
    assert pair.judge_statements("too early", pair.say(A0, good)) == "bad-payload"
    upgrade(pair)
    assert pair.judge_statements("first block", pair.say(A0, good)) is None
    assert pair.judge_statements("no administrator", pair.say(S0, good)) == "unauthorized-author"
    for target in (Target(statement=bytes(32)), replace(targets["stage"], record=0)):
        assert pair.judge_statements(str(target), pair.say(A0, reinstate(target))) == "unknown-reference"
    for change in (
        *(
            {"targets": value}
            for value in (None, b"", bytes(TARGET_BYTES + 1), good.targets * (MAX_TARGETS + 1))
        ),
        *({"action": action} for action in (RoleAction.GRANT, RoleAction.REVOKE, RoleAction.QUORUM)),
        {"role": Role.VIEWER},
        {"subject": NEW.public},
        {"suspect_since": 1},
        {"encryption_key": bytes(32)},
        {"quorum": 2},
        {"quorum": 2, "targets": None},
    ):
        assert (
            pair.judge_statements(str(list(change)), pair.say(A0, replace(good, **change))) == "bad-payload"
        )


@pytest.mark.parametrize("heights", [None, b"", b"x", bytes(16), 0])
def test_stage_entry_has_one_encoding(heights):
    with pytest.raises(DecodeError):
        StageEntry.decode(pack([1, 0, 1, bytes(32), 0, heights]))


@pytest.mark.parametrize("upgraded_after", [0, 1, 2, 3, None])
def test_decision_voids_a_spare_grant_from_version_3_on(upgraded_after):
    pair, _ = network(2)
    spare, other_role = pair.say(A2, grant(Role.SUBMITTER, NEW)), pair.say(A2, grant(Role.VIEWER, NEW))
    steps = [
        lambda: pair.mine(spare, other_role),
        lambda: pair.mine(*decided(pair, grant(Role.SUBMITTER, NEW))),
        lambda: pair.mine(*decided(pair, revoke(Role.SUBMITTER, NEW))),
    ]
    if upgraded_after is not None:
        steps.insert(upgraded_after, lambda: upgrade(pair))
    for step in steps:
        step()
    assert pair.judge_statements("spare", approve(pair, spare)) == (
        None if upgraded_after is None else "unknown-proposal"
    )
    assert pair.judge_statements("another role", approve(pair, other_role)) is None


def test_decision_voids_only_the_proposals_before_it_in_its_block():
    pair, _ = network()
    before, after = (pair.say(A2, grant(Role.SUBMITTER, S1)) for _ in range(2))
    pair.mine(before, *decided(pair, revoke(Role.SUBMITTER, S1)), after)
    assert pair.judge_statements("before", approve(pair, before)) == "unknown-proposal"
    assert pair.judge_statements("after", approve(pair, after)) is None


@pytest.mark.parametrize(
    "version, first, second, kept", [(2, 1, None, None), (3, 1, None, 1), (3, 0, None, 0), (3, 1, 9, 9)]
)
def test_suspect_height_after_a_second_revocation(version, first, second, kept):
    pair, _ = network(version)
    for since in (first, second):
        pair.mine(*decided(pair, revoke(Role.SUBMITTER, S0, suspect_since=since)))
    assert pair.chain.view().role(Role.SUBMITTER, S0.public).suspect_since == kept


@pytest.mark.slow
@pytest.mark.parametrize("version", [1, 2])
def test_random_decisions_across_the_upgrade_are_judged_alike(version):
    (pair, named), draw, proposals = network(version), random.Random(version), []
    targets = list(named.values())
    for step in range(120):
        if step == 30:
            upgrade(pair)
        choices = [
            withdraw(draw.choice(targets)),
            reinstate(*draw.choices(targets, k=2)),
            grant(Role.SUBMITTER, S1),
            revoke(Role.SUBMITTER, S1, suspect_since=draw.choice((None, step))),
            *(RoleApproval(proposal=item) for item in draw.sample(proposals[-8:], min(3, len(proposals)))),
        ]
        said = [
            pair.say(draw.choice((A0, A1, A2)), item) for item in draw.sample(choices, draw.randint(1, 3))
        ]
        if pair.judge_statements(f"step {step}", *said, key=P0) is None:
            pair.mine(*said)
            proposals += [item.id for item in said if pair.chain.view().proposal(item.id)]
    assert {code for code, _ in pair.verdicts} >= {None, "unknown-proposal", "bad-payload"}
    assert any(status(pair, target)[1] for target in targets)


def test_hash_of_targets_ignores_order_and_repeats():
    whole, image = Target(statement=bytes(32)), Target(statement=bytes(32), record=0)
    assert hash_targets([whole, image]) == hash_targets([image, whole, image]) != hash_targets([whole])
