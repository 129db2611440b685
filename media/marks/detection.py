"""Whether a picture is marked or registered as synthetic: what each layer says, how sure it is, and what it comes to.

Owns the words, the same for commands and for a node's pages, and which layer counts. It looks at no picture: what was
found is handed in.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum
from types import MappingProxyType
from typing import Any, Final

from ...consensus.audit.outcome import Result
from ...consensus.base.errors import DecodeError
from ..pixels.picture import PictureUnreadable
from .manifest_store import find_store, read_manifest
from .source_type import SOURCES, read_source

SYNTHETIC: Final[Mapping[str, str]] = MappingProxyType(
    {
        "trainedAlgorithmicMedia": "made by a trained model",
        "compositeWithTrainedAlgorithmicMedia": "made by a trained model in part",
        "algorithmicMedia": "made by a program",
        "compositeSynthetic": "synthetic in part",
    }
)
"""Digital Source Types of pictures that are synthetic, wholly or in part, in words."""


class Layer(StrEnum):
    """Where a picture can say, or be known, that it is synthetic."""

    MANIFEST = "signed manifest"
    FIELD = "metadata field"
    WATERMARK = "watermark"
    PIXELS = "exact pixels"
    LOOK = "look"


class Finding(StrEnum):
    """What a layer comes to, and so does the whole; the first that any layer has counts."""

    WITHDRAWN = "withdrawn"
    """Registered, but the image, or what it was made with, was withdrawn, or its key is disputed."""
    MARKED = "marked"
    """This very picture is said to be synthetic."""
    ALTERED = "altered"
    """It is a changed copy of one that is, or was changed since it was marked."""
    UNVOUCHED = "unvouched"
    """Registered on a chain for which nothing vouches."""
    OTHERWISE = "says-otherwise"
    """It says that it came about in another way."""
    CANNOT_TELL = "cannot-tell"
    """Nothing was found, but not everything could be looked at."""
    NOT_FOUND = "not-found"


class Sure(StrEnum):
    """How sure a layer is."""

    HIGH = "high"
    """A signature or proof that you have reason to believe."""
    MEDIUM = "medium"
    """It is seldom wrong, but can be imitated, or nobody that you trust vouches for it."""
    LOW = "low"
    """Anybody can write it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Heard:
    """What one layer says."""

    layer: Layer
    finding: Finding
    text: str
    """For people; of a silent layer, what its silence means."""
    sure: Sure | None = None
    """None when it says nothing."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Detection:
    """What all layers come to."""

    finding: Finding
    sure: Sure | None
    """That of the surest layer with this finding; None when none speaks."""
    headline: str
    layers: tuple[Heard, ...]

    def as_json(self) -> dict[str, Any]:
        """Return the same for programs."""
        return {
            "result": self.finding.value,
            "sure": self.sure,
            "headline": self.headline,
            "layers": [
                {
                    "layer": item.layer.value,
                    "result": item.finding.value,
                    "sure": item.sure,
                    "says": item.text,
                }
                for item in self.layers
            ],
        }


HEADLINES: Final[Mapping[Finding, str]] = MappingProxyType(
    {
        Finding.WITHDRAWN: "registered as synthetic, but that was withdrawn or is disputed",
        Finding.MARKED: "claimed synthetic",
        Finding.ALTERED: "a changed copy of a picture that is claimed synthetic",
        Finding.UNVOUCHED: "registered as synthetic, but nothing of yours vouches for that registry",
        Finding.OTHERWISE: "no mark of a synthetic picture was found, and the file says that it came about otherwise",
        Finding.CANNOT_TELL: "no mark was found, but not everything could be looked at",
        Finding.NOT_FOUND: "no mark was found: that does not say that a camera took it",
    }
)


def conclude(layers: Iterable[Heard]) -> Detection:
    """Return what the layers come to, at least one."""
    heard = tuple(layers)
    finding = next(item for item in Finding if any(layer.finding is item for layer in heard))
    speaking = [item for item in heard if item.finding is finding and item.sure is not None]
    sure = next((level for level in Sure if any(item.sure is level for item in speaking)), None)
    names = [item.layer.value for item in speaking]
    listed = " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))
    by = f", by its {listed}" if listed else ""
    if finding is Finding.MARKED and sure is Sure.LOW:
        by += ", which anybody can write"
    return Detection(finding=finding, sure=sure, headline=HEADLINES[finding] + by, layers=heard)


def hear_manifest(state: str, *, signer: str, sources: Sequence[str]) -> Heard:
    """Return what a C2PA manifest says.

    `state` is `trusted`, `valid` (by an unknown signer), `invalid`, `unchecked` or `elsewhere`, and empty without one.
    """
    if state in _NO_MANIFEST:
        return Heard(layer=Layer.MANIFEST, finding=Finding.NOT_FOUND, text=_NO_MANIFEST[state])
    who = f"{signer} signed that" if signer else "somebody signed that"
    if not sources:
        text = (
            f"there is one{' by ' + signer if signer else ''}, which does not say how the picture came about"
        )
        return Heard(layer=Layer.MANIFEST, finding=Finding.NOT_FOUND, text=text)
    finding = Finding.MARKED if _is_synthetic(sources) else Finding.OTHERWISE
    if state == "invalid" and finding is Finding.MARKED:
        finding = Finding.ALTERED
    sure, reservation = _STATES[state]
    return Heard(
        layer=Layer.MANIFEST, finding=finding, text=f"{who} it is {_told(sources)}; {reservation}", sure=sure
    )


def hear_unchecked(data: bytes) -> Heard:
    """Return what the manifest in a picture file says, read without C2PA's library, which checks signatures."""
    store = find_store(data)
    if store is None:
        return hear_manifest("", signer="", sources=())
    try:
        sources = read_manifest(store).sources
    except DecodeError:
        return hear_manifest("damaged", signer="", sources=())
    return hear_manifest("unchecked", signer="", sources=sources)


