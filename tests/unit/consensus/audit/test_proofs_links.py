"""Evidence under a block that administrators vouched for: what the links and later retractions must be."""

from dataclasses import replace
from functools import cache

import pytest

from facechain.consensus.audit.evidence_verification import Subject, Verdict, verify_evidence
from facechain.consensus.audit.extract_provenance import read_provenance
from facechain.consensus.audit.proof_file_format import MAGIC, Evidence
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.block import SealedHeader, seal_header
from facechain.consensus.payloads import AnyPayload, Attestation, Retract
from facechain.consensus.statement import Statement
from facechain.media.pixels.pixel_hashing import decode_image, file_hash, pixel_hash
from facechain.node.proofs.checkpoint_chain import LinkProver
from support.chain import ADMIN, GENESIS_TIME_MS, PRODUCER, STRANGER, SUBMITTER, make_genesis, seed, solve
from support.linked_proofs import linked_proof
from support.links import make_link, vouch
from support.registry import Registered, make_png, register

FILES = [make_png(number) for number in range(3)]
SUBJECT = Subject(pixel_hash=pixel_hash(decode_image(FILES[1])), file_hash=file_hash(FILES[1]))


@cache
def registered() -> Registered:
    chain = register(FILES)
    chain.mine([chain.builder.statement(SUBMITTER, retraction())])
    return chain


def retraction(record: int | None = 1, target: bytes | None = None) -> Retract:
    return Retract(target=target or register(FILES).batch.id, record=record, reason="a test")


@cache
def good() -> Evidence:
    assert SUBJECT.pixel_hash is not None
    with registered().chain.snapshot() as chain:
        place = chain.claims_of_pixels(SUBJECT.pixel_hash, limit=1)[0]
        return Evidence.decode(linked_proof(LinkProver(), chain, place))


def walk(evidence: Evidence) -> Verdict:
    return verify_evidence(
        Evidence.decode(evidence.encode()), network_id=registered().chain.network_id, subject=SUBJECT
    )


def refusal(evidence: Evidence) -> tuple[str, str]:
    failure = walk(evidence).failure
    assert failure is not None
    return failure.name, failure.detail


def test_the_chain_layer_tells_who_vouches_for_the_tip() -> None:
    verdict = walk(good())
    assert verdict.is_verified
    detail = next(layer.detail for layer in verdict.layers if layer.name == "chain")
    assert ", signed by administrators, checkpoints from the genesis: 1; network " in detail


@pytest.mark.slow
def test_flipping_bits_of_links_and_later_statements_is_noticed() -> None:
    data = good().encode()
    start = data.index(good().links[0].encode())
    accepted = []
    for position in range(start, len(data)):
        changed = bytearray(data)
        changed[position] ^= 1 << position % 8
        try:
            verdict = verify_evidence(Evidence.decode(bytes(changed)), subject=SUBJECT)
        except DecodeError:
            continue
        if verdict.is_verified:
            accepted.append(position)
    assert accepted == []


def test_a_file_with_links_has_at_least_one() -> None:
    with pytest.raises(DecodeError, match="links: expected 1 to 32 items"):
        Evidence.decode(replace(good(), links=()).encode())
    plain = replace(good(), links=(), later=())
    assert Evidence.decode(plain.encode()) == plain
    with pytest.raises(DecodeError, match="16 fields"):
        Evidence.decode(MAGIC + b"\x00\x02" + plain.encode()[10:])


def test_links_lead_to_the_tip_of_the_evidence() -> None:
    builder = registered().builder
    last = builder.tip
    above = make_link(builder, last, vouch(builder, last, (ADMIN,)))
    name, detail = refusal(replace(good(), links=(above,)))
    assert (name, detail) == (
        "chain",
        f"last link: expected the tip {good().anchor.hash.hex()}, got {last.hash.hex()}",
    )
    assert refusal(replace(good(), links=(*good().links, above)))[0] == "chain"


def test_a_link_that_nobody_vouched_for_fails_the_chain() -> None:
    (link,) = good().links
    assert refusal(replace(good(), links=(replace(link, votes=()),))) == (
        "chain",
        "votes for block 2: expected 1 of the administrators known so far, got 0",
    )


def said(key: LedgerKey, payload: AnyPayload) -> Evidence:
    """Return the evidence with another statement that came later."""
    return replace(good(), later=(registered().builder.statement(key, payload, sequence=99),))


def test_only_who_may_withdraw_is_quoted_on_a_signature() -> None:
    batch, model = registered().batch, next(iter(registered().stages.values()))
    for key in (SUBMITTER, ADMIN):
        for payload in (retraction(), retraction(None), retraction(None, model.id)):
            assert walk(said(key, payload)).is_verified
    assert refusal(said(PRODUCER, retraction())) == (
        "provenance",
        f"later statement: expected one by an administrator or the author, got {PRODUCER.public.hex()}",
    )
    other = (
        "later statement: expected a withdrawal of this image, its batch or one of its stages, got another"
    )
    attestation = Attestation(batch=batch.id, record=1, pixel_hash=seed("pixels"), note="")
    for payload in (attestation, retraction(2), retraction(None, seed("another target"))):
        assert refusal(said(ADMIN, payload)) == ("provenance", other)


def test_a_batch_that_was_withdrawn_later_is_withdrawn_above_the_tip() -> None:
    provenance = read_provenance(said(ADMIN, retraction(None)))
    assert provenance.retracted_height == provenance.tip_height + 1
    assert provenance.batch_retractions == ((ADMIN.public, "a test"),)
    assert read_provenance(good()).retracted_height == 0


def test_later_statements_are_signed() -> None:
    (true,) = good().later
    unsigned = Statement(true.header_bytes, bytes(64), true.payload)
    assert refusal(replace(good(), later=(unsigned,)))[0] == "provenance"
    swapped = Statement(true.header_bytes, true.signature, retraction(None).encode())
    assert refusal(replace(good(), later=(swapped,)))[0] == "provenance"


def test_no_block_before_the_genesis_is_believed() -> None:
    header = solve(replace(good().anchor.header, time_ms=GENESIS_TIME_MS))
    anchor: SealedHeader = seal_header(PRODUCER, registered().chain.network_id, header)
    assert refusal(replace(good(), anchor=anchor, links=(), later=())) == (
        "header",
        f"time of block 2: expected after the genesis, {GENESIS_TIME_MS} ms, got {GENESIS_TIME_MS} ms",
    )


def test_links_of_another_network_fail_with_it() -> None:
    genesis = make_genesis(name="another", administrators=(STRANGER,)).encode()
    assert refusal(replace(good(), genesis=genesis))[0] == "signature"
