"""Searches a registry for one image: by its exact hashes, then by its watermark and its perceptual hash.

A watermark or a perceptual hash only suggests a candidate, and a comparison of the pixels decides. The client
and the node each implement `Registry`, so both take the same steps and reach the same result.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final, Protocol

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.judgement import Judgement, judge_copy, not_found
from facechain.consensus.audit.revocation import Cause, Reason, Severity
from facechain.media.matching.best_match import COMPARED_MAX, NOMINATED_MAX, choose_best_match
from facechain.media.matching.comparison import Comparison, ComparisonOutcome, Part
from facechain.media.matching.false_match_rate import false_match_chance
from facechain.media.pixels.perceptual_hashing import MATCH_DISTANCE

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance

NAMED_COMPARED_MAX: Final = 4
"""If several registered images share one watermark code, only this many are compared with the checked image.

The oldest are compared first.
"""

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
    errors: float = field(default=0.0, compare=False)
    """The fraction of the watermark's bits that error correction had to fix; 0 if that is not known."""
    others: tuple[Watermark, ...] = field(default=(), compare=False)
    """Further watermarks that were read from the same image."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    """A registered image that the checked image may be a copy of."""

    pixel_hash: bytes
    file_hash: bytes
    comparison: Comparison | None = None
    """The result of comparing the two images' pixels; None if the registered image's pixels are unavailable."""
    distance: int | None = None
    """The number of bits in which the perceptual hashes of this registered image and the checked image differ.

    None if this image was found only through the watermark.
    """
    threshold: int | None = None
    """The largest Hamming distance between the perceptual hashes that counts as a match."""
    change: str = ""
    """The edit that had to be undone for the perceptual hashes to match, such as `mirrored`."""
    height: int = 0
    """The height of the block that registered this image; 0 if it was found by its watermark and not by a hash."""
    recomputed: bool = False
    """True if the client verified `distance` by hashing the registered file itself. False if it relies on the node."""
    has_watermark: bool = False
    has_manifest: bool = False
    """Whether the checked image contains the same C2PA manifest as the file of this registered image."""
    lacks_detail: bool = False
    """True if the pixel comparison was discarded, because one of the two images is too plain to give a result."""
    may_be_source: bool = False
    """Whether the checked image may be the real photograph from which this registered image was made.

    That is assumed if the registered image is only partly AI-generated, and the checked image has neither its
    watermark nor its C2PA manifest.
    """

    @property
    def outcome(self) -> ComparisonOutcome | None:
        """The outcome of the pixel comparison; None if the images were not compared."""
        return None if self.comparison is None else self.comparison.outcome

    @property
    def part(self) -> Part | None:
        """Where this registered image lies in the checked one, if that also shows something else."""
        return None if self.comparison is None else self.comparison.part

    @property
    def is_confirmed(self) -> bool:
        """Whether the checked image, or its `part`, is confirmed to be a copy of this registered image.

        It is confirmed if the pixel comparison finds the two the same. If some regions differ, the checked
        image could show something else on the same backdrop. It is then confirmed only if it also carries the
        registered image's watermark or C2PA manifest. The same is required if the registered image is only
        partly AI-generated, because the photograph from which it was made matches it too.
        A part needs no mark if all differences lie outside the registered image.
        """
        if self.comparison is not None and self.part is not None and self.comparison.changed_share == 0:
            return not self.may_be_source
        if self.outcome is ComparisonOutcome.CHANGED:
            return self.has_watermark or self.has_manifest
        return self.outcome is ComparisonOutcome.SAME and not self.may_be_source


@dataclass(frozen=True, slots=True, kw_only=True)
class VisualSearch:
    """The result of a search by perceptual hash."""

    best: Candidate | None = None
    images: int = 0
    """How many registered images were searched."""
    is_complete: bool = True
    nominated: tuple[Candidate, ...] = ()
    """The registered images with a similar perceptual hash, each with its comparison if one was made."""

    @property
    def is_crowded(self) -> bool:
        """Whether the search hit its limit on results, so that more registered images may have a similar hash."""
        return len(self.nominated) >= NOMINATED_MAX


@dataclass(frozen=True, slots=True, kw_only=True)
class WatermarkedImage:
    """A registered image to which one of several watermarks in the checked image leads."""

    watermark: Watermark
    candidate: Candidate
    judgement: Judgement
    """The result of verifying the registered image's registrations."""
    provenance: Provenance
    result: Result
    """The outcome of verifying the registration that `provenance` describes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Lookup:
    """The result of searching the ledger for an image, or for a registered image that it is a copy of."""

    judgement: Judgement
    """The result of verifying the ledger's registrations of the checked image.

    If the image is only a copy or look-alike of a registered one, this is about that registered image, which
    is in `match`.
    """
    match: Candidate | None = None
    """The registered image that the checked image copies or resembles.

    None if the checked image is itself registered, or matches nothing.
    """
    watermark: Watermark | None = None
    named: Candidate | None = None
    """The registered image that the checked image's watermark refers to, or None if no such image was found."""
    visual: VisualSearch = VisualSearch()
    others: tuple[WatermarkedImage, ...] = ()
    """The registered images that the checked image's further watermarks refer to."""
    is_compared_by_node: bool = False
    """Whether a client took the result of a pixel comparison from a node, instead of making it itself."""
    upload_error: str = ""
    """Why a node did not make a comparison that a client asked for; empty if there was no such failure."""

    @property
    def provenance(self) -> Provenance | None:
        """The verified record of who registered the image, when, and how it was made; None if there is none.

        If the image was registered several times, this is the registration that the verdict is based on.
        """
        return None if self.judgement.primary is None else self.judgement.primary.provenance

    @property
    def older(self) -> tuple[Candidate, ...]:
        """Other registered images that match the checked one and are older than the best match.

        One of them may be the true original. They have a similar perceptual hash, and no pixel comparison has
        shown a difference.
        """
        if self.match is None or (provenance := self.provenance) is None:
            return ()
        return tuple(
            item
            for item in self.visual.nominated
            if item.height < provenance.height
            and item.pixel_hash != self.match.pixel_hash
            and item.outcome in {None, ComparisonOutcome.SAME}
        )

    def comparisons(self) -> dict[bytes, Comparison]:
        """Return every pixel comparison that was made, by the hash of the registered file."""
        found = (*self.visual.nominated, *(item.candidate for item in self.others), self.named, self.match)
        return {item.file_hash: item.comparison for item in found if item and item.comparison}

    def match_json(self) -> dict[str, Any] | None:
        """Return JSON about the registered image that the checked one copies or resembles, or None if there is none."""
        match = self.match
        if match is None:
            return None
        is_measured = match.distance is not None and match.distance <= MATCH_DISTANCE
        return {
            "pixel_hash": match.pixel_hash.hex(),
            "file_hash": match.file_hash.hex(),
            "confirmed": match.is_confirmed,
            "comparison": None if match.comparison is None else match.comparison.as_json(),
            "has_watermark": match.has_watermark,
            "has_manifest": match.has_manifest,
            "may_be_source": match.may_be_source,
            "distance": match.distance,
            "threshold": match.threshold,
            "change": match.change or None,
            "images_searched": self.visual.images,
            "false_match_chance": false_match_chance(self.visual.images) if is_measured else None,
        }


