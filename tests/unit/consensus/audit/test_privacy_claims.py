"""When the ε in a model's training statement cannot be relied on."""

from facechain.consensus.audit.privacy_claims import BY_POSITION, NOT_ESTABLISHED, epsilon_warning


def test_an_epsilon_holds_only_with_draws_per_record():
    assert epsilon_warning({}) is None
    assert epsilon_warning({"dp_epsilon": "8", "dp_draws": "per record"}) is None
    assert epsilon_warning({"dp_epsilon": "8", "dp_draws": BY_POSITION}) == NOT_ESTABLISHED
    assert epsilon_warning({"dp_epsilon": "8"}) == NOT_ESTABLISHED
