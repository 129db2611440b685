"""Compares a cell of a table with a registered label by its value, whatever type a program saved it as.

CSV has only text, pandas turns integers into floats and yes and no into booleans, and `datasets` turns dates into
time stamps and gives an object every key that any row has.
"""

import ast
import math
import re
import struct
from contextlib import suppress
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.media.portraits.options import ATTRIBUTES
from facechain.system.files.text_tables import folded_cell, is_missing, plain_cell, read_number

from .people import ID_BYTES, PERSON_ID

_TRUTH: Final = {"yes": True, "true": True, "no": False, "false": False}
_DATE: Final = re.compile(r"\d{4}-\d\d-\d\d")
_FORMATTED: Final = re.compile(
    r"(?P<whole>-?(?:\d{1,3}(?P<group>[ ,']|\.(?=\d{3}[.,]))\d{3}(?! ?%)(?:(?P=group)\d{3}){0,5}|\d{0,18}))"
    r"(?:[.,](?P<fraction>\d{1,40}))? ?(?P<percent>%)?"
)
"""Matches a number in a spreadsheet's display format: `1,234.5`, `1 234,5`, `25%` or `.5`.

A single dot, and a single comma before `%`, are decimal marks. `1,234` may be read either way.
"""
_PERSON_ID: Final = re.compile(f"[0-9a-f]{{{2 * ID_BYTES}}}")
_LITERAL_CHARACTERS_MAX: Final = 2**16
"""Limit of a list or object in Python's notation, whose parser takes a hundred times that in memory."""


def is_same_value(cell: object, label: object, *, ignores_case: bool = False) -> bool:
    """Return whether a cell states the same as a label, which is a value of JSON."""
    if isinstance(label, str):
        return cell == label or _is_same_text(cell, label, ignores_case=ignores_case)
    if label is None:
        return _is_empty(cell) or (isinstance(cell, str) and is_missing(cell))
    if isinstance(label, bool):
        return _has_truth(cell, truth=label)
    if isinstance(label, int | float):
        return not {_number(cell), _formatted_number(cell)}.isdisjoint((label, _single_precision(label)))
    structure = _structure(cell)
    if isinstance(label, dict) and isinstance(structure, dict):
        return all(is_same_value(structure.get(key), label.get(key)) for key in {*label, *structure})
    if isinstance(label, list) and isinstance(structure, list):
        return len(label) == len(structure) and all(map(is_same_value, structure, label, strict=True))
    return False


def is_in_terms_of(cell: object, column: str, label: object) -> bool:
    """Return whether a cell is one of the values that a portrait's label can have. An angle is no value of `yaw`."""
    if column == PERSON_ID:
        return _PERSON_ID.fullmatch(str(cell).lower()) is not None
    if column not in ATTRIBUTES:
        return (number := _number(cell)) is not None and float(number).is_integer()
    if str(label) in _TRUTH:
        return are_truth_values(cell, label)
    return str(cell).strip().lower() in ATTRIBUTES[column]


def are_truth_values(cell: object, label: object) -> bool:
    """Return whether a label is a truth value, and a cell is one too, possibly written as 0 or 1."""
    if _truth(label) is None:
        return False
    number = _number(cell)  # 0.0 and 1.0 may be probabilities
    return _truth(cell) is not None or (isinstance(number, int) and number in (0, 1))


def is_of_same_kind(cell: object, label: object) -> bool:
    """Return whether a cell and a label are both numbers, both truth values, both structures, or both other text."""
    return not _is_empty(cell) and _kind(cell) == _kind(label)


def may_replace(cell: object, label: object) -> bool:
    """Return whether a cell states something else than its label, supposing that its column is a copy of the label.

    An empty cell states nothing, and a fraction in place of a truth value is a probability.
    """
    if _is_empty(cell) or is_same_value(cell, label):
        return False
    if label is None:
        return cell not in ("None", ".")  # what Python and Stata print for a missing value
    is_fraction = (number := _number(cell)) is not None and 0 < number < 1
    return not (is_fraction and _truth(label) is not None)


