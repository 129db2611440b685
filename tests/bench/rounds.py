"""Combines the figures of a benchmark's rounds."""

from collections.abc import Mapping, Sequence
from statistics import median
from typing import Any


def medians(rounds: Sequence[Mapping[str, Any]]) -> dict[str, Any]:
    """Return the median of each figure, in nested dictionaries too, over the rounds that have it."""
    found = {}
    for name in dict.fromkeys(name for figures in rounds for name in figures):
        values = [figures[name] for figures in rounds if name in figures]
        found[name] = medians(values) if isinstance(values[0], Mapping) else median(values)
    return found
