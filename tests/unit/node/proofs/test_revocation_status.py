"""What a node says of its own chain is what auditors find in its evidence."""

from collections.abc import Sequence

import pytest

from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.enums_and_permissions import Role, RoleAction, StageType
from facechain.consensus.payloads import AnyPayload, Retract, RoleProposal
from facechain.consensus.state import StateView
from facechain.node.index.chain_index import RecordPlace
from facechain.node.maintenance.prune import prune_store
from facechain.node.proofs.local_audit import judge_places
from facechain.node.proofs.revocation_status import RevocationReader
from support.chain import ADMIN, SUBMITTER
from support.registry import Registered, make_image_batch, make_png, register

PLACE = RecordPlace(2, 0, 1)
FILES = [make_png(number) for number in range(2)]


def withdrawn(registered: Registered, target: str) -> AnyPayload:
    """The retraction, or the revocation, that a test asks for."""
    if target == "key":
        return RoleProposal(
            action=RoleAction.REVOKE,
            role=Role.SUBMITTER,
            subject=SUBMITTER.public,
            encryption_key=None,
            suspect_since=1,
            note="",
        )
    if target in {"image", "batch"}:
        return Retract(
            target=registered.batch.id, record=1 if target == "image" else None, reason="a person's"
        )
    return Retract(target=registered.stages[StageType[target.upper()]].id, record=None, reason="stolen")


@pytest.mark.parametrize(
    "targets, result",
    [
        ([], Result.VERIFIED),
        (["image"], Result.WITHDRAWN),
        (["batch"], Result.WITHDRAWN),
        (["training"], Result.WITHDRAWN),
        (["dataset"], Result.WITHDRAWN),
        (["filter"], Result.VERIFIED),
        (["key"], Result.DISPUTED),
        (["filter", "dataset", "image", "key"], Result.WITHDRAWN),
    ],
)
def test_a_node_and_the_evidence_that_it_hands_out_tell_the_same(
    targets: Sequence[str], result: Result
) -> None:
    registered = register(FILES)
    said = [withdrawn(registered, target) for target in targets]
    registered.mine([registered.builder.statement(ADMIN, payload) for payload in said])
    with registered.chain.snapshot() as chain:
        judged, _ = judge_places(chain, [PLACE], Subject())
        standings = RevocationReader(chain, StateView(chain.reader))
        found = standings.of_pixels(registered.batch.decode_payload().records[1].pixel_hash)
        batch = standings.of_statement(registered.batch.id)
        model = standings.of_statement(registered.stages[StageType.TRAINING].id)
    assert found is not None
    assert (found.result, found.severity, found.headline, found.reasons) == (
        judged.result,
        judged.severity,
        judged.headline,
        judged.reasons,
    )
    assert found.result is result
    assert (result_of(batch) is result) == (targets != ["image"])
    against_model = {
        "training": Cause.MODEL_WITHDRAWN,
        "dataset": Cause.DATA_WITHDRAWN,
        "key": Cause.KEY_DISPUTED,
    }
    assert {reason.cause for reason in model} == {
        against_model[item] for item in targets if item in against_model
    }


def test_a_later_registration_that_is_withdrawn_is_named_and_decides_nothing() -> None:
    registered = register(FILES)
    payload, header = make_image_batch(FILES[1:])
    second = registered.builder.statement(SUBMITTER, payload, batch=header)
    registered.mine([second])
    registered.mine(
        [registered.builder.statement(SUBMITTER, Retract(target=second.id, record=0, reason="no"))]
    )
    with registered.chain.snapshot() as chain:
        standings = RevocationReader(chain, StateView(chain.reader))
        found = standings.of_pixels(payload.records[0].pixel_hash)
        assert found is not None
        assert found.result is Result.VERIFIED
        assert f"key {SUBMITTER.public.hex()} also registered it, and for that" in found.headline
        pixels = payload.records[0].pixel_hash
        listed = [standings.in_list(place, pixels) for place in chain.claims_of_pixels(pixels, limit=2)]
        assert listed == [Result.VERIFIED, Result.WITHDRAWN]
        assert standings.of_record(PLACE) == ()
        assert standings.of_statement(bytes(32)) == ()


def test_a_pruned_node_still_tells_that_a_batch_was_withdrawn() -> None:
    registered = register(FILES)
    registered.mine([registered.builder.statement(ADMIN, withdrawn(registered, "batch"))])
    prune_store(registered.chain.store, 1)
    with registered.chain.snapshot() as chain:
        standings = RevocationReader(chain, StateView(chain.reader))
        assert standings.of_record(PLACE) is None
        (reason,) = standings.of_statement(registered.batch.id)
    assert (reason.cause, reason.text) == (
        Cause.BATCH_WITHDRAWN,
        f"it was withdrawn by administrator {ADMIN.public.hex()}: a person's",
    )
