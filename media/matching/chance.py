"""How often the perceptual hash alone nominates an unrelated image.

Source: ``docs/matching.md``, section "False matches".
"""

from __future__ import annotations

import math
from typing import Final

FALSE_MATCHES_PER_PAIR: Final = 66 / 2_499_950_000
"""Ordered pairs of 50,000 generated faces that any query transform matches (tests/bench/bench_search.py)."""


def false_match_chance(images: int) -> float:
    """Return the chance that a query matches at least one of so many unrelated images by its perceptual hash."""
    return -math.expm1(-FALSE_MATCHES_PER_PAIR * images)


def describe_false_match_chance(images: int) -> str:
    """Return the chance in one sentence, with what it is valid for."""
    chance = false_match_chance(max(1, images))
    often = f"{chance:.0%} of" if chance >= 0.1 else f"1 in {float(f'{1 / chance:.2g}'):,.0f}"
    return (
        f"Among {images:,} registered {'image' if images == 1 else 'images'}, the perceptual hash alone matches an "
        f"unrelated face in about {often} queries, and images that share a layout far more often."
    )
