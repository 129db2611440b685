"""Defines the unsigned record of one step ("stage") in making images, such as training, generating or filtering.

`stage.json`, `batch.json` and the outbox store lists of them, in which a record refers to earlier ones by short labels.
The labels are replaced by statement ids as the stages are signed. docs/formats.md describes the format.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Self

from facechain.consensus.base.hashing import ZERO_HASH
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import (
    MAX_KEY_BYTES,
    MAX_NAME_BYTES,
    MAX_STAGE_DETAILS,
    MAX_STAGE_INPUTS,
    MAX_VALUE_BYTES,
    Stage,
)
from facechain.system.errors import ExplainedError

_STATEMENT_ID: Final = re.compile(r"[0-9a-f]{64}")


class StageError(ExplainedError):
    """The provenance record of a pipeline step is invalid, for example too large or based on an unknown step."""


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
        if not self.label or is_statement_id(self.label):
            raise StageError(f"a stage needs a unique label that is not 64 hex digits, not {self.label!r}")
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
    def from_json(cls, value: Any) -> Self:
        """Parse a provenance record from its JSON object. Raise `StageError` if it is invalid."""
        try:
            if not isinstance(value["inputs"], list) or not isinstance(value["details"], list):
                raise StageError("the inputs and details of a stage record must be lists")
            return cls(
                label=_text(value["label"]),
                stage_type=StageType[_text(value["stage_type"]).upper()],
                artifact=bytes.fromhex(_text(value["artifact"])),
                inputs=tuple(map(_text, value["inputs"])),
                name=_text(value["name"]),
                details=tuple((_text(key), _text(text)) for key, text in value["details"]),
            )
        except (KeyError, TypeError, ValueError) as error:
            raise StageError(
                f"this is not a valid stage record: {error!r:.120}",
                advice="a stage needs label, stage_type, artifact (a hash in hex), inputs, name and details (pairs "
                "of strings)",
            ) from error

    def payload(self, ids: Mapping[str, bytes]) -> Stage:
        """Return the statement's payload. `ids` maps the labels of the inputs to their ids; a missing one raises KeyError."""
        return Stage(
            stage_type=self.stage_type,
            artifact=self.artifact,
            inputs=tuple(resolve(reference, ids) for reference in self.inputs),
            name=self.name,
            details=self.details,
        )


def is_statement_id(reference: str) -> bool:
    """Return whether an item of `StageRecord.inputs` is a statement id in hex. Otherwise it is a record's label."""
    return _STATEMENT_ID.fullmatch(reference) is not None


def resolve(reference: str, ids: Mapping[str, bytes]) -> bytes:
    """Return the id of a stage, given that id in hex or a label. A label that `ids` lacks raises KeyError."""
    return bytes.fromhex(reference) if is_statement_id(reference) else ids[reference]


def extend(stages: Sequence[StageRecord], *added: StageRecord) -> tuple[StageRecord, ...]:
    """Return the provenance records `stages` followed by `added`, after checking the references between them.

    Each record needs a unique label. Its inputs must be labels of earlier records, or ids of statements on
    the chain.
    """
    result = (*stages, *added)
    known: set[str] = set()
    for record in result:
        if record.label in known:
            raise StageError(f"a stage needs a unique label, but {record.label[:80]!r} is taken")
        if unknown := [name for name in record.inputs if name not in known and not is_statement_id(name)]:
            raise StageError(
                f"the input {unknown[0][:80]!r} of {record.label[:80]!r} is not an earlier stage"
            )
        known.add(record.label)
    return result


def _text(value: object) -> str:
    if not isinstance(value, str):
        raise TypeError(f"expected text, got {type(value).__name__}")
    value.encode()  # JSON can spell half of a surrogate pair, which no statement can contain
    return value


def _check(holds: bool, what: str, expected: str, got: str) -> None:  # noqa: FBT001 - a guard
    if not holds:
        raise StageError(f"a stage record is invalid ({what}): {got:.300}", advice=f"use {expected}")
