"""Saves the predicted facial expressions of a batch of generated images in the folder that has those images.

Reading the predictions checks that they still belong to the folder's images. They stay off the chain: they
are neither signed nor submitted.
"""

from collections.abc import Callable
from pathlib import Path

from facechain.gan.base.device import Device
from facechain.gan.base.errors import DatasetError
from facechain.media.dataset.layout import EXPRESSIONS_FILE

from .checkpoints import LoadedClassifier
from .dataset import LabelledFaces
from .inference import predict
from .inference_inputs import batch_file_hashes, open_images
from .predictions_file import ExpressionTable, make_table, read_table, write_table


def annotate_batch(
    folder: Path,
    loaded: LoadedClassifier,
    device: Device,
    on_progress: Callable[[str, int, int], object] = lambda *_: None,
) -> ExpressionTable:
    """Predict the facial expression in each image of a folder, and write or replace its `expressions.jsonl`.

    `on_progress` is called with the name of the step, the number of images done, and their total.

    Raises:
        DatasetError: the folder's images differ from those that its `manifest.json` lists.
    """
    faces = open_images([folder], resolution=loaded.config.classifier.resolution)
    check_matches_manifest(folder, faces)
    done = 0

    def advance(count: int) -> None:
        nonlocal done
        done += count
        on_progress("classify expressions", done, len(faces))

    advance(0)
    probabilities = predict(loaded.module, faces.images, device, on_images=advance)
    table = make_table(faces.names, faces.file_hashes, probabilities, classifier=loaded.digest)
    write_table(folder / EXPRESSIONS_FILE, table)
    return table


def read_annotation(folder: Path) -> ExpressionTable:
    """Return the saved facial expressions of a folder's images, checking that each image has exactly one."""
    return read_table(folder / EXPRESSIONS_FILE, file_hashes=batch_file_hashes(folder))


def check_matches_manifest(folder: Path, faces: LabelledFaces) -> None:
    """Raise `DatasetError` unless `faces` are the images that the folder's `manifest.json` lists, in that order."""
    expected = batch_file_hashes(folder)
    if faces.file_hashes != expected:
        raise DatasetError(
            f"{folder} has changed since it was produced: its {len(faces)} images do not match the "
            f"{len(expected)} in its manifest"
        )
