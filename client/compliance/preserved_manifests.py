"""Checks that marking an image as AI-generated kept the C2PA manifests that the image already had.

This is measure 1.2 of the EU's Code of Practice on Transparency of AI-Generated Content.
"""

from collections.abc import Collection, Iterable
from pathlib import Path, PurePosixPath

from facechain.client.batch.open_folder_or_archive import open_source
from facechain.consensus.base.errors import DecodeError
from facechain.media.marks.facts.unverified_manifest import read_unchecked
from facechain.media.marks.manifest_parser import find_store, maps_in, split_store


def manifests_in(data: bytes) -> dict[str, bytes] | None:
    """Return a file's C2PA manifests by their ids ("labels"), the newest last. Return None if they are damaged."""
    store = find_store(data)
    try:
        return {} if store is None else split_store(store)
    except DecodeError:
        return None


def has_lost_marks(
    manifests: dict[str, bytes] | None, problems: Iterable[str], expected: Collection[str]
) -> bool:
    """Return whether a C2PA manifest that an image had before it was marked is now missing or altered.

    `manifests` are the marked file's manifests by label, or None if they are damaged. `problems` are the C2PA
    validation errors of that file. `expected` has the labels of the manifests in the unmarked original.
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
    """Return the ids ("labels") of the C2PA manifests that images had before they were marked as AI-generated.

    `names` are the names of the marked files, and become the keys of the result. `folder` holds the unmarked
    originals. An original has the same name as its marked file, or differs only in its extension.
    """
    found = {}
    with open_source(folder) as source:
        known = set(source.names)
        by_stem = {PurePosixPath(name).with_suffix(""): name for name in source.names}
        for name in names:
            original = name if name in known else by_stem.get(PurePosixPath(name).with_suffix(""))
            if original is not None:
                found[name] = frozenset(manifests_in(source.read(original)) or ())
    return found
