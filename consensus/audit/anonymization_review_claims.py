"""Writes and reads an author's declaration of how its anonymised photographs were reviewed.

For each image, the author states whether a person checked it, and how many real faces were kept on purpose.
All images of a batch share one provenance record. That record has a (key, value) pair for the most common
case, and further pairs that list the exceptions by the first digits of their pixel hashes:

    review      checked, 0 kept                  every image that is not listed
    review_1    not checked, 2 kept: 07c1 9e4a   the images whose pixel hashes start like this

Nodes do not check these claims.
"""

from __future__ import annotations

import re
import textwrap
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.hashing import HASH_BYTES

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


def declared_review(details: Iterable[tuple[str, str]], pixel_hash: bytes) -> DeclaredReview | None:
    """Return whether a person checked the anonymised image with this pixel hash, and how many real faces it keeps.

    `details` are the (key, value) pairs of the batch's provenance record. Return None if they do not say.
    """
    lists = {key: text for key, text in details if is_review_list(key)}
    declared = lists.pop(REVIEW, "")
    for text in lists.values():
        review, _, prefixes = text.partition(": ")
        if pixel_hash.hex().startswith(tuple(prefixes.split())):
            declared = review
    match = _REVIEW.fullmatch(declared)
    return None if match is None else DeclaredReview(is_checked=not match[1], faces_kept=int(match[2]))


def describe_review(details: Iterable[tuple[str, str]], pixel_hash: bytes) -> str:
    """Say in a phrase whether a person checked an anonymised image, and how many real faces were kept in it."""
    review = declared_review(details, pixel_hash)
    if review is None:
        return "not recorded for this image"
    kept = {0: "no real face", 1: "1 real face"}.get(review.faces_kept, f"{review.faces_kept:,} real faces")
    return f"{'' if review.is_checked else 'not '}checked by a person; {kept} kept on purpose"
