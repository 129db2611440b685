"""The search for one image in a registry: by its hashes, then by its watermark and its perceptual hash.

A watermark or a perceptual hash only nominates a candidate; the comparison of the pixels decides. The client and the node
each implement `Registry`, so both take the same steps and reach the same judgement.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final, Protocol

from ...consensus.audit.judgement import Judgement, judge_copy, not_found
from ...consensus.audit.outcome import Result
from ...consensus.audit.revocation import Cause, Reason, Severity
from ..matching.chance import false_match_chance
from ..matching.comparison import Comparison, Outcome

if TYPE_CHECKING:
    from ...consensus.audit.provenance import Story

NAMED_COMPARED_MAX: Final = 4
"""Images that are compared when several were registered under one watermark, the oldest first."""

INCOMPLETE: Final = Reason(
    cause=Cause.SEARCH_INCOMPLETE,
    severity=Severity.CAUTION,
    text="the node that was asked did not search all registered images for a visual match",
    remedy="ask a node that runs a newer release",
)
OTHER_WATERMARK: Final = Reason(
    cause=Cause.OTHER_WATERMARK,
    severity=Severity.CAUTION,
    text="it carries the watermark of another image, which it does not match",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Watermark:
    """A watermark that was read from the image."""

    code: bytes
    is_trustmark: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    """A registered image that the image in hand may be a copy of."""

    pixel_hash: bytes
    file_hash: bytes
    comparison: Comparison | None = None
    """None if the registry has no reference image to compare with."""
    distance: int | None = None
    """Bits in which the perceptual hashes differ; None if only the watermark nominated it."""
    threshold: int | None = None
    change: str = ""
    """The query transform under which the hashes matched, such as `mirrored`."""
    has_watermark: bool = False
    has_manifest: bool = False
    """Whether the image in hand carries this registration's watermark, and its manifest."""

    @property
    def outcome(self) -> Outcome | None:
        """The outcome of the comparison, if there was one."""
        return None if self.comparison is None else self.comparison.outcome

    @property
    def is_confirmed(self) -> bool:
        """Whether the image is a copy. Regions that differ may be an edit, or another image on the same backdrop."""
        if self.outcome is Outcome.CHANGED:
            return self.has_watermark or self.has_manifest
        return self.outcome is Outcome.SAME


@dataclass(frozen=True, slots=True, kw_only=True)
class VisualSearch:
    """The result of a search by perceptual hash."""

    best: Candidate | None = None
    images: int = 0
    """How many registered images were searched."""
    is_complete: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Lookup:
    """What a registry knows of an image."""

    judgement: Judgement
    """Its claims are those of the image itself, or of `match`."""
    match: Candidate | None = None
    """The registered image that it is a copy of, or resembles; None if it is registered itself, or nothing matches."""
    watermark: Watermark | None = None
    named: Candidate | None = None
    """The registered image that the watermark names."""
    visual: VisualSearch = VisualSearch()

    @property
    def provenance(self) -> Story | None:
        """The proven facts of the registration that decides."""
        return None if self.judgement.primary is None else self.judgement.primary.story

    def match_json(self) -> dict[str, Any] | None:
        """Return the match as commands and the API report it."""
        match = self.match
        if match is None:
            return None
        return {
            "pixel_hash": match.pixel_hash.hex(),
            "file_hash": match.file_hash.hex(),
            "confirmed": match.is_confirmed,
            "comparison": None if match.comparison is None else match.comparison.as_json(),
            "has_watermark": match.has_watermark,
            "has_manifest": match.has_manifest,
            "distance": match.distance,
            "threshold": match.threshold,
            "change": match.change or None,
            "images_searched": self.visual.images,
            "false_match_chance": None if match.distance is None else false_match_chance(self.visual.images),
        }


class Registry(Protocol):
    """A chain, and the one image that is looked up in it."""

    @property
    def network_id(self) -> bytes | None:
        """The network that the caller trusts, if it may differ from the registry's."""
        ...

    async def judge_exact(self) -> Judgement:
        """Judge the registrations of these very pixels or bytes."""
        ...

    async def judge_original(self, candidate: Candidate) -> Judgement:
        """Judge the registrations of a candidate."""
        ...

    async def read_watermark(self) -> Watermark | None:
        """Return the image's watermark."""
        ...

    async def named_by(self, code: bytes) -> Sequence[Candidate]:
        """Return the images that were registered under a watermark, oldest first and not yet compared."""
        ...

    async def search_visually(self) -> VisualSearch:
        """Return the best of the images that the perceptual hash nominates, already compared."""
        ...

    async def compare(self, candidate: Candidate) -> Comparison | None:
        """Compare the image with a candidate; None without a reference image."""
        ...

    async def has_manifest_of(self, candidate: Candidate) -> bool:
        """Tell whether the image carries the C2PA manifest of the candidate's file."""
        ...


