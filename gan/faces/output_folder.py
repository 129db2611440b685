"""Prepares the folder into which `facechain generate` writes, without overwriting anything of the user's.

A script may move the images away and generate into the same folder again. The manifest, the table and the stage
file of the earlier run are then replaced, unless the user has changed them. `stage.json` records their hashes for
that purpose. Files without such a record, as earlier releases left them, are recognised by their exact layout.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from ...media.dataset.layout import BATCH_FILE, MANIFEST_FILE, METADATA_FILE, STAGE_FILE
from ...media.dataset.people import PERSON, PERSON_ID
from ...media.dataset.table import FILE_NAME
from ...media.files.atomic_write import write_file
from ...media.portraits.options import ATTRIBUTES
from ..errors import ConfigError, ProducerError
from ..json_files import canonical_json, read_document
from ..provenance_records import FORMAT as STAGES_FORMAT

MANIFEST_FORMAT: Final = "facechain-manifest-1"
HASHES_FIELD: Final = "written_sha256"

_DAMAGE: Final = (OSError, ProducerError, ValueError, LookupError, TypeError, AttributeError, RecursionError)


def clear_output_folder(out: Path, *, has_table: bool) -> None:
    """Delete what an earlier run left in `out` beside its images.

    Raises:
        ConfigError: `out` has PNG files, or another file that would be overwritten. Nothing is deleted then.
    """
    names = sorted(path.name for path in out.iterdir())
    # Some file systems ignore the case of letters.
    if any(name.lower().endswith(".png") for name in names):
        raise ConfigError(f"the output folder {out} already contains images", hint="choose another --out")
    written = {MANIFEST_FILE, STAGE_FILE, *([METADATA_FILE] if has_table else [])}
    leftovers = _leftovers(out)
    if taken := [name for name in names if name.lower() in written and name not in leftovers]:
        raise ConfigError(
            f"the output folder {out} already contains {' and '.join(taken)}, which `generate` did not write or "
            "which has been changed",
            hint="move that away, or choose another --out",
        )
    for name in leftovers:
        (out / name).unlink()


def record_hashes(out: Path, *, has_table: bool) -> None:
    """Add to `stage.json` the hashes by which a later run knows that the user has changed nothing."""
    content = json.loads((out / STAGE_FILE).read_bytes())
    hashes = {"stages": _hash_of_stages(content)}
    if has_table:
        hashes[METADATA_FILE] = _hash_of_file(out / METADATA_FILE)
    write_file(out / STAGE_FILE, canonical_json({**content, HASHES_FIELD: hashes}))


def _leftovers(out: Path) -> list[str]:
    """Return the names of the files in `out` that are as `generate` wrote them."""
    stages: Mapping[str, Any] = {}
    with suppress(*_DAMAGE):
        stages = read_document(out / STAGE_FILE) or {}
    found = []
    for name, is_own in (
        (MANIFEST_FILE, _is_manifest),
        (METADATA_FILE, _is_table),
        (STAGE_FILE, _is_stage_file),
    ):
        with suppress(*_DAMAGE):
            if not (out / name).is_symlink() and (out / name).is_file() and is_own(out / name, stages):
                found.append(name)
    return found


def _is_stage_file(path: Path, stages: Mapping[str, Any]) -> bool:
    if stages.keys() - {"format", "stages", HASHES_FIELD} or path.read_bytes() != canonical_json(stages):
        return False
    if HASHES_FIELD in stages:
        return bool(stages[HASHES_FIELD]["stages"] == _hash_of_stages(stages))
    return bool(stages["format"] == STAGES_FORMAT and _generation(stages))


def _is_manifest(path: Path, stages: Mapping[str, Any]) -> bool:
    if generation := _generation(stages):
        return bool(generation["artifact"] == _hash_of_file(path))
    if (path.parent / BATCH_FILE).exists():  # `produce` writes the same kind of manifest
        return False
    content = json.loads(data := path.read_bytes())
    return data == canonical_json({"format": MANIFEST_FORMAT, "objects": content["objects"]})


def _is_table(path: Path, stages: Mapping[str, Any]) -> bool:
    if HASHES_FIELD in stages:
        return bool(stages[HASHES_FIELD][METADATA_FILE] == _hash_of_file(path))
    with path.open("rb") as file:
        numbers = [_number_of_row(line) for line in file]
    details = dict(_generation(stages).get("details", ()))
    first, count = int(details.get("first_index", numbers[0])), int(details.get("count", len(numbers)))
    return len(numbers) == count and numbers == list(range(first, first + count))


def _number_of_row(line: bytes) -> int:
    """Return the generator index in a line of the table. Raise ValueError unless `generate` writes such lines."""
    row = json.loads(line)
    if (
        row.keys() - {PERSON_ID} != {FILE_NAME, PERSON, *ATTRIBUTES}
        or any(row[name] not in values for name, values in ATTRIBUTES.items())
        or line != json.dumps(row, separators=(",", ":")).encode() + b"\n"
    ):
        raise ValueError(line)
    return int(row[FILE_NAME].removesuffix(".png"))


def _generation(stages: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the last record of a stage file if it is that of `generate`, and otherwise an empty one."""
    with suppress(*_DAMAGE):
        last: Mapping[str, Any] = stages["stages"][-1]
        if last["stage_type"] == "generation" and "count" in dict(last["details"]):
            return last
    return {}


def _hash_of_stages(content: Mapping[str, Any]) -> str:
    return hashlib.sha256(canonical_json(content["stages"])).hexdigest()


def _hash_of_file(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
