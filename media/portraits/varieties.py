"""Defines how much the portraits of each variety differ between people, and between the images of one person.

Registered images depend on these numbers, so other numbers need another name in `options.SAMPLINGS`.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

UNIT: Final = 16
"""All numbers of a `Variety` are sixteenths, so that a code can be computed in integers."""
PART_SIZES: Final = (56, 40, 6, 20)
"""How many numbers of a code are identity, outlines (hairline, eyelids and mouth), placement and surroundings."""
IDENTITY_SIZES: Final = (2, 22, 32)
"""The sizes of three parts of the identity, whose numbers change a face less and less."""
MAX_JITTER: Final = 7
"""How many sixteenths an attribute may move. Below one half, the requested value stays the nearest."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Variety:
    """How a code is mixed from the random numbers of a person and those of one image, in sixteenths."""

    person: tuple[int, int, int, int]
    """The weight of the person's numbers in each part of `PART_SIZES`."""
    image: tuple[int, int, int, int]
    """The weight of the image's numbers in each part."""
    shifts: Mapping[int, int] = field(default_factory=dict)
    """What is added to single columns."""
    values: Mapping[str, Mapping[str, int]] = field(default_factory=dict)
    """The numbers that replace those of `options.ATTRIBUTES`."""
    jitter: Mapping[str, int] = field(default_factory=dict)
    """The weight of the image's number in an attribute."""
    identity_limits: Mapping[str, tuple[int, int, int]] = field(default_factory=dict)
    """For each skin tone, the largest size of a number in each part of `IDENTITY_SIZES`, before any shift."""
    label_shifts: Mapping[tuple[str, str], Mapping[int, int]] = field(default_factory=dict)
    """What is added to single columns if an attribute has a certain value."""


VARIETIES: Final = {
    "studio": Variety(
        # Most numbers of the identity reach their limit. So nobody is extreme, which causes flaws, and nobody is near
        # the average face, which matches many strangers. The last ones add more flaws than difference.
        person=(40, 2, 0, 0),
        image=(0, 0, 4, 5),
        identity_limits={
            "dark": (16, 26, 8),
            "medium-dark": (16, 21, 8),
            "medium": (16, 20, 8),
            "medium-light": (16, 20, 8),
            "light": (16, 20, 8),
        },
        # These open the eyes, which the generator otherwise tends to smear.
        shifts={57: -2, 60: -3, 65: 12, 66: -12, 67: 14, 68: -14, 69: 3, 72: -12, 75: 12, 77: 10, 87: 10},
        values={
            "age": {"0-2": 6, "50-69": 77, "70+": 88},
            # A low number mostly dims the light, so the dark tones get high ones.
            "skin": {"dark": 20, "medium-dark": 30, "medium": 41, "medium-light": 51, "light": 58},
            "yaw": {"left": -5, "right": 5},
            "smile": {"yes": 15},
            "glasses": {"yes": 19},
        },
        label_shifts={
            # Column 1 darkens the skin itself, and columns 56 and 58 add highlights.
            ("skin", "dark"): {1: -22, 56: 13, 58: 6},
            ("skin", "medium-dark"): {1: -10, 56: 10, 58: 5},
            ("skin", "medium"): {1: -2, 56: 6, 58: 3},
            ("skin", "medium-light"): {1: 3, 56: 2, 58: 1},
            ("skin", "light"): {1: 5},
            # A mouth that is half open has garbled teeth, so these close it or open it fully.
            ("smile", "no"): {56: 3, 60: -5, 61: 40, 67: 8, 71: 14, 74: -6},
            ("smile", "yes"): {61: -14, 64: -10, 66: -4, 68: -6, 74: 6, 96: 8},
            ("glasses", "yes"): {56: -6},
        },
    ),
    # The generator draws typical faces best. The shifted outlines open the eyes, which it otherwise tends to smear.
    "low": Variety(
        person=(12, 3, 0, 0),
        image=(0, 0, 6, 8),
        shifts=dict.fromkeys((61, 65, 67, 75, 77, 87), 10) | dict.fromkeys((66, 68, 72), -10),
        values={
            "age": {"0-2": 6, "70+": 90},
            "skin": {"dark": 4, "light": 60},
            "yaw": {"left": -11, "right": 11},
            "smile": {"yes": 14},
        },
    ),
    "normal": Variety(person=(16, 16, 0, 0), image=(0, 0, 16, 16)),
    # A recogniser would learn outlines that never change, instead of the face. Exaggerated people teach it more.
    "high": Variety(
        person=(24, 0, 0, 0),
        image=(7, 16, 19, 19),
        jitter={"age": 6, "skin": 8, "yaw": 8, "smile": 3},
    ),
}
