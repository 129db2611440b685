"""Defines the immutable types that describe what an image file's metadata claims about its origin.

Names of signers, software and cameras are copied from the file, so they are untrusted input.
"""

from dataclasses import asdict, dataclass
from enum import StrEnum
from typing import Any, Final

ACTIVE: Final = "active"
PARENT: Final = "parentOf"
CERTIFICATE_CODES: Final = "signingCredential."
"""The prefix of C2PA's status codes about a signer's certificate."""


class Presence(StrEnum):
    """Whether a file has a C2PA manifest."""

    NONE = "none"
    PRESENT = "present"
    ELSEWHERE = "elsewhere"
    """The file only has the URL of a remote manifest, which is never fetched."""
    DAMAGED = "damaged"


class Origin(StrEnum):
    """How an image was made, according to its C2PA manifests."""

    GENERATED = "generated"
    COMPOSITE = "composite"
    """Parts of the image are generated."""
    CAMERA = "camera"
    OTHER = "other"
    UNSTATED = "unstated"


class Certificate(StrEnum):
    """The state of a signer's certificate, regardless of whether its issuer is trusted."""

    VALID = "valid"
    EXPIRED = "expired"
    """The certificate is not valid today, and no accepted time stamp shows that it was valid when it signed."""
    UNSUITABLE = "unsuitable"
    """The certificate is not meant for signing manifests."""
    REVOKED = "revoked"
    """An OCSP response in the file says that the certificate was revoked."""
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
    """One entry in the editing history that an image's C2PA metadata records.

    Usually it is a manifest: one signed record of how the image was made or edited. It can also be an input
    image ("ingredient") that has no manifest, if the manifest that used it says how it was made.
    """

    id: str | None
    """The identifier (label) of the C2PA manifest that this history entry describes.

    It is None for an input image that has no manifest of its own. The signer and verification results are
    then those of the manifest that lists the input image.
    """
    relationship: str = ACTIVE
    """How this entry of the image's history was used by the later C2PA manifest that lists it.

    It is `parentOf` (the image that was edited), `componentOf` (a part that was included) or `inputTo`
    (another input). The newest manifest, which nothing lists, has `active`.
    """
    used_by: int | None = None
    """The later step of the image's history that used this step as an input, as an index into `ManifestFacts.steps`.

    It is None for the newest step.
    """
    signer: str | None = None
    organisation: str | None = None
    software: tuple[str, ...] = ()
    model: str | None = None
    """The AI model that made the image according to this C2PA manifest, with its version if one is stated."""
    actions: tuple[str, ...] = ()
    sources: tuple[str, ...] = ()
    """How the image was made according to this history entry, as IPTC Digital Source Types like `digitalCapture`."""
    camera: str | None = None
    """The camera's make and model, if this C2PA manifest has signed EXIF data and lists no input images."""
    signature_valid: bool | None = None
    """Whether the manifest is unchanged since it was signed; None if that was not checked."""
    certificate: Certificate = Certificate.UNCHECKED
    signer_trusted: bool | None = None
    time_stamp: TimeStamp = TimeStamp.UNCHECKED
    time: str | None = None
    """The time in the signature's time stamp, in ISO 8601."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ManifestFacts:
    """The claims in a file's C2PA manifests, and the results of verifying them."""

    presence: Presence
    address: str | None = None
    """The URL of a remote manifest, if `presence` is `ELSEWHERE`."""
    reason: str | None = None
    """Why the manifest cannot be read, if `presence` is `DAMAGED`."""
    image_unchanged: bool | None = None
    """Whether the file is unchanged since its newest manifest was signed; None if that is unknown."""
    steps: tuple[Step, ...] = ()
    """The image's editing history: its C2PA manifests and the input images that they list.

    The newest manifest comes first, and each manifest comes before its own inputs.
    """
    problems: tuple[str, ...] = ()
    """The failure codes that the C2PA library reported."""
    origin: Origin = Origin.UNSTATED
    origin_index: int | None = None
    """Which entry of the image's history says how the image was made, as an index into `steps`; None if none does."""
    sources: tuple[str, ...] = ()
    """The IPTC terms in the manifests, such as `trainedAlgorithmicMedia`, from which `origin` was concluded.

    It is empty if the only evidence is a camera's signed EXIF data.
    """

    @property
    def active(self) -> Step | None:
        """The newest C2PA manifest, the only one whose signature covers the file's bytes; None if there is none."""
        return self.steps[0] if self.steps else None

    @property
    def origin_step(self) -> Step | None:
        """The entry of the image's C2PA history that states how the image was made; None if no entry does."""
        return None if self.origin_index is None else self.steps[self.origin_index]

    @property
    def is_checked(self) -> bool:
        """Whether the manifests' signatures were verified, which needs the optional C2PA library."""
        return self.active is not None and self.active.signature_valid is not None

    @property
    def is_broken(self) -> bool:
        """Whether the image or its manifests were changed after signing. A bad certificate is not a change."""
        return self.active is not None and False in {self.image_unchanged, self.active.signature_valid}

    @property
    def is_well_formed(self) -> bool:
        """Whether all C2PA checks passed, ignoring those of certificates."""
        return all(code.startswith(CERTIFICATE_CODES) for code in self.problems)

    @property
    def is_origin_intact(self) -> bool:
        """Whether the claim about how the image was made has not been tampered with.

        The file must be unchanged since it was last signed. Every manifest from the newest back to the one
        that makes the claim must have a valid signature and certificate. The signers need not be trusted.
        """
        path = self._path_to_origin()
        return (
            bool(path and self.image_unchanged)
            and self.is_well_formed
            and all(step.signature_valid and step.certificate is Certificate.VALID for step in path)
        )

    @property
    def is_origin_trusted(self) -> bool:
        """Whether the claim about how the image was made is intact and comes only through trusted signers.

        Every manifest from the newest back to the one that makes the claim must have a trusted signer.
        Checking only the manifest with the claim is not enough, because anyone can list a trusted manifest as
        the parent of their own image.
        """
        return self.is_origin_intact and all(step.signer_trusted for step in self._path_to_origin())

    def _path_to_origin(self) -> list[Step]:
        path, index = [], self.origin_index
        while index is not None:
            path.append(self.steps[index])
            index = self.steps[index].used_by
        return path

    def as_json(self) -> dict[str, Any]:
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
    """A finding that a generator such as ComfyUI left unsigned metadata in an image file.

    It names the generator and the kind of metadata. It never quotes the metadata, which may contain a private
    prompt.
    """

    tool: str
    field: str
    """Where the metadata was found, such as `PNG text` or `EXIF`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FileFacts:
    """Everything that a file's metadata says about its origin."""

    manifest: ManifestFacts
    source_field: str | None = None
    """How the image was made according to its unsigned XMP metadata, as an IPTC term such as `digitalCapture`."""
    labels: tuple[Label, ...] = ()

    def as_json(self) -> dict[str, Any]:
        return {
            "manifest": self.manifest.as_json(),
            "source_field": self.source_field,
            "labels": [asdict(label) for label in self.labels],
        }
