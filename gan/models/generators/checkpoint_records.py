"""Derive the provenance records of a checkpoint from those of its training run.

A run's `stage.json` describes the run's final generator. An earlier checkpoint has the same training data,
starting weights and terms, so its records copy these. The hash and the training length are the checkpoint's
own. Evaluations and privacy measurements are left out, because they were made with other weights.

The data set is named only if the run still has a checkpoint with the same hash. Otherwise the file could come
from another run with the same settings but different faces.
"""

import hashlib
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.model_terms import BUILT_IN_NAMES, TERMS, TRAINED_FROM
from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.json_files import DOCUMENT_BYTES_MAX, read_bounded, read_document
from facechain.gan.base.provenance_records import make_details, make_record, training_record
from facechain.gan.models.checkpoints import GENERATOR_FILE, checkpoint_folder
from facechain.gan.models.config import from_json
from facechain.gan.real_faces.data_name import DataName
from facechain.gan.real_faces.reading_rules import ReadingRules, recorded_rules
from facechain.gan.real_faces.training_files import DATASET_FILE
from facechain.media.dataset.stage_records import StageRecord
from facechain.system.errors import ExplainedError

if TYPE_CHECKING:
    from facechain.gan.models.checkpoints import LoadedGenerator

CONFIG_FILE: Final = "config.json"
_DATA_FACTS: Final = (
    *("images", "identities", "training_images", "heldout_images", "heldout_share", "resolution", "resizer"),
)
"""The fields that are copied from a run's `dataset.json` into the provenance record of its data set."""
_OF_THE_RUN: Final = frozenset(
    {TERMS, TRAINED_FROM, "config_sha256", "generator_parameters", "discriminator_parameters"}
)
"""The details of a run's training record that also apply to each of its checkpoints.

They supplement the details stored in the checkpoint's own file.
"""


def records_of_checkpoint(
    loaded: LoadedGenerator, run: Path, stages: tuple[StageRecord, ...]
) -> tuple[StageRecord, ...]:
    """Return the provenance records of a checkpoint of `run`, or () if it belongs to another run.

    `stages` are the run's own records, which describe a different generator. They are empty if the run has
    never finished.
    """
    saved = _saved_digest(run, loaded.images_seen)
    is_saved_there = saved == loaded.digest
    if saved is not None and not is_saved_there:
        return ()
    if not is_saved_there and not _has_settings_of(run, loaded):  # the user may have moved it
        return ()
    trained = training_record(stages)
    if trained is None:
        return _of_unfinished_run(loaded, run, is_saved_there=is_saved_there)
    recorded = dict(trained.details)
    if not is_saved_there and recorded.get("images_seen") == str(loaded.images_seen):
        return ()  # the run's own generator of this length has another hash
    is_covered = is_saved_there and _covers(recorded, loaded)
    kept = {name: text for name, text in recorded.items() if is_covered or name in _OF_THE_RUN}
    details = make_details(kept | training_facts(loaded))
    if not is_saved_there:
        return (replace(trained, artifact=loaded.digest, inputs=(), details=details),)
    before = [record for record in stages[: stages.index(trained)] if record.stage_type is StageType.DATASET]
    labels = {record.label for record in stages} - {record.label for record in before}
    inputs = tuple(name for name in trained.inputs if name not in labels)
    return (*before, replace(trained, artifact=loaded.digest, inputs=inputs, details=details))


def training_facts(loaded: LoadedGenerator) -> dict[str, object]:
    """Return the details for a training record that can be read from the generator's file alone."""
    config = loaded.config
    start = {
        "start_sha256": config.start_sha256,
        "start_parts": config.start_parts,
        TRAINED_FROM: loaded.ancestor,
    }
    return {
        "preset": config.preset,
        "images_seen": loaded.images_seen,
        "steps": loaded.images_seen // config.batch,
        "batch": config.batch,
        "seed": config.seed,
        **{name: text for name, text in start.items() if text},
        **({} if config.privacy.active else {"privacy": "none"}),
    }


def model_name(preset: str) -> str:
    """Return the name of a model that was trained with this preset. It is never that of a built-in generator."""
    return f"custom-{preset}" if preset in BUILT_IN_NAMES.values() else preset


def _covers(recorded: dict[str, str], loaded: LoadedGenerator) -> bool:
    """Return whether the run's record describes at least as much training as the checkpoint had.

    If so, the privacy guarantee in the record also covers the checkpoint.
    """
    seen = recorded.get("images_seen", "")
    return seen.isdecimal() and int(seen) >= loaded.images_seen


def _saved_digest(run: Path, images_seen: int) -> bytes | None:
    """Return the hash of the checkpoint saved after `images_seen` images, or None if it is missing."""
    with suppress(OSError):
        return hashlib.sha256((checkpoint_folder(run, images_seen) / GENERATOR_FILE).read_bytes()).digest()
    return None


def _has_settings_of(run: Path, loaded: LoadedGenerator) -> bool:
    with suppress(OSError, ValueError, ExplainedError):  # a file of this name may be another program's
        return from_json(read_bounded(run / CONFIG_FILE, DOCUMENT_BYTES_MAX).decode()) == loaded.config
    return False


def _of_unfinished_run(
    loaded: LoadedGenerator, run: Path, *, is_saved_there: bool
) -> tuple[StageRecord, ...]:
    """Return the records of a checkpoint whose run was killed or is still running.

    The data set of a differentially private run is not named.
    """
    data = _data_record(run) if is_saved_there and not loaded.config.privacy.active else ()
    name, source = model_name(loaded.config.preset), data[0].label if data else None
    training = make_record(
        StageType.TRAINING, name, training_facts(loaded), source=source, artifact=loaded.digest
    )
    return (*data, training)


def _data_record(run: Path) -> tuple[StageRecord, ...]:
    """Return a tuple with the provenance record of a run's data set.

    The tuple is empty if the run's `dataset.json` is missing or damaged.
    """
    with suppress(OSError, KeyError, ValueError, ExplainedError):
        known = read_document(run / DATASET_FILE) or {}
        facts, digest = {name: known[name] for name in _DATA_FACTS}, bytes.fromhex(str(known["digest"]))
        facts |= (recorded_rules(run) or ReadingRules.FIRST).stage_facts()
        name = DataName.saved_in(known)
        return (
            make_record(StageType.DATASET, name.text, facts | name.details(), source=None, artifact=digest),
        )
    return ()
