"""The answer to an audit: what vouches, what speaks against an image, and how several registrations count together."""

import io
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import cache, partial

import pytest
from PIL import Image

from facechain.consensus.audit.checkpoint_chain import SeenLink
from facechain.consensus.audit.combine_registrations import deciding_registration, result_of
from facechain.consensus.audit.evidence_verification import Subject, verify_evidence
from facechain.consensus.audit.extract_provenance import erased_by
from facechain.consensus.audit.judgement import (
    Judgement,
    Result,
    TrustAnchorKind,
    TrustAnchors,
    judge,
    judge_copy,
)
from facechain.consensus.audit.lacking_blocks import without_pass
from facechain.consensus.audit.light_client import LightClient
from facechain.consensus.audit.not_found_reliability import Search
from facechain.consensus.audit.proof_file_format import Evidence
from facechain.consensus.audit.revocation import Cause, Severity
from facechain.consensus.base.signing import LedgerKey
from facechain.consensus.enums_and_permissions import Role, StageType
from facechain.consensus.payloads import AnyPayload, Attestation, Checkpoint, Retract
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.pixels.pixel_hashing import decode_image, file_hash, pixel_hash
from facechain.node.proofs.checkpoint_chain import LinkProver
from facechain.node.proofs.evidence_collector import build_evidence
from support.chain import ADMIN, PRODUCER, SUBMITTER, keys, make_genesis, make_stage, seed
from support.light import active_blocks, proven
from support.linked_proofs import linked_proof
from support.registry import Registered, make_image_batch, make_png, register
from support.reinstated import RECORD, History
from support.statements import revoke

FILES = [make_png(number) for number in range(3)]
PICTURE = decode_image(FILES[1])
SUBJECT = Subject(pixel_hash=pixel_hash(PICTURE), file_hash=file_hash(FILES[1]))
(COPYIST,) = keys(1, start=90)
GENESIS = make_genesis(submitters=(SUBMITTER, COPYIST))
NETWORK = TrustAnchors(network_id=GENESIS.network_id)
NOW_MS = 10**14


def start(*more: bytes) -> Registered:
    """Register the images, and perhaps others, in the submitter's batch."""
    return register([*FILES, *more], genesis=GENESIS)


def claims(registered: Registered, *, linked: bool = True) -> list[Evidence]:
    assert SUBJECT.pixel_hash is not None
    with registered.chain.snapshot() as chain:
        places = chain.claims_of_pixels(SUBJECT.pixel_hash, limit=9)
        prove: Callable[..., bytes] = partial(linked_proof, LinkProver()) if linked else build_evidence
        return [Evidence.decode(prove(chain, place)) for place in places]


def vouched(registered: Registered, *said: tuple[LedgerKey, AnyPayload]) -> Registered:
    """Say something on a chain and have its administrator vouch for the block."""
    builder = registered.builder
    block = registered.mine([builder.statement(key, payload) for key, payload in said])
    payload = Checkpoint(height=block.header.height, block_hash=block.hash)
    registered.mine([builder.statement(ADMIN, payload)])
    return registered


@cache
def plain() -> Registered:
    return start()


def causes(judgement: Judgement) -> list[Cause]:
    return [reason.cause for reason in judgement.reasons]


# -- what vouches


def test_links_from_the_named_network_vouch() -> None:
    found = judge(claims(plain()), SUBJECT, NETWORK)
    assert (found.result, found.severity, found.reasons) == (Result.VERIFIED, Severity.GOOD, ())
    assert found.headline == "claimed synthetic: registered, verified"
    assert found.primary is found.claims[0]
    assert found.primary.voucher is TrustAnchorKind.LINKS
    assert found.primary.provenance is not None
    assert found.primary.as_of_ms == plain().builder.blocks[found.primary.provenance.tip_hash].header.time_ms


def test_a_network_that_nobody_named_vouches_for_nothing() -> None:
    found = judge(claims(plain()), SUBJECT, TrustAnchors())
    assert (found.result, found.severity) == (Result.UNVOUCHED, Severity.CAUTION)
    assert found.headline == "you have no trust anchor for this chain"
    assert [reason.text for reason in found.reasons] == ["you did not say which network you trust"]
    assert ["genesis file" in reason.remedy for reason in found.reasons] == [True]
    assert found.claims[0].verdict.is_verified
    assert found.severity.label == "caution"