async def look_up(registry: Registry, *, always_read_watermark: bool = False) -> Lookup:
    """Find an image, or the registered image that it is a copy of.

    Reading a watermark is slow, so that of a registered image is read only on request.
    """
    exact = await registry.judge_exact()
    watermark = await registry.read_watermark() if always_read_watermark or not exact.claims else None
    named = () if watermark is None else await registry.named_by(watermark.code)
    if exact.claims:
        own = {claim.story.record.pixel_hash for claim in exact.claims if claim.story is not None}
        first = min(named, key=lambda item: item.pixel_hash not in own, default=None)
        return Lookup(judgement=exact, watermark=watermark, named=first)
    visual = await registry.search_visually()
    closest = await _closest_named(registry, named, visual.best)
    found = Lookup(judgement=exact, watermark=watermark, named=closest, visual=visual)
    gaps = () if exact.search is None else exact.search.gaps(registry.network_id)
    for candidate in await _ranked(registry, closest, visual.best):
        original = await registry.judge_original(candidate)
        if _is_proven(candidate, original):
            is_settled = visual.is_complete or candidate.is_confirmed
            judgement = judge_copy(
                original,
                _how_found(candidate),
                search=exact.search,
                gaps=gaps if is_settled else (INCOMPLETE, *gaps),
                is_confirmed=candidate.is_confirmed,
                may_be_copy=candidate.is_confirmed or candidate.comparison is None,
            )
            return _with_other_watermark(replace(found, judgement=judgement, match=candidate))
    if not visual.is_complete:
        found = replace(found, judgement=not_found(exact.search, (INCOMPLETE, *gaps)))
    return _with_other_watermark(found)


async def _closest_named(
    registry: Registry, named: Sequence[Candidate], similar: Candidate | None
) -> Candidate | None:
    """Return the best of the images that a watermark names. Anybody can register another image under its number."""
    oldest: dict[bytes, Candidate] = {}
    for item in named:
        oldest.setdefault(item.pixel_hash, item)
    compared = []
    for item in list(oldest.values())[:NAMED_COMPARED_MAX]:
        if similar is not None and similar.pixel_hash == item.pixel_hash:
            compared.append(replace(similar, has_watermark=True))
        else:
            compared.append(replace(item, comparison=await registry.compare(item), has_watermark=True))
        if compared[-1].outcome is Outcome.SAME:
            break
    return min(compared, key=_rank, default=None)


async def _ranked(registry: Registry, named: Candidate | None, similar: Candidate | None) -> list[Candidate]:
    """Return the candidates that the comparison has not ruled out, the strongest first."""
    if named is not None and similar is not None and named.pixel_hash == similar.pixel_hash:
        similar = None
    found = []
    for item in (named, similar):
        if item is not None and item.outcome is not Outcome.DIFFERENT:
            is_changed = item.outcome is Outcome.CHANGED
            found.append(replace(item, has_manifest=is_changed and await registry.has_manifest_of(item)))
    return sorted(found, key=_rank)


def _rank(candidate: Candidate) -> tuple[bool, ...]:
    return (
        candidate.outcome is not Outcome.SAME,
        not candidate.is_confirmed,
        candidate.outcome is Outcome.DIFFERENT,
    )


def _is_proven(candidate: Candidate, original: Judgement) -> bool:
    """Tell whether the evidence shows that the very file which was compared is registered."""
    files = {claim.story.record.file_hash for claim in original.claims if claim.story is not None}
    return original.result is not Result.FAILED and candidate.file_hash in files


def _how_found(candidate: Candidate) -> str:
    parts = (
        "" if candidate.distance is None else f"distance {candidate.distance}",
        candidate.change,
        "with its watermark" if candidate.has_watermark else "",
    )
    return ", ".join(filter(None, parts))


def _with_other_watermark(found: Lookup) -> Lookup:
    """Add the note that the watermark belongs to a different image, if it does."""
    if found.named is None or found.named.outcome is not Outcome.DIFFERENT:
        return found
    judgement = found.judgement
    noted = replace(
        judgement,
        headline=f"{judgement.headline}; {OTHER_WATERMARK.text}",
        reasons=(*judgement.reasons, OTHER_WATERMARK),
    )
    return replace(found, judgement=noted)
