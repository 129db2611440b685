"""Decides where a generator's evaluations and privacy reports are kept, and which of their figures a batch registers.

They are computed from real faces without noise, so ε does not cover them. A private run therefore keeps them in its
`operator-only` folder, in a `stage.json` of their own.
"""

from dataclasses import replace
from pathlib import Path
from typing import Final

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import CheckpointError
from facechain.gan.base.provenance_records import read_stages, training_record
from facechain.gan.real_faces.data_record import OPERATOR_FOLDER
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.dataset.stage_records import StageRecord
from facechain.media.files.generator_verdict import FILTER_MEASUREMENTS
from facechain.system.files.synced import make_folders

from .generation import AnyGenerator
from .lineage import is_private
from .load_generator import file_digest

MEASUREMENTS: Final = frozenset({StageType.EVALUATION, StageType.PRIVACY})
_IN_REPORTS: Final = frozenset(f"filter_{name}" for name in FILTER_MEASUREMENTS)


def open_measurement_folder(folder: Path, loaded: AnyGenerator) -> Path:
    """Return where the generator in `folder` keeps its measurements, and create that folder if necessary."""
    if not is_private(loaded):
        return folder
    make_folders(folder / OPERATOR_FOLDER, mode=0o700)
    return folder / OPERATOR_FOLDER


def check_not_replaced(loaded: AnyGenerator) -> None:
    """Raise CheckpointError if further training has replaced a generator's file, whose records then describe another."""
    if file_digest(loaded.path) != loaded.digest:
        raise CheckpointError(
            f"{loaded.path} was replaced while it was being measured, so the result was not saved",
            advice="measure it again once the training has ended",
        )


def with_measurements(loaded: AnyGenerator, stages: tuple[StageRecord, ...]) -> tuple[StageRecord, ...]:
    """Return a generator's `stages` with the measurements that it keeps for its operator."""
    kept = read_stages(loaded.path.parent / OPERATOR_FOLDER / STAGE_FILE) if is_private(loaded) else ()
    if (training := training_record(kept)) is None or training.artifact != loaded.digest:
        return stages
    added = (stage for stage in kept if stage.stage_type in MEASUREMENTS)
    return tuple({stage.label: stage for stage in (*stages, *added)}.values())


def stages_to_register(
    loaded: AnyGenerator, stages: tuple[StageRecord, ...], *, discloses_measurements: bool = False
) -> tuple[StageRecord, ...]:
    """Return the generator's records as its images carry them. None has a figure that a filter measured on real faces."""
    if discloses_measurements:
        stages = with_measurements(loaded, stages)
    elif is_private(loaded):
        stages = tuple(stage for stage in stages if stage.stage_type not in MEASUREMENTS)
    return tuple(map(without_filter_figures, stages))


def without_filter_figures(stage: StageRecord) -> StageRecord:
    """Return a stage without what a privacy report says about the release filter's threshold and rates."""
    return replace(stage, details=tuple(pair for pair in stage.details if pair[0] not in _IN_REPORTS))
