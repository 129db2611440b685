"""Compare a data set with the one that a training run recorded in its `dataset.json`.

This also detects faulty splits in runs that record no file counts. Those runs counted duplicates as separate
images and missed the identities in many tables, so a person could be both trained on and held out.
"""

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Final

from .data_record import read_data_facts
from .datasets import FaceSet, open_dataset
from .ingest_statistics import COPY
from .reading_rules import FILES as FILES  # noqa: PLC0414 - a key of `dataset.json`
from .reading_rules import recorded_rules

IGNORED_DATASET_KEYS: Final = frozenset({FILES, "source"})
"""Keys of `dataset.json` that are ignored when checking whether two data sets are the same."""


def as_run_read(faces: FaceSet, run: Path) -> FaceSet:
    """Return `faces` as the training run in the folder `run` read them, which may have been by earlier rules.

    The files are read again only if the later rules have found other images, pixels or people.
    """
    rules = recorded_rules(run) or faces.rules
    if rules is faces.rules:
        return faces
    known = read_data_facts(run) or {}
    found = faces.digest, len(set(faces.identities) - {""})
    has_other_pixels = faces.census.transparent and rules.fills_transparency != faces.rules.fills_transparency
    is_same = found == (known.get("digest"), known.get("identities")) and not has_other_pixels
    if faces.path is None or (is_same and not rules.joins_copies):
        return replace(faces, rules=rules)
    return open_dataset(faces.path, resolution=faces.resolution, rules=rules)


def describe_split_fault(known: Mapping[str, object], faces: FaceSet) -> str | None:
    """Return a warning if a run's training faces may overlap with those held out for evaluation, or else None.

    `known` is the content of the run's `dataset.json`. `faces` is the data set as it is read now.
    """
    digest = str(known.get("digest", ""))
    run = "this run" if FILES in known else "this run from release 0.1.0"
    copies = faces.census.left_out[COPY]
    if digest == faces.former_digest != faces.digest and copies:
        return (
            f"{run} counted {copies:,} copies as separate images, so it may have trained on held-out images"
        )
    people = len(set(faces.identities) - {""})
    if digest in {faces.digest, faces.former_digest} and str(known.get("identities", people)) != str(people):
        return (
            f"{run} counted {known['identities']} people, but the data set names {people:,}, so it may have "
            "trained on held-out people"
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