def test_a_proof_without_links_needs_headers() -> None:
    old = claims(plain(), linked=False)
    found = judge(old, SUBJECT, NETWORK)
    assert found.result is Result.UNVOUCHED
    assert found.reasons[0].text.endswith(
        "no checkpoint covers the proof's newest block, and you have no block headers to compare it with"
    )
    blocks = active_blocks(plain().builder)
    headers = headers_of(plain(), len(blocks))
    assert judge(old, SUBJECT, replace(NETWORK, headers=headers)).result is Result.VERIFIED
    assert judge(old, SUBJECT, TrustAnchors(headers=headers)).claims[0].voucher is TrustAnchorKind.HEADERS
    short = judge(old, SUBJECT, replace(NETWORK, headers=headers_of(plain(), 2)))
    assert all(fact in short.reasons[0].text for fact in ("end at block 2", "tip is block 4"))
    assert short.reasons[0].remedy == "update your headers with `facechain headers sync`"


def headers_of(registered: Registered, count: int) -> LightClient:
    light = LightClient.from_genesis(registered.builder.genesis)
    for item in proven(registered.builder, active_blocks(registered.builder)[:count]):
        light.accept(item, now_ms=NOW_MS)
    return light


def test_headers_of_ones_own_outweigh_the_evidence() -> None:
    other = start(make_png(9))
    found = judge(claims(plain(), linked=False), SUBJECT, TrustAnchors(headers=headers_of(other, 4)))
    assert found.result is Result.UNVOUCHED
    assert "outdated" in found.reasons[0].text
    named = replace(NETWORK, headers=headers_of(other, 4))
    assert judge(claims(plain()), SUBJECT, named).result is Result.UNVOUCHED
    stored = replace(named, saved_headers=named.headers)
    assert judge(claims(plain()), SUBJECT, stored).result is Result.VERIFIED


def test_a_full_node_vouches_for_its_own_chain() -> None:
    tip = plain().builder.tip.hash
    found = judge(claims(plain(), linked=False), SUBJECT, TrustAnchors(block=tip))
    assert (found.result, found.claims[0].voucher) == (Result.VERIFIED, TrustAnchorKind.BLOCK)
    assert (
        judge(claims(plain(), linked=False), SUBJECT, TrustAnchors(block=seed("x"))).result
        is Result.UNVOUCHED
    )


def test_the_newest_link_is_handed_on_and_contradictions_are_refused() -> None:
    genesis = plain().builder.genesis
    first = judge(claims(plain()), SUBJECT, NETWORK).claims[0].seen
    assert first == SeenLink.of(genesis, claims(plain())[0].links[-1])
    later = vouched(start())
    second = judge(claims(later), SUBJECT, replace(NETWORK, seen=first)).claims[0].seen
    assert second is not None
    assert second.height > first.height
    other = start(make_png(9))
    forked = judge(claims(other), SUBJECT, replace(NETWORK, seen=first))
    assert forked.result is Result.UNVOUCHED
    assert "the administrators signed both" in forked.reasons[0].text
    assert forked.claims[0].seen == first
    assert "seen before" in verify_evidence(claims(other)[0], seen=first).failure.detail


def test_links_without_the_votes_of_remembered_administrators_neither_fail_nor_vouch() -> None:
    first = judge(claims(plain()), SUBJECT, NETWORK).claims[0].seen
    assert first is not None
    own = replace(
        NETWORK, seen=replace(first, administrators=frozenset({ADMIN.public, SUBMITTER.public}), quorum=2)
    )
    later = vouched(start())
    found = judge(claims(later), SUBJECT, own)
    assert (found.result, found.claims[0].seen) == (Result.UNVOUCHED, own.seen)
    assert f"trust store has from block {first.height}" in found.reasons[0].text
    by_own_node = judge(claims(later), SUBJECT, replace(own, block=claims(later)[0].anchor.hash))
    assert (by_own_node.result, by_own_node.claims[0].seen) == (Result.VERIFIED, own.seen)


# -- what speaks against an image


@pytest.mark.parametrize(
    "key, who", [(SUBMITTER, "its author"), (ADMIN, f"administrator {ADMIN.public.hex()}")]
)
def test_a_withdrawn_image_says_who_and_why(key: LedgerKey, who: str) -> None:
    chain = start()
    retract = Retract(target=chain.batch.id, record=1, reason="shows a real person")
    found = judge(claims(vouched(chain, (key, retract))), SUBJECT, NETWORK)
    assert (found.result, found.severity) == (Result.WITHDRAWN, Severity.BAD)
    assert (
        found.headline
        == f"registered as AI-generated, but the image was withdrawn by {who}: shows a real person"
    )


