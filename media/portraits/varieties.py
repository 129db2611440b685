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


VARIETIES: Final = {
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
