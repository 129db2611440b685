"""What several registrations of an image come to, and what is told against a batch or a stage itself."""

import pytest

from facechain.consensus.audit.batch_image_status import status_in_batch
from facechain.consensus.audit.combine_registrations import LocalRegistration, Outcome, Result, outcome_of
from facechain.consensus.audit.extract_provenance import StageFact
from facechain.consensus.audit.revocation import (
    Cause,
    Reason,
    RevocationFacts,
    Severity,
    reasons_of,
    reasons_of_statement,
)
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Stage
from support.chain import seed

AUTHOR, OTHER = seed("author"), seed("other")
FINE = RevocationFacts(author=AUTHOR)
IMAGE = RevocationFacts(author=AUTHOR, record_retractions=((AUTHOR, "a person"),))
BATCH = RevocationFacts(author=AUTHOR, retracted_height=7)
DISPUTED = RevocationFacts(author=AUTHOR, record_retractions=((AUTHOR, "mine"),), disputed_since=3)
MODEL = RevocationFacts(
    author=AUTHOR,
    stages=(
        StageFact(
            id=seed("model"),
            author=AUTHOR,
            stage=Stage(stage_type=StageType.TRAINING, name="gan", artifact=bytes(32), inputs=(), details=()),
            retractions=((OTHER, ""),),
        ),
    ),
)


def outcome(*said: RevocationFacts, is_reproduced: bool = False) -> Outcome:
    return outcome_of(
        [LocalRegistration(reasons=reasons_of(item), is_reproduced=is_reproduced) for item in said]
    )


@pytest.mark.parametrize(
    "said, result, severity",
    [
        ((FINE,), Result.VERIFIED, Severity.GOOD),
        ((FINE, IMAGE), Result.VERIFIED, Severity.CAUTION),
        ((IMAGE, FINE), Result.WITHDRAWN, Severity.BAD),
        ((FINE, BATCH), Result.VERIFIED, Severity.CAUTION),
        ((DISPUTED,), Result.WITHDRAWN, Severity.BAD),
        ((DISPUTED, FINE), Result.VERIFIED, Severity.CAUTION),
        ((MODEL, FINE), Result.WITHDRAWN, Severity.BAD),
        ((MODEL,), Result.WITHDRAWN, Severity.BAD),
        ((RevocationFacts(author=AUTHOR, disputed_since=3),), Result.DISPUTED, Severity.BAD),
    ],
)
def test_the_oldest_registration_of_an_undisputed_key_decides(
    said: tuple[RevocationFacts, ...], result: Result, severity: Severity
) -> None:
    found = outcome(*said)
    assert (found.result, found.severity) == (result, severity)


def test_the_headline_names_the_gravest_reason() -> None:
    assert outcome(FINE).headline == "claimed synthetic: registered, verified"
    reproduced = "claimed synthetic and reproduced by an attesting auditor: registered, verified"
    assert outcome(FINE, is_reproduced=True).headline == reproduced
    assert (
        outcome(IMAGE).headline
        == "registered as AI-generated, but the image was withdrawn by its author: a person"
    )


def test_the_headline_names_everybody_who_disagrees() -> None:
    first, second, third = (
        LocalRegistration(reasons=reasons_of(facts), author=name)
        for facts, name in ((FINE, "Alice"), (IMAGE, "Bob"), (BATCH, "Carol"))
    )
    assert outcome_of([first, second, third]).headline == (
        "claimed synthetic: registered, verified; "
        "Bob also registered it, and for that registration the image was withdrawn by its author: a person; "
        "Carol also registered it, and for that registration its batch was withdrawn at height 7; the reason is not shown"
    )
    assert outcome_of([second, first]).headline.endswith(
        "; Alice also registered it and has not withdrawn it"
    )
    assert outcome_of([first, first]).reasons == ()


def test_a_batch_and_a_stage_speak_of_themselves() -> None:
    own = RevocationFacts(author=AUTHOR, batch_retractions=((OTHER, "stolen"),), stages=MODEL.stages)
    text = f"it was withdrawn by administrator {OTHER.hex()}: stolen"
    for stage_type, cause in (
        (None, Cause.BATCH_WITHDRAWN),
        (StageType.TRAINING, Cause.MODEL_WITHDRAWN),
        (StageType.FILTER, Cause.STAGE_WITHDRAWN),
    ):
        first, second = reasons_of_statement(own, stage_type)
        assert first == Reason(cause=cause, severity=Severity.BAD, text=text)
        assert second.text == f"its model was withdrawn by administrator {OTHER.hex()}"
    assert reasons_of_statement(FINE, None) == ()


@pytest.mark.parametrize(
    "own, deciding, result",
    [
        (FINE, FINE, Result.VERIFIED),
        (FINE, IMAGE, Result.WITHDRAWN),
        (IMAGE, FINE, Result.WITHDRAWN),
        (FINE, RevocationFacts(author=OTHER, disputed_since=3), Result.VERIFIED),
        (RevocationFacts(author=OTHER, disputed_since=3), FINE, Result.DISPUTED),
    ],
)
def test_batch_inherits_a_withdrawal_but_no_dispute(own, deciding, result):
    assert status_in_batch(reasons_of(own), reasons_of(deciding)) is result
