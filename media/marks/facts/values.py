"""The facts about a file as frozen values. Every name in them comes from the file and may hold anything."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import Any, Final

ACTIVE: Final = "active"
PARENT: Final = "parentOf"
CERTIFICATE_CODES: Final = "signingCredential."
"""How C2PA's status codes about a signer's certificate begin."""


class Presence(StrEnum):
    """Whether a file has a C2PA manifest."""

    NONE = "none"
    PRESENT = "present"
    ELSEWHERE = "elsewhere"
    """The file has only the address of one, which is never fetched."""
    DAMAGED = "damaged"


class Origin(StrEnum):
    """How an image was made, according to its chain of manifests."""

    GENERATED = "generated"
    COMPOSITE = "composite"
    """Parts of it are generated."""
    CAMERA = "camera"
    OTHER = "other"
    UNSTATED = "unstated"


class Certificate(StrEnum):
    """The state of a signer's certificate, whoever issued it."""

    VALID = "valid"
    EXPIRED = "expired"
    """Not valid today, and no accepted time stamp shows that it was valid at the time of signing."""
    UNSUITABLE = "unsuitable"
    """Not made for signing manifests."""
    REVOKED = "revoked"
    """According to an OCSP response in the file."""
    UNCHECKED = "unchecked"


class TimeStamp(StrEnum):
    """The state of a signature's time stamp."""

    NONE = "none"
    TRUSTED = "trusted"
    UNTRUSTED = "untrusted"
    INVALID = "invalid"
    UNCHECKED = "unchecked"


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """One manifest of the chain, or an ingredient to which the manifest that lists it gives a source type."""

    id: str | None
    """The manifest's label. None for an ingredient, which has the signer and checks of the manifest that lists it."""
    relationship: str = ACTIVE
    """`active` for the newest manifest; else `parentOf`, `componentOf` or `inputTo`."""
    used_by: int | None = None
    """Index of the step that has this one as an ingredient."""
    signer: str | None = None
    organisation: str | None = None
    software: tuple[str, ...] = ()
    model: str | None = None
    """The generator that its `c2pa.ai-disclosure` names, with the version if an action states one."""
    actions: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    """IPTC's Digital Source Types, by their short names."""
    camera: str | None = None
    """Make and model, from the signed EXIF of a manifest without ingredients."""
    signature_valid: bool | None = None
    """Whether the manifest is as it was signed; None when that was not checked."""
    certificate: Certificate = Certificate.UNCHECKED
    signer_trusted: bool | None = None
    time_stamp: TimeStamp = TimeStamp.UNCHECKED
    time: str | None = None
    """Of the time stamp, in ISO 8601."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ManifestFacts:
    """What the C2PA manifests of a file say."""

    presence: Presence
    address: str | None = None
    """Of a manifest that lies elsewhere."""
    reason: str | None = None
    """Why a damaged one cannot be read."""
    image_unchanged: bool | None = None
    """Whether the file is as the newest manifest signed it; None when that was not or cannot be checked."""
    steps: tuple[Step, ...] = ()
    """The newest first; each stands before its ingredients."""
    problems: tuple[str, ...] = ()
    """C2PA's failure codes."""
    origin: Origin = Origin.UNSTATED
    origin_index: int | None = None
    """Index of the step that names the origin."""
    sources: tuple[str, ...] = ()
    """The source types of that step which decide the origin; none when only its `camera` does."""

    @property
    def active(self) -> Step | None:
        """The newest manifest, which alone is bound to the file."""
        return self.steps[0] if self.steps else None

    @property
    def origin_step(self) -> Step | None:
        """The step that names the origin."""
        return None if self.origin_index is None else self.steps[self.origin_index]

    @property
    def is_checked(self) -> bool:
        """Whether signatures were checked, which takes the extra `c2pa`."""
        return self.active is not None and self.active.signature_valid is not None

    @property
    def is_broken(self) -> bool:
        """Whether the image or its manifests were changed after signing. A bad certificate is not a change."""
        return self.active is not None and False in {self.image_unchanged, self.active.signature_valid}

    @property
    def is_well_formed(self) -> bool:
        """Whether no check failed, apart from those of certificates."""
        return all(code.startswith(CERTIFICATE_CODES) for code in self.problems)

    @property
    def is_origin_intact(self) -> bool:
        """Whether the image is unchanged, with valid signatures and certificates all the way to its origin."""
        path = self._path_to_origin()
        return (
            bool(path and self.image_unchanged)
            and self.is_well_formed
            and all(step.signature_valid and step.certificate is Certificate.VALID for step in path)
        )

    @property
    def is_origin_trusted(self) -> bool:
        """Whether every signer on that way is trusted too: anybody can name a trusted manifest as a parent."""
        return self.is_origin_intact and all(step.signer_trusted for step in self._path_to_origin())

    def _path_to_origin(self) -> list[Step]:
        path, index = [], self.origin_index
        while index is not None:
            path.append(self.steps[index])
            index = self.steps[index].used_by
        return path

    def as_json(self) -> dict[str, Any]:
        """Return the same for programs."""
        return {
            "presence": self.presence.value,
            "address": self.address,
            "reason": self.reason,
            "image_unchanged": self.image_unchanged,
            "problems": list(self.problems),
            "origin": self.origin.value,
            "origin_step": self.origin_index,
            "origin_trusted": self.is_origin_trusted,
            "sources": list(self.sources),
            "steps": [
                {key: list(item) if isinstance(item, tuple) else item for key, item in asdict(step).items()}
                for step in self.steps
            ],
        }


@dataclass(frozen=True, slots=True, kw_only=True)
class Label:
    """Unsigned metadata that a generator leaves in its files. It never holds any of the file's text."""

    tool: str
    field: str
    """Where it was found, such as `PNG text` or `EXIF`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FileFacts:
    """Everything that a file's metadata says about its origin."""

    manifest: ManifestFacts
    source_field: str | None = None
    """IPTC's unsigned Digital Source Type, by its short name."""
    labels: tuple[Label, ...] = ()

    def as_json(self) -> dict[str, Any]:
        """Return the same for programs."""
        return {
            "manifest": self.manifest.as_json(),
            "source_field": self.source_field,
            "labels": [asdict(label) for label in self.labels],
        }
