"""Pick photographs of held-out people, for a report in which the operator asked to see real faces."""

from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import numpy as np

from facechain.gan.base.errors import ReportError
from facechain.gan.models.checkpoints import GENERATOR_FILE, load_generator
from facechain.gan.real_faces.data_record import read_data_facts
from facechain.gan.real_faces.datasets import FaceSet, Pixels, split_by_identity
from facechain.gan.training.train_generator import DEFAULT_HOLDOUT_SHARE
from facechain.gan.training.training_data import TrainingData


def pick_held_out_faces(run: Path, open_faces: Callable[[int], FaceSet]) -> Pixels:
    """Return the first face of each person who was held out of training, in the data set's order.

    Args:
        run: the folder of a training run. Its `dataset.json`, or else its records, say which people were held out.
        open_faces: loads the data set, given the side length in pixels that its images should have.

    Raises:
        ReportError: the run was trained on other data, or held nobody out.
    """
    loaded = load_generator(run / GENERATOR_FILE)
    faces = open_faces(loaded.config.generator.resolution).named_by(loaded.config.people)
    known = TrainingData.of(loaded)
    if own := read_data_facts(run):
        share = own.get("heldout_share", known.holdout_share)
        known = replace(known, digest=own.get("digest"), holdout_share=share)
    if known.digest not in {None, faces.digest}:
        raise ReportError(f"the run {run} was not trained on {faces.source}")
    share = known.share_to_hold_out(faces, None, default=DEFAULT_HOLDOUT_SHARE)
    _, held_out = split_by_identity(faces, holdout_share=share)
    if not len(held_out):
        raise ReportError(f"the run {run} has no held-out people (its hold-out share is {share})")
    _, first = np.unique(np.asarray(held_out.identities), return_index=True)
    return held_out.images[np.sort(first)]
