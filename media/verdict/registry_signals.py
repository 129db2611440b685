"""Turns the search for an image on the ledger into results for the user, one for each of three checks.

The checks ask whether the image's watermark belongs to a registered image, whether its exact pixels are
registered, and whether it looks like a registered image.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.combine_registrations import Result, author_label, objections, result_of
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.base.display import counted
from facechain.media.marks.generator_model import model_label, name_in, version_in
from facechain.media.matching.comparison import ComparisonOutcome

from .results import Confidence, Finding, Signal, SignalResult
from .sentence_formatting import on_date, sentence, share_and_place

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance

    from .registry_search import Candidate, Lookup, Watermark, WatermarkedImage

_FINDINGS: Final = {
    Result.VERIFIED: Finding.MARKED,
    Result.ALTERED: Finding.ALTERED,
    Result.WITHDRAWN: Finding.WITHDRAWN,
    Result.DISPUTED: Finding.WITHDRAWN,
    Result.UNVOUCHED: Finding.UNVOUCHED,
    Result.NOT_FOUND: Finding.NOT_FOUND,
    Result.CANNOT_TELL: Finding.CANNOT_TELL,
    Result.FAILED: Finding.CANNOT_TELL,
}
_OF_THE_SEARCH: Final = frozenset(
    {
        Cause.SEARCH_INCOMPLETE,
        Cause.OTHER_WATERMARK,
        Cause.UNVOUCHED,
        Cause.NODE_BEHIND,
        Cause.SUBMISSIONS_WAITING,
    }
)
_NO_ANCHOR: Final = "; you have no trust anchor for that registry"
_MAY_BE_SOURCE: Final = (
    "It carries no mark that ties it to that image, so it may be the source from which that "
    "image was made, such as an untouched photograph."
)


def check_registry(lookup: Lookup, signer: str = "") -> tuple[SignalResult, SignalResult]:
    """Turn the search for an image on the ledger into the results of two checks: exact match and visual match.

    `signer` names a trusted signer whose valid manifest in the checked file says the same as the registration.
    """
    judgement, match, provenance = lookup.judgement, lookup.match, lookup.provenance
    pixels, visual = registry_results(judgement.result, judgement.headline, is_alike=match is not None)
    if provenance is None:
        why = judgement.reasons[0].text if pixels.finding is Finding.CANNOT_TELL else ""
        headline = (
            sentence(f"No mark was found, but the registry's answer is not conclusive: {why}") if why else ""
        )
        if not lookup.visual.is_complete:
            visual = replace(visual, text="none among the images that were searched, which were not all")
        return replace(pixels, headline=headline), visual
    if match is None:
        headline = _describe_exact(lookup, provenance, signer)
        if lookup.judgement.result is Result.VERIFIED:
            pixels = replace(pixels, text=_exact_text(lookup, provenance))
        if provenance.has_covered_faces and pixels.finding is Finding.MARKED:
            pixels = replace(pixels, finding=Finding.OTHERWISE)
        return replace(pixels, headline=headline, note=headline), visual
    visual = _about_match(visual, lookup, match, provenance)
    if match.distance is None:
        best = lookup.visual.best
        is_other = best is not None and best.pixel_hash != match.pixel_hash
        text = (
            "another registered image is similar too" if is_other else "none; only the watermark leads to one"
        )
        if match.comparison is not None:
            what = "these pixels match" if match.part is None else "a part of this image matches"
            text = f"{what} the registered image; the watermark led to it, not the perceptual hash"
        visual = SignalResult(layer=Signal.LOOK, finding=Finding.NOT_FOUND, text=text)
    return pixels, visual


def check_watermark(lookup: Lookup) -> SignalResult:
    """Return what an image's watermark shows about whether the image is AI-generated.

    Watermarks can be copied. One whose code belongs to a registered image therefore counts only if the
    checked image was matched to that same image.
    """
    watermark, named, match, provenance = lookup.watermark, lookup.named, lookup.match, lookup.provenance
    if watermark is None or named is None:
        return unregistered_watermark(watermark)
    source = next(
        (item for item in lookup.others if item.candidate.outcome is not ComparisonOutcome.DIFFERENT), None
    )
    if source is not None and match is None and provenance is not None and provenance.has_covered_faces:
        carries = f"carries the watermark of an image that {_registered_as(source.provenance)}"
        return SignalResult(
            layer=Signal.WATERMARK,
            finding=Finding.ALTERED,
            text=f"it {carries}",
            sure=Confidence.MEDIUM,
            headline=f"This image is registered as {provenance.claimed_as}, but {carries}.",
            confirmed=source.candidate.is_confirmed and source.candidate.part is None,
        )
    if provenance is None or provenance.record.pixel_hash != named.pixel_hash:
        return _of_another_image(named, is_alone=provenance is None)
    place = f"image {provenance.record_index + 1} of batch {provenance.batch.hex()}, registered in block {provenance.height}"
    found = watermark_result(watermark.code, place, is_exact=match is None)
    if _FINDINGS[lookup.judgement.result] is Finding.WITHDRAWN:
        found = replace(found, finding=Finding.WITHDRAWN)
    if against := objections(() if lookup.judgement.primary is None else lookup.judgement.primary.reasons):
        found = replace(found, text=f"{found.text}; {against}")
    if match is None:
        return replace(found, headline=_describe_exact(lookup, provenance))
    return _about_match(found, lookup, match, provenance)


def describe_other_watermark(other: WatermarkedImage) -> str:
    """Return sentences about the registered image to which a further watermark in the checked image leads."""
    candidate, against = (
        other.candidate,
        objections(other.judgement.primary.reasons if other.judgement.primary else ()),
    )
    carries = f"It also carries the watermark of an image that {_registered_as(other.provenance)}"
    if candidate.comparison is None:
        compared = "The two were not compared."
    elif candidate.outcome is ComparisonOutcome.DIFFERENT:
        compared = "A comparison does not confirm that one was made from the other."
    elif candidate.part is not None:
        compared = f"That image fills {share_and_place(candidate.part, candidate.comparison.image_size)}."
    else:
        compared = "A comparison confirms that one was made from the other."
    return f"{sentence(f'{carries}; {against}' if against else carries)} {compared}"


def unregistered_watermark(watermark: Watermark | None) -> SignalResult:
    """Return the watermark check's result for an image with no watermark, or one whose code is not registered."""
    if watermark is not None and watermark.is_trustmark:
        return unknown_trustmark(watermark.code)
    return watermark_result(None if watermark is None else watermark.code)


