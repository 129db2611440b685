"""Defines how much the portraits of each variety differ between people, and between the images of one person.

Registered images depend on these numbers, so other numbers need another name in `options.SAMPLINGS`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from . import studio_tables

UNIT: Final = 16
"""All numbers of a `Variety` are sixteenths, so that a code can be computed in integers."""
PART_SIZES: Final = (56, 40, 6, 20)
"""How many numbers of a code are identity, outlines (hairline, eyelids and mouth), placement and surroundings."""
IDENTITY_SIZES: Final = (1,) * 24 + (32,)
"""The first 24 numbers of the identity each have a limit. The last 32 change a face least, and share one."""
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
    identity_limits: Mapping[str, tuple[int, ...]] = field(default_factory=dict)
    """For each skin tone, the largest size of a number in each part of `IDENTITY_SIZES`, before any shift."""
    label_shifts: Mapping[tuple[str, str], Mapping[int, int]] = field(default_factory=dict)
    """What is added to single columns if an attribute has a certain value."""


VARIETIES: Final = {
    "studio": Variety(
        # Most numbers of the identity reach their limit. So nobody is extreme, which causes flaws, and nobody is near
        # the average face, which matches many strangers.
        person=(40, 0, 0, 0),
        # With lower weights, two images of one person would often be duplicates, for which a batch drops the person.
        image=(0, 2, 4, 5),
        identity_limits=studio_tables.IDENTITY_LIMITS,
        shifts=studio_tables.SHIFTS,
        label_shifts=studio_tables.LABEL_SHIFTS,
        values={
            # The shifts make adults look younger, which higher numbers partly undo.
            "age": {"0-2": 6, "30-49": 67, "50-69": 83, "70+": 100},
            # A low number mostly dims the light, so the dark tones get high ones.
            "skin": {"dark": 23, "medium-dark": 30, "medium": 41, "medium-light": 52, "light": 61},
            "yaw": {"left": -5, "right": 5},
            "smile": {"yes": 14},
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
