"""From a data set to a finished model folder: labels, training, export, and a record of the run."""

from __future__ import annotations

import json
from dataclasses import asdict
from pathlib import Path
from typing import Final

import numpy as np

from ...media.anonymization.face_crop import ATTRIBUTES, VALUES, Crops, Floats
from ...media.anonymization.painter import FacePainter
from ...media.files.writing import write_file
from ..allocator import keep_large_blocks
from ..errors import DatasetError
from ..model.checkpoints import state_to_resume
from ..training.run_lock import held
from .examples import Network, label, open_split, read_attributes
from .export import export_backdrops, export_networks, require_onnx
from .training import Plan, Progress, Training

RECORD_FILE: Final = "training.json"


def train_anonymizer(
    data: Path,
    out: Path,
    detector: Network,
    *,
    steps: int,
    probe_steps: int,
    seed: int = 0,
    resume: bool = False,
    progress: Progress = lambda _done, _losses: None,
) -> dict[str, object]:
    """Train on a folder or zip of aligned faces and write the model into `out`; returns the record written with it.

    Held-out people are never looked at. Validation people appear on the sample sheet and in the probe's accuracy only.

    Raises:
        ConfigError: `out` is in use, or holds a run without `resume`, or none or another one with it.
        DatasetError: the data cannot be read, has too few people, or lacks attributes.
        MissingPackageError: onnx is not installed.
    """
    require_onnx()
    keep_large_blocks()
    with held(out):
        state = state_to_resume(out, resume=resume)
        split = open_split(data)
        if not len(split.training) or not len(split.validation):
            raise DatasetError(
                f"{data} has too few people to set some aside for validation", hint="use at least a hundred"
            )
        plan = Plan(
            probe_steps=probe_steps, painter_steps=steps, seed=seed, data_digest=split.training.digest
        )
        training = Training(plan, out, state)
        taught, checked = (
            (faces.images, label(faces.images, read_attributes(data, faces), detector))
            for faces in (split.training, split.validation)
        )
        export_networks(training.probe, training.run(*taught, checked, progress), out)
        export_backdrops(training.probe, out)
        painter = FacePainter(out)
        record = asdict(plan) | {
            "training_faces": len(split.training),
            "validation_faces": len(split.validation),
            "held_out_faces": len(split.held_out),
            "processor_seconds": round(training.processor_seconds),
            **_probe_accuracy(painter, *checked),
            "model_digest": painter.digest,
        }
        write_file(out / RECORD_FILE, json.dumps(record, indent=2).encode() + b"\n")
    return record


def _probe_accuracy(painter: FacePainter, crops: Crops, values: Floats) -> dict[str, float]:
    """For each attribute, the share of the labelled crops on which the exported probe agrees with the label."""
    found = painter.describe(crops)[:, ATTRIBUTES].round()
    return {
        f"{name}_accuracy": round(float((guesses == labels).sum() / np.isfinite(labels).sum()), 3)
        for name, guesses, labels in zip(VALUES[ATTRIBUTES], found.T, values[:, ATTRIBUTES].T, strict=True)
    }
