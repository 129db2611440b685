"""The proof of a whole batch, the choice of its parts, and the shortcut for further images of a batch."""

from dataclasses import replace

import pytest

from facechain.consensus.audit.batch_evidence import MAGIC, BatchEvidence, PartEvidence, verify_batch
from facechain.consensus.audit.batch_groups import GroupMember, choose_parts
from facechain.consensus.audit.chain_choice import NodeChain
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.extract_provenance import read_provenance
from facechain.consensus.audit.judgement import Result, TrustAnchors, judge_claim, judge_copy
from facechain.consensus.audit.sibling_proofs import SharedProof, restate_checks
from facechain.consensus.base.errors import DecodeError, ProofError
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.statement import group_id
from support.chain import ADMIN, PRODUCER, SUBMITTER, make_records, make_stage
from support.registry import make_png
from support.reinstated import RECORD, History
from support.statements import reinstate, withdraw

ROOTS = [make_records(3, name=name).root() for name in "ab"]
GROUP = group_id(ROOTS)


def anchors(history):
    return TrustAnchors(block=history.builder.tip.hash)


def part_at(history, height):
    block = history.builder.blocks[history.builder.tree.active[height].hash]
    payload = block.body.statements[0].decode_payload()
    return PartEvidence(evidence=history.evidence(height=height), records=payload.records, seed=payload.seed)


def verified(history, *parts):
    return verify_batch(BatchEvidence.decode(BatchEvidence(parts=parts).encode()), anchors(history))


def test_batch_follows_withdrawal_and_reinstatement_of_its_proven_image():
    history = History()
    image = history.targets["image"]
    for key, payload, withdrawn in ((SUBMITTER, withdraw(image), [RECORD]), (ADMIN, reinstate(image), [])):
        history.mine(key, payload)
        batch = verified(history, replace(part_at(history, 2), erased=frozenset({0})))
        assert (batch.id, batch.result, batch.reasons, batch.seen) == (
            image.statement,
            Result.VERIFIED,
            (),
            None,
        )
        assert [item.index for item in batch.images() if item.is_withdrawn] == withdrawn
        assert [item.index for item in batch.images() if item.is_erased] == [0]


def final_batch(history):
    history.checkpoint()
    return BatchEvidence(parts=(replace(part_at(history, 2), evidence=history.evidence(linked=True)),))


def test_batch_is_final_only_if_every_part_leads_to_a_checkpoint():
    history = History()
    unfinished, final = part_at(history, 2), final_batch(history)
    assert final.is_final
    assert not BatchEvidence(parts=(*final.parts, unfinished)).is_final


def test_node_lags_only_for_an_auditor_who_has_seen_a_later_checkpoint():
    history = History()
    old = final_batch(history)
    stranger = TrustAnchors(network_id=history.genesis.network_id)
    at_node = replace(stranger, node=NodeChain(height=history.builder.height, tip=history.builder.tip.hash))
    history.checkpoint()
    later = verify_batch(final_batch(history), stranger).seen
    assert not verify_batch(old, at_node).is_from_lagging_node
    assert verify_batch(old, replace(at_node, seen=later)).is_from_lagging_node


def test_changed_part_is_refused():
    history = History(2)
    (source,) = history.mine(SUBMITTER, make_stage(StageType.GENERATION))
    (stage,) = history.mine(SUBMITTER, make_stage(StageType.FILTER, source.id))
    history.registered.mine([history.builder.batch(count=3, filter=stage.id)])
    part = part_at(history, history.builder.height)
    for what, change in {
        "records": {"records": make_records(2)},
        "records root": {"records": make_records(3, name="other")},
        "hash of the public seed": {"seed": None},
        "withdrawn image": {"withdrawn": frozenset({3})},
        "evidence": {"evidence": replace(part.evidence, statements=())},
        "provenance": {"evidence": replace(part.evidence, statements=part.evidence.statements[:1])},
    }.items():
        with pytest.raises(ProofError, match=f"{what}: expected"):
            verified(history, replace(part, **change))
    for data in (b"other", MAGIC + b"\xff\xff"):
        with pytest.raises(DecodeError):
            BatchEvidence.decode(data)


