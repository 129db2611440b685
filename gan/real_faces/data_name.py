"""The public name of a training run's data, which goes on the chain with every batch from the run's generator.

The name of the folder may itself be confidential, so a new run uses a neutral name unless the user chooses one.
"""

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Self

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import MAX_NAME_BYTES
from facechain.gan.base.errors import ConfigError
from facechain.gan.base.json_files import canonical_json, read_document
from facechain.gan.base.provenance_records import make_details, read_stages, write_stages
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.dataset.local_names import NAME_KIND, NEUTRAL_NAME, NameKind
from facechain.media.dataset.stage_records import StageRecord
from facechain.system.errors import ExplainedError
from facechain.system.files.atomic_write import write_file

from .dataset_comparison import FILES
from .reading_rules import DATASET_FILE


@dataclass(frozen=True, slots=True, kw_only=True)
class DataName:
    """A name for a run's data, and how the data got it."""

    text: str = NEUTRAL_NAME
    kind: str | None = NameKind.NEUTRAL.value
    """A `NameKind`, or None for a run that records no kind, and used the name of the data's folder."""

    @classmethod
    def chosen(cls, text: str) -> Self:
        """Return the name that the user has given. Raise `ConfigError` if it does not fit a record."""
        if not (text.strip() and text.isprintable() and len(text.encode()) <= MAX_NAME_BYTES):
            raise ConfigError(
                f"the data's name must be a single line of text, at most {MAX_NAME_BYTES} bytes long"
            )
        return cls(text=text, kind=NameKind.CHOSEN.value)

    @classmethod
    def saved_in(cls, facts: Mapping[str, Any]) -> Self:
        """Return the name in the content of a run's `dataset.json`."""
        if "source" not in facts:
            return cls()
        return cls(text=str(facts["source"]), kind=facts.get(FILES, {}).get(NAME_KIND))

    def details(self) -> dict[str, str]:
        """Return what the data's provenance record says about the name."""
        return {} if self.kind is None else {NAME_KIND: self.kind}

    def added_to(self, facts: Mapping[str, Any]) -> dict[str, Any]:
        """Return the content of a `dataset.json` with this name."""
        return {**facts, "source": self.text, FILES: {**facts.get(FILES, {}), **self.details()}}


def stored_data_name(run: Path) -> DataName:
    """Return the name that a run has stored. Its provenance records come first, because batches use those."""
    for stage in _stages(run):
        if stage.stage_type is StageType.DATASET:
            return DataName(text=stage.name, kind=dict(stage.details).get(NAME_KIND))
    return DataName.saved_in(read_document(run / DATASET_FILE) or {})


def rename_data(run: Path, name: DataName) -> None:
    """Store a new name at once, so that the run's checkpoints have it even if the run is killed."""

    def renamed(stage: StageRecord) -> StageRecord:
        if stage.stage_type is not StageType.DATASET:
            return stage
        return replace(stage, name=name.text, details=make_details(dict(stage.details) | name.details()))

    if stages := _stages(run):
        write_stages(run, [renamed(stage) for stage in stages])
    write_file(run / DATASET_FILE, canonical_json(name.added_to(read_document(run / DATASET_FILE) or {})))


def _stages(run: Path) -> tuple[StageRecord, ...]:
    with suppress(ExplainedError):  # a damaged file is replaced when the run ends
        return read_stages(run / STAGE_FILE)
    return ()
