"""Holds the limits and shifts of the variety `studio`, in sixteenths. `varieties.Variety` says how they apply.

Most were fitted together, so few have a meaning of their own. The generator's model card describes the fit.
Registered images depend on these numbers, so other numbers need another name in `options.SAMPLINGS`.
"""

from typing import Final

# A column has a low limit if it causes flaws and does little to distinguish people. Recognisers confuse dark faces
# more often, so most of their limits are higher.
_DARK: Final = (
    16, 13, 19, 18, 12, 30, 23, 28, 26, 24, 15, 12, 25, 27, 22, 28, 25, 17, 18, 25, 17, 10, 10, 14, 4,
)  # fmt: skip
_OTHER: Final = (
    21, 16, 17, 16, 11, 26, 20, 25, 23, 21, 13, 11, 22, 24, 19, 25, 22, 15, 16, 22, 15, 9, 9, 12, 4,
)  # fmt: skip
IDENTITY_LIMITS: Final = {
    "dark": _DARK,
    "medium-dark": _OTHER,
    "medium": _OTHER,
    "medium-light": _OTHER,
    "light": _OTHER,
}

SHIFTS: Final = {
    7: -4, 10: 5, 11: 5, 16: 5, 19: 7, 21: -5, 22: -4, 28: 6, 41: -4, 48: 4,
    56: -3, 57: 5, 62: -7, 63: 8, 66: -6, 69: -5, 70: -10, 71: -3, 72: -15, 73: 7,
    75: 8, 76: -2, 81: 7, 82: -15, 85: -9, 86: -17, 89: -10, 90: 2, 91: -11, 97: 7,
    104: -4, 110: 10, 113: -6, 115: 4, 116: -5, 117: 4, 119: 5,
}  # fmt: skip

LABEL_SHIFTS: Final = {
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