def watermark_result(code: bytes | None, registration: str = "", *, is_exact: bool = False) -> SignalResult:
    """Return the result of the watermark check, given the code that was read from the image, or None.

    `registration` is a phrase for the user that says where that code is registered; it is empty if the code
    is unknown. `is_exact` means that the image's pixels are identical to the registered ones.
    """
    if code is None:
        text = "none found; small images have none, and heavy edits remove it"
        return SignalResult(layer=Signal.WATERMARK, finding=Finding.NOT_FOUND, text=text)
    if registration:
        finding = Finding.MARKED if is_exact else Finding.ALTERED
        text = f"found; it names {registration}"
        return SignalResult(layer=Signal.WATERMARK, finding=finding, text=text, sure=Confidence.MEDIUM)
    found = "carries facechain's watermark for AI-generated images, but no registration of it is known here"
    return SignalResult(
        layer=Signal.WATERMARK,
        finding=Finding.MARKED,
        text=f"found ({code.hex()}), but no registration of it is known here; anybody can add one",
        sure=Confidence.LOW,
        headline=f"This image {found}, and anybody can add such a watermark.",
        note=f"It {found}.",
    )


def unknown_trustmark(code: bytes) -> SignalResult:
    """Return the watermark check's result for an Adobe TrustMark watermark whose code is not on the ledger.

    Such a watermark does not show that an image is AI-generated, because photographs carry them too.
    """
    text = (
        f"a TrustMark ({code.hex()}) that names no registration known here; photographs have such marks, too"
    )
    return SignalResult(layer=Signal.WATERMARK, finding=Finding.NOT_FOUND, text=text)


