"""Reads and writes `published-labels.json`, the file in which an author hands out a batch's labels through a node.

The clustering stage records the file's hash and size. The file has a salt, so that the hash confirms no guess about
the labels once nodes have deleted it. Its author may be anybody, so a file that would lead a loader to other files,
or would grow into a huge table, is refused.

Source: ``docs/formats.md``, section "Published labels".
"""

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Self

from facechain.consensus.base.bounded_json import parse_json
from facechain.system.errors import FileRejected

from .attachments import RecordedFile
from .layout import PUBLISHED_LABELS_FILE
from .table import TABLE_BYTES_MAX

FORMAT: Final = "facechain-published-labels-1"
HASH_DETAIL: Final = "published_labels_sha256"
SIZE_DETAIL: Final = "published_labels_bytes"
FILE_BYTES_MAX: Final = 2**24
"""Size limit of the file, which one request carries."""
HEADING_BYTES_MAX: Final = 2**14
"""Size limit of the columns' names together, which the card and every row of the table repeat."""
NESTING_MAX: Final = 16

_FILE_KEY: Final = re.compile(r"file_names?$")
"""Matches the names whose values `datasets` opens as files, at any depth."""
_SOURCE: Final = re.compile(r"(source_)*source")
"""Matches the columns with the names of the author's files."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PublishedLabels:
    """The contents of `published-labels.json`."""

    salt: str
    columns: tuple[str, ...]
    rows: Mapping[str, Sequence[object]]
    """Each image's values in the order of `columns`, by the image's name without its suffix."""

    @classmethod
    def of(cls, stems: Sequence[str], columns: Mapping[str, Sequence[object]], salt: bytes) -> Self:
        """Take those `columns` that are plain data, except for `source`. Each has a value for each of the images `stems`."""
        kept = {
            name: values
            for name, values in columns.items()
            if _is_plain_data(name, values) and not _SOURCE.fullmatch(name)
        }
        rows = {stem: [values[place] for values in kept.values()] for place, stem in enumerate(stems)}
        return cls(salt=salt.hex(), columns=tuple(kept), rows=rows)

    @classmethod
    def parse(cls, data: bytes, recorded: RecordedFile) -> Self:
        """Parse the file. Raises FileRejected unless it is the `recorded` one, and is safe to use."""
        if (original := recorded.original(data)) is None:
            raise FileRejected(f"{PUBLISHED_LABELS_FILE} does not match the registered file")
        try:
            content = parse_json(original)
        except ValueError, RecursionError:
            content = None
        match content:
            case {"format": str(version)} if version != FORMAT:
                raise FileRejected(f"{PUBLISHED_LABELS_FILE} has an unknown format, {version!r:.80}")
            case {"format": str(), "salt": str(salt), "columns": list(columns), "rows": dict(rows)} if (
                _is_table(columns, rows.values())
            ):
                found = cls(salt=salt, columns=tuple(columns), rows=rows)
            case _:
                raise FileRejected(f"{PUBLISHED_LABELS_FILE} is malformed")
        found._check_size(len(original))
        for place, name in enumerate(found.columns):
            if not _is_plain_data(name, [row[place] for row in found.rows.values()]):
                raise FileRejected(
                    f"the column {name!r:.80} of {PUBLISHED_LABELS_FILE} could make a loader open other files"
                )
        return found

    def encode(self) -> bytes:
        """Return the file. Raises FileRejected if it is too large to be published."""
        content = {"format": FORMAT, "salt": self.salt, "columns": self.columns, "rows": self.rows}
        data = json.dumps(content, sort_keys=True, separators=(",", ":")).encode() + b"\n"
        self._check_size(len(data))
        return data

    def labels_of(self, stem: str) -> dict[str, object]:
        """Return the labels of the image with this name, which are none if the file does not list it."""
        return dict(zip(self.columns, self.rows.get(stem, ()), strict=False))

    def _check_size(self, file_bytes: int) -> None:
        heading_bytes = len(json.dumps(self.columns))
        for what, size, limit in (
            ("the published labels", file_bytes, FILE_BYTES_MAX),
            ("the names of the published columns", heading_bytes, HEADING_BYTES_MAX),
            (
                "the published column names, repeated in every row,",
                heading_bytes * len(self.rows),
                TABLE_BYTES_MAX // 2,
            ),
        ):
            if size > limit:
                raise FileRejected(
                    f"{what} take up {size:,} bytes, but the limit is {limit:,}; "
                    "to publish a larger table, use `facechain submit --publish-folder --ask`"
                )


def _is_table(columns: Sequence[object], rows: Iterable[object]) -> bool:
    has_names = len({name for name in columns if isinstance(name, str)}) == len(columns)
    return has_names and all(isinstance(row, list) and len(row) == len(columns) for row in rows)


def _is_plain_data(name: str, values: Sequence[object]) -> bool:
    """Return whether a loader would take a column for labels, and not for images or for the paths of files."""
    if name == "image" or _FILE_KEY.search(name):
        return False
    for _ in range(NESTING_MAX):
        inner: list[object] = []
        for value in values:
            if isinstance(value, dict):
                if any(map(_FILE_KEY.search, value)) or {"bytes", "path"} <= value.keys():
                    return False
                inner += value.values()
            elif isinstance(value, list):
                inner += value
        values = inner
    return not values
