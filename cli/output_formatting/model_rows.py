"""Words the rows of `--verbose` on how images were made: their model, training data, privacy and release filter.

A privacy row summarises what the model's author published on the chain: the differential privacy guarantee, and
which attacks on the model succeeded. These are unverified claims. Details that are not in the format of `facechain
privacy-report` are counted but not shown.
"""

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.anonymization_review_claims import is_review_list
from facechain.consensus.audit.declared_image_kind import (
    STAND_INS,
    STAND_INS_SOURCE,
    has_covered_faces,
    has_replaced_faces,
)
from facechain.consensus.audit.model_terms import DECLARED_ORIGIN, TERMS, has_declared_origin
from facechain.consensus.audit.privacy_claims import stage_warning, stated_epsilon
from facechain.consensus.base.display import counted
from facechain.consensus.enums_and_permissions import StageType
from facechain.media.dataset.model_privacy import privacy_rows, report_summary

from .registration_rows import ABSENT, ALARMING, Fact, count_facts, counted_rows

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance, StageFact
    from facechain.consensus.audit.registration_tally import RegistrationTally
    from facechain.consensus.payloads import Stage

    from .answer import Row

NONE: Final = "none"
_NO_RECORD: Final = "no record"
_EPSILON_MAX: Final = 1e6
_TRAINING_DETAILS_MAX: Final = 3
"""The text output lists a model's training settings only if there are at most this many."""
_TECHNICAL_DATA_DETAILS: Final = frozenset(
    {"heldout_images", "heldout_share", "name_kind", "resizer", "training_images"}
)
"""The details of a data set's stage that only --json shows."""


def model_rows(provenance: Provenance) -> list[Row]:
    """Return the rows for one image."""
    return [(fact.label, fact.text) for fact in _model_facts(provenance)]


def set_model_rows(tally: RegistrationTally) -> list[Row]:
    """Return the rows for a set. A record that none of its images has gets no row, but one that only some lack does."""
    total = tally.images
    facts = count_facts(tally, _model_facts)
    return counted_rows(
        ((fact, count) for fact, count in facts if fact.concern != ABSENT or count < total), total
    )


def _model_facts(provenance: Provenance) -> Iterator[Fact]:
    model, author = provenance.model, provenance.author
    yield _stage_fact("edited with" if provenance.has_covered_faces else "model", model, author)
    if has_declared_origin(provenance):
        yield Fact(*DECLARED_ORIGIN)
    if model is not None and STAND_INS in dict(model.stage.details):
        yield Fact("new faces", _stand_ins_line(model.stage))
    stated = [] if model is None else list(_guarantee_facts(model.stage))
    for label, kind in (("training data", StageType.DATASET), ("privacy", StageType.PRIVACY)):
        facts = [_stage_fact(label, stage, author) for stage in provenance.of_type(kind)]
        if kind is StageType.PRIVACY:
            facts = [*stated, *facts]
        yield from facts
        if not facts and not provenance.has_covered_faces:
            yield Fact(label, _NO_RECORD, ABSENT)
    if _may_lack_reports(provenance):
        yield Fact("privacy", "there may be more reports than fit in a proof; check the model's page")
    if provenance.filter is not None or not provenance.has_covered_faces:
        yield _stage_fact("release filter", provenance.filter, author)


def _guarantee_facts(model: Stage) -> Iterator[Fact]:
    """Yield the guarantee that a model states. A larger ε is worse, but better than none."""
    concern = ABSENT * min(stated_epsilon(dict(model.details)), _EPSILON_MAX) / (_EPSILON_MAX + 1)
    yield from (Fact("privacy", text, concern) for _, text in privacy_rows(model, ()))


def _stage_fact(label: str, fact: StageFact | None, author: bytes) -> Fact:
    if fact is None:
        return Fact(label, NONE, ABSENT)
    line = _stage_summary(fact.stage)
    if warning := stage_warning(dict(fact.stage.details)):
        line += f"; WARNING: {warning}"
    if fact.author != author:
        line += f", stated by {fact.author.hex()}"
    text = "; ".join((line, *(f"WITHDRAWN: {reason} ({by.hex()})" for by, reason in fact.retractions)))
    return Fact(label, text, ALARMING if warning or fact.retractions else 0)


def _may_lack_reports(provenance: Provenance) -> bool:
    """Return whether the measurements in a proof fill one of the quotas with which a node chooses them."""
    from facechain.consensus.audit import extract_provenance as quotas

    reports = Counter(fact.author for fact in provenance.of_type(StageType.PRIVACY))
    if max(reports.values(), default=0) >= quotas.MEASUREMENTS_EACH:
        return True
    own = None if provenance.model is None else provenance.model.author
    others = sum(fact.author != own for kind in quotas.MEASUREMENTS for fact in provenance.of_type(kind))
    return others >= quotas.THIRD_PARTY_MEASUREMENTS_REPORTED


def _stand_ins_line(stage: Stage) -> str:
    """Return a phrase that says where the generated portraits that replaced real faces in a photograph came from.

    `stage` is the signed record of the anonymisation. If the portraits are registered, its `inputs` are the
    ids of their batches, whose existence the chain has checked.
    """
    if not stage.inputs:
        return "from stand-in portraits that the author declared synthetic"
    batches = ", ".join(batch.hex() for batch in stage.inputs)
    return f"from stand-in portraits in batch {batches} ({dict(stage.details).get(STAND_INS_SOURCE, '')})"


def _stage_summary(stage: Stage) -> str:
    from facechain.media.marks.generator_model import VERSION_DETAIL, model_label, name_in, version_in

    if stage.stage_type is StageType.PRIVACY:
        return privacy_line(stage)
    name = model_label(name_in(stage), version_in(stage))
    hidden = {VERSION_DETAIL, TERMS}
    if stage.stage_type is StageType.DATASET:
        hidden |= _TECHNICAL_DATA_DETAILS
        if ("identities", "0") in stage.details:
            hidden.add("identities")  # 0 means that the people were not counted
    if has_covered_faces(stage.details):
        hidden.add("content")  # it says "replaced" even for faces that were only covered
    details = [
        f"{key.replace('_', ' ')} {value}"
        for key, value in stage.details
        if key not in hidden and not (has_replaced_faces(stage.details) and is_review_list(key))
    ]
    if stage.stage_type is StageType.TRAINING and len(details) > _TRAINING_DETAILS_MAX:
        details = ["--json shows its training settings"]
    if (
        stage.stage_type is StageType.TRAINING
        and (not stage.inputs or STAND_INS in dict(stage.details))
        and any(stage.artifact)
    ):
        details.insert(0, f"weights {stage.artifact.hex()}")
    return f"{name} ({', '.join(details)})" if details else name


def privacy_line(stage: Stage) -> str:
    """Summarise a model's published privacy report in one line."""
    parts, more = report_summary(stage)
    if more:
        parts.append(f"--json shows {counted(more, 'more detail')}")
    return "; ".join(parts)
