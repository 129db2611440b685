"""Reads a batch folder's table once, for what its card and its Croissant file say about it."""

import hashlib
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from facechain.consensus.base.bounded_json import parse_json

from .table import FILE_NAME

TYPED_BYTES: Final = 2**23
"""`datasets` takes the type of each column from a table's first 10 MB. This is safely less."""

_TYPES: Final = {bool: "bool", int: "int64", float: "float64", str: "string"}


@dataclass(frozen=True, slots=True, kw_only=True)
class TableSummary:
    """The hash, the columns and the make-up of a table."""

    sha256: str
    types: Mapping[str, str | None]
    """Each label's type, as `datasets` names it. None for one that has structures or mixed types."""
    has_late_types: bool
    """Whether the start of the table does not show the type of every column."""
    counts: Mapping[str, Counter[object]]
    """How often each value occurs, in the columns that were asked for."""


class TableSummarizer:
    """Summarises a table line by line, so that the table need not be in memory."""

    def __init__(self, counted: Collection[str]) -> None:
        """`counted` names the columns whose values are counted."""
        self._digest, self._size_bytes = hashlib.sha256(), 0
        self._found: dict[str, set[type]] = {}
        self._early: dict[str, str | None] | None = None
        self._counts: dict[str, Counter[object]] = {name: Counter() for name in counted}

    def add(self, line: bytes) -> None:
        """Take the next line that `encode_rows` gave."""
        self._digest.update(line)
        for name, value in parse_json(line).items():
            self._found.setdefault(name, set()).add(type(value))
            if name in self._counts and isinstance(value, str | int):
                self._counts[name][value] += 1
        self._size_bytes += len(line)
        if self._early is None and self._size_bytes > TYPED_BYTES:
            self._early = _types(self._found)

    def summary(self) -> TableSummary:
        """Return the summary of the lines so far."""
        types = _types(self._found)
        return TableSummary(
            sha256=self._digest.hexdigest(),
            types=types,
            has_late_types=self._early not in (None, types),
            counts=self._counts,
        )


def summarize_table(lines: Iterable[bytes], *, counted: Collection[str]) -> TableSummary:
    """Summarise the lines that `encode_rows` gave, and count the values of the `counted` columns."""
    summarizer = TableSummarizer(counted)
    for line in lines:
        summarizer.add(line)
    return summarizer.summary()


def _types(found: Mapping[str, set[type]]) -> dict[str, str | None]:
    return {name: _type(kinds - {type(None)}) for name, kinds in found.items() if name != FILE_NAME}


def _type(kinds: set[type]) -> str | None:
    if len(kinds) == 1:
        return _TYPES.get(next(iter(kinds)))
    return "float64" if kinds == {int, float} else None if kinds else "null"
