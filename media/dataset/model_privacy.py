"""Summarises what a model's author claims about the model's privacy, for audits, cards and pages.

The data card includes the sentences for `is_for_card`, so those must never change.
"""

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.privacy_claims import (
    COMPARISON,
    NOT_COVERED,
    UNNAMED,
    UNRELIABLE,
    epsilon_warning,
)
from facechain.consensus.enums_and_permissions import StageType
from facechain.media.built_in_generators import (
    PORTRAITS,
    built_in_generator,
)

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import StageFact

    from .card_contents import ModelRecord

_INTERVAL: Final = re.compile(r"mia_([a-z]+)_(\w+)_auc_interval")
_LOWER_BOUND: Final = re.compile(r"[01](?:\.\d{1,9})?(?= to )")
_OTHERS: Final = re.compile(r", (\d{1,9}) others$")
_CHANCE_AUC: Final = 0.5
_GUARANTEE: Final = ("dp_delta", "dp_unit")


def privacy_rows(
    model: ModelRecord | None, reports: Sequence[ModelRecord], *, is_for_card: bool = False
) -> Iterator[tuple[str, str]]:
    """Yield a heading and plain text for the ε that a model's stage states, and for each of its privacy reports."""
    facts = {} if model is None else dict(model.details)
    if "dp_epsilon" in facts:
        parts, _ = _guarantee(f"ε = {facts['dp_epsilon']}", facts)
        yield "Differential privacy", _as_claim(parts, facts)
    for text in dict.fromkeys(
        _as_claim(report_summary(item, is_for_card=is_for_card)[0], dict(item.details)) for item in reports
    ):
        yield "Privacy report", text


def own_reports(stages: Iterable[StageFact], *, model: bytes, author: bytes) -> tuple[StageFact, ...]:
    """Return the privacy reports on a model that the model's author or the batch's `author` signed.

    Withdrawn reports are left out. Reports by other keys are too, because any submitter can report on any
    model, and such text does not belong on another author's card.
    """
    known = tuple(stages)
    authors = {author, *(fact.author for fact in known if fact.id == model)}
    reports = (
        fact for fact in known if fact.stage.stage_type is StageType.PRIVACY and model in fact.stage.inputs
    )
    return tuple(fact for fact in reports if fact.author in authors and not fact.retractions)


def card_reports(stages: Sequence[StageFact], *, model: bytes, author: bytes) -> tuple[StageFact, ...]:
    """Return the privacy reports to show on the card of a fetched batch.

    A card for `portraits` shows none, so that a report published later does not make the folder inexact.
    """
    if any(fact.id == model and built_in_generator(fact.stage.artifact) is PORTRAITS for fact in stages):
        return ()
    return own_reports(stages, model=model, author=author)


def _as_claim(parts: Sequence[str], facts: Mapping[str, str]) -> str:
    warning = epsilon_warning(facts)
    return f"{'; '.join(parts)}. That is the author's claim." + (f" Warning: {warning}." if warning else "")


def _guarantee(start: str, facts: Mapping[str, str]) -> tuple[list[str], int]:
    parts, shown = [start], 0
    if all(name in facts for name in _GUARANTEE):
        parts[0] += f", δ = {facts['dp_delta']} per {facts['dp_unit']}"
        shown += len(_GUARANTEE)
    if NOT_COVERED in facts:
        parts.append(f"the guarantee does not cover {facts[NOT_COVERED]}")
        shown += 1
    return parts, shown


def report_summary(report: ModelRecord, *, is_for_card: bool = False) -> tuple[list[str], int]:
    """Summarise a privacy report as a list of phrases, and count the details that they leave out.

    The phrases state the privacy guarantee, and which membership inference attacks succeed. Such an attack
    tries to tell whether an image or person was in the training data.
    """
    facts = dict(report.details)
    parts, shown = _guarantee(report.name, facts)
    if attacks := _attacks(facts):
        shown += len(attacks)
        parts.append(attacks_outcome(facts, is_for_card=is_for_card))
    if UNNAMED in facts:
        parts.append(facts[UNNAMED])
        shown += 1
    return parts, len(facts) - shown


def attacks_outcome(facts: Mapping[str, str], *, is_for_card: bool = False) -> str:
    """Say which attacks succeed, according to the details `facts` of a privacy report that has some.

    A small test finds no leak even where there is one. So if no attack succeeds, the text gives the number of held-out
    people, and the confidence interval of the strongest attack.
    """
    attacks = _attacks(facts)
    if succeed := [attack for attack in attacks if attack.lower_bound > _CHANCE_AUC]:
        text = (
            f"attacks that succeed: {', '.join(f'{attack.title} (AUC {attack.auc})' for attack in succeed)}"
        )
        if any(attack.name.startswith("discriminator") for attack in succeed):
            text += "; the discriminator is in the training state, not in the generator file"
        return text
    text = f"none of {len(attacks)} attacks succeeds"
    if is_for_card:
        return text
    if facts.get(COMPARISON) == UNRELIABLE:
        return "the attacks are inconclusive, because the real and the generated faces are framed differently"
    best = max(attacks, key=lambda attack: attack.auc)  # decimals from 0 to 1 sort like their texts
    return f"{text}{_held_out(facts, best)}; the strongest has an AUC of {best.auc} (95% interval {best.interval}, where 0.5 is guessing)"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Attack:
    """One membership inference attack, as a privacy report states it. Its AUC is 0.5 if it only guesses."""

    name: str
    unit: str
    auc: str
    interval: str
    lower_bound: float

    @property
    def title(self) -> str:
        return f"{self.name.replace('_', ' ')} by {self.unit}"


def _attacks(facts: Mapping[str, str]) -> list[_Attack]:
    attacks = []
    for key, value in sorted(facts.items()):
        name, lower_bound = _INTERVAL.fullmatch(key), _LOWER_BOUND.match(value)
        auc = facts.get(key.removesuffix("_interval"))
        if name is not None and lower_bound is not None and auc is not None:
            attacks.append(
                _Attack(
                    name=name[2], unit=name[1], auc=auc, interval=value, lower_bound=float(lower_bound[0])
                )
            )
    return attacks


def _held_out(facts: Mapping[str, str], attack: _Attack) -> str:
    """Return with how many held-out people an attack was tested. If nobody is named, the report counts only images."""
    for unit, what in (("person", "people"), ("image", "images")):
        if found := _OTHERS.search(facts.get(f"mia_{unit}_{attack.name}_compared", "")):
            return f", in a test with {int(found[1]):,} held-out {what}"
    return ""
