"""Writes `metadata.jsonl`, the table from which Hugging Face's `datasets` takes the columns of a folder of images."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

from ...media.portraits.labels import requested_columns as requested_columns  # noqa: PLC0414 - a released name

METADATA_FILE: Final = "metadata.jsonl"
FILE_NAME: Final = "file_name"
"""The column with an image's path, relative to the table."""


def write_metadata(folder: Path, rows: Iterable[Mapping[str, object]]) -> None:
    """Write one line of JSON for each image into `folder`."""
    with (folder / METADATA_FILE).open("w", encoding="utf-8", newline="\n") as file:
        file.writelines(json.dumps(row, separators=(",", ":")) + "\n" for row in rows)