def hear_field(data: bytes) -> Heard:
    """Return what the Digital Source Type in a picture file says, which is not signed."""
    try:
        source = read_source(data)
    except PictureUnreadable:
        source = None
    if not source:
        text = "none; most platforms and every screenshot remove it"
        return Heard(layer=Layer.FIELD, finding=Finding.NOT_FOUND, text=text)
    return Heard(
        layer=Layer.FIELD,
        finding=Finding.MARKED if _is_synthetic([source]) else Finding.OTHERWISE,
        text=f"it says {_told([source])}; anybody can write that",
        sure=Sure.LOW,
    )


def hear_watermark(code: bytes | None, registration: str = "", *, is_exact: bool = False) -> Heard:
    """Return what a watermark says: nothing, or which registration it names; `is_exact`: that has these very pixels."""
    if code is None:
        text = "none found; small pictures have none, and strong changes remove it"
        return Heard(layer=Layer.WATERMARK, finding=Finding.NOT_FOUND, text=text)
    if not registration:
        text = f"one of facechain ({code.hex()}), whose registration is not known here; anybody can set one"
        return Heard(layer=Layer.WATERMARK, finding=Finding.MARKED, text=text, sure=Sure.LOW)
    return Heard(
        layer=Layer.WATERMARK,
        finding=Finding.MARKED if is_exact else Finding.ALTERED,
        text=f"that of {registration}; it can be copied into another picture, so compare the two",
        sure=Sure.MEDIUM,
    )


def hear_unknown_trustmark(code: bytes) -> Heard:
    """Return what a TrustMark says whose registration is not known: little, since cameras' pictures have some, too."""
    text = (
        f"a TrustMark ({code.hex()}) that names no registration known here; photographs have such marks, too"
    )
    return Heard(layer=Layer.WATERMARK, finding=Finding.NOT_FOUND, text=text)


def hear_registry(result: Result, headline: str, *, is_alike: bool) -> tuple[Heard, Heard]:
    """Return what a registry says of the exact pixels, and of the look; `is_alike`: its answer is about the look."""
    finding = _RESULTS[result]
    if is_alike:
        finding = Finding.ALTERED if finding is Finding.CANNOT_TELL else finding
        text = "not registered, so this is at most a changed copy"
        return (
            Heard(layer=Layer.PIXELS, finding=Finding.NOT_FOUND, text=text),
            Heard(layer=Layer.LOOK, finding=finding, text=headline, sure=Sure.MEDIUM),
        )
    if result in {Result.NOT_FOUND, Result.CANNOT_TELL}:
        return (
            Heard(layer=Layer.PIXELS, finding=finding, text=headline),
            Heard(layer=Layer.LOOK, finding=finding, text="nothing registered there looks like it"),
        )
    sure = {Finding.UNVOUCHED: Sure.LOW, Finding.CANNOT_TELL: None}.get(finding, Sure.HIGH)
    text = "not compared, since the pixels are registered"
    return (
        Heard(layer=Layer.PIXELS, finding=finding, text=headline, sure=sure),
        Heard(layer=Layer.LOOK, finding=Finding.NOT_FOUND, text=text),
    )


def hear_no_registry(why: str) -> tuple[Heard, Heard]:
    """Return the same when no registry could be asked."""
    return (
        Heard(layer=Layer.PIXELS, finding=Finding.CANNOT_TELL, text=f"not looked up: {why}"),
        Heard(layer=Layer.LOOK, finding=Finding.CANNOT_TELL, text="not looked up either"),
    )


def _told(sources: Sequence[str]) -> str:
    names = (source.removeprefix(SOURCES) for source in sources)
    return ", ".join(f"{SYNTHETIC[name]} ({name})" if name in SYNTHETIC else name for name in names)


def _is_synthetic(sources: Sequence[str]) -> bool:
    return any(source.removeprefix(SOURCES) in SYNTHETIC for source in sources)


_NO_MANIFEST: Final = {
    "": "none; most platforms and every screenshot remove it",
    "elsewhere": "the file names one at another address, which was not fetched",
    "damaged": "there is one, but it is damaged beyond reading",
}
_STATES: Final = {
    "trusted": (Sure.HIGH, "you trust the signer, and the picture is as it was signed"),
    "valid": (Sure.MEDIUM, "the picture is as it was signed, but the signer is unknown here"),
    "invalid": (Sure.LOW, "but the picture or the manifest was changed since"),
    "unchecked": (Sure.LOW, "the signature was not checked"),
}
_RESULTS: Final = {
    Result.VERIFIED: Finding.MARKED,
    Result.ALTERED: Finding.ALTERED,
    Result.WITHDRAWN: Finding.WITHDRAWN,
    Result.DISPUTED: Finding.WITHDRAWN,
    Result.UNVOUCHED: Finding.UNVOUCHED,
    Result.NOT_FOUND: Finding.NOT_FOUND,
    Result.CANNOT_TELL: Finding.CANNOT_TELL,
    Result.FAILED: Finding.CANNOT_TELL,
}
