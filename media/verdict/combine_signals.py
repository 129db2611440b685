"""Combines the results of checks, such as watermark and metadata, into a verdict on whether AI made an image.

The table `RULES` says which result takes priority.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from types import MappingProxyType
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.extract_provenance import erased_by
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.marks.facts.fact_types import FileFacts, Presence
from facechain.media.matching.false_match_rate import describe_false_match_chance

from .metadata_signals import check_manifest, check_metadata, trusted_signer
from .registry_signals import (
    check_registry,
    check_watermark,
    describe_other_watermark,
    registry_skipped,
    unregistered_watermark,
)
from .results import Confidence, Detection, Finding, Signal, SignalResult, VerdictRegistration
from .sentence_formatting import sentence

if TYPE_CHECKING:
    from facechain.media.pixels.pixel_hashing import ImageRejected

    from .examine_image import AuditedImage
    from .registry_search import Lookup, Watermark

RULES: Final[tuple[tuple[Finding, Callable[[SignalResult], bool]], ...]] = (
    (Finding.WITHDRAWN, lambda signal: signal.layer is Signal.PIXELS),
    (Finding.MARKED, lambda signal: signal.layer is Signal.PIXELS),
    (Finding.OTHERWISE, lambda signal: signal.is_camera and signal.sure is Confidence.HIGH),
    (Finding.WITHDRAWN, lambda signal: signal.confirmed is not False),
    (Finding.MARKED, lambda signal: signal.sure is not Confidence.LOW),
    (Finding.WITHDRAWN, lambda _: True),
    (Finding.ALTERED, lambda signal: signal.confirmed is True),
    (Finding.ALTERED, lambda _: True),
    (Finding.UNVOUCHED, lambda signal: signal.layer is Signal.LOOK),
    (Finding.MARKED, lambda _: True),
    (Finding.UNVOUCHED, lambda _: True),
    (Finding.OTHERWISE, lambda signal: signal.layer is Signal.PIXELS),
    (Finding.OTHERWISE, lambda _: True),
    (Finding.CANNOT_TELL, lambda _: True),
    (Finding.NOT_FOUND, lambda _: True),
)
"""The (finding, condition) pairs that rank the results of the detection checks, highest priority first.

The first pair that any check's result satisfies decides the verdict. In words, the order is:

1. The exact pixels are registered. The oldest registration decides between marked and withdrawn.
2. A trusted signer's valid signature says that a camera took the image.
3. It is a confirmed copy of a withdrawn image.
4. A valid signature says that it is AI-generated.
5. It matches a withdrawn image that is not available for comparison.
6. It is a confirmed copy of a registered image.
7. It resembles a registered image or carries its watermark, or its signature is broken and the file says
   that it is AI-generated.
8. It matches an image on a chain without a trust anchor.
9. Only weak evidence says that it is AI-generated: unsigned metadata, an unchecked signature, an expired
   certificate or an unknown watermark.
10. The exact pixels are registered on a chain without a trust anchor.
11. The registration, or else the file, states another origin.
12. The registry was not asked, or its search was incomplete.
13. Nothing was found.
"""

HEADLINES: Final[Mapping[Finding, str]] = MappingProxyType(
    {
        Finding.WITHDRAWN: "This image was registered as AI-generated, but that was withdrawn or is disputed.",
        Finding.MARKED: "This image is claimed to be AI-generated.",
        Finding.ALTERED: "This image resembles one that is claimed to be AI-generated.",
        Finding.UNVOUCHED: "This image is registered as AI-generated, but you have no trust anchor for that registry.",
        Finding.OTHERWISE: "No sign of AI generation was found, and the file states another origin.",
        Finding.CANNOT_TELL: "No sign of AI generation was found, but not everything could be checked.",
        Finding.NOT_FOUND: "No sign of AI generation was found, which does not prove that a camera took this image.",
    }
)
"""The default one-line summary for each kind of verdict, used if the deciding check supplies none."""

_NO_MARK: Final = frozenset({Finding.OTHERWISE, Finding.CANNOT_TELL})
"""The kinds of verdict whose summary may be preceded by a warning, for example about a broken signature.

