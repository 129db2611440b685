"""The shortcut for further images of a batch never says anything but what the full verification says."""

from dataclasses import replace

import pytest

from facechain.client import NodeClient
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import Result, TrustAnchors, judge_claim
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.audit.sibling_proofs import SharedProof
from facechain.consensus.params import DRAFTS
from facechain.consensus.payloads import Retract
from support.api_thread import ApiThread
from support.chain import make_batch, make_genesis
from support.portrait_batches import put


@pytest.mark.parametrize("version", DRAFTS)
def test_shortcut_agrees_with_full_verification(version):
    payload, header = make_batch(3)
    with ApiThread(make_genesis(version=version)) as node, NodeClient(node.url) as client:
        put(node, Retract(target=put(node, payload, header), record=2, reason="bad"))
        found = client.ask(lambda api: api.all_evidence(list(payload.records.pixel_hashes())))
    first, second, withdrawn = (Evidence.decode(proof) for (proof,) in found)
    own = TrustAnchors(block=first.anchor.hash)
    shared = SharedProof.of(first, judge_claim(first, Subject(), own))
    proof, record = second.encode(), payload.records[1]
    for file_hash in (None, record.file_hash, bytes(32)):
        subject = Subject(pixel_hash=record.pixel_hash, file_hash=file_hash)
        assert shared.check(proof, record.pixel_hash).claim(subject) == judge_claim(second, subject, own)
    for at, byte in enumerate(proof):
        assert shared.check(proof[:at] + bytes([byte ^ 1]) + proof[at + 1 :], subject.pixel_hash) is None, at
        assert shared.check(proof[:at], subject.pixel_hash) is None, at
    assert shared.check(proof + b"\0", subject.pixel_hash) is None

    subject = Subject(pixel_hash=payload.records[2].pixel_hash)
    assert shared.check(proof, subject.pixel_hash) is None
    assert shared.check(withdrawn.encode(), subject.pixel_hash) is None
    assert SharedProof.of(withdrawn, judge_claim(withdrawn, subject, own)) is None
    if first.counts is not None:
        for counts in (withdrawn.counts, first.counts):
            assert (
                shared.check(
                    replace(first, record=withdrawn.record, counts=counts).encode(), subject.pixel_hash
                )
                is None
            )


@pytest.mark.parametrize("size", [8, 9, 16, 21])
def test_each_record_needs_its_whole_path_and_its_own_counts(size):
    """The caches of the node and the auditor are warm from the honest proofs when the forged ones arrive."""
    payload, header = make_batch(size)
    hashes = list(payload.records.pixel_hashes())
    with ApiThread(make_genesis(version=max(DRAFTS))) as node, NodeClient(node.url) as client:
        put(node, Retract(target=put(node, payload, header), record=3, reason="bad"))
        proofs = [proof for (proof,) in client.ask(lambda api: api.all_evidence(hashes))]
    decoded = [Evidence.decode(proof) for proof in proofs]
    own = TrustAnchors(block=decoded[0].anchor.hash)
    results = [judge_claim(item, Subject(), own).result for item in decoded]
    assert results == [Result.WITHDRAWN if index == 3 else Result.VERIFIED for index in range(size)]
    shared = SharedProof.of(decoded[0], judge_claim(decoded[0], Subject(), own))
    assert [shared.check(*pair) is None for pair in zip(proofs, hashes, strict=True)] == [
        index == 3 for index in range(size)
    ]
    for item, digest in zip(decoded, hashes, strict=True):
        index, path = item.record.index, item.record.path
        forged = [replace(item.record, index=other) for other in range(size + 9) if other != index]
        forged += [replace(item.record, path=path[:length]) for length in range(len(path))]
        forged += [
            replace(item.record, path=(*path[:at], bytes(32), *path[at + 1 :])) for at in range(len(path))
        ]
        for record in forged:
            assert shared.check(replace(item, record=record).encode(), digest) is None
    for item in decoded[:3] + decoded[4:]:
        assert shared.check(replace(item, record=decoded[3].record).encode(), hashes[3]) is None
