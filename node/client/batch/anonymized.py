"""Recognises the output of `facechain anonymize`, so that it is registered privately and with a descriptive stage.

An original photograph would match its anonymised copy's perceptual hash, so such images are never registered
publicly. They are recognised by the record file in their folder, or else by their C2PA manifests.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from ....consensus.audit.content import REPLACED_FACES_DETAIL
from ....media.anonymization.record import MODEL_NAME, RECORD_BYTES_MAX, RECORD_FILE, SHEET_FILE, Record
from ....media.files.source import Source, read_path
from ....media.marks.replaced_faces import record_above
from .listed import ListedImages
from .plain import PlainImages
from .source import BatchRejected
from .stages import StageDraft, model_stage


def select_results(path: Path, source: Source, found: PlainImages) -> tuple[PlainImages, StageDraft] | None:
    """Select the images whose faces were replaced, and build their stage. Return None if none were anonymised.

    Every other image is omitted, because it may be an original or have the pixels of one.

    Raises:
        BatchRejected: the output has no replaced face, or is mixed with other images.
    """
    record = _record_of(path, source, found)
    if record is None:
        return _by_manifests(path, found)
    results = frozenset(entry.file_hash for entry in record.images.values() if entry.has_faces)
    images = tuple(image for image in found.images if image.file_hash in results)
    if not images:
        raise BatchRejected(
            f"{path} has no image in which facechain anonymize replaced a face",
            advice="images without a face, and those that were changed afterwards, are not registered",
        )
    others = {*found.left_out, *(image.name for image in found.images if image.file_hash not in results)}
    left_out = sorted(name for name in others if name.rpartition("/")[2] not in {RECORD_FILE, SHEET_FILE})
    details = record.details(frozenset(image.file_hash for image in images))
    stage = replace(model_stage(record.method.model), details=details)
    return replace(found, images=images, left_out=tuple(left_out)), stage


def _record_of(path: Path, source: Source, found: PlainImages) -> Record | None:
    """Load the record file of `facechain anonymize` from the batch or a parent folder; None if there is none."""
    inside = [name for name in source.names if name.rpartition("/")[2] == RECORD_FILE]
    if not inside:
        return _record_above(path, source)
    name, folder = inside[0], inside[0].removesuffix(RECORD_FILE)
    if len(inside) > 1 or not all(image.name.startswith(folder) for image in found.images):
        raise BatchRejected(
            f"{source.describe(name)} shows that {path} has anonymised photographs among other images",
            advice="submit each folder of results by itself",
        )
    return Record.decode(source.read(name, max_bytes=RECORD_BYTES_MAX), source.describe(name), BatchRejected)


def _record_above(path: Path, source: Source) -> Record | None:
    """Load the anonymisation record from a parent folder of the batch. Listed files must all share one record."""
    given = map(source.image, source.names) if isinstance(source, ListedImages) else [path]
    files = {record_above(item) if isinstance(item, Path) else None for item in given}
    if len(files) > 1:
        raise BatchRejected(
            "the list has anonymised photographs among other images",
            advice="submit each folder of results by itself",
        )
    file = next(iter(files), None)
    if file is None:
        return None
    return Record.decode(read_path(str(file), RECORD_BYTES_MAX, BatchRejected), str(file), BatchRejected)


def _by_manifests(path: Path, found: PlainImages) -> tuple[PlainImages, StageDraft] | None:
    models = {image.model for image in found.images}
    model = next((model for model in models if model and model.name == MODEL_NAME), None)
    if model is None:
        return None
    if len(models) > 1:
        raise BatchRejected(
            f"{path} has photographs with replaced faces among other images",
            advice="submit those by themselves",
        )
    return found, replace(model_stage(model), details=(REPLACED_FACES_DETAIL,))
