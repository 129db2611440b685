"""Estimates how often a perceptual hash search matches an unrelated image.

Source: ``docs/benchmarks.md``, section "Matching".
"""

import math
from typing import Final

from facechain.consensus.base.display import counted

FALSE_MATCHES_PER_PAIR: Final = 66 / 2_499_950_000
"""The probability that the perceptual hashes of two unrelated images match.

It was measured over all ordered pairs of 50,000 generated faces (tests/bench/bench_search.py).
"""


MEASURED_SIDE_PIXELS: Final = 32
"""The width and height of the faces on which the chance of a false match was measured."""


def false_match_chance(images: int) -> float:
    """Return the probability that a perceptual hash search among `images` unrelated images finds a match."""
    return -math.expm1(-FALSE_MATCHES_PER_PAIR * images)


def describe_false_match_chance(images: int, size: tuple[int, int] | None = None) -> str:
    """Return a sentence for users that states the chance of a false match among `images` registered images.

    `size` is the width and height of the registered image that matched. The sentence has no figure unless
    that is the size of the faces on which the chance was measured.
    """
    if size not in {None, (MEASURED_SIDE_PIXELS, MEASURED_SIDE_PIXELS)}:
        return "Different images can have similar perceptual hashes, especially if they share a layout."
    chance = false_match_chance(max(1, images))
    often = f"{chance:.0%} of" if chance >= 0.1 else f"1 in {float(f'{1 / chance:.2g}'):,.0f}"
    return (
        f"Among {counted(images, 'registered image')}, the perceptual hash alone matches an "
        f"unrelated face in about {often} queries, and images that share a layout far more often."
    )
