"""What a model's statements claim about privacy, and what they must not reveal."""

import pytest

from facechain.consensus.audit import privacy_claims as claims
from facechain.consensus.audit.privacy_claims import BY_POSITION, NOT_ESTABLISHED, epsilon_warning

DIGEST, COMMITMENT = "d1" * 32, "c0" * 32
TRAINING = {"preset": "ppsa-plus", "steps": 400, "batch": 64}


def stage(details, artifact="00" * 32):
    return claims.DescribedStage.of({"artifact": artifact, "details": details})


def test_an_epsilon_holds_only_with_draws_per_record():
    assert epsilon_warning({}) is None
    assert epsilon_warning({"dp_epsilon": "8", "dp_draws": "per record"}) is None
    assert epsilon_warning({"dp_epsilon": "8", "dp_draws": BY_POSITION}) == NOT_ESTABLISHED
    assert epsilon_warning({"dp_epsilon": "8"}) == NOT_ESTABLISHED


@pytest.mark.parametrize(
    "earlier, published",
    [
        ([stage(TRAINING), stage({"artifact": "salted commitment"}, COMMITMENT)], COMMITMENT),
        ([stage(TRAINING)], "withheld"),
        ([stage(TRAINING | {"privacy": "none"})], DIGEST),
        ([], DIGEST),
    ],
    ids=["private run", "its checkpoint", "plain run", "no training"],
)
def test_only_a_private_runs_digest_is_replaced(earlier, published):
    evaluation = stage({"data_sha256": DIGEST, "fid": 18.4})
    cleaned = claims.public_details(evaluation.details, claims.public_data_name(earlier))
    assert cleaned == (("data_sha256", published), ("fid", "18.4"))
    assert claims.reveals_digest([*earlier, evaluation]) == (published != DIGEST)
    assert not claims.reveals_digest([*earlier, stage(cleaned)])


def test_filter_claims_all_training_data_only_if_its_stage_does():
    whole = {"reference": claims.FilterReference.ALL}
    assert claims.compared_with(whole) == claims.FilterReference.ALL
    assert claims.START_DATA in claims.compared_with(whole | {claims.REFERENCE_LACKS: claims.START_DATA})
    assert claims.compared_with({"reference": claims.FilterReference.PART}).startswith("only")
    assert "unknown" in claims.compared_with({})


@pytest.mark.parametrize("text", ["", "small", "-1", "nan"])
def test_unusable_epsilon_ranks_last(text):
    assert claims.stated_epsilon({"dp_epsilon": text}) == claims.stated_epsilon({}) == float("inf")
    assert claims.stated_epsilon({"dp_epsilon": "0.5"}) == 0.5


def test_stage_is_warned_of_for_its_comparison_or_its_epsilon():
    assert claims.stage_warning({claims.COMPARISON: claims.UNRELIABLE}) == claims.UNRELIABLE_COMPARISON
    assert claims.stage_warning({"dp_epsilon": "1"}) == NOT_ESTABLISHED
    assert claims.stage_warning({}) is None
