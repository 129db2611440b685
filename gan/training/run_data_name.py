"""Reads and changes the name of the data in the files of an existing training run."""

from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.json_files import canonical_json, read_document
from facechain.gan.base.provenance_records import StageRecord, make_details, read_stages, write_stages
from facechain.gan.real_faces.data_name import DataName
from facechain.gan.real_faces.reading_rules import DATASET_FILE
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.dataset.local_names import NAME_KIND
from facechain.system.errors import ExplainedError
from facechain.system.files.atomic_write import write_file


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
