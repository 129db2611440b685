"""Parses `batch.json`, the description of a produced batch folder. `stage.json` lists its stages in the same way.

Source: ``docs/formats.md``, section "batch.json".
"""

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from facechain.consensus.base.bounded_json import check_depth, parse_json
from facechain.system.errors import ExplainedError, FileRejected
from facechain.system.files.file_sources import read_path

FORMAT: Final = "facechain-batch-1"
FILE_BYTES_MAX: Final = 2**24


@dataclass(frozen=True, slots=True)
class BatchFile:
    """A parsed description. Its properties raise KeyError, TypeError or ValueError if their field is malformed."""

    content: dict[str, Any]

    @property
    def is_public(self) -> bool:
        """Whether the batch publishes its seed and its perceptual hashes."""
        return bool(self.content["public"])

    @property
    def stages(self) -> list[dict[str, Any]]:
        """The stage records, in the order in which they are signed."""
        return list(self.content["stages"])

    def own_stage(self, field: str) -> dict[str, Any] | None:
        """Return the record that `model`, `clustering` or `filter` names. None if that is a statement's id, or null."""
        return next((stage for stage in self.stages if stage["label"] == self.content[field]), None)

    def details(self, name: str) -> list[str]:
        """Return the value of a detail in each stage that has it."""
        return [value for stage in self.stages for key, value in stage["details"] if key == name]


def parse_batch_file(
    data: bytes,
    name: str,
    error: Callable[[str], ExplainedError] = FileRejected,
    *,
    format_name: str | None = None,
) -> BatchFile:
    """Parse the file `name`. Raise `error` unless it is a JSON object, with the format `format_name` if that is given."""
    try:
        content = parse_json(data)
    except (ValueError, RecursionError) as cause:
        raise error(f"{name} is not valid JSON: {cause}") from cause
    found = content.get("format") if isinstance(content, dict) else None
    if format_name is not None and found != format_name:
        raise error(f"{name} has the format {found!s:.80} instead of {format_name}")
    if not isinstance(content, dict):
        raise error(f"{name} is not a JSON object")
    return BatchFile(content)


def read_batch_file(path: Path, error: Callable[[str], ExplainedError] = FileRejected) -> BatchFile:
    """Read and parse a file. Raise FileRejected if it cannot be read, and `error` if it is no JSON object."""
    return parse_batch_file(read_path(str(path), FILE_BYTES_MAX), str(path), error)


def starts_as_json(data: bytes) -> bool:
    """Return whether a file starts with an intact value, as another program's JSON or JSON Lines do."""
    text = data.decode("ascii", "ignore").lstrip()
    try:
        check_depth(text)
        json.JSONDecoder().raw_decode(text)
    except ValueError, RecursionError:
        return False
    return True
