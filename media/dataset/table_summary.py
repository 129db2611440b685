"""Reads a batch folder's table once, for what its card and its Croissant file say about it."""

from __future__ import annotations

import hashlib
import json
from collections import Counter
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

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


def summarize_table(lines: Iterable[bytes], *, counted: Collection[str]) -> TableSummary:
    """Summarise the lines that `encode_rows` gave, and count the values of the `counted` columns."""
    digest, size_bytes = hashlib.sha256(), 0
    found: dict[str, set[type]] = {}
    early: dict[str, str | None] | None = None
    counts: dict[str, Counter[object]] = {name: Counter() for name in counted}
    for line in lines:
        digest.update(line)
        for name, value in json.loads(line).items():
            found.setdefault(name, set()).add(type(value))
            if name in counts and isinstance(value, str | int):
                counts[name][value] += 1
        size_bytes += len(line)
        if early is None and size_bytes > TYPED_BYTES:
            early = _types(found)
    types = _types(found)
    return TableSummary(
        sha256=digest.hexdigest(), types=types, has_late_types=early not in (None, types), counts=counts
    )


def _types(found: Mapping[str, set[type]]) -> dict[str, str | None]:
    return {name: _type(kinds - {type(None)}) for name, kinds in found.items() if name != FILE_NAME}


def _type(kinds: set[type]) -> str | None:
    if len(kinds) == 1:
        return _TYPES.get(next(iter(kinds)))
    return "float64" if kinds == {int, float} else None if kinds else "null"