def test_batch_model_and_data_withdraw_an_image_and_other_stages_do_not() -> None:
    expected = {
        None: (Result.WITHDRAWN, Cause.BATCH_WITHDRAWN, "its batch"),
        StageType.TRAINING: (Result.WITHDRAWN, Cause.MODEL_WITHDRAWN, "its model"),
        StageType.DATASET: (Result.WITHDRAWN, Cause.DATA_WITHDRAWN, "its training data"),
        StageType.FILTER: (Result.VERIFIED, Cause.STAGE_WITHDRAWN, "its filter stage"),
    }
    for stage_type, (result, cause, what) in expected.items():
        chain = start()
        target = chain.batch if stage_type is None else chain.stages[stage_type]
        said = Retract(target=target.id, record=None, reason="")
        found = judge(claims(vouched(chain, (SUBMITTER, said))), SUBJECT, NETWORK)
        assert (found.result, causes(found)) == (result, [cause])
        assert found.headline.endswith(f"{what} was withdrawn by its author")
        assert found.severity is (Severity.BAD if result is Result.WITHDRAWN else Severity.CAUTION)


def test_a_withdrawal_whose_statement_is_left_out_is_seen_all_the_same() -> None:
    chain = start()
    said = Retract(target=chain.batch.id, record=None, reason="a reason")
    (whole,) = claims(vouched(chain, (SUBMITTER, said)))
    kept = [proof for proof in whole.statements if proof.statement.kind.label != "retract"]
    assert len(kept) < len(whole.statements)
    found = judge([replace(whole, statements=tuple(kept))], SUBJECT, NETWORK)
    assert found.result is Result.WITHDRAWN
    assert (
        found.headline
        == "registered as AI-generated, but its batch was withdrawn at height 5; the reason is not shown"
    )


def test_a_disputed_key_speaks_against_what_it_signed() -> None:
    found = judge(claims(disputed(start())), SUBJECT, NETWORK)
    assert (found.result, found.severity) == (Result.DISPUTED, Severity.BAD)
    assert (
        found.headline
        == "registered as AI-generated, but the key that signed it is disputed from height 1 on"
    )


def disputed(chain: Registered, key: LedgerKey = SUBMITTER) -> Registered:
    return vouched(chain, (ADMIN, revoke(Role.SUBMITTER, key, suspect_since=1)))


def test_an_unvouched_chain_may_still_say_that_an_image_was_withdrawn() -> None:
    chain = start()
    said = Retract(target=chain.batch.id, record=1, reason="a reason")
    found = judge(claims(vouched(chain, (SUBMITTER, said))), SUBJECT, TrustAnchors())
    assert (found.result, found.severity) == (Result.UNVOUCHED, Severity.BAD)
    assert found.headline == (
        "you have no trust anchor for this chain; "
        "according to the proof, the image was withdrawn by its author: a reason"
    )


def test_recoded_and_reproduced_images_say_so() -> None:
    chain = start()
    assert SUBJECT.pixel_hash is not None
    said = Attestation(batch=chain.batch.id, record=1, pixel_hash=SUBJECT.pixel_hash, note="")
    found = judge(
        claims(vouched(chain, (PRODUCER, said))), replace(SUBJECT, file_hash=seed("another file")), NETWORK
    )
    assert found.headline == (
        "claimed synthetic and reproduced by an attesting auditor: registered, verified; same pixels, but the file was re-encoded"
    )


# -- altered copies, and nothing


def test_a_copy_of_an_image_on_an_unknown_chain_stays_unvouched() -> None:
    original = judge(claims(plain()), SUBJECT, TrustAnchors())
    assert (original.result, original.result.exit_code) == (Result.UNVOUCHED, 8)
    assert judge_copy(original, "distance 4", search=None, gaps=()) == original


@pytest.mark.parametrize("may_be_source, end", [(False, ""), (True, ", and this may be its source")])
def test_a_copy_of_a_partly_generated_image_is_told_so(may_be_source: bool, end: str) -> None:
    registered = register(FILES, genesis=GENESIS, model_details={"source_type": "composite"})
    original = judge(claims(registered), SUBJECT, NETWORK)
    found = judge_copy(original, "distance 4", search=None, gaps=(), may_be_source=may_be_source)
    assert found.headline.endswith(f"distance 4; that image is partly AI-generated{end}")


