"""Words the rows on who registered an image or the images of a set, when, from which model and on which terms.

Where the images of a set differ, each value gets a row with the number of its images, and the worst comes first:

    model   1 of 3 images: not stated
    model   2 of 3 images: faces-v2
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from facechain.consensus.audit.anonymization_review_claims import DeclaredReview, describe_reviews
from facechain.consensus.audit.model_terms import registered_terms
from facechain.consensus.audit.privacy_claims import stage_warning
from facechain.consensus.base.display import date_text, short_batch_id
from facechain.media.dataset.title import title_of

from .short_texts import author_text

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.consensus.audit.registration_tally import RegistrationTally

    from .answer import Row

NOT_STATED: Final = "not stated"
ABSENT: Final = 1.0
"""The concern of a fact which says that the registration has no such record."""
ALARMING: Final = 2.0


class Fact(NamedTuple):
    """A row on one registration."""

    label: str
    text: str
    concern: float = 0.0
    """How bad this value is compared with others under the same label, from 0 to `ALARMING`."""


def count_facts(
    tally: RegistrationTally, facts_of: Callable[[Provenance], Iterable[Fact]]
) -> list[tuple[Fact, int]]:
    """Return each fact about a set's images with the number of images that it is true of, the worst of a label first."""
    counts = Counter[Fact]()
    for part in tally.parts:
        counts.update(dict.fromkeys(facts_of(part.provenance), part.images))
    labels = list(dict.fromkeys(fact.label for fact in counts))
    if len(set(counts.values()) | {tally.images}) == 1:
        return list(counts.items())
    return sorted(counts.items(), key=lambda pair: (labels.index(pair[0].label), -pair[0].concern))


def counted_rows(facts: Iterable[tuple[Fact, int]], total: int) -> list[Row]:
    """Return a row for each fact, which begins with its count unless it is true of all `total` images."""
    return [
        (fact.label, fact.text if count == total else f"{_share(count, total)}: {fact.text}")
        for fact, count in facts
    ]


def _share(count: int, total: int) -> str:
    return f"{count:,} of {total:,} images"


def registration_rows(tally: RegistrationTally) -> list[Row]:
    """Return the rows that every answer has."""
    if not (total := tally.images):
        return []

    def rows(facts_of: Callable[[Provenance], Iterable[Fact]]) -> list[Row]:
        return counted_rows(count_facts(tally, facts_of), total)

    days = sorted({date_text(part.provenance.block_time_ms) for part in tally.parts})
    claims = rows(_claim)
    return [
        *(claims if len(claims) > 1 else ()),  # otherwise the headline says it
        *rows(_author),
        ("date", days[0] if len(days) == 1 else f"{days[0]} to {days[-1]}"),
        *_review_rows(tally),
        *rows(_model),
        _batch_row(tally),
        *rows(_terms),
    ]


def _claim(provenance: Provenance) -> Iterator[Fact]:
    concern = ALARMING if provenance.has_replaced_faces else float(provenance.is_composite)
    yield Fact("claim", provenance.claimed_as, concern)


def _author(provenance: Provenance) -> Iterator[Fact]:
    name = provenance.author_name
    yield Fact("author", author_text(provenance.author, name), 0 if name else ABSENT)


def _model(provenance: Provenance) -> Iterator[Fact]:
    """Yield the model's name. An anonymised photograph has a row on its review instead."""
    from facechain.media.marks.generator_model import model_label, name_in, version_in

    if provenance.model is None:
        yield Fact("model", NOT_STATED, ABSENT)
    elif not provenance.has_replaced_faces:
        yield Fact("model", model_label(name_in(provenance.model.stage), version_in(provenance.model.stage)))


def _terms(provenance: Provenance) -> Iterator[Fact]:
    terms = registered_terms(provenance)
    yield Fact("terms", terms) if terms else Fact("terms", NOT_STATED, ABSENT)


def _review_rows(tally: RegistrationTally) -> Iterator[Row]:
    """Yield a row on the reviews of the set's photographs, and one for each batch that has recorded only totals."""
    reviews, totals, batch_ids = Counter[DeclaredReview | None](), {}, tally.batch_ids()
    for part in tally.parts:
        reviews.update(part.reviews)
        if part.review_record is not None and None in part.reviews:
            batch = short_batch_id(batch_ids[part.provenance.batch])
            totals[batch, part.provenance.header.model] = part.review_record.describe_totals(
                tally.model_size(part)
            )
    if reviews:
        yield "review", describe_reviews(reviews, is_one_image=tally.images == 1)
    for (batch, _), text in totals.items():
        if text is not None:
            yield "review", f"totals of the whole batch {batch}: {text}"


def _batch_row(tally: RegistrationTally) -> Row:
    """Name the batch that has most of the images, and count the other batches."""
    batch_ids, sizes = tally.batch_ids(), Counter[bytes]()
    titles: dict[bytes, str | None] = {}
    for part in tally.parts:
        sizes[batch := batch_ids[part.provenance.batch]] += part.images
        titles.setdefault(batch, title_of(part.provenance))
    ((largest, count),) = sizes.most_common(1)
    text = short_batch_id(largest) + (f' "{titles[largest]}"' if titles[largest] else "")
    if others := len(sizes) - 1:
        text += f" ({_share(count, tally.images)}) and {others:,} more"
    return "batch", text


def unconfirmed_network(tally: RegistrationTally, *, is_trusted: bool) -> list[Row]:
    """Return a row that names the network of the registrations, unless the user trusts it."""

    def network(provenance: Provenance) -> Iterator[Fact]:
        yield Fact("network", f"{provenance.network_name} {provenance.network_id.hex()} (not confirmed)")

    return [] if is_trusted else counted_rows(count_facts(tally, network), tally.images)


def privacy_cautions(tally: RegistrationTally) -> Iterator[str]:
    """Yield a sentence for each stage that promises more privacy than its author could establish."""
    total = tally.images
    for fact, count in count_facts(tally, _stage_warnings):
        share = "" if count == total else f", for {_share(count, total)}"
        yield f"Caution about the {fact.label}{share}: {fact.text}."


def _stage_warnings(provenance: Provenance) -> Iterator[Fact]:
    for fact in provenance.stages:
        if warning := stage_warning(dict(fact.stage.details)):
            whose = "" if fact.author == provenance.author else f" by key {fact.author.hex()}"
            yield Fact(f"{fact.stage.stage_type.label} stage{whose}", warning)
