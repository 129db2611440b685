"""Defines the records of the steps ("stages") in making images, such as training, generating and filtering.

Once signed and submitted to the chain, these records are an image's provenance.

Each step writes `stage.json` next to its output, with the records of all earlier steps followed by its own,
so that any output can be submitted by itself. docs/formats.md describes the format.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from facechain.consensus.audit.model_terms import image_terms, model_terms
from facechain.consensus.audit.publishable_digests import publishable_details
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import ZERO_HASH
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import (
    MAX_KEY_BYTES,
    MAX_NAME_BYTES,
    MAX_STAGE_DETAILS,
    MAX_STAGE_INPUTS,
    MAX_VALUE_BYTES,
)
from facechain.media.dataset.layout import STAGE_FILE
from facechain.media.files.generator_verdict import VERDICT_FIELD, GeneratorVerdict
from facechain.system.files.atomic_write import write_atomically

from .errors import StageError
from .json_files import DOCUMENT_BYTES_MAX, canonical_json, read_bounded

FORMAT = "facechain-stages-1"
_STATEMENT_ID = re.compile(r"[0-9a-f]{64}")


@dataclass(frozen=True, slots=True, kw_only=True)
class StageRecord:
    """The unsigned provenance record of one pipeline step, such as training.

    `inputs` names the steps that this one builds on. Each is the `label` of an earlier record, or the hex id
    of a statement on the chain.
    """

    label: str
    stage_type: StageType
    artifact: bytes = ZERO_HASH
    inputs: tuple[str, ...] = ()
    name: str
    details: tuple[tuple[str, str], ...] = ()

    def __post_init__(self) -> None:
        """Check the protocol's limits now, so that a record does not fail only when it is submitted."""
        _check(
            self.label != "" and not is_statement_id(self.label),
            "label",
            "a text that is no statement id",
            self.label,
        )
        _check(len(self.artifact) == len(ZERO_HASH), "artifact", "a SHA-256 hash", self.artifact.hex())
        _check(
            len(self.inputs) <= MAX_STAGE_INPUTS,
            "number of inputs",
            f"at most {MAX_STAGE_INPUTS}",
            str(len(self.inputs)),
        )
        _check(
            len(self.name.encode()) <= MAX_NAME_BYTES, "name", f"at most {MAX_NAME_BYTES} bytes", self.name
        )
        _check(
            len(self.details) <= MAX_STAGE_DETAILS,
            "number of details",
            f"at most {MAX_STAGE_DETAILS}",
            str(len(self.details)),
        )
        keys = [key.encode() for key, _ in self.details]
        _check(keys == sorted(set(keys)), "order of details", "sorted keys without repeats", str(keys))
        for key, value in self.details:
            fits = len(key.encode()) <= MAX_KEY_BYTES and len(value.encode()) <= MAX_VALUE_BYTES
            _check(
                fits,
                "length of a detail",
                f"at most {MAX_KEY_BYTES} bytes in a key and {MAX_VALUE_BYTES} in a value",
                key,
            )

    def to_json(self) -> dict[str, object]:
        """Return this provenance record as a JSON object for `stage.json` (see docs/formats.md)."""
        return {
            "label": self.label,
            "stage_type": self.stage_type.label,
            "artifact": self.artifact.hex(),
            "inputs": list(self.inputs),
            "name": self.name,
            "details": [list(pair) for pair in self.details],
        }

    @classmethod
    def from_json(cls, value: Mapping[str, object]) -> StageRecord:
        """Parse a provenance record from its JSON object. Raise `StageError` if it is invalid."""
        try:
            inputs, details = value["inputs"], value["details"]
            if not isinstance(inputs, list) or not isinstance(details, list):
                raise StageError("the inputs and details of a stage record must be lists")
            return cls(
                label=str(value["label"]),
                stage_type=StageType[str(value["stage_type"]).upper()],
                artifact=bytes.fromhex(str(value["artifact"])),
                inputs=tuple(str(item) for item in inputs),
                name=str(value["name"]),
                details=tuple((str(key), str(text)) for key, text in details),
            )
        except (KeyError, ValueError, TypeError) as error:
            raise StageError(f"cannot read a stage record ({type(error).__name__}: {error})") from error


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


def is_statement_id(reference: str) -> bool:
    """Return whether an item of `StageRecord.inputs` is a statement id in hex. Otherwise it is a record's label."""
    return _STATEMENT_ID.fullmatch(reference) is not None


def extend(stages: Sequence[StageRecord], *added: StageRecord) -> tuple[StageRecord, ...]:
    """Return the provenance records `stages` followed by `added`, after checking the references between them.

    Each record needs a unique label. Its inputs must be labels of earlier records, or ids of statements on
    the chain.
    """
    result = (*stages, *added)
    known: set[str] = set()
    for record in result:
        _check(
            record.label not in known, "label already taken", "a label that no other stage has", record.label
        )
        for reference in record.inputs:
            _check(
                is_statement_id(reference) or reference in known,
                "input",
                "a statement id or an earlier label",
                reference,
            )
        known.add(record.label)
    return result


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


def _check(holds: bool, what: str, expected: str, got: str) -> None:  # noqa: FBT001 - a guard
    if not holds:
        raise StageError(f"a stage record is invalid ({what}): {got:.300}", advice=f"use {expected}")