def registry_results(result: Result, headline: str, *, is_alike: bool) -> tuple[SignalResult, SignalResult]:
    """Turn the outcome of verifying an image's registration into the results of two checks: exact and visual match.

    `is_alike` means that the registration is that of a similar-looking image, and not of the checked image
    itself.
    """
    finding = _FINDINGS[result]
    if is_alike:
        finding = Finding.ALTERED if finding is Finding.CANNOT_TELL else finding
        return (
            SignalResult(
                layer=Signal.PIXELS, finding=Finding.NOT_FOUND, text="these pixels are not registered"
            ),
            SignalResult(layer=Signal.LOOK, finding=finding, text=headline, sure=Confidence.MEDIUM),
        )
    if result in {Result.NOT_FOUND, Result.CANNOT_TELL}:
        return (
            SignalResult(layer=Signal.PIXELS, finding=finding, text=headline),
            SignalResult(layer=Signal.LOOK, finding=finding, text="no registered image matches it"),
        )
    sure = {Finding.UNVOUCHED: Confidence.LOW, Finding.CANNOT_TELL: None}.get(finding, Confidence.HIGH)
    text = "not searched, since the pixels are registered"
    return (
        SignalResult(layer=Signal.PIXELS, finding=finding, text=headline, sure=sure),
        SignalResult(layer=Signal.LOOK, finding=Finding.NOT_FOUND, text=text),
    )


def registry_skipped(why: str) -> tuple[SignalResult, SignalResult]:
    """Return "cannot tell" for the exact-match and visual-match checks, when the ledger was not searched.

    `why` is the reason to show to the user.
    """
    headline = "No mark was found in the file, but the image could not be looked up in a registry."
    text = f"not looked up: {why}"
    return (
        SignalResult(layer=Signal.PIXELS, finding=Finding.CANNOT_TELL, text=text, headline=headline),
        SignalResult(layer=Signal.LOOK, finding=Finding.CANNOT_TELL, text="not looked up either"),
    )


def _of_another_image(named: Candidate, *, is_alone: bool) -> SignalResult:
    """Return the watermark check's result when the watermark's code belongs to a different registered image, `named`.

    `is_alone` means that the checked image matched no registered image at all. The result then also supplies
    the verdict's headline.
    """
    carries = "carries the watermark of another image"
    if named.outcome is ComparisonOutcome.DIFFERENT:
        carries += ", which it does not match"
    return SignalResult(
        layer=Signal.WATERMARK,
        finding=Finding.NOT_FOUND,
        text=f"it {carries} (pixel hash {named.pixel_hash.hex()}); a watermark can be copied",
        headline=f"This image is not registered; it {carries}." if is_alone else "",
        note=f"It {carries}.",
    )


