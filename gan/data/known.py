"""Whether a data set is the one that a run knows, and else in what it differs.

Owns what is told of runs that release 0.1.0 trained: it counted copies of a picture as pictures of their own, and
missed the names in many tables, so that a person could be trained on and held out.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from .census import COPY
from .datasets import FaceSet

FILES: Final = "files"
"""Field of `dataset.json` with the counts of a census. Runs of release 0.1.0 have none."""

UNDECISIVE: Final = frozenset({FILES, "source"})
"""Fields that may differ although the data are the same."""


def find_fault(known: Mapping[str, object], faces: FaceSet) -> str | None:
    """What is wrong with the split of a run on this very data set, a sentence; None when nothing is."""
    digest = str(known.get("digest", ""))
    run = "this run" if FILES in known else "this run of release 0.1.0"
    copies = faces.census.left_out[COPY]
    if digest == faces.former_digest != faces.digest and copies:
        return (
            f"{run} counted {copies:,} copies as separate images, so it may have trained on images that it "
            "held out"
        )
    people = len(set(faces.identities) - {""})
    if digest in {faces.digest, faces.former_digest} and str(known.get("identities", people)) != str(people):
        return (
            f"{run} knew {known['identities']} people where {people:,} are named, so it may have trained on people "
            "whom it held out"
        )
    return None


def differences(known: Mapping[str, object], found: Mapping[str, object]) -> tuple[str, str]:
    """The fields that differ, as a run knows them and as they were found; both "" for the same data."""
    names = [
        name
        for name in sorted(known.keys() | found.keys())
        if name not in UNDECISIVE and known.get(name) != found.get(name)
    ]
    return (
        ", ".join(f"{name} {known.get(name)}" for name in names),
        ", ".join(f"{name} {found.get(name)}" for name in names),
    )
