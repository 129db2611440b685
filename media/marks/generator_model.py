"""Describes the AI model that generated an image, both for the ledger and for the image's C2PA manifest.

On the ledger, the model is recorded as the `training` step of the image's provenance. The model's name is
whatever the user says it is, and is not verified.

Source: C2PA technical specification 2.4, sections "Actions" (`softwareAgent`) and "AI Disclosure"; RFC 6920.
"""

import base64
from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

from facechain.consensus.audit.model_terms import BUILT_IN_NAMES, FROM_PORTRAITS_TERMS, TERMS, trained_from
from facechain.consensus.base.encoding import as_text
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import MAX_NAME_BYTES, Stage
from facechain.media.errors import MarkError

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch

VERSION_BYTES_MAX: Final = 64
VERSION_DETAIL: Final = "model_version"
"""The key under which a model's version is stored in the ledger statement that describes the model."""
DISCLOSURE: Final = "c2pa.ai-disclosure"
ANY_MODEL_TYPE: Final = "c2pa.types.model"
"""The value for "an AI model of any type", used where a C2PA manifest names the model that made the image.

C2PA's more specific values name the model's file format, which facechain does not know.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Model:
    """A generator's name, with an optional version and hash of its weights.

    Raises:
        MarkError: the name or version is empty, too long or contains control characters, or the hash is not
            32 bytes.
    """

    name: str
    """The model's name, at most 128 bytes of UTF-8."""
    version: str | None = None
    """The model's version, at most 64 bytes of UTF-8."""
    weights: bytes | None = None
    """SHA-256 of the weights file."""

    def __post_init__(self) -> None:
        _check_text("name", self.name, MAX_NAME_BYTES)
        if self.version is not None:
            _check_text("version", self.version, VERSION_BYTES_MAX)
        if self.weights is not None and len(self.weights) != HASH_BYTES:
            raise MarkError(
                f"the hash of the model's weights is {len(self.weights)} bytes long, but a SHA-256 hash is {HASH_BYTES}"
            ).with_values(expected=f"a SHA-256 of {HASH_BYTES} bytes", got=f"{len(self.weights)} bytes")

    @classmethod
    def of(cls, model: Model | str) -> Model:
        """Return a `Model` unchanged, or make one from a name."""
        return model if isinstance(model, Model) else cls(name=model)

    @property
    def label(self) -> str:
        """The name and version for display, such as "flux, version 1.1"."""
        return model_label(self.name, self.version)

    def stage(self) -> Stage:
        """Return this model's description for the ledger: the `training` stage of an image's provenance."""
        return Stage(
            stage_type=StageType.TRAINING,
            artifact=self.weights or bytes(HASH_BYTES),
            inputs=(),
            name=self.name,
            details=() if self.version is None else ((VERSION_DETAIL, self.version),),
        )

    def software_agent(self) -> dict[str, str]:
        """Return the `softwareAgent` field for the C2PA action that created an image."""
        return {"name": self.name} | ({} if self.version is None else {"version": self.version})

    def disclosure(self) -> dict[str, str]:
        """Return the C2PA manifest entry (`c2pa.ai-disclosure`) that names this model as the maker of an image."""
        content = {"modelType": ANY_MODEL_TYPE, "modelName": self.name}
        if self.weights is not None:
            digest = base64.urlsafe_b64encode(self.weights).rstrip(b"=").decode()
            content["modelIdentifier"] = f"ni:///sha-256;{digest}"
        return content


def version_in(stage: Stage) -> str | None:
    """Return the model's version from the ledger statement that describes the model, or None if it states none."""
    return dict(stage.details).get(VERSION_DETAIL)


def model_label(name: str, version: str | None) -> str:
    """Format a model's name and optional version for display."""
    return f"{name}, version {version}" if version else name


def distinct_name(name: str, weights: bytes, details: Mapping[str, str]) -> str:
    """Return a model's name, with a remark if it could be mistaken for a built-in generator.

    A model that was trained from `portraits` also gets a remark saying so.
    """
    remarks, plain = [], name.strip().casefold()
    has_credit = details.get(TERMS, "").startswith(
        FROM_PORTRAITS_TERMS
    )  # all that a folder of images passes on
    is_descendant = has_credit or trained_from(weights.hex(), details) == "portraits"
    if plain in BUILT_IN_NAMES.values() and BUILT_IN_NAMES.get(weights.hex()) != plain:
        remarks.append("not the built-in one" if any(weights) or is_descendant else "as its author calls it")
    if is_descendant:
        remarks.append("trained from portraits")
    return f"{name} ({', but '.join(remarks)})" if remarks else name


class AnyStage(Protocol):
    """A stage, signed or not."""

    @property
    def stage_type(self) -> StageType: ...
    @property
    def name(self) -> str: ...
    @property
    def artifact(self) -> bytes: ...
    @property
    def details(self) -> tuple[tuple[str, str], ...]: ...


def name_in(stage: AnyStage) -> str:
    """Return the display name of a stage. For a training stage, this is the model's `distinct_name`."""
    if stage.stage_type is not StageType.TRAINING:
        return stage.name
    return distinct_name(stage.name, stage.artifact, dict(stage.details))


def _check_text(field: str, text: str, max_bytes: int) -> None:
    problem = f"the model's {field} cannot be used"
    if not isinstance(text, str):
        raise MarkError(f"{problem}: it must be a string, not {text!r}")
    try:
        as_text(text, field, max_bytes=max_bytes)
    except DecodeError as error:
        raise MarkError(
            f"{problem}: it must have at most {max_bytes} bytes and no control characters"
        ).with_values(expected=str(error.expected), got=str(error.got)) from error
    except UnicodeEncodeError as error:
        raise MarkError(f"{problem}: {text!a} is not valid UTF-8").with_values(
            expected="UTF-8", got=ascii(text)
        ) from error
    if not text.strip():
        raise MarkError(f"{problem}: it is empty").with_values(expected="some text", got="nothing")


def common_model(batch: RegisteredBatch) -> Stage | None:
    """Return the stage of the model that every part of a batch names, or None if they name different ones or none."""
    stages = [part.provenance.model.stage for part in batch.parts if part.provenance.model is not None]
    names = {(name_for_programs(stage), version_in(stage)) for stage in stages}
    return stages[0] if len(stages) == len(batch.parts) and len(names) == 1 else None


def name_for_programs(stage: AnyStage) -> str:
    """Return a stage's registered name, for use in machine-readable output.

    A remark is added only if a model falsely uses the name of a built-in generator.
    """
    is_known = any(stage.artifact) or dict(stage.details).get(TERMS, "").startswith(FROM_PORTRAITS_TERMS)
    is_namesake = is_known and stage.name.strip().casefold() in BUILT_IN_NAMES.values()
    return name_in(stage) if is_namesake else stage.name
