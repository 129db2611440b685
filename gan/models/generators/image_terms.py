"""Words the terms of use and the credit of generated images, for a folder that has no card."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Self

from facechain.consensus.audit.model_terms import CELEBA_TERMS, FROM_PORTRAITS_TERMS
from facechain.gan.base.provenance_records import StageRecord, recorded_terms
from facechain.media.dataset.card import CELEBA_CREDIT, FAIRFACE_CREDIT, PORTRAITS_LICENSE, PORTRAITS_TERMS


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageTerms:
    """The terms of a generator's images, and the works that a user of them must credit."""

    terms: str
    credits: tuple[str, ...]

    @classmethod
    def of(cls, stages: Sequence[StageRecord]) -> Self | None:
        """Return the terms of the images that have these records, or None if the records leave them open."""
        terms = recorded_terms(stages)
        return None if terms is None else cls.with_credits(terms)

    @classmethod
    def with_credits(cls, terms: str) -> Self:
        known = {
            PORTRAITS_TERMS: FAIRFACE_CREDIT,
            FROM_PORTRAITS_TERMS: FAIRFACE_CREDIT,
            CELEBA_TERMS: CELEBA_CREDIT,
        }
        return cls(terms=terms, credits=tuple(dict.fromkeys(known[part] for part in known if part in terms)))

    def text(self) -> str:
        """Return the content of the file with the terms. The terms are indented, so that Markdown shows them as they are."""
        parts = [
            "# Terms of these images",
            "They are AI-generated, and were made with facechain. Their terms of use are:",
            f"    {' '.join(self.terms.split())}",
            *([f"The licence: <{PORTRAITS_LICENSE}>"] if PORTRAITS_TERMS in self.terms else []),
            *(f"Credit: {credit}" for credit in self.credits),
        ]
        return "\n\n".join(parts) + "\n"


def is_own_text(text: str, stages: Sequence[StageRecord]) -> bool:
    """Return whether a text is what `ImageTerms.text` gives for these records or for a built-in generator."""
    known = (PORTRAITS_TERMS, CELEBA_TERMS, recorded_terms(stages))
    return any(text == ImageTerms.with_credits(terms).text() for terms in known if terms)
