"""Check that all inputs of a report belong to the generator of the same training run.

Those inputs are an evaluation, a batch of images, and the receipt from registering that batch on the chain.

A generator is identified by the SHA-256 of its file, which its training record and every evaluation contain.
A large batch is submitted in several parts. The receipt's field `group`, a hash of the parts' Merkle roots,
identifies the whole batch.
"""

import hashlib
import json
from collections.abc import Mapping, Sequence
from itertools import accumulate, pairwise
from pathlib import Path
from typing import Any, Final

from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.image_records import RECORD_BYTES, Records
from facechain.consensus.statement import group_id
from facechain.gan.base.errors import ReportError
from facechain.gan.measuring.metrics.evaluate import REPORT_FILE
from facechain.gan.models.checkpoints import GENERATOR_FILE
from facechain.gan.models.generators.measurements import without_filter_figures
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.dataset.stage_records import StageRecord

MEASURED_VERDICTS: Final = ("accuracy", "precision", "recall", "auc")
"""The discriminator metrics for which an evaluation must give a confidence interval.

A stored evaluation may lack the intervals.
"""


def generator_hash(run: Path) -> str:
    """Return the SHA-256 of the run's generator, in hexadecimal."""
    return hashlib.sha256((run / GENERATOR_FILE).read_bytes()).hexdigest()


def identity(record: StageRecord) -> str:
    """Return a key for comparing stage records, which each describe one step such as training.

    The key leaves out the record's label, because the same step is labelled differently in different folders.
    It also leaves out the figures that a batch omits from a privacy report.
    """
    return json.dumps({**without_filter_figures(record).to_json(), "label": ""}, sort_keys=True)


def check_evaluation(
    folder: Path, document: Mapping[str, Any] | None, stages: Sequence[StageRecord], *, generator: str
) -> None:
    """Check that the evaluation in `folder` belongs to the generator whose hash is `generator`.

    `document` is the evaluation's JSON, if any. `stages` are the records of the steps that led to it, such as
    training.

    Raises:
        ReportError: the JSON or the records name another generator, or the evaluation has no confidence
            intervals.
    """
    trained = _trained_generator(stages)
    if trained is not None and trained != generator:
        raise ReportError(f"{folder / STAGE_FILE} belongs to a different generator from the run's")
    if document is None:
        return
    if document.get("generator_sha256") != generator:
        raise ReportError(f"{folder / REPORT_FILE} belongs to a different generator from the run's")
    verdicts = document.get("discriminator")
    if isinstance(verdicts, dict) and not all(
        isinstance(verdicts.get(name), dict) for name in MEASURED_VERDICTS
    ):
        raise ReportError(
            f"{folder / REPORT_FILE} was written by an earlier release and has no confidence intervals",
            advice="run facechain evaluate again",
        )


def check_batch(folder: Path, stages: Sequence[StageRecord], *, generator: str) -> None:
    """Raise `ReportError` unless the batch was made by the generator with this hash."""
    trained = _trained_generator(stages)
    if trained != generator:
        raise ReportError(f"{folder} was made by a different generator from the run's")


def check_receipt(receipt: Path, told: Mapping[str, Any], records: Records) -> None:
    """Check that a receipt, the output of submitting a batch, belongs to the batch with the image hashes `records`.

    `receipt` is the receipt's path, and `told` is its parsed JSON.

    Raises:
        ReportError: the receipt is for another batch, or does not identify its batch.
    """
    ends = list(accumulate((int(part["images"]) for part in told.get("parts", ())), initial=0))
    roots = [Records(records.packed[a * RECORD_BYTES : b * RECORD_BYTES]).root() for a, b in pairwise(ends)]
    named = str(told.get("group"))
    if ends[-1] != len(records) or group_id(roots).hex() != named:
        raise ReportError(
            f"{receipt} is the receipt for a different batch (group {named}, {ends[-1]} images)"
        )


def _trained_generator(stages: Sequence[StageRecord]) -> str | None:
    trainings = [record for record in stages if record.stage_type is StageType.TRAINING]
    return trainings[-1].artifact.hex() if trainings else None
