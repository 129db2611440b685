"""One stage states for each image of a batch whether it was checked, and how many real faces it keeps."""

import pytest

from facechain.consensus.audit.anonymization_review_claims import (
    DeclaredReview,
    ReviewRecord,
    declared_review,
    describe_review,
    describe_reviews,
    review_details,
)
from facechain.consensus.base.hashing import sha256
from facechain.consensus.payloads import MAX_VALUE_BYTES


def reviews_of(count):
    return {
        sha256(b"%d" % at): DeclaredReview(is_checked=at % 3 > 0, faces_kept=at % 7 // 4 * (at % 12))
        for at in range(count)
    }


@pytest.mark.parametrize("count", [1, 2, 900])
def test_each_image_gets_its_own_answer(count):
    reviews = reviews_of(count)
    details = review_details(reviews)
    assert {digest: declared_review(details.items(), digest) for digest in reviews} == reviews
    assert max(map(len, details.values())) <= MAX_VALUE_BYTES
    assert details["faces_kept"] == str(sum(review.faces_kept for review in reviews.values()))


def test_a_batch_too_mixed_to_list_states_totals_and_nothing_about_one_image():
    details = review_details(reviews_of(9_000))
    assert (details.keys(), details["images_checked"]) == ({"faces_kept", "images_checked"}, "6000")
    assert describe_review(details.items(), sha256(b"1")) == "not recorded for this image"


def test_details_that_another_program_wrote_claim_nothing():
    assert declared_review([("review", "excellent"), ("review_1", "checked, 0 kept")], bytes(32)) is None


def test_a_batch_without_reviews_has_only_totals():
    assert review_details({}) == {"faces_kept": "0", "images_checked": "0"}


@pytest.mark.parametrize(
    "review, phrase",
    [
        ("checked, 0 kept", "checked by a person; no real face kept on purpose"),
        ("not checked, 1 kept", "not checked by a person; 1 real face kept on purpose"),
        ("checked, 1200 kept", "checked by a person; 1,200 real faces kept on purpose"),
    ],
)
def test_a_review_is_described_in_a_phrase(review, phrase):
    assert describe_review([("review", review)], bytes(32)) == phrase


def test_an_unrecorded_review_counts_neither_as_checked_nor_as_free_of_faces():
    clean, open_faces = (
        DeclaredReview(is_checked=True, faces_kept=0),
        DeclaredReview(is_checked=False, faces_kept=2),
    )
    assert (
        describe_reviews({clean: 2})
        == "2 of 2 photographs were checked by a person; no real face kept on purpose"
    )
    assert describe_reviews({clean: 2, None: 1}) == (
        "1 of 3 photographs has no review recorded; 2 were checked by a person"
    )
    mixed = describe_reviews({clean: 1, None: 1, open_faces: 2})
    assert mixed.startswith("2 of 4 photographs were not checked")
    assert mixed.endswith("at least 4 real faces kept on purpose, in 2 photographs")


@pytest.mark.parametrize(
    "photographs, start",
    [
        (9_000, "3,000 of 9,000 photographs"),
        (None, "6,000 photographs"),
        (10, "6,000 photographs"),
        (6_000, "6,000 of 6,000 photographs"),
    ],
)
def test_totals_count_the_unchecked_photographs_if_the_size_is_known_and_fits(photographs, start):
    record = ReviewRecord([("faces_kept", "7"), ("images_checked", "6000")])
    assert record.describe_totals(photographs).startswith(start)


def test_totals_that_are_not_numbers_are_not_shown():
    assert ReviewRecord([("faces_kept", "0"), ("images_checked", "all")]).describe_totals(5) is None
