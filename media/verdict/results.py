"""The result types for detecting whether an image is AI-generated.

`SignalResult` is the result of one check, such as the watermark check. `Detection` is the overall verdict.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final, Self

from facechain.consensus.base.exit_codes import ExitCode
from facechain.consensus.base.short_repr import short_repr
from facechain.media.marks.generator_model import name_for_programs

if TYPE_CHECKING:
    from facechain.consensus.audit.combine_registrations import Result
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.media.marks.facts.fact_types import FileFacts
    from facechain.media.matching.comparison import Part

    from .registry_search import Candidate, Lookup


class Signal(StrEnum):
    """The five checks that together decide whether an image is AI-generated.

    The values appear in the JSON output. `LOOK` is the search for a registered image that looks the same.
    """

    MANIFEST = "signed manifest"
    FIELD = "metadata field"
    WATERMARK = "watermark"
    PIXELS = "exact pixels"
    LOOK = "look"

    @property
    def label(self) -> str:
        """The check's name as shown to users, such as "Exact match"."""
        return _LABELS[self]


class Finding(StrEnum):
    """A conclusion about an image's origin, either from one check or from all checks together."""

    WITHDRAWN = "withdrawn"
    """The image was registered as AI-generated, but that claim no longer stands.

    Either the registration or a step in making the image was withdrawn, or the signing key was revoked as
    compromised.
    """
    MARKED = "marked"
    """A registration, a watermark or the file's metadata states that this exact image is AI-generated."""
    ALTERED = "altered"
    """The image appears to be an altered version of another one.

    Either it is a copy or lookalike of an AI-generated image, or it no longer matches its signed C2PA
    manifest.
    """
    UNVOUCHED = "unvouched"
    """The image is registered, but on a chain that could not be shown to be genuine.

    To confirm the chain, the caller needs a trust anchor, such as the network's genesis file.
    """
    OTHERWISE = "says-otherwise"
    """The file's metadata or its registration states an origin other than AI generation, such as a camera."""
    CANNOT_TELL = "cannot-tell"
    """Nothing was found, but some checks could not be carried out."""
    NOT_FOUND = "not-found"

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of `facechain detect` for this finding, unless the command could not reach its node."""
        return _EXIT_CODES[self]


class Confidence(StrEnum):
    """How reliable a detection result is. Members are ordered from highest to lowest."""

    HIGH = "high"
    """A signature or proof that can be traced to something that the user trusts, such as a root certificate."""
    MEDIUM = "medium"
    """Evidence that is seldom wrong, but can be imitated or has an unknown signer."""
    LOW = "low"
    """Evidence that anyone can forge, such as unsigned metadata."""


_LABELS: Final = {
    Signal.MANIFEST: "Content Credentials",
    Signal.FIELD: "Unsigned metadata",
    Signal.WATERMARK: "Watermark",
    Signal.PIXELS: "Exact match",
    Signal.LOOK: "Visual match",
}
_EXIT_CODES: Final = {
    Finding.MARKED: ExitCode.OK,
    Finding.NOT_FOUND: ExitCode.NOT_FOUND,
    Finding.OTHERWISE: ExitCode.NOT_FOUND,
    Finding.ALTERED: ExitCode.FAILED,
    Finding.WITHDRAWN: ExitCode.WITHDRAWN,
    Finding.UNVOUCHED: ExitCode.UNVOUCHED,
    Finding.CANNOT_TELL: ExitCode.UNVOUCHED,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class SignalResult:
    """The result of one check of whether an image is AI-generated, such as the watermark check.

    The field `layer` names the check. The texts may quote the file or the chain, so escape them before
    display.
    """

    layer: Signal
    finding: Finding
    text: str
    """A short phrase that describes this result in the table of checks shown to the user."""
    sure: Confidence | None = None
    """How reliable this check's finding is; None if the check found nothing."""
    headline: str = ""
    """The sentence that sums up the verdict for the user, if this check turns out to be the deciding one."""
    note: str = ""
    """A sentence about this check's result, shown as a note if a different check decides the overall verdict."""
    warning: str = ""
    """A warning, such as "This image was changed after ... signed it", to put before the verdict's summary sentence.

    It is shown with only two verdicts: that the file's metadata claims a non-AI origin, such as a camera, and
    that the checks were inconclusive.
    """
    confirmed: bool | None = None
    """Whether the checked image was confirmed to be a copy of a registered or signed original.

    It is None if this check does not relate the image to an original.
    """
    is_camera: bool = False
    """Whether this check found a claim that a camera took the image."""


