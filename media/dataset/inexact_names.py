"""Finds the image that a table's row means, if the row omits the suffix or uses other letter case.

`produce` accepts such rows, so audits, the explorer and `ImageDataset` do too. A row that is tied to the wrong image
would fail an honest audit, so a row that could mean anything else is tied to none. A lookup never scans the images,
because a node reads the tables of strangers.
"""

import posixpath
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import accumulate

from facechain.media.files.file_columns import LABEL_TABLE_NAME
from facechain.media.formats.identification import IMAGE_SUFFIXES
from facechain.system.files.file_names import comparable_path
from facechain.system.files.text_tables import plain_cell

_Image = tuple[str, str]
"""An image's path as it is compared, and as it is."""


class InexactNames:
    """An index of a data set's images by their names without suffix and letter case."""

    def __init__(self, images: frozenset[str], files: Iterable[str]) -> None:
        """`files` may include hidden and removed images, which a row may mean as well."""
        self._by_name: defaultdict[str, list[_Image]] = defaultdict(list)
        self._other_files: set[str] = set()
        self._images: list[_Image] = []
        for path in images.union(files):
            stem, suffix = split_image_suffix(path)
            if suffix or path in images:
                self._images.append((stem, path))
            else:
                self._other_files.add(posixpath.splitext(stem)[0])
        self._images.sort()
        for image in self._images:
            self._by_name[posixpath.basename(image[0])].append(image)

    def find(self, table: str, path: str) -> str | None:
        """Return the only image that `path` in `table` can mean. A table is about its own folder, if that has images."""
        folder, name = posixpath.split(comparable_path(plain_cell(table)))
        stem, suffix = split_image_suffix(path)
        place = posixpath.normpath(posixpath.join(folder, stem))
        scope = self._scope(folder)
        if folder and not scope and place in self._other_files:
            return None
        named = self._by_name.get(posixpath.basename(stem), [])
        found = _at(named, place) or [
            image
            for image in _at(named, stem) or _only(_below(named, scope))
            if image[0].startswith(scope) and _ends_alike(image[0].removeprefix(scope), stem)
        ]
        if len(found) != 1:
            return None
        compared, image = found[0]
        if folder and not scope and self._has_own_table(compared, name):
            return None
        # A table with another name may describe other files, such as the originals of these images.
        has_other_suffix = suffix not in {"", split_image_suffix(image)[1]}
        return None if has_other_suffix and not LABEL_TABLE_NAME.fullmatch(name) else image

    def is_ambiguous(self, table: str, path: str) -> bool:
        """Return whether `path` in `table` is a bare name that fits several images."""
        (stem, suffix), folder = (
            split_image_suffix(path),
            posixpath.dirname(comparable_path(plain_cell(table))),
        )
        found = _below(self._by_name.get(stem, []), self._scope(folder))
        return len(found) > 1 and all(suffix in {"", split_image_suffix(image)[1]} for _, image in found)

    def scope(self, table: str) -> str:
        """Return the folder of a table, with a final slash, if that has images. Otherwise return ""."""
        folder = posixpath.dirname(table)
        return f"{folder}/" if self._scope(comparable_path(plain_cell(folder))) else ""

    def _scope(self, folder: str) -> str:
        return f"{folder}/" if folder and _below(self._images, f"{folder}/") else ""

    def _has_own_table(self, image: str, name: str) -> bool:
        """Return whether an image's subfolder has a table of this name, as each split of a data set may."""
        stem = posixpath.splitext(name)[0]
        folders = accumulate(image.split("/")[:-1], posixpath.join)
        return any(f"{folder}/{stem}" in self._other_files for folder in folders)


def split_image_suffix(path: str) -> tuple[str, str]:
    """Return a path as it is compared, and apart from it the suffix, which is "" unless it is that of an image."""
    plain = comparable_path(plain_cell(path))
    stem, suffix = posixpath.splitext(plain)
    return (stem, suffix) if suffix in IMAGE_SUFFIXES else (plain, "")


def _below(images: Sequence[_Image], start: str) -> list[_Image]:
    """Return the first two of the sorted `images` whose paths begin with `start`."""
    at = bisect_left(images, (start, ""))
    return [image for image in images[at : at + 2] if image[0].startswith(start)]


def _at(images: Sequence[_Image], stem: str) -> list[_Image]:
    return [image for image in _below(images, stem) if image[0] == stem]


def _only(images: list[_Image]) -> list[_Image]:
    return images if len(images) == 1 else []


def _ends_alike(first: str, second: str) -> bool:
    return f"/{first}".endswith(f"/{second}") or f"/{second}".endswith(f"/{first}")
