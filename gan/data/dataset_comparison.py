"""Compare a data set with the one that a training run recorded in its `dataset.json`.

This also detects runs of release 0.1.0 whose split was faulty. That release counted duplicates as separate
images and missed the identities in many tables, so a person could be both trained on and held out.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from .datasets import FaceSet
from .ingest_statistics import COPY

FILES: Final = "files"
"""The key in `dataset.json` for the counts of used and skipped files. Release 0.1.0 did not write it."""

IGNORED_DATASET_KEYS: Final = frozenset({FILES, "source"})
"""Keys of `dataset.json` that are ignored when checking whether two data sets are the same."""


def describe_split_fault(known: Mapping[str, object], faces: FaceSet) -> str | None:
    """Return a warning if a run's training faces may overlap with those held out for evaluation, or else None.

    `known` is the content of the run's `dataset.json`. `faces` is the data set as it is read now.
    """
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
    """Describe how a data set differs from the one that a training run recorded, for an error message.

    Returns two strings: the differing fields with their recorded values (`known`), and with their present
    values (`found`). Both are empty if nothing differs.
    """
    names = [
        name
        for name in sorted(known.keys() | found.keys())
        if name not in IGNORED_DATASET_KEYS and known.get(name) != found.get(name)
    ]
    return (
        ", ".join(f"{name} {known.get(name)}" for name in names),
        ", ".join(f"{name} {found.get(name)}" for name in names),
    )
