"""A set's images are counted by the parts that registered them, and the parts are joined into their batches."""

import pytest

from facechain.consensus.audit.anonymization_review_claims import DeclaredReview, review_details
from facechain.consensus.audit.batch_evidence import BatchEvidence, PartEvidence, verify_batch
from facechain.consensus.audit.batch_versions import REPLACES_DETAIL
from facechain.consensus.audit.declared_image_kind import COMPOSITE_DETAIL, REPLACED_FACES_DETAIL
from facechain.consensus.audit.judgement import TrustAnchors
from facechain.consensus.audit.model_terms import batch_terms
from facechain.consensus.audit.registration_tally import RegistrationTally
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.statement import group_id
from support.chain import SUBMITTER, make_records, make_stage
from support.reinstated import History

RECORDS = {name: make_records(3, name=name) for name in "ab"}
GROUP = group_id([records.root() for records in RECORDS.values()])


def stage(history, stage_type, **details):
    return history.mine(SUBMITTER, make_stage(stage_type, **details))[0].id


def part(history, name, **fields):
    statement = history.builder.batch(count=3, name=name, **fields)
    history.registered.mine([statement])
    return history.builder.height, statement.decode_payload()


def group(history, models=({}, {}), **fields):
    fields |= {"group": GROUP, "part_count": 2}
    return [part(history, name, part_index=at, **fields, **models[at]) for at, name in enumerate(RECORDS)]


def verified(history, *parts):
    evidence = tuple(
        PartEvidence(evidence=history.evidence(height=height), records=payload.records, seed=payload.seed)
        for height, payload in parts
    )
    return verify_batch(BatchEvidence(parts=evidence), TrustAnchors(block=history.builder.tip.hash))


def loose(images):
    tally = RegistrationTally()
    for image in images:
        tally.add(image.part.provenance, image.record.pixel_hash)
    return tally


def test_single_image_belongs_to_its_only_part():
    provenance = History().judge().primary.provenance
    tally = RegistrationTally.of_image(provenance)
    assert repr(tally) == "RegistrationTally(images=1, parts=1)"
    assert tally.claimed_as == "AI-generated"
    assert tally.batch_ids() == {provenance.batch: provenance.batch}
    assert tally.model_size(tally.parts[0]) == 5


def test_order_of_images_makes_no_difference():
    history = History()
    batch = verified(history, *group(history))
    images = list(batch.images())
    assert [item.provenance.batch for item in loose(images[::-1]).parts] == [item.id for item in batch.parts]
    assert loose(images[::-1]) == loose(images)
    assert loose(images[1:]) != loose(images)


def test_only_a_whole_batch_tells_how_many_images_its_model_made():
    history = History()
    parts = group(history)
    whole, half = verified(history, *parts), verified(history, parts[0])
    tally = RegistrationTally.of_batch(whole, list(whole.images())[:1])
    assert tally.images == 1
    assert tally.model_size(tally.parts[0]) == 6
    assert tally.batch_ids() == {whole.parts[0].id: GROUP}
    tally = RegistrationTally.of_batch(half, half.images())
    assert tally.model_size(tally.parts[0]) is None
    assert tally.batch_ids() == {half.id: half.id}


def test_two_versions_of_a_group_stay_apart():
    history = History()
    old = group(history)
    clustering = stage(history, StageType.CLUSTERING, **{REPLACES_DETAIL: "ab" * 32})
    new = group(history, clustering=clustering)
    old, new = verified(history, *old), verified(history, *new)
    found = loose([*old.images(), *new.images()]).batch_ids()
    assert [found[item.id] for item in old.parts] == [GROUP] * 2
    assert [found[item.id] for item in new.parts] == [new.parts[0].id] * 2


def test_claim_nearest_to_a_photograph_comes_first_and_reviews_are_counted():
    history = History()
    checked, unchecked = (DeclaredReview(is_checked=flag, faces_kept=0) for flag in (True, False))
    reviews = dict(zip(RECORDS["b"].pixel_hashes(), (checked, checked, unchecked), strict=True))
    kinds = (dict([COMPOSITE_DETAIL]), dict([REPLACED_FACES_DETAIL]) | review_details(reviews))
    parts = group(history, [{"model": stage(history, StageType.TRAINING, **kind)} for kind in kinds])
    tally = loose(verified(history, *parts).images())
    assert tally.claimed_as == "a photograph with replaced faces or partly AI-generated"
    assert [item.reviews for item in tally.parts] == [{}, {checked: 2, unchecked: 1}]


@pytest.mark.parametrize(
    "stated, expected",
    [
        (("", ""), None),
        (("CC0", "CC0"), "CC0"),
        (("CC0", "Ask us"), "CC0; Ask us"),
        (("", "CC0"), "not stated for 3 of 6 images; for the rest: CC0"),
    ],
)
def test_terms_of_one_part_are_not_taken_for_those_of_the_batch(stated, expected):
    history = History()
    models = [{"model": stage(history, StageType.TRAINING, terms=terms)} for terms in stated]
    assert batch_terms(verified(history, *group(history, models))) == expected