def json_readings(cell: object, *, is_text: bool) -> list[object]:
    """Return the values of JSON for which a cell may stand, to try them against a hash."""
    readings: list[object] = [cell]
    if isinstance(cell, date):
        moment = cell if isinstance(cell, datetime) else datetime(cell.year, cell.month, cell.day)  # noqa: DTZ001 - as written
        readings = [moment.isoformat(), str(moment), f"{moment.isoformat()}Z"]
        readings += [moment.date().isoformat()] if moment.time() == datetime.min.time() else []
    elif isinstance(cell, bool):
        readings.append("yes" if cell else "no")
    elif isinstance(structure := _structure(cell), list | dict):
        with suppress(RecursionError):
            readings += [structure, _plain(structure)]
    elif is_text and cell is not None:
        readings = _text_readings(str(cell))
    return readings


def _text_readings(cell: str) -> list[object]:
    """Return what `produce` may have made of a cell of CSV, the likeliest first."""
    texts: list[object] = list(dict.fromkeys((cell, plain_cell(cell))))
    if is_missing(cell):
        return [None, *texts]
    if (number := read_number(cell)) is not None:
        has_leading_zero = re.match(r"\s*0\d", cell) is not None
        return [*texts, number] if has_leading_zero else [number, *texts]
    with suppress(ValueError, RecursionError):
        return [parse_json(cell.lower()), *texts]
    return texts


def _plain(value: object) -> object:
    """Undo what a typed table does to a structure: whole numbers become floats, and absent keys null."""
    if isinstance(value, dict):
        return {key: _plain(item) for key, item in value.items() if item is not None}
    if isinstance(value, list):
        return list(map(_plain, value))
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _is_same_text(cell: object, label: str, *, ignores_case: bool) -> bool:
    if label.lower() in _TRUTH:
        return _has_truth(cell, truth=_TRUTH[label.lower()])
    if (moment := _moment(label)) is not None:
        return _moment(cell) == moment
    if not isinstance(cell, str):
        return False
    text, expected = plain_cell(cell), plain_cell(label)
    return text.casefold() == expected.casefold() if ignores_case else text == expected


def _kind(value: object) -> str:
    if value is None:
        return "none"
    if _truth(value) is not None:
        return "truth"
    if _number(value) is not None:
        return "number"
    return "structure" if isinstance(_structure(value), list | dict) else "text"


def _is_empty(cell: object) -> bool:
    return cell is None or cell in ("", "null") or (isinstance(cell, float) and math.isnan(cell))


def _truth(cell: object) -> bool | None:
    if isinstance(cell, bool):
        return cell
    return _TRUTH.get(cell.strip().lower()) if isinstance(cell, str) else None


def _has_truth(cell: object, *, truth: bool) -> bool:
    return _truth(cell) is truth or _number(cell) == int(truth)


def _number(cell: object) -> int | float | None:
    if isinstance(cell, str):
        return read_number(cell)
    if isinstance(cell, Decimal):
        return float(cell)
    if isinstance(cell, bool) or not isinstance(cell, int | float):
        return None
    return cell if abs(cell) < 2**1_000 else None


def _formatted_number(cell: object) -> float | None:
    found = _FORMATTED.fullmatch(folded_cell(cell)) if isinstance(cell, str) else None
    if found is None or not (found["whole"].lstrip("-") or found["fraction"]):
        return None
    whole = found["whole"].replace(found["group"] or " ", "")
    return float(f"{whole}.{found['fraction'] or 0}e{-2 if found['percent'] else 0}")


def _single_precision(label: float) -> float:
    with suppress(OverflowError):
        if isinstance(label, float):
            return float(struct.unpack("<f", struct.pack("<f", label))[0])
    return label


def _moment(value: object) -> datetime | None:
    """Read a date or a time stamp. One without a time zone is taken to be in UTC, as Arrow does."""
    text = value.isoformat() if isinstance(value, date) else value
    with suppress(ValueError):
        if isinstance(text, str) and _DATE.match(text):
            moment = datetime.fromisoformat(text)
            return moment if moment.tzinfo else moment.replace(tzinfo=UTC)
    return None


def _structure(cell: object) -> object:
    """Return the list or object that a cell has, also as text in the notation of JSON or Python. Else return the cell."""
    if isinstance(cell, str) and cell.startswith(("[", "{")):
        with suppress(ValueError, RecursionError):
            return parse_json(cell)
        with suppress(ValueError, SyntaxError, TypeError, RecursionError, MemoryError):
            if len(cell) <= _LITERAL_CHARACTERS_MAX:
                return ast.literal_eval(cell)
    return cell