def _about_match(
    found: SignalResult, lookup: Lookup, match: Candidate, provenance: Provenance
) -> SignalResult:
    """Return the check result `found` with sentences for the user about `match`, the registered image it found.

    The sentences say who registered that image, and whether comparing the pixels confirmed that the checked
    image is a copy.
    """
    if (
        not (match.is_confirmed or lookup.visual.is_complete)
        and lookup.judgement.result is Result.CANNOT_TELL
    ):
        found = replace(found, finding=Finding.CANNOT_TELL, sure=None)
    caveats = _objections_to_other(lookup, provenance)
    subject = "This image" if match.part is None else "A part of this image"
    if match.has_watermark and match.comparison is None:
        note = f"This image carries the watermark of an image that {_registered_as(provenance)}{caveats}"
        headline = f"{sentence(note)} {_without_comparison(lookup, match, provenance)}"
    elif match.may_be_source:
        resembles = f"{subject} resembles one that {_registered_as(provenance)}"
        note = f"{sentence(resembles + caveats)} {_MAY_BE_SOURCE}"
        headline = f"{sentence(resembles + _doubt(lookup, match) + caveats)} {_MAY_BE_SOURCE}"
    else:
        claim = f" as {provenance.claimed_as}" if provenance.is_composite or match.part else ""
        when = on_date(provenance.block_time_ms)
        resembles = f"{subject} resembles one that {_author(provenance)} registered{claim}{when}"
        note, headline = resembles + caveats, resembles + _doubt(lookup, match) + caveats
    if match.is_confirmed:
        headline = _describe_copy(lookup, match, provenance)
    headline = " ".join((sentence(headline), *_limits(lookup, match, provenance)))
    return replace(found, headline=headline, note=sentence(note), confirmed=match.is_confirmed)


def _limits(lookup: Lookup, match: Candidate, provenance: Provenance) -> Iterator[str]:
    """Yield sentences on what the comparison with `match` leaves open: the rest of the image, or small edits."""
    comparison, header = match.comparison, provenance.header
    if comparison is None:
        return
    if (part := comparison.part) is not None:
        edited = ", and differs from the registered image in places" if part.is_edited else ""
        yield f"That part is {share_and_place(part, comparison.image_size)}{edited}."
        if any(item.candidate.is_confirmed for item in lookup.others):
            yield "Other registered images were found in it too, and nothing is known about the rest."
        else:
            yield "Nothing is known about the rest."
    elif match.is_confirmed:
        if comparison.is_framed:
            yield "It fills only a part of this image, and nothing is known about the rest."
        if match.outcome is ComparisonOutcome.CHANGED:
            yield "Nothing is known about the areas that differ."
        elif max(comparison.reference_size) < max(header.width, header.height):
            yield "Only a small version of the original was compared, so small edits may be missed."


def _without_comparison(lookup: Lookup, match: Candidate, provenance: Provenance) -> str:
    """Return a sentence for the user about an image that matches a registered one by watermark, but was not compared.

    It says whether the perceptual hashes agree, and that the pixels were not compared.
    """
    pixels = (
        "there is too little detail to compare the pixels"
        if match.lacks_detail
        else "the pixels were not compared"
    )
    if match.distance is not None:
        return f"Their perceptual hashes agree, but {pixels}."
    if not provenance.header.public:
        hashes = "No perceptual hash of that image is registered"
    elif match.lacks_detail or lookup.visual.is_crowded or not lookup.visual.is_complete:
        hashes = "The perceptual hash does not confirm that"
    else:
        hashes = "Their perceptual hashes do not agree"
    return f"{hashes}, and {pixels}: it may be a copy, contain one, or be another image into which the watermark was copied."


def _registered_as(provenance: Provenance) -> str:
    when = on_date(provenance.block_time_ms)
    return f"{_author(provenance)} registered as {provenance.claimed_as}{when}{_model(provenance)}"


def _exact_text(lookup: Lookup, provenance: Provenance) -> str:
    """Return the result of the exact match for a valid registration, which is a claim and not a verified fact."""
    primary = lookup.judgement.primary
    recoded = "; the file was re-encoded since" if primary and primary.verdict.is_recoded else ""
    return (
        f"{_author(provenance)} registered these pixels as {provenance.claimed_as}{recoded}{_caveats(lookup)}"
    )


def _describe_exact(lookup: Lookup, provenance: Provenance, signer: str = "") -> str:
    if not _is_valid(lookup):
        return sentence(f"This image {_was_registered(lookup, provenance)}")
    reproduced = ", and an auditor has reproduced it" if provenance.attestations else ""
    if signer and provenance.author_name is None:
        # The signer need not be the one who registered the file, so the two statements stay apart.
        registered = f"It was registered{on_date(provenance.block_time_ms)}{_model(provenance)}{reproduced}"
        stated = f"This image is {provenance.claimed_as}, according to {signer}, who signed it."
        return f"{stated} {sentence(registered + _caveats(lookup))}"
    return sentence(
        f"This image is {provenance.claimed_as}, {_according_to(provenance, 'it')}{reproduced}{_caveats(lookup)}"
    )


