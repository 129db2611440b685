"""The shortcut for further images of a batch never says anything but what the full verification says."""

from dataclasses import replace

import pytest

from facechain.client import NodeClient
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import TrustAnchors, judge_claim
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