class Registry(Protocol):
    """The operations needed to look up one particular image among the images registered on the ledger.

    An instance is created for that image, so the methods do not take it as an argument.
    """

    @property
    def network_id(self) -> bytes | None:
        """The id of the network in which the caller expects the image to be registered.

        It is None if the caller trusts no particular network, or if a node is searching its own chain.
        """

    async def judge_exact(self) -> Judgement:
        """Audit the registrations that match the image's pixel hash or file hash exactly."""

    async def judge_original(self, candidate: Candidate) -> Judgement:
        """Fetch and verify the registrations of `candidate`, a registered image that the checked one may be a copy of."""

    async def read_watermark(self) -> Watermark | None:
        """Return the image's watermark; None if none is found."""

    async def named_by(self, code: bytes) -> Sequence[Candidate]:
        """Return the images that were registered with the watermark `code`, oldest first.

        This does not compare their pixels with those of the checked image.
        """

    async def search_visually(self) -> VisualSearch:
        """Search by perceptual hash, compare the candidates with the image, and return the best match."""

    async def compare(self, candidate: Candidate) -> Comparison | None:
        """Compare the image's pixels with a candidate's. Return None if the candidate's pixels are unavailable."""

    async def has_manifest_of(self, candidate: Candidate) -> bool:
        """Return whether the image carries the C2PA manifest of the candidate's file."""


async def compare_nominated(
    nominated: Sequence[Candidate],
    examine: Callable[[Candidate], Awaitable[Candidate | None]],
    *,
    images: int,
    is_complete: bool = True,
) -> VisualSearch:
    """Compare the checked image with the results of a perceptual hash search, and pick the best match.

    `examine` adds the pixel comparison to one result, or returns None to discard it. `images` is the number
    of registered images that were searched, and `is_complete` says whether those are all.
    """
    examined: dict[bytes, Candidate | None] = {}

    async def record(item: Candidate) -> Candidate | None:
        examined[item.pixel_hash] = await examine(item)
        return examined[item.pixel_hash]

    best = await choose_best_match(nominated, record)
    kept = filter(None, (examined.get(item.pixel_hash, item) for item in nominated))
    return VisualSearch(best=best, images=images, is_complete=is_complete, nominated=tuple(kept))