OTHERWISE means that the file states an origin other than AI. CANNOT_TELL means that the checks were
inconclusive.
"""

SIGNATURE_NOT_CHECKED = (
    "The manifest's signature was not checked, so the image may have been changed since it was signed. "
    "That check needs the extra 'c2pa'."
)
"""It names no command, because a node's answer must not show a local path."""
_TOO_SMALL: Final = "The image is too small to carry a watermark."
_WITHOUT_SYNTHID: Final = "Other makers' watermarks, such as SynthID, were not looked for."
_WITHOUT_TRUSTMARK: Final = "Other makers' watermarks, such as TrustMark and SynthID, were not looked for."
WATERMARK_LIMITS: Final = (_TOO_SMALL, _WITHOUT_SYNTHID, _WITHOUT_TRUSTMARK)
"""The sentences that `omitted_watermarks` can return."""


@dataclass(frozen=True, slots=True, kw_only=True)
class NoLookup:
    """Takes the place of the search result (`Lookup`) when an image was not searched for on the ledger, and says why."""

    reason: str
    watermark: Watermark | None = None
    is_decoded: bool = True
    """False if the image was too large to decode, so that only its metadata was read."""


def make_verdict(file: FileFacts, lookup: Lookup | NoLookup, *, not_checked: Iterable[str] = ()) -> Detection:
    """Decide whether an image is AI-generated, from its file's metadata and the search for it on the ledger.

    `not_checked` has a sentence for each check that the caller skipped. This function adds sentences for any
    further gaps that it notices, such as an unverified signature.
    """
    own = (check_manifest(file.manifest), check_metadata(file))
    omitted = (*_omitted_in_file(file), *not_checked, *_omitted_in_registry(lookup))
    if isinstance(lookup, NoLookup):
        watermark = unregistered_watermark(lookup.watermark)
        if not lookup.is_decoded:
            watermark = replace(watermark, finding=Finding.CANNOT_TELL, text=f"not read: {lookup.reason}")
        found = conclude((*own, watermark, *registry_skipped(lookup.reason)))
        return replace(found, file=file, not_checked=omitted)
    signer = "" if lookup.provenance is None else trusted_signer(file.manifest, lookup.provenance.claimed_as)
    found = conclude((*own, check_watermark(lookup), *check_registry(lookup, signer)))
    primary, notes = lookup.judgement.primary, found.notes
    notes += (*map(describe_other_watermark, lookup.others), *_match_notes(lookup))
    if (note := _file_note(lookup)) is not None:
        notes += (note,)
    registration = None
    if primary is not None and primary.provenance is not None:
        registration = VerdictRegistration.of(primary.provenance, primary.result)
    return replace(
        found, notes=notes, not_checked=omitted, registration=registration, file=file, lookup=lookup
    )


def _match_notes(lookup: Lookup) -> Iterator[str]:
    """Yield notes for the user on why the matching registered image may not be the checked image's original."""
    match, provenance = lookup.match, lookup.provenance
    if match is None or provenance is None:
        return
    if match.comparison is None and not match.has_watermark:
        size = (provenance.header.width, provenance.header.height)
        yield describe_false_match_chance(lookup.visual.images, size)
    named = {item.candidate.pixel_hash for item in lookup.others}
    if older := [item for item in lookup.older if item.pixel_hash not in named]:
        first = min(older, key=lambda item: (item.comparison is None, item.height))
        how = (
            "has a similar perceptual hash, and was not compared"
            if first.comparison is None
            else "matches too"
        )
        yield f"An image that was registered earlier, in block {first.height}, {how}. It may be the original."


def _file_note(lookup: Lookup) -> str | None:
    """Return a note for the user if the matching registered image's file is unavailable, and otherwise None.

    The file may have been erased from the nodes, or its author may have registered only its hashes.
    """
    provenance = lookup.provenance
    if provenance is None:
        return None
    if erased_by(provenance, (claim.provenance for claim in lookup.judgement.claims)) is not None:
        return "The registered file was erased from the nodes. That does not withdraw its registration."
    is_open = lookup.match is not None and lookup.match.comparison is None and not lookup.match.lacks_detail
    if is_open and provenance.publication is Publication.UNPUBLISHED:
        return (
            "The registered file is not published. Its author's own node may be able to confirm the match if you send "
            "it the image, on its page /detect or with `facechain detect --upload`."
        )
    return None