def test_group_needs_its_own_parts_in_order():
    history = History()
    for index, public in ((0, True), (1, True), (1, False)):
        fields = {"group": GROUP, "part_index": index, "part_count": 2, "public": public}
        history.registered.mine([history.builder.batch(count=3, name="ab"[index], **fields)])
    first, second, private = (part_at(history, height) for height in (3, 4, 5))
    batch = verified(history, first, second)
    assert (batch.id, len(batch), batch.authors) == (GROUP, 6, (SUBMITTER.public,))
    for parts in ((second, first), (first, private)):
        with pytest.raises(ProofError, match="parts"):
            verified(history, *parts)


def test_parts_are_chosen_by_their_records():
    first = GroupMember(id=b"1", author=b"a", public=True, records_root=ROOTS[0], part_index=0, part_count=2)
    second = replace(first, id=b"2", records_root=ROOTS[1], part_index=1)
    foreign = replace(first, id=b"3", author=b"b", part_count=1)
    assert choose_parts(GROUP, [foreign, foreign, first, second]) == (b"1", b"2")
    assert choose_parts(GROUP, [foreign, first]) == ()


def test_shortcut_agrees_with_the_full_check_or_declines():
    history = History()
    history.mine(SUBMITTER, withdraw(history.targets["image"]))
    history.mine(ADMIN, reinstate(history.targets["image"]))
    own, (first, second, reinstated) = anchors(history), (history.evidence(record=n) for n in range(3))
    shared, provenance = SharedProof.of(first, judge_claim(first, Subject(), own)), read_provenance(second)
    for file_hash in (None, bytes(32), provenance.record.file_hash):
        subject = Subject(pixel_hash=provenance.record.pixel_hash, file_hash=file_hash)
        assert shared.check(second.encode(), subject.pixel_hash).claim(subject) == judge_claim(
            second, subject, own
        )
    by_file = Subject(file_hash=provenance.record.file_hash)
    claim = judge_claim(second, by_file, own)
    assert restate_checks(shared.claim.verdict, provenance, by_file) == claim.verdict
    assert not claim.is_of_the_pixels
    for proof in (b"", shared.around_record[0], second.encode()[:-1]):
        assert shared.check(proof, subject.pixel_hash) is None
    assert shared.check(reinstated.encode(), history.record.pixel_hash) is None
    assert SharedProof.of(reinstated, history.judge().deciding) is None


def test_proof_of_an_attested_image_is_not_shared():
    history = History()
    history.attest(PRODUCER)
    assert SharedProof.of(history.evidence(), history.judge().primary) is None


def test_copy_of_a_part_says_so():
    assert judge_copy(History().judge(), "", search=None, gaps=(), is_part=True).headline.startswith(
        "contains"
    )


def test_provenance_needs_the_blocks_of_its_statements():
    evidence = History().evidence()
    with pytest.raises(DecodeError, match="statement block"):
        read_provenance(replace(evidence, blocks=evidence.blocks[:1]))


def test_shortcut_checks_the_path_of_each_record_in_full_and_incomplete_runs():
    history = History(files=[make_png(number) for number in range(19)])
    first = history.evidence(record=0)
    shared = SharedProof.of(first, judge_claim(first, Subject(), anchors(history)))
    for number in range(19):
        evidence = history.evidence(record=number)
        proof, pixels = evidence.encode(), read_provenance(evidence).record.pixel_hash
        assert shared.check(proof, pixels).record_index == number
        start = len(shared.around_record[0])
        for at in range(start, proof.index(shared.around_record[1], start), 7):
            assert shared.check(proof[:at] + bytes([proof[at] ^ 1]) + proof[at + 1 :], pixels) is None


def test_part_can_be_a_key():
    history = History()
    first, again = (verified(history, part_at(history, 2)).parts[0] for _ in range(2))
    assert {first: "found"}[again] == "found"
