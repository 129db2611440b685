"""Builds a release filter from a folder of real faces, as a producer does."""

from pathlib import Path

from facechain.gan.producing.filtering.build_release_filter import ReferenceFaces
from facechain.gan.real_faces.identities import PeopleRule


def reference_filter(path: Path, **options):
    """Build the filter that compares pixels. `options` are fields of `ReferenceFaces`."""
    defaults = {"kind": "pixels", "people": PeopleRule.TABLES_OR_GUESS, "is_for_portraits": False}
    return ReferenceFaces(path=path, crop=None, training_digest=None, **defaults | options).open_filter()
