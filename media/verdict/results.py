"""The result of each signal, and the verdict that they come to."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final, Self

from ...consensus.base.exit_codes import ExitCode

if TYPE_CHECKING:
    from ...consensus.audit.outcome import Result
    from ...consensus.audit.provenance import Story
    from ..marks.facts import FileFacts
    from .lookup import Candidate, Lookup


class Signal(StrEnum):
    """The five things that are checked. The values are those of the JSON answer."""

    MANIFEST = "signed manifest"
    FIELD = "metadata field"
    WATERMARK = "watermark"
    PIXELS = "exact pixels"
    LOOK = "look"

    @property
    def label(self) -> str:
        """Its name for people."""
        return _LABELS[self]


class Finding(StrEnum):
    """The result of one signal, or of the whole check."""

    WITHDRAWN = "withdrawn"
    """Registered as AI-generated, but the image or what it was made with was withdrawn, or its key is disputed."""
    MARKED = "marked"
    """Somebody states that this very image is AI-generated."""
    ALTERED = "altered"
    """A copy of such an image, or one that resembles it, or one that no longer matches its signed manifest."""
    UNVOUCHED = "unvouched"
    """Registered on a chain for which the caller has no trust anchor."""
    OTHERWISE = "says-otherwise"
    """The file states another origin, such as a camera."""
    CANNOT_TELL = "cannot-tell"
    """Nothing was found, but not everything could be checked."""
    NOT_FOUND = "not-found"

    @property
    def exit_code(self) -> ExitCode:
        """The exit code of `facechain detect` with this result, provided that the node answered."""
        return _EXIT_CODES[self]


class Confidence(StrEnum):
    """How far a result can be relied on, the highest first."""

    HIGH = "high"
    """A signature or proof that leads to a trust anchor."""
    MEDIUM = "medium"
    """Seldom wrong, but it can be imitated, or its signer is unknown."""
    LOW = "low"
    """Anybody can write it."""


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
    """What one signal shows. The texts may hold names from the file or the chain, so escape them."""

    layer: Signal
    finding: Finding
    text: str
    """A phrase for the table of signals."""
    sure: Confidence | None = None
    """None if the signal found nothing."""
    headline: str = ""
    """The sentence that heads the answer if this signal decides."""
    note: str = ""
    """The sentence that is added if another signal overrules this one."""
    warning: str = ""
    """A clause that opens the headline if another signal decides and finds no mark."""
    confirmed: bool | None = None
    """Whether a comparison shows that the image is a copy; None if the signal is about this very image."""
    is_camera: bool = False
    """The signal states that a camera took the image."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisteredImage:
    """The registration that a verdict is about: that of the image itself, or of the one that it matches."""

    pixel_hash: bytes
    file_hash: bytes
    author: bytes
    author_name: str | None
    time_ms: int
    """Of its block."""
    model: str | None
    batch: bytes
    record: int
    height: int
    is_public: bool
    result: Result
    """What an audit of that image answers."""

    @classmethod
    def of(cls, provenance: Story, result: Result) -> Self:
        """Take the facts from verified evidence."""
        return cls(
            pixel_hash=provenance.record.pixel_hash,
            file_hash=provenance.record.file_hash,
            author=provenance.author,
            author_name=provenance.author_name,
            time_ms=provenance.block_time_ms,
            model=None if provenance.model is None else provenance.model.stage.name,
            batch=provenance.batch,
            record=provenance.record_index,
            height=provenance.height,
            is_public=provenance.header.public,
            result=result,
        )

    def as_json(self) -> dict[str, Any]:
        """Return the same for programs."""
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


@dataclass(frozen=True, slots=True, kw_only=True)
class Detection:
    """The verdict on an image."""

    finding: Finding
    sure: Confidence | None
    """The highest confidence among the signals with this finding."""
    headline: str
    """One sentence: what the image is, who says so, when, and with which model."""
    layers: tuple[SignalResult, ...]
    confirmed: bool | None = None
    """Whether a comparison shows that the image is a copy; None unless the verdict depends on that."""
    notes: tuple[str, ...] = ()
    """What else was found, a sentence each."""
    not_checked: tuple[str, ...] = ()
    """What could not be checked, a sentence each."""
    registration: RegisteredImage | None = None
    file: FileFacts | None = None
    lookup: Lookup | None = None
    """None if no registry was asked."""

    @property
    def match(self) -> Candidate | None:
        """The registered image that this one is a copy of or resembles, with the comparison of the two."""
        return None if self.lookup is None else self.lookup.match

    def as_json(self) -> dict[str, Any]:
        """Return the same for programs."""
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
            "match": None if self.lookup is None else self.lookup.match_json(),
            "file": None if self.file is None else self.file.as_json(),
        }
