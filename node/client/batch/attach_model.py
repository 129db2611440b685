"""Records which model generated a batch of images, as the user states it with `--model`.

The batch is rejected if the images' C2PA manifests name a different model.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from .batch_rejection import BatchRejected
from .provenance_stages import MODEL_LABEL, model_stage

if TYPE_CHECKING:
    from facechain.media.marks.generator_model import Model

    from .batch_reader import BatchFolder


def with_model(folder: BatchFolder, model: Model | None) -> BatchFolder:
    """Return the batch with an added provenance record, which says that `model` generated the images.

    If `model` lacks a version or a weights hash, the missing value is taken from the images' C2PA manifests.
    If `model` is None, the batch is returned unchanged.

    Raises:
        BatchRejected: the manifests name another model, or the batch has provenance records of its own.
    """
    if model is None:
        return folder
    marked = folder.marked_model
    if marked is not None:
        model = _completed(model, marked)
        if model != _completed(marked, model):
            raise BatchRejected(
                f"the manifests in {folder.path} name another model, version or weights ({marked.label})",
                advice="leave out --model, or mark the images again",
            )
    elif folder.stages:
        raise BatchRejected(
            f"{folder.path} has stage records of its own",
            advice="name the model there, and leave out --model",
        )
    return replace(folder, stages=(model_stage(model),), model=MODEL_LABEL)


def _completed(model: Model, other: Model) -> Model:
    return replace(model, version=model.version or other.version, weights=model.weights or other.weights)
