"""Writes and reads an author's declaration of how its anonymised photographs were reviewed.

For each image, the author states whether a person checked it, and how many real faces were kept on purpose.
All images of a batch share one provenance record. That record has a (key, value) pair for the most common
case, and further pairs that list the exceptions by the first digits of their pixel hashes:

    review      checked, 0 kept                  every image that is not listed
    review_1    not checked, 2 kept: 07c1 9e4a   the images whose pixel hashes start like this

Nodes do not check these claims.
"""

import re
import textwrap
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.display import counted
from facechain.consensus.base.hashing import HASH_BYTES

from .declared_image_kind import has_covered_faces

REVIEW: Final = "review"
FACES_KEPT: Final = "faces_kept"
IMAGES_CHECKED: Final = "images_checked"
LISTS_MAX: Final = 32
"""Maximum number of lists of images, grouped by how they were reviewed, in one provenance record.

Each list takes one of the record's 64 (key, value) pairs. If more lists would be needed, only totals are
recorded.
"""
LIST_BYTES_MAX: Final = 1_000
"""Maximum size of one list of shortened image hashes. It must fit a provenance record's value of 1,024 bytes."""
PREFIX_DIGITS_MIN: Final = 4
_NUMBER: Final = re.compile("[0-9]{1,12}")
_REVIEW: Final = re.compile(r"(not )?checked, ([0-9]{1,9}) kept")


@dataclass(frozen=True, slots=True, kw_only=True)
class DeclaredReview:
    """Whether a person checked an anonymised image, and how many real faces it still shows on purpose."""

    is_checked: bool
    faces_kept: int

    def __str__(self) -> str:
        return f"{'' if self.is_checked else 'not '}checked, {self.faces_kept} kept"


def review_details(reviews: Mapping[bytes, DeclaredReview]) -> dict[str, str]:
    """Encode which anonymised images a person checked, as (key, value) pairs for the batch's provenance record.

    `reviews` is keyed by pixel hash. If listing the images would take too many pairs, only the totals are
    returned.
    """
    totals = {
        FACES_KEPT: str(sum(review.faces_kept for review in reviews.values())),
        IMAGES_CHECKED: str(sum(review.is_checked for review in reviews.values())),
    }
    if not reviews:
        return totals
    (usual, _), *others = Counter(reviews.values()).most_common()
    digits = next(
        count
        for count in range(PREFIX_DIGITS_MIN, 2 * HASH_BYTES + 1)
        if len({digest.hex()[:count] for digest in reviews}) == len(reviews)
    )
    lists: list[str] = []
    for other, _ in others:
        prefixes = sorted(digest.hex()[:digits] for digest, review in reviews.items() if review == other)
        start = f"{other}: "
        lists += textwrap.wrap(
            " ".join(prefixes), LIST_BYTES_MAX, initial_indent=start, subsequent_indent=start
        )
    if len(lists) > LISTS_MAX:
        return totals
    return totals | {REVIEW: str(usual)} | {f"{REVIEW}_{at}": text for at, text in enumerate(lists, 1)}


def is_review_list(key: str) -> bool:
    """Return whether `key` names a field of a provenance record that says which anonymised images a person checked."""
    return key.partition("_")[0] == REVIEW