def test_only_the_first_author_of_a_file_can_have_it_erased() -> None:
    primary = judge(claims(plain()), SUBJECT, NETWORK).primary
    assert primary is not None
    provenance = primary.provenance
    assert provenance is not None
    assert provenance.publication == Publication.PUBLISHED
    assert result_of(deciding_registration([primary]).reasons) == Result.VERIFIED
    own = replace(provenance, erasure_requests=(SUBMITTER.public,))
    copied = replace(provenance, author=COPYIST.public, erasure_requests=(COPYIST.public,))
    assert erased_by(provenance, [provenance, None, own]) == SUBMITTER.public
    assert erased_by(copied, [provenance, copied]) is None


def test_an_altered_copy_is_told_from_the_image_that_it_looks_like() -> None:
    of_it = Subject(pixel_hash=SUBJECT.pixel_hash)
    found = judge(claims(plain()), of_it, NETWORK, distance=4)
    assert (found.result, found.severity) == (Result.ALTERED, Severity.BAD)
    altered = f"altered copy of registered image {pixel_hash(PICTURE).hex()}, distance 4"
    assert found.headline == altered
    alone = Search(
        asked="a node", network_name="test", network_id=seed("other"), height=1, time_ms=0, now_ms=0, peers=0
    )
    unsure = judge(claims(plain()), of_it, NETWORK, distance=4, search=alone)
    assert unsure.result is Result.CANNOT_TELL
    assert unsure.headline.endswith(f"it may be an {altered}")
    chain = start()
    said = Retract(target=chain.batch.id, record=1, reason="a reason")
    withdrawn = judge(claims(vouched(chain, (SUBMITTER, said))), of_it, NETWORK, distance=4)
    assert withdrawn.result is Result.WITHDRAWN
    assert (
        withdrawn.headline
        == f"{altered}; that one was registered as AI-generated, but the image was withdrawn by its author: a reason"
    )


def test_without_a_registration_there_is_nothing_to_judge() -> None:
    found = judge([], SUBJECT, NETWORK)
    assert (found.result, found.primary, found.claims) == (Result.NOT_FOUND, None, ())


# -- several registrations of the same pixels


def recoded(data: bytes) -> bytes:
    """Return another file with the same pixels."""
    output = io.BytesIO()
    Image.open(io.BytesIO(data)).save(output, format="PNG", compress_level=1)
    return output.getvalue()


def twice(
    *said: tuple[LedgerKey, Callable[[Sequence[bytes]], AnyPayload]], same_file: bool = True, **named: bytes
) -> Registered:
    """Register the pixels for the submitter and then, in the same or another file, for a copyist."""
    chain = start()
    builder = chain.builder
    again = FILES[1] if same_file else recoded(FILES[1])
    payload, header = make_image_batch([again], **named)
    copy = builder.statement(COPYIST, payload, batch=header)
    chain.mine([copy])
    ids = (chain.batch.id, copy.id)
    return vouched(chain, *((key, make(ids)) for key, make in said))


def withdraw(number: int, record: int) -> Callable[[Sequence[bytes]], AnyPayload]:
    return lambda ids: Retract(target=ids[number], record=record, reason="a reason")


def test_a_later_submitter_cannot_withdraw_an_image_and_is_named() -> None:
    both = claims(twice((COPYIST, withdraw(1, 0))))
    for order in (both, both[::-1]):
        found = judge(order, SUBJECT, NETWORK)
        assert found.result is Result.VERIFIED
        assert found.headline == (
            f"claimed synthetic: registered, verified; key {COPYIST.public.hex()} also registered it, "
            "and for that registration the image was withdrawn by its author: a reason"
        )


def test_a_later_submitter_cannot_undo_a_withdrawal() -> None:
    found = judge(claims(twice((SUBMITTER, withdraw(0, 1)))), SUBJECT, NETWORK)
    assert (found.result, found.primary) == (Result.WITHDRAWN, found.claims[0])
    assert found.headline == (
        "registered as AI-generated, but the image was withdrawn by its author: a reason; "
        f"key {COPYIST.public.hex()} also registered it and has not withdrawn it"
    )