@dataclass(frozen=True, slots=True, kw_only=True)
class VerdictRegistration:
    """The registration that a verdict is about: that of the image itself, or of the one that it matches."""

    pixel_hash: bytes
    file_hash: bytes
    author: bytes
    author_name: str | None
    time_ms: int
    """The timestamp of the block that contains the registration, in Unix milliseconds."""
    model: str | None
    batch: bytes
    record: int
    height: int
    is_public: bool
    result: Result
    """The outcome of verifying this registration, for example that it is valid or was withdrawn."""

    @classmethod
    def of(cls, provenance: Provenance, result: Result) -> Self:
        """Summarise an image's registration from its verified `provenance` and the `result` of verifying it."""
        return cls(
            pixel_hash=provenance.record.pixel_hash,
            file_hash=provenance.record.file_hash,
            author=provenance.author,
            author_name=provenance.author_name,
            time_ms=provenance.block_time_ms,
            model=None if provenance.model is None else name_for_programs(provenance.model.stage),
            batch=provenance.batch,
            record=provenance.record_index,
            height=provenance.height,
            is_public=provenance.header.public,
            result=result,
        )

    def as_json(self) -> dict[str, Any]:
        """Return the registration as a JSON object."""
        return {
            "result": self.result.value,
            "pixel_hash": self.pixel_hash.hex(),
            "file_hash": self.file_hash.hex(),
            "author": self.author.hex(),
            "author_name": self.author_name,
            "time_ms": self.time_ms,
            "model": self.model,
            "batch": self.batch.hex(),
            "record_index": self.record,
            "height": self.height,
            "public": self.is_public,
        }


@short_repr("finding", "sure", "headline")
@dataclass(frozen=True, slots=True, kw_only=True)
class Detection:
    """The verdict on whether an image is AI-generated. `layers` holds the results of the individual checks."""

    finding: Finding
    sure: Confidence | None
    """The verdict's confidence: the highest among the checks that reached the same finding."""
    headline: str
    """One or two sentences that say what the image is, who claims so and when, and which model made it."""
    layers: tuple[SignalResult, ...]
    confirmed: bool | None = None
    """Whether a pixel comparison confirmed that the image, or its `part`, is a copy of a registered one.

    None if the verdict is not based on such a match.
    """
    notes: tuple[str, ...] = ()
    """Further findings, one sentence each."""
    not_checked: tuple[str, ...] = ()
    """One sentence for each check that could not be carried out."""
    registration: VerdictRegistration | None = None
    file: FileFacts | None = None
    lookup: Lookup | None = None
    """The result of searching the registered images for this one; None if no search was made."""

    @property
    def match(self) -> Candidate | None:
        """The registered image that this one is a copy of or resembles, with the comparison of the two."""
        return None if self.lookup is None else self.lookup.match

    @property
    def part(self) -> Part | None:
        """The part of the image that `match` refers to, if the image also shows something else."""
        return None if self.match is None else self.match.part

    def as_json(self) -> dict[str, Any]:
        """Return the verdict as the JSON object of `facechain detect --json` and `POST /v1/detect`."""
        others = () if self.lookup is None else self.lookup.others
        comparisons = {} if self.lookup is None else self.lookup.comparisons()
        return {
            "result": self.finding.value,
            "sure": self.sure,
            "headline": self.headline,
            "confirmed": self.confirmed,
            "notes": list(self.notes),
            "not_checked": list(self.not_checked),
            "layers": [
                {
                    "layer": item.layer.value,
                    "result": item.finding.value,
                    "sure": item.sure,
                    "says": item.text,
                }
                for item in self.layers
            ],
            "registration": None if self.registration is None else self.registration.as_json(),
            "part": None if self.part is None else self.part.as_json(),
            "other_watermarks": [
                {
                    "watermark": item.watermark.code.hex(),
                    "registration": VerdictRegistration.of(item.provenance, item.result).as_json(),
                    "confirmed": item.candidate.is_confirmed,
                    "part": None if item.candidate.part is None else item.candidate.part.as_json(),
                }
                for item in others
            ],
            "comparisons": [
                {"file_hash": name.hex(), **item.as_json()} for name, item in comparisons.items()
            ],
            "match": None if self.lookup is None else self.lookup.match_json(),
            "file": None if self.file is None else self.file.as_json(),
        }
