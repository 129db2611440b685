"""What several registrations of an image come to, and what is told against a batch or a stage itself."""

import pytest

from facechain.consensus.audit.outcome import Outcome, Registration, Result, outcome_of
from facechain.consensus.audit.provenance import StageFact
from facechain.consensus.audit.revocation import (
    Cause,
    Reason,
    Said,
    Severity,
    reasons_of,
    reasons_of_statement,
)
from facechain.consensus.kinds import StageType
from facechain.consensus.payloads import Stage
from support.chain import seed

AUTHOR, OTHER = seed("author"), seed("other")
FINE = Said(author=AUTHOR)
IMAGE = Said(author=AUTHOR, record_retractions=((AUTHOR, "a person"),))
BATCH = Said(author=AUTHOR, retracted_height=7)
DISPUTED = Said(author=AUTHOR, record_retractions=((AUTHOR, "mine"),), disputed_since=3)
MODEL = Said(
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


def outcome(*said: Said, is_reproduced: bool = False) -> Outcome:
    return outcome_of([Registration(reasons=reasons_of(item), is_reproduced=is_reproduced) for item in said])


@pytest.mark.parametrize(
    "said, result, severity",
    [
        ((FINE,), Result.VERIFIED, Severity.GOOD),
        ((FINE, IMAGE), Result.WITHDRAWN, Severity.BAD),
        ((FINE, BATCH), Result.WITHDRAWN, Severity.BAD),
        ((DISPUTED,), Result.WITHDRAWN, Severity.BAD),
        ((DISPUTED, FINE), Result.VERIFIED, Severity.GOOD),
        ((MODEL, FINE), Result.VERIFIED, Severity.GOOD),
        ((MODEL,), Result.WITHDRAWN, Severity.BAD),
        ((Said(author=AUTHOR, disputed_since=3), MODEL), Result.DISPUTED, Severity.BAD),
    ],
)
def test_all_are_heard_and_a_bad_one_condemns_no_clean_one(
    said: tuple[Said, ...], result: Result, severity: Severity
) -> None:
    found = outcome(*said)
    assert (found.result, found.severity) == (result, severity)


def test_the_headline_names_the_gravest_reason() -> None:
    assert outcome(FINE).headline == "claimed synthetic: registered, verified"
    reproduced = "claimed synthetic and reproduced by an attesting auditor: registered, verified"
    assert outcome(FINE, is_reproduced=True).headline == reproduced
    assert outcome(IMAGE).headline == "registered, but the image was withdrawn by its author: a person"
    (reason,) = outcome(IMAGE, BATCH).reasons[1:]
    assert reason.text == (
        "its batch was withdrawn at height 7; the reason is not shown (in another registration of the same pixels)"
    )


def test_a_batch_and_a_stage_speak_of_themselves() -> None:
    own = Said(author=AUTHOR, batch_retractions=((OTHER, "stolen"),), stages=MODEL.stages)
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