def test_the_file_in_hand_picks_its_registration_unless_the_oldest_was_withdrawn() -> None:
    both = claims(twice((SUBMITTER, withdraw(0, 1)), same_file=False))
    second = Subject(pixel_hash=SUBJECT.pixel_hash, file_hash=both[1].record.record[32:64])
    found = judge(both, second, NETWORK)
    assert (found.result, found.primary) == (Result.WITHDRAWN, found.claims[0])
    clean = judge(claims(twice(same_file=False)), second, NETWORK)
    assert clean.primary is clean.claims[1]
    assert clean.headline == "claimed synthetic: registered, verified"


def test_a_bad_claim_condemns_no_clean_one() -> None:
    good, copy = claims(twice())
    broken = replace(copy, author_roles=())
    found = judge([broken, good], SUBJECT, NETWORK)
    assert [claim.result for claim in found.claims] == [Result.FAILED, Result.VERIFIED]
    assert (found.result, found.reasons) == (Result.VERIFIED, ())
    assert judge([broken, broken], SUBJECT, NETWORK).result is Result.FAILED


def test_a_disputed_key_withdraws_nothing_of_others() -> None:
    chain = disputed(twice((COPYIST, withdraw(1, 0))), COPYIST)
    found = judge(claims(chain), SUBJECT, NETWORK)
    assert [claim.result for claim in found.claims] == [Result.VERIFIED, Result.WITHDRAWN]
    assert found.result is Result.VERIFIED


def test_a_claim_that_nothing_vouches_for_counts_only_alone() -> None:
    good, _ = claims(twice())
    chain = start()
    said = Retract(target=chain.batch.id, record=1, reason="a reason")
    unvouched = claims(vouched(chain, (SUBMITTER, said)), linked=False)
    found = judge([*unvouched, good], SUBJECT, NETWORK)
    assert [claim.result for claim in found.claims] == [Result.UNVOUCHED, Result.VERIFIED]
    assert found.result is Result.VERIFIED


def test_a_withdrawn_model_speaks_against_its_own_claim() -> None:
    chain = start()
    builder = chain.builder
    model = builder.statement(COPYIST, make_stage(StageType.TRAINING, name="another model"))
    chain.mine([model])
    payload, header = make_image_batch([FILES[1]], model=model.id)
    chain.mine([builder.statement(COPYIST, payload, batch=header)])
    gone = Retract(target=model.id, record=None, reason="a reason")
    found = judge(claims(vouched(chain, (COPYIST, gone))), SUBJECT, NETWORK)
    assert [claim.result for claim in found.claims] == [Result.VERIFIED, Result.WITHDRAWN]
    assert found.result is Result.VERIFIED


def test_node_that_lacks_blocks_turns_only_a_pass_into_cannot_tell() -> None:
    found = without_pass(judge(claims(plain()), SUBJECT, NETWORK))
    assert found.result is Result.CANNOT_TELL
    assert found.headline.startswith("registered as AI-generated, but the node lacks blocks")
    assert causes(found) == [Cause.NODE_BEHIND]
    unconfirmed = judge(claims(plain()), SUBJECT, TrustAnchors())
    assert without_pass(unconfirmed) == unconfirmed


@pytest.mark.parametrize("is_similar, relation", [(True, "resembles"), (False, "carries the watermark of")])
def test_unconfirmed_match_is_not_called_a_copy(is_similar, relation) -> None:
    original = judge(claims(plain()), SUBJECT, NETWORK)
    found = judge_copy(
        original, "distance 4", search=None, gaps=(), is_confirmed=False, is_similar=is_similar
    )
    assert found.headline.startswith(f"{relation} registered image")


def test_copy_of_a_withdrawn_image_says_so() -> None:
    history = History()
    history.mine(SUBMITTER, Retract(target=history.registered.batch.id, record=RECORD, reason=""))
    headline = judge_copy(history.judge(), "distance 4", search=None, gaps=()).headline
    assert "that one was registered as AI-generated, but" in headline


def test_copy_of_a_valid_image_mentions_its_withdrawn_clustering() -> None:
    history = History()
    history.mine(
        SUBMITTER, Retract(target=history.registered.stages[StageType.CLUSTERING].id, record=None, reason="")
    )
    original = history.judge()
    assert original.result is Result.VERIFIED
    found = judge_copy(original, "distance 4", search=None, gaps=())
    assert found.headline.endswith(f"distance 4; {original.reasons[0].text}")
