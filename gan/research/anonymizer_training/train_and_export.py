"""Trains the anonymizer, the model that replaces real faces with synthetic ones, and exports it to a folder.

The folder also gets sample images and a JSON summary of the training run.
"""

import io
import json
from collections.abc import Callable, Mapping
from dataclasses import asdict
from pathlib import Path
from typing import Final

import numpy as np
from PIL import Image
from PIL.PngImagePlugin import PngInfo

from facechain.gan.base.json_files import read_document
from facechain.gan.base.malloc_tuning import keep_large_blocks
from facechain.gan.models.checkpoints import load_state, state_to_resume
from facechain.gan.models.generators.contact_sheets import sample_grid
from facechain.gan.models.portrait_file import require_onnx
from facechain.gan.real_faces.fairface import Network
from facechain.gan.real_faces.reading_rules import LATEST_RULES, READING_RULES, ReadingRules
from facechain.gan.training.auto_resume import has_run_to_resume
from facechain.gan.training.run_lock import lock_run_folder
from facechain.gan.training.stopping import Stopping, never_stopping
from facechain.media.anonymization.model_v1 import ModelV1
from facechain.media.anonymization.painter import FacePainter
from facechain.media.faces.crop_geometry_and_attributes import AGE, BINARY, CROP, VALUES
from facechain.media.files.file_origin import REAL_FACES_KEYWORD
from facechain.system.files.atomic_write import write_file

from .export import FaceSampler, export_networks
from .format1_export import export_format1_run, is_format1_run
from .training import Plan, Progress, Training
from .training_data import Examples, open_training_data

RECORD_FILE: Final = "training.json"
SAMPLES_FILE: Final = "samples.png"
SAMPLE_FACES: Final = 12


def train_anonymizer(
    data: Path,
    out: Path,
    detector: Network,
    *,
    steps: int,
    probe_steps: int,
    enlarger_steps: int | None = None,
    perceptual: bool = False,
    seed: int = 0,
    resume: bool = False,
    auto_resume: bool = False,
    progress: Progress = lambda _done, _losses: None,
    stopping: Stopping = never_stopping,
    on_step: Callable[[int], object] = lambda _: None,
) -> dict[str, object]:
    """Train the model that replaces real faces with synthetic ones, and write it into the folder `out`.

    `data` is the FairFace data set, or a folder or zip of aligned face crops. Held-out people are never used,
    and validation faces only for sample images and accuracies. Returns the summary saved as `training.json`.

    With `perceptual`, the last stage has a second discriminator, on the features of an ImageNet network, and
    compares reconstructions with real faces in dlib's face recogniser. A step then takes about twice as long,
    and the faces become clean much sooner. The recogniser also decides how new faces vary (`LatentSpread`).

    `auto_resume` continues the run in `out` if there is one, and otherwise starts it.

    A run of format 1 is not trained further. `resume` exports the model of its last checkpoint.

    Raises:
        ConfigError: another process is using `out`; or `out` holds a run and `resume` is false; or `resume`
            is true and `out` holds no matching run.
        DatasetError: the data cannot be read, has too few people, or lacks attribute labels.
        MissingPackageError: onnx is not installed, or a network that `perceptual` needs.
    """
    require_onnx()
    keep_large_blocks()
    with lock_run_folder(out):
        if auto_resume and not resume:
            resume = has_run_to_resume(out, results=(RECORD_FILE, *ModelV1.FILES))
        state = state_to_resume(out, resume=resume)
        if state is not None and (record := _resume_format1_run(state, data, out)) is not None:
            return record
        rules = (
            LATEST_RULES if state is None else ReadingRules.recorded_as(load_state(state).get(READING_RULES))
        )
        faces = open_training_data(data, detector, rules)
        plan = Plan(
            probe_steps=probe_steps,
            painter_steps=steps,
            enlarger_steps=enlarger_steps or steps,
            perceptual=perceptual,
            seed=seed,
            data_digest=faces.digest,
        )
        training = Training(plan, out, state, stopping=stopping, rules=rules, on_step=on_step)
        examples = training.train_probe(faces.training, progress)

        def show_progress(done: int, losses: Mapping[str, float]) -> None:
            _preview(training, examples, faces.validation, out)
            progress(done, losses)

        training.train_painter(examples, show_progress)
        painter = export_model(training, examples, out)
        _write_samples(painter, faces.validation, out)
        record = asdict(plan) | {
            "training_faces": len(examples.crops),
            "validation_faces": len(faces.validation.crops),
            "held_out_faces": faces.held_out_faces,
            "processor_seconds": round(training.processor_seconds),
            **probe_accuracy(painter, faces.validation),
            "model_digest": painter.digest,
        }
        _write_record(record, out)
    return record


def _resume_format1_run(checkpoint: Path, data: Path, out: Path) -> dict[str, object] | None:
    """If the checkpoint is of format 1, make sure that `out` has its model, and return the run's summary."""
    state = load_state(checkpoint)
    if not is_format1_run(state):
        return None
    # A finished model stays as it is, because registered images name its digest.
    finished = read_document(out / RECORD_FILE)
    if finished and "steps_done" not in finished and all((out / name).is_file() for name in ModelV1.FILES):
        return finished
    record = export_format1_run(state, data, out)
    _write_record(record, out)
    return record


def _write_record(record: Mapping[str, object], out: Path) -> None:
    write_file(out / RECORD_FILE, json.dumps(record, indent=2).encode() + b"\n")


def export_model(training: Training, examples: Examples, out: Path) -> FacePainter:
    """Export the networks with their current weights to the folder `out`, and return the model loaded from there."""
    export_networks(training.probe, FaceSampler(training, examples), out)
    return FacePainter(out)


def probe_accuracy(painter: FacePainter, examples: Examples) -> dict[str, float]:
    """Measure how often the model's attribute classifier (the probe) agrees with the labels of `examples`.

    Returns the accuracy for each attribute, such as a smile or glasses. An age counts as right if it is off
    by at most one age group.
    """
    described, labels = painter.describe(examples.crops[:, *CROP]), examples.values
    right = np.column_stack(
        [described[:, BINARY].round() == labels[:, BINARY].round(), np.abs(described - labels)[:, AGE] <= 0.5]
    )
    shares = right.sum(axis=0) / np.isfinite(labels[:, BINARY.start :]).sum(axis=0)
    return {
        f"{name}_accuracy": round(float(share), 3)
        for name, share in zip(VALUES[BINARY.start :], shares, strict=True)
    }


def _preview(training: Training, examples: Examples, validation: Examples, out: Path) -> None:
    """Export an unfinished model and write its sample image. The finished one is exported once, by the caller."""
    plan = training.plan
    if training.done < plan.probe_steps + plan.painter_steps + plan.enlarger_steps:
        _write_samples(export_model(training, examples, out), validation, out)


def _write_samples(painter: FacePainter, examples: Examples, out: Path) -> None:
    """Write a sample image into `out`: one row of real faces, and below each face three synthetic replacements."""
    crops, rng = examples.crops[:SAMPLE_FACES, *CROP], np.random.default_rng(0)
    rows = [crops, *(painter.replace(crops, rng=rng) for _ in range(3))]
    mark, marked = PngInfo(), io.BytesIO()
    mark.add_text(REAL_FACES_KEYWORD, "The first row shows real people. Do not publish this image.")
    with Image.open(io.BytesIO(sample_grid(np.concatenate(rows), columns=len(crops)))) as grid:
        grid.save(marked, "PNG", pnginfo=mark)
    write_file(out / SAMPLES_FILE, marked.getvalue())