async def look_up(registry: Registry, *, always_read_watermark: bool = False) -> Lookup:
    """Find an image's registration, or the registered image that it is a copy of.

    Reading a watermark is slow, so after an exact match it is read only with `always_read_watermark`.
    """
    exact = await registry.judge_exact()
    watermark = await registry.read_watermark() if always_read_watermark or not exact.claims else None
    visual = VisualSearch() if exact.claims else await registry.search_visually()
    found = await _follow_watermarks(registry, Lookup(judgement=exact, watermark=watermark, visual=visual))
    if exact.claims:
        return found
    gaps = () if exact.search is None else exact.search.gaps(registry.network_id)
    for ranked in await _ranked(registry, found.named, visual.best):
        original = await registry.judge_original(ranked)
        if _is_proven(ranked, original):
            candidate = await _with_source_type(registry, ranked, original)
            is_settled = visual.is_complete or candidate.is_confirmed
            judgement = judge_copy(
                original,
                _how_found(candidate),
                search=exact.search,
                gaps=gaps if is_settled else (INCOMPLETE, *gaps),
                is_confirmed=candidate.is_confirmed,
                may_be_copy=candidate.is_confirmed
                or (candidate.comparison is None and not candidate.may_be_source),
                is_similar=candidate.distance is not None or candidate.comparison is not None,
                may_be_source=candidate.may_be_source,
                is_part=candidate.part is not None,
            )
            return _with_other_watermark(replace(found, judgement=judgement, match=candidate))
    if not visual.is_complete:
        found = replace(found, judgement=not_found(exact.search, (INCOMPLETE, *gaps)))
    return _with_other_watermark(found)


async def list_originals(registry: Registry, lookup: Lookup) -> list[Candidate]:
    """Return the registered files of which the checked image may be a copy, given the result of `look_up` for it.

    The match that `look_up` chose comes first, and the nearest others follow. Left out are files that show
    another image or cannot be compared, and partly AI-generated images of which the checked one may be the source.
    """
    images: dict[bytes, Candidate] = {}
    for item in filter(None, (lookup.match, lookup.named, *lookup.visual.nominated[:COMPARED_MAX])):
        images.setdefault(item.pixel_hash, item)
    files: dict[bytes, tuple[Candidate, Judgement]] = {}
    for item in images.values():
        original = await registry.judge_original(item)
        files.setdefault(item.file_hash, (item, original))
        # The same pixels may be registered in several files, each with its own manifest.
        for digest in (
            claim.provenance.record.file_hash for claim in original.claims if claim.provenance is not None
        ):
            files.setdefault(digest, (replace(item, file_hash=digest, comparison=None), original))
    kept = []
    for item, original in list(files.values())[: 2 * COMPARED_MAX]:
        found = replace(item, comparison=item.comparison or await registry.compare(item))
        if found.outcome in {ComparisonOutcome.SAME, ComparisonOutcome.CHANGED}:
            kept.append(await _with_source_type(registry, found, original))
    return [item for item in kept if not item.may_be_source]


async def _follow_watermarks(registry: Registry, found: Lookup) -> Lookup:
    """Add to `found` the registered images that the checked image's watermarks refer to.

    Of several, the image itself or else the best match becomes `named`. Among equally good ones, that is the
    newest, because it inherited the other watermarks from its sources.
    """
    if found.watermark is None:
        return found
    own = {
        claim.provenance.record.pixel_hash for claim in found.judgement.claims if claim.provenance is not None
    }
    # A photograph with covered faces gets no watermark, so one that is found in it belongs to a source.
    is_covered = found.provenance is not None and found.provenance.has_covered_faces
    images, is_single = [], not (found.watermark.others or is_covered)
    for watermark in (found.watermark, *found.watermark.others):
        named = await registry.named_by(watermark.code)
        candidate = next((item for item in named if item.pixel_hash in own), None)
        if own and is_single:
            candidate = candidate or next(iter(named), None)
        candidate = candidate or await _closest_named(registry, named, found.visual)
        if candidate is None:
            continue
        if is_single:
            return replace(found, named=candidate)
        original = (
            found.judgement if candidate.pixel_hash in own else await registry.judge_original(candidate)
        )
        if (
            original.primary
            and (provenance := original.primary.provenance)
            and _is_proven(candidate, original)
        ):
            images.append(
                WatermarkedImage(
                    watermark=watermark,
                    candidate=candidate,
                    judgement=original,
                    provenance=provenance,
                    result=original.primary.result,
                )
            )
    if not images:
        return found
    first, *others = sorted(
        images,
        key=lambda item: (
            item.candidate.pixel_hash not in own,
            _rank(item.candidate),
            -item.provenance.height,
        ),
    )
    return replace(
        found,
        watermark=first.watermark,
        named=first.candidate,
        others=tuple(images if is_covered else others),
    )


