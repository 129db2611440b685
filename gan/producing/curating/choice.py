"""Decides which images of a batch are kept: by the files that are left, by name, and by label."""

import os
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from pathlib import Path
from typing import Final

from facechain.consensus.base.hashing import sha256
from facechain.gan.base.errors import ConfigError
from facechain.gan.models.generators.generation import image_name
from facechain.media.dataset.folder_images import FolderImages
from facechain.media.dataset.layout import IMAGES
from facechain.media.dataset.table import CLUSTER, TABLE_BYTES_MAX, read_text
from facechain.media.files.image_finder import join_names
from facechain.media.files.label_csv import is_image_name
from facechain.media.portraits.options import ATTRIBUTES, GROUPS
from facechain.system.files.file_names import is_system_file
from facechain.system.files.text_tables import as_text, column_key, folded_cell

from .original import Original

type Named = str | int | os.PathLike[str]
"""An image's file, name or generator index, a folder of copies, or a text file that lists images."""

_NAME: Final = r"([0-9]{8,10})\.png\b"
_IN_LINE: Final = tuple(
    re.compile(pattern, re.IGNORECASE)
    for pattern in (rf"{IMAGES}[/\\]+{_NAME}", rf"(?<![\w.-]){_NAME}", r"^[\s\"',;]*([0-9]{1,10})[\s\"',;]*$")
)
"""How a line names images, in order of preference, since a table may also have the names of their source files."""


class Chooser:
    """Turns what the user names into generator indices of one batch. Whatever names no image raises ConfigError."""

    def __init__(self, original: Original) -> None:
        self._original = original
        self.names = {
            record.generator_index: image_name(record.generator_index) for record in original.records
        }

    def present(self) -> set[int]:
        """Return the images whose files are still there, unless they were withdrawn or erased."""
        folder = self._original.path / IMAGES
        files = set(os.listdir(folder) if folder.is_dir() else ())  # noqa: PTH208 - paths as objects are slow
        return {index for index, name in self.names.items() if name in files} - self._original.removed

    def named(self, items: Iterable[Named]) -> set[int]:
        indices = {index for item in items for index in self._indices(item)}
        if unknown := sorted(indices - self.names.keys()):
            raise ConfigError(
                f"{self._original.path} has no image {join_names(list(map(image_name, unknown)))}"
            )
        return indices

    def _indices(self, item: Named) -> Iterator[int]:
        path = Path(str(item) if hasattr(item, "__index__") else item).expanduser()
        if hasattr(item, "__index__") or not path.exists():
            if not (found := _in_line(path.name)):
                raise ConfigError(f"{path} does not exist, and is not the name of an image")
            yield from found
        elif path.is_dir():
            folder = path / IMAGES if (path / IMAGES).is_dir() else path
            files = sorted(
                file
                for file in folder.iterdir()
                if is_image_name(file.name) and not is_system_file(file.name)
            )
            if not files:
                raise ConfigError(f"there are no images directly in {folder}")
            yield from map(self._index_of, files)
        elif is_image_name(path.name):
            yield self._index_of(path)
        else:
            yield from _listed(path)

    def _index_of(self, file: Path) -> int:
        """Recognise the batch's own file by its name, and a copy by its content, since every batch has the same names."""
        if file.parent.resolve() == self._images and (found := _in_line(file.name)):
            return found[0]
        if (index := self._by_hash.get(sha256(file.read_bytes()))) is None:
            raise ConfigError(f"{file} is not an unchanged copy of an image in {self._original.path}")
        return index

    @cached_property
    def _images(self) -> Path:
        return (self._original.path / IMAGES).resolve()

    @cached_property
    def _by_hash(self) -> dict[bytes, int]:
        return {record.file_hash: record.generator_index for record in self._original.records}

    def labelled(self, condition: str) -> set[int]:
        """Return the images that meet a condition such as `age=20-29,30-49`."""
        name, equals, listed = condition.partition("=")
        columns, rows = self._labels
        if (
            column := {column_key(each): each for each in columns}.get(column_key(name))
        ) is None or not equals:
            raise ConfigError(
                f"{condition!r} does not have the form LABEL=VALUE with a label of {self._original.path}",
                advice=f"use one of these labels: {', '.join(columns)}" if columns else "name the images",
            )
        having: dict[str, set[int]] = {}
        for index, row in rows.items():
            having.setdefault(folded_cell(as_text(row.get(column)) or ""), set()).add(index)
        chosen = set[int]()
        for value in map(folded_cell, [listed] if folded_cell(listed) in having else listed.split(",")):
            values = having.keys() & {value, f"{value}.0", *GROUPS.get(column, {}).get(value, ())}
            if not values and value not in (*ATTRIBUTES.get(column, ()), *GROUPS.get(column, ())):
                raise ConfigError(
                    f"no image in {self._original.path} has {column}={value}",
                    advice=f"use one of these values: {join_names(sorted(having))}",
                )
            chosen.update(*(having[each] for each in values))
        return chosen

    @cached_property
    def _labels(self) -> tuple[Sequence[str], Mapping[int, Mapping[str, object]]]:
        _, labels = FolderImages(self._original.path).with_labels()
        rows = {
            record.generator_index: {
                **labels.rows.get(f"{IMAGES}/{self.names[record.generator_index]}", {}),
                CLUSTER: record.cluster,
            }
            for record in self._original.records
        }
        return list(dict.fromkeys((CLUSTER, *labels.columns))), rows


def _in_line(line: str) -> list[int]:
    return list(map(int, next(filter(None, (pattern.findall(line) for pattern in _IN_LINE)), ())))


def _listed(path: Path) -> Iterator[int]:
    """Yield the images in a list or a table. Lines above the first one are taken for its title and header."""
    lines = enumerate((read_text(path, TABLE_BYTES_MAX) or "").splitlines(), 1)
    filled = [(number, line) for number, line in lines if re.search(r"\w", line) and not line.startswith("#")]
    is_heading = True
    for number, line in filled:
        found = _in_line(line)
        is_heading = is_heading and not found and ".png" not in line.lower() and number != filled[-1][0]
        if not (found or is_heading):
            raise ConfigError(
                f"line {number} of {path} does not name an image", advice="use names such as 00000042.png"
            )
        yield from found
