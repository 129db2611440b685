"""Merge an evaluation with an earlier one of the same generator.

For example, the metrics of a slow feature network can be added later, measured on fewer faces. Each metric
records its own sample size, so one document can hold the results of both evaluations.
"""

import logging
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from facechain.consensus.audit.privacy_claims import DATA_DIGEST, WITHHELD
from facechain.gan.base.errors import CheckpointError, ReportError
from facechain.gan.base.json_files import read_document
from facechain.gan.base.provenance_records import read_stages
from facechain.gan.base.result_folders import check_result_folder
from facechain.gan.models.generators.generation import AnyGenerator
from facechain.gan.models.generators.load_generator import SAFETENSORS_FILE, file_digest, find_generator
from facechain.gan.models.generators.onnx_generator import ONNX_FILE
from facechain.gan.real_faces.data_record import OPERATOR_FOLDER
from facechain.media.dataset.layout import STAGE_FILE, batch_at

from .discriminator import DiscriminatorMetrics
from .evaluate import REPORT_FILE, SPLIT, Evaluation
from .evaluated_faces import EvaluatedFaces
from .results_and_intervals import MetricResult

MATCHING_FIELDS: Final = ("generator_sha256", DATA_DIGEST, "split", "resizer", "seed")
"""The fields that must be equal for two evaluations to be merged."""
UNCONFIRMED_FACES: Final = (
    "cannot confirm that the earlier evaluation used the same faces, because their digest was left out or salted with a "
    "secret that is not available here. The figures are merged, but the result does not identify the faces. If you "
    "are unsure, measure everything again without --beside"
)

log = logging.getLogger(__name__)


def join_earlier(
    found: Evaluation, earlier: Mapping[str, Any], *, on_warning: Callable[[str], object] = log.warning
) -> Evaluation:
    """Return the new evaluation `found`, extended with the metrics that only the evaluation `earlier` has.

    If it cannot be told whether both used the same faces, `on_warning` is called, and the result names no faces.

    Raises:
        ReportError: `earlier` is damaged, or was made with a different generator, data set, split, resizing
            method or seed.
    """
    faces = found.faces or EvaluatedFaces(
        public_name=str(found.facts[DATA_DIGEST]), other_names=frozenset({found.plain_digest})
    )
    has_same_faces = faces.are_those_of(earlier)
    if has_same_faces is not False:
        earlier = {**earlier, DATA_DIGEST: found.facts[DATA_DIGEST]}
    for name in MATCHING_FIELDS:
        if earlier.get(name) != found.facts[name]:
            raise ReportError(
                f"the earlier evaluation has a different {name}: {earlier.get(name)} instead of "
                f"{found.facts[name]}"
            )
    own = {measure.name for measure in found.measures}
    stored = earlier.get("discriminator")
    try:
        measures = [MetricResult.from_json(item) for item in earlier["measures"]]
        judgement = DiscriminatorMetrics.from_json(stored) if isinstance(stored, dict) else None
    except (KeyError, TypeError, ValueError) as error:
        raise ReportError(
            f"the earlier evaluation is damaged ({error!r})",
            advice="run facechain evaluate again",
        ) from error
    if has_same_faces is None:
        on_warning(UNCONFIRMED_FACES)
        found = replace(found, facts={**found.facts, DATA_DIGEST: WITHHELD}, faces=EvaluatedFaces())
    kept = tuple(measure for measure in measures if measure.name not in own)
    return replace(found, measures=(*kept, *found.measures), judgement=found.judgement or judgement)


def earlier_share(earlier: Mapping[str, Any], limit: Callable[[float], float]) -> float | None:
    """Return the share of people that an earlier evaluation held out, so that a new one can be merged with it.

    Raises ReportError if `limit` lowers that share, because the earlier figures then include training faces.
    """
    try:
        share = float(str(earlier.get("split")).removeprefix(SPLIT))
    except ValueError:
        return None
    if limit(share) < share:
        raise ReportError(
            f"the earlier evaluation assumed a hold-out share of {share:g}, but the run held out only "
            f"{limit(share):g}",
            advice="measure everything again, without --beside",
        )
    return share


def check_out_folder(folder: Path, loaded: AnyGenerator) -> None:
    """Check that an evaluation of `loaded` may be written into `folder`.

    Raises:
        ReportError: it would replace the records of another generator.
        ConfigError: the folder is a run that has no generator yet.
    """
    is_trained = (folder / SAFETENSORS_FILE).is_file()
    if not is_trained and not (folder / ONNX_FILE).is_file():
        if batch_at(folder):  # it keeps its records in another file
            logging.getLogger(__name__).warning(
                "warning: %s is a batch, and audits will report the evaluation's files in it as foreign",
                folder,
            )
        elif not is_registered_from(folder, loaded):
            check_result_folder(folder)
        return
    if (own := file_digest(find_generator(folder))) == loaded.digest:
        return
    if is_trained or any(stage.artifact == own for stage in read_stages(folder / STAGE_FILE)):
        raise ReportError(
            f"{folder} contains a generator other than {loaded.path}, and the evaluation would replace "
            "its records",
            advice="choose another --out",
        )


def is_registered_from(folder: Path, loaded: AnyGenerator) -> bool:
    """Return whether an evaluation in `folder` is registered with batches of `loaded`: those read the records beside it."""
    with suppress(CheckpointError):
        if file_digest(find_generator(folder)) == loaded.digest:
            return True
    return folder.resolve() == loaded.path.parent.resolve()


def evaluation_folder(out: Path) -> Path:
    """Return the folder with the results of `evaluate --out`. In a private run, that is the operator's folder."""
    return out / OPERATOR_FOLDER if (out / OPERATOR_FOLDER / REPORT_FILE).is_file() else out


def read_earlier(folder: Path) -> dict[str, Any]:
    """Return the JSON results that an earlier `facechain evaluate --out` saved in `folder`.

    Raises:
        ReportError: the file with the results is missing or damaged.
    """
    document = read_document(evaluation_folder(folder) / REPORT_FILE)
    if document is None:
        raise ReportError(f"there is no earlier evaluation in {folder}: {REPORT_FILE} is missing")
    return document
