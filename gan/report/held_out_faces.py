"""Pick photographs of held-out people, for a report in which the operator asked to see real faces."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import numpy as np

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.data.datasets import FaceSet, Pixels, split_by_identity
from facechain.gan.errors import ReportError
from facechain.gan.json_files import read_document
from facechain.gan.model.checkpoints import GENERATOR_FILE, load_generator
from facechain.gan.provenance_records import read_stages
from facechain.gan.training.train_generator import DATASET_FILE, DEFAULT_HOLDOUT_SHARE
from facechain.media.dataset.layout import STAGE_FILE


def pick_held_out_faces(run: Path, open_faces: Callable[[int], FaceSet]) -> Pixels:
    """Return the first face of each person who was held out of training, in the data set's order.

    Args:
        run: the folder of a training run. Its `dataset.json` says which people were held out.
        open_faces: loads the data set, given the side length in pixels that its images should have.

    Raises:
        ReportError: the run was trained on other data, or held nobody out.
    """
    config = load_generator(run / GENERATOR_FILE).config
    faces = open_faces(config.generator.resolution).named_by(config.people)
    known = read_document(run / DATASET_FILE) or _recorded_data(run)
    if known.get("digest", faces.digest) != faces.digest:
        raise ReportError(f"the run {run} was trained on other data than {faces.source}").with_values(
            expected=str(known["digest"]), got=faces.digest
        )
    share = float(known.get("heldout_share", DEFAULT_HOLDOUT_SHARE))
    _, held_out = split_by_identity(faces, holdout_share=share)
    if not len(held_out):
        raise ReportError(
            f"nobody was held out of the run {run}, whose hold-out share is {share}"
        ).with_values(expected="a hold-out share with people in it", got=str(share))
    _, first = np.unique(np.asarray(held_out.identities), return_index=True)
    return held_out.images[np.sort(first)]


def _recorded_data(run: Path) -> dict[str, str]:
    """Return the details and digest of the training data from `stage.json`.

    This serves generators whose training run is not available. The result is empty if the records name no
    data set, or have only a salted commitment to its digest.
    """
    for record in read_stages(run / STAGE_FILE):
        details = dict(record.details)
        if record.stage_type is StageType.DATASET and "artifact" not in details:
            return {**details, "digest": record.artifact.hex()}
    return {}
