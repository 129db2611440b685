"""Finds what one result shows although its *twin* hides it. Twins are results of one photograph in two formats.

A new result gets the covers of its twins, but a later decision changes only the result that it names.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import permutations
from math import ceil
from typing import Final

import numpy as np

from facechain.media.anonymization.anonymization_json import ResultEntry
from facechain.media.anonymization.conversion.output_options import scaled_box, without_suffix
from facechain.media.anonymization.replacement import Action
from facechain.media.faces.alignment import Box

from .apply_decisions import has_middle_in

SAME_COVER: Final = 2 / 3
"""A rectangle was covered in both twins if this share of it is hidden. No two boxes drawn by hand are equal."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MissingCovers:
    """The areas that the result `name` shows and `twin` hides, in pixels of the former."""

    name: str
    twin: str
    boxes: tuple[Box, ...]
    is_against_decision: bool
    """Whether a decision hid one of them in the twin, and it is neither mostly hidden here nor visible by a decision."""

    @property
    def problem(self) -> str:
        """A phrase that follows the result's name."""
        return f"shows areas that {self.twin} hides, at {', '.join(str(list(box)) for box in self.boxes)}"


def missing_covers(entries: Mapping[str, ResultEntry]) -> Iterator[MissingCovers]:
    """Compare the entries whose names differ only in their suffix. The caller checks that they are one photograph."""
    stems: dict[str, list[str]] = {}
    for name in sorted(entries):
        stems.setdefault(without_suffix(name), []).append(name)
    for names in stems.values():
        for name, twin in permutations(names, 2):
            if shown := dict(_shown(entries[name], entries[twin])):
                yield MissingCovers(
                    name=name, twin=twin, boxes=tuple(shown), is_against_decision=any(shown.values())
                )


def _shown(entry: ResultEntry, twin: ResultEntry) -> Iterator[tuple[Box, bool]]:
    """Yield each area that only `twin` hides, and whether that is against a decision."""
    chosen, rounding = dict(twin.chosen), 2 * ceil(entry.width / twin.width)
    decided = [box for box in entry.kept + entry.dropped if box not in entry.undecided]
    for box in twin.hidden:
        scaled = scaled_box(box, (twin.width, twin.height), (entry.width, entry.height))
        if box in twin.boxes and chosen.get(box) != Action.REPLACE:
            if _covered_share(scaled, entry.boxes, rounding) < 1:
                yield scaled, _covered_share(scaled, entry.hidden, rounding) < SAME_COVER
        elif not has_middle_in(scaled, entry.hidden):  # the size of a face's box depends on its cover
            yield scaled, box in chosen and not has_middle_in(scaled, decided)


def _covered_share(box: Box, covers: Sequence[Box], slack: int) -> float:
    """Return the share of `box` that lies in any of `covers`, or within `slack` pixels of one."""
    columns, rows = np.arange(box[0], box[2]), np.arange(box[1], box[3])
    is_covered = np.zeros((len(rows), len(columns)), np.bool_)
    for left, top, right, bottom in covers:
        across = (left - slack <= columns) & (columns < right + slack)
        is_covered[(top - slack <= rows) & (rows < bottom + slack)] |= across
    return float(is_covered.mean()) if is_covered.size else 1