async def _with_source_type(registry: Registry, candidate: Candidate, original: Judgement) -> Candidate:
    """Check whether the checked image could be the real photograph from which the match `candidate` was made.

    Return `candidate` with `may_be_source` set if it is only partly AI-generated, and the checked image has
    neither its watermark nor its C2PA manifest. `original` is the audit result for `candidate`.
    """
    provenance = None if original.primary is None else original.primary.provenance
    if provenance is None or not provenance.is_composite or candidate.has_watermark:
        return candidate
    has_manifest = await registry.has_manifest_of(candidate)
    return replace(candidate, has_manifest=has_manifest, may_be_source=not has_manifest)


async def _closest_named(
    registry: Registry, named: Sequence[Candidate], visual: VisualSearch
) -> Candidate | None:
    """Among the images registered under the checked image's watermark code, return the one that looks most like it.

    `named` lists those images, and None is returned if it is empty. There can be several, because anyone can
    reuse a code. `visual` is the perceptual hash search, which supplies their distances and any comparisons
    that were already made.
    """
    oldest: dict[bytes, Candidate] = {}
    for item in named:
        oldest.setdefault(item.pixel_hash, item)
    compared = []
    for item in list(oldest.values())[:NAMED_COMPARED_MAX]:
        near = (
            other
            for other in (visual.best, *visual.nominated)
            if other and other.pixel_hash == item.pixel_hash
        )
        found = replace(next(near, item), has_watermark=True)
        if found.comparison is None:
            found = replace(found, comparison=await registry.compare(found))
        if found.comparison is not None and found.comparison.lacks_detail:
            found = replace(found, comparison=None, lacks_detail=True)
        compared.append(found)
        if found.outcome is ComparisonOutcome.SAME and found.part is None:
            break
    return min(compared, key=_rank, default=None)


async def _ranked(registry: Registry, named: Candidate | None, similar: Candidate | None) -> list[Candidate]:
    """Rank the candidates found by watermark (`named`) and by perceptual hash (`similar`), the best match first.

    A candidate whose pixels show a different image is left out. If both watermark and perceptual hash lead to
    an image that is unavailable for comparison, no later registration outranks it.
    """
    if named is not None and similar is not None and named.pixel_hash == similar.pixel_hash:
        similar = None
    found = []
    for item in (named, similar):
        if item is not None and item.outcome is not ComparisonOutcome.DIFFERENT:
            is_changed = item.outcome is ComparisonOutcome.CHANGED
            found.append(replace(item, has_manifest=is_changed and await registry.has_manifest_of(item)))
    if (
        named
        and similar
        and named.comparison is None
        and named.distance is not None
        and named.height <= similar.height
    ):
        return found
    return sorted(found, key=_rank)


def _rank(candidate: Candidate) -> tuple[bool, ...]:
    return (
        candidate.outcome is not ComparisonOutcome.SAME or candidate.part is not None,
        not candidate.is_confirmed,
        candidate.outcome is ComparisonOutcome.DIFFERENT,
        candidate.part is not None,
    )


def _is_proven(candidate: Candidate, original: Judgement) -> bool:
    """Return whether the file of a matching image is really registered on the ledger.

    `original` is the result of verifying that image's registrations. The verification must not have failed,
    and one registration must have the candidate's file hash.
    """
    files = {claim.provenance.record.file_hash for claim in original.claims if claim.provenance is not None}
    return original.result is not Result.FAILED and candidate.file_hash in files


def _how_found(candidate: Candidate) -> str:
    if candidate.distance is None and candidate.comparison is None:
        return "too plain to be compared" if candidate.lacks_detail else "not compared"
    parts = (
        "" if candidate.distance is None else f"distance {candidate.distance}",
        candidate.change,
        "with its watermark" if candidate.has_watermark else "",
    )
    return ", ".join(filter(None, parts))


def _with_other_watermark(found: Lookup) -> Lookup:
    """Add a caution to the result if the image's watermark refers to a different image."""
    if found.named is None or found.named.outcome is not ComparisonOutcome.DIFFERENT:
        return found
    judgement = found.judgement
    noted = replace(
        judgement,
        headline=f"{judgement.headline}; {OTHER_WATERMARK.text}",
        reasons=(*judgement.reasons, OTHER_WATERMARK),
    )
    return replace(found, judgement=noted)
