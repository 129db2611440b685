"""Sentences that other modules contribute to a data set's card are part of its format, and must never be reworded.

A fetched folder is exact only if its card matches byte for byte. `test_cards.py` pins whole cards and Croissant files.
These tests pin the sentences about privacy and terms that only some models get.
"""

from types import SimpleNamespace

import pytest

from facechain.consensus.audit import privacy_claims
from facechain.consensus.audit.model_terms import (
    CELEBA_GENERATORS,
    DECLARED_ORIGIN,
    PORTRAITS_GENERATOR,
    model_terms,
)
from facechain.media.dataset.model_privacy import privacy_rows

GUARANTEE = {"dp_epsilon": "8", "dp_delta": "1e-05", "dp_unit": "identity", "dp_draws": "per record"}
CLAIM = ". That is the author's claim."


def record(details):
    return SimpleNamespace(name="report", artifact=bytes(32), details=tuple(details.items()))


def attack(name, auc, interval):
    return {
        f"mia_{name}_auc": auc,
        f"mia_{name}_auc_interval": interval,
        f"mia_{name}_compared": "40 members, 30 others",
    }


@pytest.mark.parametrize(
    "details, sentence",
    [
        (GUARANTEE, f"ε = 8, δ = 1e-05 per identity{CLAIM}"),
        (
            GUARANTEE | {"dp_not_covered": "the public data"},
            f"ε = 8, δ = 1e-05 per identity; the guarantee does not cover the public data{CLAIM}",
        ),
        (
            {"dp_epsilon": "8"},
            (
                f"ε = 8{CLAIM} Warning: this ε is not established: the run was trained by a release in which "
                "one record could change a step by more than the clipping norm."
            ),
        ),
    ],
)
def test_card_keeps_its_sentence_about_differential_privacy(details, sentence):
    assert list(privacy_rows(record(details), [], is_for_card=True)) == [("Differential privacy", sentence)]


@pytest.mark.parametrize(
    "details, sentence",
    [
        (
            attack("image_nearest", "0.51", "0.45 to 0.57") | attack("person_nearest", "0.5", "0.4 to 0.6"),
            f"report; none of 2 attacks succeeds{CLAIM}",
        ),
        (
            attack("image_nearest_face", "0.7", "0.6 to 0.8") | {"unnamed_images": "3 have no name"},
            f"report; attacks that succeed: nearest face by image (AUC 0.7); 3 have no name{CLAIM}",
        ),
        (
            attack("person_discriminator", "0.9", "0.8 to 1"),
            (
                "report; attacks that succeed: discriminator by person (AUC 0.9); the discriminator is in the "
                f"training state, not in the generator file{CLAIM}"
            ),
        ),
    ],
)
def test_card_keeps_its_sentence_about_a_privacy_report(details, sentence):
    assert list(privacy_rows(None, [record(details)], is_for_card=True)) == [("Privacy report", sentence)]


def test_inherited_terms_keep_their_wording():
    assert model_terms(min(CELEBA_GENERATORS), {"terms": "ask us"}) == (
        "non-commercial research only, because the model learned from CelebA; the author also states: ask us"
    )
    assert model_terms(None, {"start_sha256": PORTRAITS_GENERATOR}) == (
        "credit FairFace (Kärkkäinen and Joo 2021, CC BY 4.0), because the model was trained from portraits"
    )


def test_signed_details_keep_their_wording():
    """These texts are stored in stages on the chain, and later releases compare them."""
    assert DECLARED_ORIGIN == ("origin", "declared by the author; the images cannot be regenerated")
    assert list(privacy_claims.FilterReference) == [
        "all of the training data",
        "a part of the training data",
        "other faces",
        "unknown",
    ]
    assert privacy_claims.SALTED_COMMITMENT == "salted commitment"
    assert privacy_claims.WITHHELD == "withheld"
    assert privacy_claims.START_DATA == "the data of the model that training started from"
    assert privacy_claims.PRIVATE_CHOICES == "choices made by looking at private results"
    assert (
        privacy_claims.PUBLIC_DATA == "the public data behind the starting generator and the feature network"
    )
