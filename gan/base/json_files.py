"""Read JSON files, such as a training run's results, with a size limit, and write JSON in one canonical form."""

import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from facechain.consensus.base.bounded_json import parse_json
from facechain.system.files.atomic_write import write_file

from .errors import ReportError

PNG_BYTES_MAX = 8 * 2**20
DOCUMENT_BYTES_MAX = 16 * 2**20


def read_document(path: Path) -> dict[str, Any] | None:
    """Return the JSON object in a file, or None if the file does not exist.

    Raises:
        ReportError: the file is too large, or no JSON object.
    """
    if not path.is_file():
        return None
    try:
        loaded = parse_json(read_bounded(path, DOCUMENT_BYTES_MAX))
    except (ValueError, RecursionError) as error:
        raise ReportError(f"{path} is damaged: it is not valid JSON ({error})") from error
    if not isinstance(loaded, dict):
        raise ReportError(f"{path} is damaged: it is not a JSON object")
    return loaded


def read_bounded(path: Path, most: int) -> bytes:
    """Return a file's bytes.

    Raises:
        ReportError: the file is larger than `most` bytes.
    """
    size = path.stat().st_size
    if size > most:
        raise ReportError(f"{path} is too large: it is {size} bytes, and the limit is {most}")
    return path.read_bytes()


def canonical_json(value: object) -> bytes:
    """Serialise a value as compact UTF-8 JSON with sorted keys and one trailing newline."""
    text = json.dumps(value, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return text.encode() + b"\n"


def read_rows(path: Path) -> list[dict[str, Any]]:
    """Return the rows of a JSON Lines file.

    The last row is skipped if it is incomplete, as it can be after a power cut or on a full disk.
    """
    *lines, last = path.read_bytes().split(b"\n") if path.exists() else [b""]
    rows = [parse_json(line) for line in lines]
    with suppress(ValueError):
        rows.append(parse_json(last))
    return rows


def write_rows(path: Path, rows: Iterable[Mapping[str, Any]]) -> None:
    """Replace a JSON Lines file atomically."""
    write_file(path, "".join(json.dumps(row) + "\n" for row in rows).encode())
