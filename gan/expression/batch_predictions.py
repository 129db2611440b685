"""Store predicted expressions in a batch folder, and check on reading that they belong to its images.

The predictions stay off the chain: they are neither signed nor submitted.
"""

from __future__ import annotations

from pathlib import Path

from ..device import Device
from ..errors import DatasetError
from .checkpoints import LoadedClassifier
from .dataset import LabelledFaces
from .inference import predict
from .inference_inputs import batch_file_hashes, open_images
from .predictions_file import EXPRESSIONS_FILE, ExpressionTable, make_table, read_table, write_table


def annotate_batch(folder: Path, loaded: LoadedClassifier, device: Device) -> ExpressionTable:
    """Predict the expression of each image in a batch folder, and write or replace its `expressions.jsonl`.

    Raises:
        DatasetError: the folder's images differ from those that its manifest lists.
    """
    faces = open_images([folder], resolution=loaded.config.classifier.resolution)
    check_matches_manifest(folder, faces)
    probabilities = predict(loaded.module, faces.images, device)
    table = make_table(faces.names, faces.file_hashes, probabilities, classifier=loaded.digest)
    write_table(folder / EXPRESSIONS_FILE, table)
    return table


def read_annotation(folder: Path) -> ExpressionTable:
    """Read a batch folder's predictions, and check that they cover exactly the images of its manifest."""
    return read_table(folder / EXPRESSIONS_FILE, file_hashes=batch_file_hashes(folder))


def check_matches_manifest(folder: Path, faces: LabelledFaces) -> None:
    """Raise `DatasetError` unless `faces` are the images of the folder's manifest, in the same order."""
    expected = batch_file_hashes(folder)
    if faces.file_hashes != expected:
        raise DatasetError(
            f"{folder} is not as it was produced: its {len(faces)} images are not the {len(expected)} of its "
            "manifest"
        )
