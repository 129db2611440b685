"""Makes, saves and reads the records of the steps ("stages") in making images, such as training, generating and filtering.

Once signed and submitted to the chain, these records are an image's provenance.

Each step writes `stage.json` next to its output, with the records of all earlier steps followed by its own,
so that any output can be submitted by itself. docs/formats.md describes the format.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from facechain.consensus.audit.model_terms import image_terms, model_terms
from facechain.consensus.audit.publishable_digests import publishable_details
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import ZERO_HASH
from facechain.consensus.enums_and_permissions import StageType
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.dataset.stage_records import StageError, StageRecord, extend
from facechain.media.files.generator_verdict import VERDICT_FIELD, GeneratorVerdict
from facechain.system.files.atomic_write import write_atomically

from .json_files import DOCUMENT_BYTES_MAX, canonical_json, read_bounded

FORMAT = "facechain-stages-1"


def make_record(
    kind: StageType,
    name: str,
    facts: Mapping[str, object],
    *,
    source: str | None,
    artifact: bytes = ZERO_HASH,
) -> StageRecord:
    """Build the provenance record of one pipeline step, labelled with the name of its type, such as "training".

    `facts` become the record's details. `source` is the label or statement id of the step that this one builds
    on, if there is one. `artifact` is the SHA-256 of what the step produced.
    """
    inputs, details = (source,) if source else (), make_details(facts)
    return StageRecord(
        label=kind.label, stage_type=kind, artifact=artifact, inputs=inputs, name=name, details=details
    )


def make_details(facts: Mapping[str, object]) -> tuple[tuple[str, str], ...]:
    """Convert a dict to the form in which a provenance record stores its details: sorted pairs of strings.

    Floats are written with six significant digits.
    """
    texts = {key: f"{fact:.6g}" if isinstance(fact, float) else str(fact) for key, fact in facts.items()}
    return tuple(sorted(texts.items(), key=lambda pair: pair[0].encode()))


def find_label(stages: Iterable[StageRecord], kind: StageType) -> str | None:
    """Return the label of the last provenance record of type `kind`, or None if `stages` has no such record.

    A label is the name by which later records refer to a record.
    """
    labels = [record.label for record in stages if record.stage_type is kind]
    return labels[-1] if labels else None


def training_record(stages: Sequence[StageRecord]) -> StageRecord | None:
    """Return the record that describes the model, or None if `stages` has none."""
    return next((record for record in reversed(stages) if record.stage_type is StageType.TRAINING), None)


def without_plain_digests(stages: Sequence[StageRecord]) -> tuple[StageRecord, ...]:
    """Return a generator's records, without any plain digest of real faces that its data set stage does not show."""
    return tuple(replace(record, details=publishable_details(record.details, stages)) for record in stages)


def terms_of(training: StageRecord | None) -> str | None:
    """Return the terms of use of a model's images, or None if its training record leaves them open."""
    return None if training is None else model_terms(training.artifact.hex(), dict(training.details))


def recorded_terms(stages: Sequence[StageRecord]) -> str | None:
    """Return the terms of use of the images that have these records, or None if they leave them open."""
    generation = (dict(record.details) for record in stages if record.stage_type is StageType.GENERATION)
    return image_terms(training_record(stages), next(generation, {}))


def stages_document(stages: Sequence[StageRecord]) -> dict[str, object]:
    """Return the content of a `stage.json` with these provenance records."""
    return {"format": FORMAT, "stages": [record.to_json() for record in extend(stages)]}


def write_stages(
    folder: Path, stages: Sequence[StageRecord], verdict: GeneratorVerdict | None = None
) -> Path:
    """Save the provenance records `stages` as `stage.json` in `folder`, and return that file's path.

    `verdict` applies to the faces that the folder shows, if they were generated.
    """
    data = canonical_json(
        stages_document(stages) | ({} if verdict is None else {VERDICT_FIELD: verdict.to_json()})
    )
    path = folder / STAGE_FILE
    write_atomically(path, lambda temporary: temporary.write_bytes(data))
    return path


def read_stages(path: Path) -> tuple[StageRecord, ...]:
    """Read the records of a `stage.json`. A missing file gives no records."""
    if not path.exists():
        return ()
    try:
        loaded: object = parse_json(read_bounded(path, DOCUMENT_BYTES_MAX))
    except (ValueError, RecursionError) as error:
        raise StageError(f"the stage file {path} is not JSON: {error}") from error
    if not isinstance(loaded, dict) or loaded.get("format") != FORMAT:
        raise StageError(f"the stage file {path} is not in the {FORMAT} format")
    items = loaded.get("stages")
    if not isinstance(items, list):
        raise StageError(f"the stage file {path} has no list of stages")
    return extend([StageRecord.from_json(item) for item in items])
