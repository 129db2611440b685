"""Writes and reads what an author declares about the review of its anonymised photographs.

For each image the author says whether a person checked it, and how many real faces were kept on purpose. A
batch has one stage for all its images, so the stage's details list them by the start of their pixel hashes:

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

from ..base.hashing import HASH_BYTES

REVIEW: Final = "review"
FACES_KEPT: Final = "faces_kept"
IMAGES_CHECKED: Final = "images_checked"
LISTS_MAX: Final = 32
"""Most details of a stage that may list single images; it can have 64 in all. Beyond this, only totals are stated."""
LIST_BYTES_MAX: Final = 1_000
"""Maximum size of one list of hash prefixes. The protocol allows 1,024 bytes for each detail of a stage."""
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
    """Return the (key, value) details for a provenance stage that say which anonymised images a person checked.

    `reviews` is keyed by pixel hash. If the images differ too much to be listed, only the totals are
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
    """Return whether `key` names one of a provenance stage's details that say which images a person checked."""
    return key.partition("_")[0] == REVIEW


def declared_review(details: Iterable[tuple[str, str]], pixel_hash: bytes) -> DeclaredReview | None:
    """Return what a provenance stage's `details` declare about a person's review of one image; None if nothing."""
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
