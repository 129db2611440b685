"""Defines the strengths that a user can choose for facechain's own watermark. Importing this needs no NumPy."""

from enum import StrEnum


class WatermarkStrength(StrEnum):
    """How strong facechain's own watermark is. A stronger one survives more edits, and is easier to see.

    At every strength, the watermark is made stronger if it could not otherwise be read from the marked file.
    """

    FAINT = "faint"
    NORMAL = "normal"
    STRONG = "strong"