@dataclass(init=False)
class ReviewRecord:
    """Reads the reviews from the (key, value) pairs of a batch's provenance record."""

    _details: dict[str, str]

    def __init__(self, details: Iterable[tuple[str, str]]) -> None:
        self._details = dict(details)
        self._usual = _parse_review(self._details.get(REVIEW, ""))
        self._listed: dict[str, tuple[int, DeclaredReview | None]] = {}
        """The number of the last list that has each prefix, and that list's review."""
        lists = (text for key, text in self._details.items() if is_review_list(key) and key != REVIEW)
        for number, text in enumerate(lists):
            review, _, prefixes = text.partition(": ")
            self._listed |= dict.fromkeys(prefixes.split(), (number, _parse_review(review)))
        self._lengths = {min(len(prefix), 2 * HASH_BYTES) for prefix in self._listed}

    def of(self, pixel_hash: bytes) -> DeclaredReview | None:
        """Return the review of the image with this pixel hash, or None if the record does not say."""
        digits = pixel_hash.hex()
        found = [entry for length in self._lengths if (entry := self._listed.get(digits[:length]))]
        return max(found, key=lambda entry: entry[0])[1] if found else self._usual

    def describe_totals(self, photographs: int | None) -> str | None:
        """Describe the record's totals, or return None if it has none.

        `photographs` is the number of images that the totals are about, if that is known. A batch has one record for
        its photographs with replaced faces and one for those with only covers, so the phrase says which this is.
        """
        totals = [self._details.get(key, "") for key in (IMAGES_CHECKED, FACES_KEPT)]
        if not all(map(_NUMBER.fullmatch, totals)):
            return None
        checked, faces_kept = map(int, totals)
        kind = f"with {'covered' if has_covered_faces(self._details.items()) else 'replaced'} faces"
        if photographs is None or checked > photographs:
            state = f"{counted(checked, 'photograph')} {kind} {_were(checked)} checked"
        elif unchecked := photographs - checked:
            state = (
                f"{unchecked:,} of {counted(photographs, 'photograph')} {kind} {_were(unchecked)} not checked"
            )
        else:
            state = f"{checked:,} of {counted(photographs, 'photograph')} {kind} {_were(checked)} checked"
        return f"{state} by a person; {_real_faces(faces_kept)} kept on purpose"


def _parse_review(text: str) -> DeclaredReview | None:
    match = _REVIEW.fullmatch(text)
    return None if match is None else DeclaredReview(is_checked=not match[1], faces_kept=int(match[2]))


def declared_review(details: Iterable[tuple[str, str]], pixel_hash: bytes) -> DeclaredReview | None:
    """Return whether a person checked the anonymised image with this pixel hash, and how many real faces it keeps.

    `details` are the (key, value) pairs of the batch's provenance record. Return None if they do not say.
    """
    return ReviewRecord(details).of(pixel_hash)


def describe_review(details: Iterable[tuple[str, str]], pixel_hash: bytes) -> str:
    """Say in a phrase whether a person checked an anonymised image, and how many real faces were kept in it."""
    return describe_reviews({declared_review(details, pixel_hash): 1}, is_one_image=True)


def describe_reviews(reviews: Mapping[DeclaredReview | None, int], *, is_one_image: bool = False) -> str:
    """Describe the reviews of a set's photographs, the worst case first.

    `reviews` has the number of photographs with each review. None stands for a review that was not recorded, which
    counts neither as checked nor as free of real faces. With `is_one_image`, the phrase has no counts.
    """
    if is_one_image:
        (review,) = reviews
        if review is None:
            return "not recorded for this image"
        state = "checked" if review.is_checked else "not checked"
        return f"{state} by a person; {_real_faces(review.faces_kept)} kept on purpose"
    total, unrecorded = sum(reviews.values()), reviews.get(None, 0)
    recorded = [(review, count) for review, count in reviews.items() if review is not None]
    unchecked = sum(count for review, count in recorded if not review.is_checked)
    checked = total - unrecorded - unchecked
    states = (
        (unchecked, f"{_were(unchecked)} not checked by a person"),
        (unrecorded, f"{'has' if unrecorded == 1 else 'have'} no review recorded"),
        (checked, f"{_were(checked)} checked by a person"),
    )
    (count, worst), *others = (state for state in states if state[0])
    clauses = [
        f"{count:,} of {counted(total, 'photograph')} {worst}",
        *(f"{count:,} {text}" for count, text in others),
    ]
    if showing := sum(count for review, count in recorded if review.faces_kept):
        faces = _real_faces(sum(review.faces_kept * count for review, count in recorded))
        clauses.append(
            f"{'at least ' if unrecorded else ''}{faces} kept on purpose, in {counted(showing, 'photograph')}"
        )
    elif not unrecorded:
        clauses.append("no real face kept on purpose")
    return "; ".join(clauses)


def _real_faces(count: int) -> str:
    return {0: "no real face", 1: "1 real face"}.get(count, f"{count:,} real faces")


def _were(count: int) -> str:
    return "was" if count == 1 else "were"
