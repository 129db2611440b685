"""Keeps what only a run's operator may know about its training data: where it is, and its plain digest.

The record also lists the data of the runs from which this one descends, so that the release filter finds all of it.

Source: ``docs/formats.md``, section "Training images".
"""

from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

from facechain.gan.base.json_files import canonical_json, read_document
from facechain.system.errors import ExplainedError
from facechain.system.files.atomic_write import write_file
from facechain.system.files.synced import make_folders

from .reading_rules import DATASET_FILE

OPERATOR_FOLDER: Final = "operator-only"
RECORD_FILE: Final = Path(OPERATOR_FOLDER, "training-data.json")
FORMAT: Final = "facechain-training-data-1"


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainedSet:
    """A data set that a generator learned without differential privacy. What is not known is None."""

    digest: str | None = None
    path: str | None = None
    run: str | None = None
    """The folder of the run that trained on it, which lists its images."""
    reading_rules: int | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class DataRecord:
    """The content of `RECORD_FILE`."""

    digest: str
    path: str | None
    inherited: tuple[TrainedSet, ...] | None
    """What the starting weights had learned. None if the run began before that was recorded."""
    was_reference: bool = False
    """Whether a batch of this private run was filtered against the run's own data."""

    def save(self, run: Path) -> None:
        make_folders(run / OPERATOR_FOLDER, mode=0o700)
        write_file(run / RECORD_FILE, canonical_json({"format": FORMAT, **asdict(self)}), mode=0o600)


def read_data_record(run: Path) -> DataRecord | None:
    """Return a run's record, or None if it is missing, unreadable or damaged."""
    with suppress(OSError, ExplainedError, KeyError, TypeError):
        saved = read_document(run / RECORD_FILE) or {}
        if saved.pop("format") == FORMAT:
            sets = saved.pop("inherited")
            return DataRecord(
                **saved, inherited=None if sets is None else tuple(TrainedSet(**each) for each in sets)
            )
    return None


def read_data_facts(run: Path) -> dict[str, Any] | None:
    """Return a run's `dataset.json`, or None. The digest that a private run keeps elsewhere is added, if it is there.

    Raises:
        ReportError: that file is damaged.
    """
    facts = read_document(run / DATASET_FILE)
    if facts is None or "digest" in facts or (record := read_data_record(run)) is None:
        return facts
    return facts | {"digest": record.digest}


def plain_digest(run: Path) -> str | None:
    """Return the unsalted digest of the data of the run in this folder, if that is known."""
    with suppress(OSError, KeyError, ExplainedError):  # a file of this name may be another program's
        return str((read_data_facts(run) or {})["digest"])
    return None