def _describe_copy(lookup: Lookup, match: Candidate, provenance: Provenance) -> str:
    copy = "a copy" if match.outcome is ComparisonOutcome.SAME else "an edited copy"
    start = f"This is {copy} of" if match.part is None else "This image contains"
    if not _is_valid(lookup):
        return f"{start} an image that {_was_registered(lookup, provenance)}"
    what = "a partly AI-generated image" if provenance.is_composite else "an AI-generated image"
    what = provenance.claimed_as if provenance.has_replaced_faces else what
    return f"{start} {what}, {_according_to(provenance, 'the original')}{_caveats(lookup)}"


def _doubt(lookup: Lookup, match: Candidate) -> str:
    """Return the end of a sentence that tells the user why the image is not confirmed as a copy of `match`.

    `match` is a registered image that looks similar.
    """
    if match.comparison is None:
        doubt = ", but that image is not available for comparison"
    elif match.part is not None:
        doubt = ", but it is not confirmed as a copy"
    elif match.outcome is ComparisonOutcome.SAME:
        doubt = ""
    elif not match.comparison.regions:  # comparisons with an unpublished image omit the regions
        doubt = ", but it differs in places and may be another image"
    else:
        count = len(match.comparison.regions)
        doubt = f", but it differs in {counted(count, 'region')} and may be another image"
    return doubt if lookup.visual.is_complete else f"{doubt}, and not all registered images were searched"


def _according_to(provenance: Provenance, what: str) -> str:
    when = on_date(provenance.block_time_ms)
    return f"according to {_author(provenance)}, who registered {what}{when}{_model(provenance)}"


def _was_registered(lookup: Lookup, provenance: Provenance) -> str:
    by = f"by {_author(provenance)}{on_date(provenance.block_time_ms)}{_model(provenance)}"
    return f"was registered as {provenance.claimed_as} {by}, but {_objections(lookup)}{_anchor(lookup)}"


def _objections_to_other(lookup: Lookup, provenance: Provenance) -> str:
    """Return the end of a sentence about a similar registered image, naming any problems with its registration.

    An example is that the registration was withdrawn. The result is "" if there are none.
    """
    if _is_valid(lookup):
        return _caveats(lookup)
    return f"; that one was registered as {provenance.claimed_as}, but {_objections(lookup)}{_anchor(lookup)}"


def _caveats(lookup: Lookup) -> str:
    against = _objections(lookup)
    return (f"; {against}" if against else "") + _anchor(lookup)


def _objections(lookup: Lookup) -> str:
    """Return, as text for the user, the problems that the audit found with an image's registration.

    Three problems are left out, because they are not faults of the registration: the search was incomplete,
    the watermark belongs to another image, or the user has no trusted data against which to confirm the
    chain.
    """
    return objections([reason for reason in lookup.judgement.reasons if reason.cause not in _OF_THE_SEARCH])


def _is_valid(lookup: Lookup) -> bool:
    primary = lookup.judgement.primary
    return primary is not None and result_of(primary.reasons) is Result.VERIFIED


def _anchor(lookup: Lookup) -> str:
    return _NO_ANCHOR if lookup.judgement.result is Result.UNVOUCHED else ""


def _author(provenance: Provenance) -> str:
    return author_label(provenance.author, provenance.author_name)


def _model(provenance: Provenance) -> str:
    if provenance.has_covered_faces:
        return ""
    if provenance.model is None:
        return " (no model named)"
    stage = provenance.model.stage
    return f" (model: {model_label(name_in(stage), version_in(stage))})"
