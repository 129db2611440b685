"""Defines how much the portraits of each variety differ between people, and between the images of one person.

Registered images depend on these numbers, so other numbers need another name in `options.SAMPLINGS`.

Most limits and shifts of the variety `studio` were fitted together, so few have a meaning of their own. The
generator's model card describes the fit.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

UNIT: Final = 16
"""All numbers of a `Variety` are sixteenths, so that a code can be computed in integers."""
PART_SIZES: Final = (56, 40, 6, 20)
"""How many numbers of a code are identity, outlines (hairline, eyelids and mouth), placement and surroundings."""
IDENTITY_SIZES: Final = (1,) * 24 + (32,)
"""The first 24 numbers of the identity each have a limit. The last 32 change a face least, and share one."""
MAX_JITTER: Final = 7
"""How many sixteenths an attribute may move. Below one half, the requested value stays the nearest."""

# A column has a low limit if it causes flaws and does little to distinguish people. Recognisers confuse dark faces
# more often, so most of their limits are higher.
_DARK: Final = (
    16, 13, 19, 18, 12, 30, 23, 28, 26, 24, 15, 12, 25, 27, 22, 28, 25, 17, 18, 25, 17, 10, 10, 14, 4,
)  # fmt: skip
_OTHER: Final = (
    21, 16, 17, 16, 11, 26, 20, 25, 23, 21, 13, 11, 22, 24, 19, 25, 22, 15, 16, 22, 15, 9, 9, 12, 4,
)  # fmt: skip
STUDIO_IDENTITY_LIMITS: Final = {
    "dark": _DARK,
    "medium-dark": _OTHER,
    "medium": _OTHER,
    "medium-light": _OTHER,
    "light": _OTHER,
}

STUDIO_SHIFTS: Final = {
    7: -4, 10: 5, 11: 5, 16: 5, 19: 7, 21: -5, 22: -4, 28: 6, 41: -4, 48: 4,
    56: -3, 57: 5, 62: -7, 63: 8, 66: -6, 69: -5, 70: -10, 71: -3, 72: -15, 73: 7,
    75: 8, 76: -2, 81: 7, 82: -15, 85: -9, 86: -17, 89: -10, 90: 2, 91: -11, 97: 7,
    104: -4, 110: 10, 113: -6, 115: 4, 116: -5, 117: 4, 119: 5,
}  # fmt: skip

STUDIO_LABEL_SHIFTS: Final = {
    ("age", "20-29"): {63: -12, 71: 11, 96: 6},
    # The generator tends to draw old people's eyes pale and smeared.
    ("age", "50-69"): {58: -4, 64: 4, 66: -9, 67: 5, 73: -17, 89: -18, 90: 10, 94: 18},
    ("age", "70+"): {
        56: 6, 57: 8, 58: -24, 59: 7, 63: 13, 66: -21, 67: 12, 68: -7, 69: 9, 73: -21,
        78: 7, 80: 10, 82: -10, 83: -7, 85: -7, 89: -21, 90: 17, 93: -8, 94: 25, 95: -6,
        96: -8, 104: 5, 107: 6, 118: -4,
    },
    ("sex", "female"): {59: 8, 76: -4, 79: -6},
    ("sex", "male"): {62: -13, 67: 6, 70: -2, 90: 8, 111: -5, 112: -3, 118: -5, 119: 12},
    # Column 1 darkens the skin itself.
    ("skin", "dark"): {
        1: -19, 56: 4, 57: 5, 59: 13, 67: 8, 68: -4, 73: -3, 74: 9, 75: 7, 79: -8,
        83: -11, 86: -11, 88: 11, 104: -12, 114: 9, 119: 8,
    },
    ("skin", "medium-dark"): {1: -10},
    ("skin", "medium"): {1: -2},
    ("skin", "medium-light"): {1: 3},
    ("skin", "light"): {1: 5},
    # A mouth that is half open has garbled teeth, so these close it or open it fully.
    ("smile", "no"): {
        56: 7, 57: 3, 58: -9, 59: 7, 60: -15, 61: 31, 64: 11, 67: 12, 73: -7, 82: -7,
        96: -12, 99: 7, 101: -6, 107: 5, 112: -4, 117: 5,
    },
    ("smile", "yes"): {
        57: 9, 58: -11, 60: -6, 61: -29, 64: -14, 66: -20, 68: -18, 71: -36, 72: -12, 75: 13,
        76: -5, 78: 11, 79: 3, 80: 7, 83: -6, 84: 12, 87: 18, 96: -11, 101: 8, 104: 5,
        105: -5, 107: 8, 114: -12,
    },
    # These take the tint and the glare out of the lenses.
    ("glasses", "yes"): {
        56: -20, 57: 15, 58: -15, 61: 21, 63: 11, 65: -13, 67: 17, 68: -7, 71: -24, 73: -11,
        74: 35, 75: -29, 77: 13, 80: 8, 83: 8, 84: -19, 88: 18, 89: -12, 90: 22, 91: -16,
        93: -25, 99: -14, 107: -5, 119: 11,
    },
}  # fmt: skip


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
        identity_limits=STUDIO_IDENTITY_LIMITS,
        shifts=STUDIO_SHIFTS,
        label_shifts=STUDIO_LABEL_SHIFTS,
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
