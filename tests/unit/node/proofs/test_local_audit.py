"""What a node says of images on its own chain."""

from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import Result, TrustAnchorKind
from facechain.node.index.chain_index import RecordPlace
from facechain.node.maintenance.prune import prune_store
from facechain.node.proofs.local_audit import judge_places
from support.registry import make_png, register

PLACE = RecordPlace(2, 0, 1)


def test_a_node_vouches_for_its_own_chain_as_far_as_it_keeps_bodies() -> None:
    registered = register([make_png(number) for number in range(3)])
    with registered.chain.snapshot() as chain:
        found, judged = judge_places(chain, [PLACE, RecordPlace(2, 0, 9)], Subject())
    assert (found.result, judged) == (Result.VERIFIED, (PLACE,))
    assert found.claims[0].voucher is TrustAnchorKind.BLOCK
    prune_store(registered.chain.store, 1)
    with registered.chain.snapshot() as chain:
        found, judged = judge_places(chain, [PLACE], Subject())
    assert (found.result, judged) == (Result.NOT_FOUND, ())
