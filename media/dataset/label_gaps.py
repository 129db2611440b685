"""Fills the gaps in a column of labels, so that PyTorch's `DataLoader` can collate any selection of its values.

The default collation takes the type of a batch from its first value, and accepts neither None, nor dicts with
different keys, nor lists of different lengths.
"""

import math
import sys
from typing import Any, Final

from facechain.system.files.text_tables import as_text, of_one_type

MISSING: Final = -(2**63)
"""Marks a gap among whole numbers. No label has this value, whereas -1 is common."""
NESTING_MAX: Final = 16
"""Lists and objects that are nested more deeply than this become JSON text."""

_GAPS: Final[dict[type, object]] = {int: MISSING, float: math.nan, str: ""}


class UnevenList(list[Any]):
    """A value of a column whose lists differ in length. A batch has these lists as they are, one for each image."""

    __slots__ = ()


def without_gaps(column: list[Any], depth: int = 0) -> list[Any]:
    """Return a column in which each gap has the type and the shape of the other values."""
    values: list[Any] = of_one_type(column if depth < NESTING_MAX else list(map(as_text, column)))
    present = [value for value in values if value is not None]
    kind = type(present[0]) if present else str
    if kind is dict:
        keys = list(dict.fromkeys(key for value in present for key in value))
        fields = [without_gaps([(value or {}).get(key) for value in values], depth + 1) for key in keys]
        return [
            {key: field[at] for key, field in zip(keys, fields, strict=True)} for at in range(len(values))
        ]
    if kind is list:
        if len(lengths := set(map(len, present))) > 1:
            return [UnevenList(value or ()) for value in values]
        places = range(lengths.pop())
        items = [without_gaps([value and value[place] for value in values], depth + 1) for place in places]
        return [[item[at] for item in items] for at in range(len(values))]
    if len(present) == len(values):
        return values
    if kind is bool:  # no truth value is left over to mark a gap
        return [MISSING if value is None else int(value) for value in values]
    return [_GAPS[kind] if value is None else value for value in values]


def allow_uneven_lists() -> None:
    """Teach the default collation about `UnevenList`, if this process uses PyTorch, by the table that PyTorch documents."""
    if (collate := sys.modules.get("torch.utils.data._utils.collate")) is not None:
        collate.default_collate_fn_map[UnevenList] = _as_they_are


def _as_they_are(batch: list[UnevenList], **_: object) -> list[list[Any]]:
    return list(map(list, batch))