def verdict_by_metadata(file: FileFacts, rejected: ImageRejected) -> Detection | None:
    """Return a verdict from metadata alone for an image that is too large to decode.

    Return None if the file was rejected for another reason, or if its metadata says nothing.
    """
    if rejected.code != "image-size":
        return None
    found = make_verdict(file, NoLookup(reason=rejected.diagnostics(), is_decoded=False))
    return None if found.finding is Finding.CANNOT_TELL and not file.manifest.is_broken else found


def omitted_watermarks(image: AuditedImage, found: Watermark | None, *, reads_trustmarks: bool) -> list[str]:
    """Return sentences that tell the user which kinds of watermark an image was not checked for."""
    if not image.may_have_watermark:
        return [_TOO_SMALL]
    if found is not None:
        return []
    return [_WITHOUT_SYNTHID if reads_trustmarks else _WITHOUT_TRUSTMARK]


def conclude(layers: Iterable[SignalResult]) -> Detection:
    """Combine the results of the individual checks, such as watermark and metadata, into one verdict.

    The result with the highest priority in the table `RULES` decides. `layers` holds the results, and must
    not be empty.
    """
    signals = tuple(layers)
    meeting = (
        [item for item in signals if item.finding is wanted and meets(item)] for wanted, meets in RULES
    )
    deciding = min(next(filter(None, meeting)), key=lambda item: not item.headline)
    finding = deciding.finding
    confidences = {item.sure for item in signals if item.finding is finding}
    headline = deciding.headline or HEADLINES[finding]
    warning = next((item for item in signals if item.warning), None) if finding in _NO_MARK else None
    if warning is not None:
        headline = f"{warning.warning}; {headline[0].lower()}{headline[1:]}"
    others = (item for item in signals if item is not deciding and item is not warning)
    notes = (item.note for item in others if item.finding is not finding or item.sure is None)
    return Detection(
        finding=finding,
        sure=next((level for level in Confidence if level in confidences), None),
        headline=headline,
        layers=signals,
        confirmed=deciding.confirmed,
        notes=tuple(dict.fromkeys(note for note in notes if note and not _repeats(note, deciding))),
    )


def _repeats(note: str, deciding: SignalResult) -> bool:
    return note in {deciding.note, deciding.headline}


def _omitted_in_file(file: FileFacts) -> Iterator[str]:
    manifest = file.manifest
    if manifest.presence is Presence.ELSEWHERE:
        yield "The file names a manifest at another address, which was not fetched."
    elif manifest.presence is Presence.DAMAGED:
        yield sentence(f"The file's manifest could not be read: {manifest.reason or 'it is damaged'}")
    elif manifest.presence is Presence.PRESENT and not manifest.is_checked:
        yield SIGNATURE_NOT_CHECKED


def _omitted_in_registry(lookup: Lookup | NoLookup) -> Iterator[str]:
    if isinstance(lookup, NoLookup):
        what = "The registry was" if lookup.is_decoded else "Watermark and registry were"
        yield sentence(f"{what} not checked: {lookup.reason}")
        return
    if lookup.match is not None and lookup.match.comparison is None and not lookup.match.lacks_detail:
        is_published = (
            lookup.provenance is None or lookup.provenance.publication is not Publication.UNPUBLISHED
        )
        why = "the node does not hold that file" if is_published else "that file is not published"
        yield f"The image was not compared with the registered one, because {why}."
    if lookup.upload_error:
        yield sentence(f"The node did not compare the image: {lookup.upload_error}")
    if lookup.is_compared_by_node:
        yield "The node compared the pixels with a file that it does not hand out, so its result was not verified."
    for reason in lookup.judgement.reasons:
        if reason.cause is Cause.SEARCH_INCOMPLETE:
            yield sentence(f"A registration may have been missed: {reason.text}")
