"""Checks measure 1.2 of the Code of Practice: that marking an image kept the C2PA manifests that it already had."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from pathlib import Path, PurePosixPath

from ....consensus.base.errors import DecodeError
from ....media.marks.facts.unverified_manifest import read_unchecked
from ....media.marks.manifest_store import find_store, maps_in, split_store
from ..batch.open_source import open_source


def manifests_in(data: bytes) -> dict[str, bytes] | None:
    """Return the manifests of a file by label, the newest last; None if they are damaged."""
    store = find_store(data)
    try:
        return {} if store is None else split_store(store)
    except DecodeError:
        return None


def has_lost_marks(
    manifests: dict[str, bytes] | None, problems: Iterable[str], expected: Collection[str]
) -> bool:
    """Return whether an earlier C2PA manifest of a file is missing or was changed.

    `problems` are C2PA's failure codes for the file, and `expected` the labels of the manifests in its
    original.
    """
    if manifests is None:
        return True
    try:
        named = {
            ingredient["active_manifest"]
            for manifest in manifests.values()
            for ingredient in maps_in(read_unchecked(manifest)[0], "ingredients")
        }
    except DecodeError:
        return True
    is_missing = not {*named, *expected} <= {None, *manifests}
    return is_missing or any(code.startswith("ingredient.") for code in problems)


def manifests_of_originals(folder: Path, names: Collection[str]) -> dict[str, frozenset[str]]:
    """Map each marked file's name to the manifest labels of its original, matched by name and else by stem."""
    found = {}
    with open_source(folder) as source:
        known = set(source.names)
        by_stem = {PurePosixPath(name).with_suffix(""): name for name in source.names}
        for name in names:
            original = name if name in known else by_stem.get(PurePosixPath(name).with_suffix(""))
            if original is not None:
                found[name] = frozenset(manifests_in(source.read(original)) or ())
    return found
