"""Proofs of reinstated images: which withdrawals and attestations count, and what a node cannot hide."""

from dataclasses import replace

import pytest

from facechain.consensus.audit.counting_statements import LINEAGE_PROVEN_MAX
from facechain.consensus.audit.judgement import Result
from facechain.consensus.audit.revocation import Cause, Severity
from facechain.consensus.audit.state_proof import prove_role_entry
from facechain.consensus.enums_and_permissions import Kind, Role, StageType
from facechain.consensus.reinstatement import Target
from facechain.consensus.state import StateView
from facechain.node.proofs.revocation_status import RevocationReader
from support.chain import ADMIN, STRANGER, SUBMITTER, make_stage
from support.reinstated import TARGETS, History
from support.statements import grant, reinstate, revoke, withdraw
from tampering.reinstatements import lies, with_statement_of


def judged(history):
    """Return an auditor's judgement, which must be the node's own."""
    found = history.judge()
    with history.registered.chain.snapshot() as chain:
        own = RevocationReader(chain, StateView(chain.reader)).of_pixels(history.record.pixel_hash)
    assert (own.result, own.reasons) == (found.result, found.reasons)
    return found


@pytest.mark.parametrize("version", [1, 2, 3])
@pytest.mark.parametrize("name", TARGETS)
def test_reinstated_target_is_verified_until_it_is_withdrawn_again(name, version):
    history = History(version)
    target = history.targets[name]
    history.mine(SUBMITTER, withdraw(target))
    withdrawn = history.evidence()
    assert judged(history).result is Result.WITHDRAWN
    history.upgrade()
    history.mine(ADMIN, reinstate(target))
    found = judged(history)
    assert (found.result, found.severity) == (Result.VERIFIED, Severity.GOOD)
    assert [reason.cause for reason in found.reasons] == [Cause.REINSTATED]
    assert f"{name} at height {history.builder.height}" in found.headline
    assert bool(history.judge(history.evidence(record=0)).reasons) is (name != "image")
    replayed = with_statement_of(withdrawn, history.evidence(), history, Kind.RETRACT)
    assert history.judge(replayed).result is Result.VERIFIED
    history.mine(SUBMITTER, withdraw(target, "rightly"))
    found = judged(history)
    assert found.result is Result.WITHDRAWN
    assert [reason.text.rpartition(": ")[2] for reason in found.reasons] == ["rightly"]


@pytest.mark.parametrize("name", TARGETS)
def test_node_can_neither_fake_a_reinstatement_nor_hide_a_later_withdrawal(name):
    results = {history.judge(lie).result for _, history, lie in lies(name)}
    assert results == ({Result.FAILED, Result.WITHDRAWN} if name == "batch" else {Result.FAILED})


@pytest.mark.parametrize("name", TARGETS)
def test_proof_under_a_checkpoint_follows_later_changes(name):
    history = History()
    target = history.targets[name]
    for key, payload, result, has_links in (
        (SUBMITTER, withdraw(target), Result.WITHDRAWN, True),
        (ADMIN, reinstate(target), Result.VERIFIED, False),
        (ADMIN, revoke(Role.SUBMITTER, SUBMITTER, suspect_since=1), Result.DISPUTED, False),
        (ADMIN, withdraw(target), Result.WITHDRAWN, True),
    ):
        history.checkpoint()
        history.mine(key, payload)
        evidence = history.evidence(linked=True)
        assert (history.judge(evidence).result, bool(evidence.links)) == (result, has_links)


@pytest.mark.parametrize("linked", [False, True])
def test_undone_withdrawal_of_a_revoked_key_is_refused_as_a_later_one(linked):
    history = History()
    stolen = history.mine(SUBMITTER, withdraw(history.targets["image"]))
    history.mine(
        ADMIN, revoke(Role.SUBMITTER, SUBMITTER, suspect_since=3), reinstate(history.targets["image"])
    )
    history.checkpoint()
    found = history.judge(replace(history.evidence(linked=linked), later=tuple(stolen)))
    assert found.result is Result.FAILED
    assert "later statement" in found.headline


@pytest.mark.parametrize("version", [1, 2, 3])
def test_attestation_does_not_count_from_the_suspect_height(version):
    history = History(version)
    history.mine(ADMIN, grant(Role.VIEWER, STRANGER))
    history.attest(STRANGER)
    attested, height = history.evidence(), history.builder.height
    for since, counting in ((height + 1, (STRANGER.public,)), (height, ())):
        history.mine(ADMIN, revoke(Role.VIEWER, STRANGER, suspect_since=since))
        assert history.judge().primary.provenance.attestations == counting
    if version == 3:
        lie = with_statement_of(attested, history.evidence(), history, Kind.ATTESTATION)
        assert history.judge(lie).result is Result.FAILED
        roles = tuple(prove_role_entry(history.builder.state(), role, STRANGER.public) for role in Role)
        proven = replace(lie, entries=replace(lie.entries, attesters=(roles,)))
        assert history.judge(proven).primary.provenance.attestations == ()


def test_long_lineage_with_many_withdrawals_still_fits_a_proof():
    history = History()
    data = history.mine(
        SUBMITTER, *(make_stage(name=str(number)) for number in range(LINEAGE_PROVEN_MAX + 3))
    )
    inputs = [history.registered.batch.id, *(item.id for item in data)]
    (model,) = history.mine(SUBMITTER, make_stage(StageType.TRAINING, *inputs))
    batch = history.builder.batch(model=model.id)
    height = history.registered.mine([batch]).header.height
    targets = [
        Target(statement=batch.id, record=0),
        *(Target(statement=item.id) for item in (batch, model, *data)),
    ]
    for key in (SUBMITTER, ADMIN):
        history.mine(key, *map(withdraw, targets))
    assert history.judge(history.evidence(height=height, record=0)).result is Result.WITHDRAWN
    history.mine(ADMIN, reinstate(*targets))
    assert history.judge(history.evidence(height=height, record=0)).result is Result.VERIFIED
