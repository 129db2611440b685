"""Formats the result of an audit as text. The result itself is decided in `client.auditing`."""

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Final

from facechain.client.auditing.image.audit import Audit, AuditedRegistration, Result
from facechain.client.auditing.image.evidence_json import is_covered
from facechain.consensus.audit.combine_registrations import objections
from facechain.consensus.audit.registration_tally import RegistrationTally
from facechain.consensus.audit.revocation import Cause
from facechain.consensus.base.display import SHORT_ID_DIGITS, counted, time_text
from facechain.consensus.base.steps import Command, Step
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.verdict.sentence_formatting import sentence

from .answer import (
    ONLY_A_CLAIM,
    USUAL_STEPS,
    Answer,
    Row,
    cut_off_lines,
    explain_other_network,
    offline_line,
    remedy,
    verdict_lines,
)
from .model_rows import NONE, model_rows
from .registration_rows import privacy_cautions, registration_rows, unconfirmed_network
from .short_texts import author_text

if TYPE_CHECKING:
    from facechain.client.auditing.image.regeneration_result import Reproduction
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.consensus.audit.evidence_verification import Verdict
    from facechain.consensus.audit.extract_provenance import Provenance
    from facechain.consensus.audit.judgement import JudgedClaim
    from facechain.consensus.audit.not_found_reliability import Search
    from facechain.media.matching.comparison import Comparison
    from facechain.media.verdict.registry_search import Candidate, Lookup

PERCEPTUAL_HASH_BITS: Final = 256
NONE_SHOWN: Final = "none shown"
"""The text printed when a node lists no withdrawals or confirmations of an image, but has not proved that none exist."""
_NO_CHECKPOINT: Final = "none covers it yet"

_MAY_BE_WITHDRAWN: Final = (
    "The node reported no withdrawal of this image, but did not prove that there is none."
)


_DETECT: Final = Command("facechain detect FILE")
_AUDIT_THE_FILE: Final = Step(
    "if you have the image file, audit that instead, which also finds edited copies"
)
_OTHER_IMAGE: Final = (
    "Its pixels differ: it is a different image, or an altered copy such as a JPEG or a web page preview."
)
_OTHER_HASH: Final = (
    "The proof is about a different image, or about another file with the same pixels. "
    "A file's SHA-256 cannot show which."
)
_NOT_ITS_MODEL: Final = Step("do not treat this image as synthetic, and tell the network's operator")


def terminal_headline(audit: Audit) -> str:
    """Return the one-line summary of an audit for people. JSON and CSV output keep the wording of `headline`."""
    judgement, claim = audit.judgement, audit.primary
    if judgement is None:
        return audit.headline
    if claim is None and judgement.search is not None:
        if audit.result is Result.NOT_FOUND:
            return f"not registered on network {judgement.search.network_name}"
        return f"it may or may not be registered, because {judgement.reasons[0].text}"
    if claim is None or claim.provenance is None:
        return audit.headline
    if audit.result is not Result.VERIFIED:
        original = claim.provenance.record.pixel_hash.hex()
        text = audit.headline.replace(original, original[:SHORT_ID_DIGITS])
        match = None if audit.lookup is None else audit.lookup.match
        if audit.result is Result.ALTERED and match is not None:
            return f"not registered itself, but {'an ' if match.is_confirmed and match.part is None else ''}{text}"
        return text
    attested = " and attested by another key" if claim.provenance.attestations else ""
    clauses = (
        f"registered as {claim.provenance.claimed_as}{attested}",
        "same pixels, but the file was re-encoded" if claim.verdict.is_recoded else "",
        objections(judgement.reasons),
        "" if audit.erased_by is None else "the file was erased",
    )
    return "; ".join(filter(None, clauses))


def reproduction_line(found: Reproduction) -> str:
    """Return the line that says what generating an image again showed, or why it was not tried."""
    is_open = found.regenerated is None or found.further_data is not None
    label = "Proven" if found.is_proven else "Not proven" if is_open else "Regenerated"
    return f"{label}: {found.text.removesuffix('.')}."


def is_routine(found: Reproduction, provenance: Provenance) -> bool:
    """Return whether an image was not generated again only because its registration has no seed. `--verbose` says so."""
    return found.regenerated is None and found.error is None and not claims_seed(provenance)


def claims_seed(provenance: Provenance) -> bool:
    """Return whether a registration says that its images were generated from a seed, so that somebody could check it."""
    from facechain.media.portraits.recipe import CannotRegenerate, check_generated

    try:
        check_generated(provenance)
    except CannotRegenerate:
        return False
    return True


def reproduction_note(found: Reproduction | None) -> str:
    """Return what is added to an image's line among many, if it was reproduced or had to be."""
    if found is not None and found.error is not None:
        return f" (not regenerated: {found.text})"
    if found is not None and found.further_data is not None:
        return f" (not proven: {found.text})"
    return " (regenerated on this machine)" if found is not None and found.regenerated else ""


def audit_answer(audit: Audit, *, is_offline: bool = False, detect: Command = _DETECT) -> Answer:
    """Return the answer about one image. `detect` looks for marks in the image's file."""
    claim, first = audit.primary, terminal_headline(audit)
    reasons = () if audit.judgement is None else audit.judgement.reasons
    provenance = None if claim is None else claim.provenance
    rows, detail_rows = search_rows(None if audit.judgement is None else audit.judgement.search), []
    if claim is not None and provenance is not None:
        tally = RegistrationTally.of_image(provenance)
        rows = registration_rows(tally)
        rows += _placement_rows(claim, provenance)
        rows += unconfirmed_network(tally, is_trusted=audit.network_trusted)
        detail_rows += [
            *_provenance_rows(provenance, trust=_trust(is_trusted=audit.network_trusted)),
            *_file_row(audit, provenance),
            *_trust_anchor_row(claim.judged),
        ]
    answer = Answer(
        result=audit.result,
        headline=first,
        notes=[
            *(sentence(reason.text) for reason in reasons if reason.text not in first),
            *_notes(audit, is_offline=is_offline),
        ],
        rows=[*rows, *(("also by", _claim_text(item)) for item in audit.claims if item is not claim)],
        step=remedy(reasons, is_trusted=audit.network_trusted) or _usual_step(audit, detect),
        detail_rows=detail_rows,
        details=[
            *_routine_lines(audit),
            *_distance_lines(audit),
            *(() if claim is None else verdict_lines(claim.verdict)),
        ],
    )
    networks = None if claim is None or claim.judged is None else claim.judged.other_network
    return explain_other_network(answer, networks)


def other_image_answer(verdict: Verdict, detect: Command, *, is_hash: bool) -> Answer | None:
    """Return the answer for a proof file that is about other pixels than the user's image, and else None.

    `detect` is the command that looks that image up. `is_hash` means that the user gave only a hash.
    """
    if verdict.failure is None or verdict.failure.name != "pixels":
        return None
    if is_hash:
        return Answer(
            result=Result.FAILED,
            headline="This hash is not in the proof.",
            notes=[_OTHER_HASH],
            step=Step("verify the image file, or its pixel hash"),
            details=verdict_lines(verdict),
        )
    return Answer(
        result=Result.FAILED,
        headline="This is not the image that the proof is about.",
        notes=[_OTHER_IMAGE],
        step=Step("verify the original file. To find out whether this is an altered copy, run ", detect),
        details=verdict_lines(verdict),
    )


def search_rows(search: Search | None) -> list[Row]:
    """Return the rows that say where an image was not found."""
    if search is None:
        return []
    return [
        ("network", f"{search.network_name} {search.network_id.hex()}"),
        (
            "searched",
            f"up to block {search.height} of {time_text(search.time_ms)}, according to {search.asked}",
        ),
    ]


def _usual_step(audit: Audit, detect: Command) -> Step | None:
    if audit.result is Result.NOT_FOUND:
        return _AUDIT_THE_FILE if audit.image is None else Step("to look for marks in the file, run ", detect)
    return _NOT_ITS_MODEL if audit.regenerated is False else USUAL_STEPS.get(audit.result)


def _notes(audit: Audit, *, is_offline: bool) -> Iterator[str]:
    """Yield what the answer about an image proves, and what limits it."""
    claim, found = audit.primary, audit.reproduction
    if audit.image is not None and audit.image.note is not None:
        yield f"This file cannot be registered as it is: {audit.image.note}"
    if audit.image is not None and audit.result is Result.NOT_FOUND:
        yield "No visual match was found either."
    if claim is None or claim.provenance is None:
        yield from cut_off_lines(audit.cut_off)
        return
    if (audit.result is Result.VERIFIED or audit.lacks_blocks) and not (found and found.is_proven):
        yield ONLY_A_CLAIM
    is_relevant = found is not None and (audit.result is Result.VERIFIED or found.regenerated is not None)
    if found is not None and is_relevant and not is_routine(found, claim.provenance):
        yield reproduction_line(found)
    yield from _match_lines(audit)
    yield from privacy_cautions(RegistrationTally.of_image(claim.provenance))
    yield from cut_off_lines(audit.cut_off)
    if claim.provenance.attested_keys is None and audit.result is not Result.WITHDRAWN:
        yield _MAY_BE_WITHDRAWN
    if is_offline and claim.judged is not None:
        yield offline_line(claim.judged.as_of_ms)
    if others := len(audit.claims) - 1:
        yield (
            f"Other registrations of the same pixels: {others}. The oldest is listed first, "
            "which does not prove authorship."
        )


def _routine_lines(audit: Audit) -> Iterator[str]:
    found, provenance = audit.reproduction, audit.provenance
    if found and provenance and audit.result is Result.VERIFIED and is_routine(found, provenance):
        yield reproduction_line(found)


def comparison_lines(comparison: Comparison | None) -> Iterator[str]:
    """Yield a line that says in which regions the audited image differs from the registered image that it resembles."""
    if comparison is None:
        yield "not compared with the registered image: the node does not have that file"
    elif comparison.outcome == "different":
        yield "compared with the registered image, the content is different"
    elif not comparison.regions:
        is_resized = comparison.image_size != comparison.reference_size
        is_moved = is_resized or comparison.is_mirrored or abs(comparison.rotation_degrees) >= 1
        change = "apart from its size or orientation, the change" if is_moved else "the change"
        yield f"its pixels differ from the registered image's, but {change} is too small or too diffuse to locate"
    else:
        boxes = (region.image for region in comparison.regions)
        places = "; ".join(f"{box.width}x{box.height} at ({box.left}, {box.top})" for box in boxes)
        yield f"compared with the registered image, these regions differ: {places}"


def _match_lines(audit: Audit) -> Iterator[str]:
    if audit.lookup is None or (match := audit.lookup.match) is None:
        return
    if not match.lacks_detail:
        yield from map(sentence, comparison_lines(match.comparison))
    if match.distance == 0:
        yield "Distance 0 means that the perceptual hashes are equal, not the pixels."
    if not match.is_confirmed:
        yield from _false_match_lines(audit.lookup, match)
    yield "The details below describe the registered image."


def _false_match_lines(lookup: Lookup, match: Candidate) -> Iterator[str]:
    from facechain.media.matching.false_match_rate import describe_false_match_chance
    from facechain.media.pixels.perceptual_hashing import MATCH_DISTANCE

    is_measured = match.distance is not None and match.distance <= MATCH_DISTANCE
    if is_measured and not match.has_watermark and (provenance := lookup.provenance) is not None:
        yield describe_false_match_chance(
            lookup.visual.images, (provenance.header.width, provenance.header.height)
        )


def _distance_lines(audit: Audit) -> Iterator[str]:
    if audit.lookup is None or (match := audit.lookup.match) is None:
        return
    if match.distance is not None:
        how = "as reported by the node" if match.comparison is None else "computed from the registered pixels"
        yield (
            f"The perceptual hashes differ in {match.distance} of {PERCEPTUAL_HASH_BITS} bits ({how}); up to "
            f"{match.threshold} counts as a possible match."
        )
    if match.is_confirmed:  # otherwise this is a caution, and the answer has it already
        yield from _false_match_lines(audit.lookup, match)


def _claim_text(claim: AuditedRegistration) -> str:
    provenance = claim.provenance
    if provenance is None:
        failure = claim.verdict.failure
        return "an unknown key, whose evidence failed" + (f" the {failure.name} check" if failure else "")
    result = "" if claim.judged is None else f": {claim.judged.result}"
    return f"{author_text(provenance.author, provenance.author_name)}, in block {provenance.height}{result}"


def _placement_rows(claim: AuditedRegistration, provenance: Provenance) -> Iterator[Row]:
    """Yield the image's cluster and its block. An image has a provenance only if its proof passed every check."""
    from facechain.consensus.image_records import NO_CLUSTER

    if provenance.record.cluster != NO_CLUSTER:
        yield "cluster", provenance.record.cluster
    count = provenance.confirmations
    depth = counted(count, "confirmation")
    if claim.judged is None or claim.judged.voucher is None:
        depth += " on an unconfirmed chain"
    elif _is_final(claim.judged, provenance):
        depth = "final"
    yield "block", f"{provenance.height}, {depth}; signature and proof of work checked"


def _is_final(claim: JudgedClaim, provenance: Provenance) -> bool:
    """Return whether a checkpoint covers the block, on better evidence than the word of the proof's own chain.

    Block headers alone do not show that the administrators signed the checkpoint that their state names.
    """
    from facechain.consensus.audit.judgement import TrustAnchorKind

    if any(reason.cause is Cause.DESCENT_UNPROVEN for reason in claim.reasons):
        return False
    is_signed = claim.seen is not None and claim.seen.height >= provenance.height
    return is_covered(provenance) and (is_signed or claim.voucher is not TrustAnchorKind.HEADERS)


def _file_row(audit: Audit, provenance: Provenance) -> Iterator[Row]:
    if (key := audit.erased_by) is not None:
        yield (
            "file",
            f"erased at the request of {'its author' if key == provenance.author else f'key {key.hex()}'}",
        )
    elif provenance.publication is Publication.UNPUBLISHED:
        yield "file", "not published"


def _trust_anchor_row(claim: JudgedClaim | None) -> Iterator[Row]:
    from facechain.consensus.audit.judgement import TrustAnchorKind

    if claim is not None:
        words = {
            TrustAnchorKind.LINKS: "the administrators' checkpoints",
            TrustAnchorKind.HEADERS: "block headers that you have checked",
            TrustAnchorKind.BLOCK: "your own node",
            None: "none",
        }
        yield "trust anchor", f"{words[claim.voucher]}, as of {time_text(claim.as_of_ms)}"


def batch_rows(
    batch: RegisteredBatch, models: Sequence[Row] = (), *, is_trusted: bool, is_from_link: bool = False
) -> Iterator[Row]:
    """Yield the rows of `--verbose` on a batch. `models` has those on how its images were made."""
    provenances, first = [part.provenance for part in batch.parts], batch.provenance
    yield "batch id", batch.id.hex() + (f", in {len(provenances)} parts" if len(provenances) > 1 else "")
    yield from dict.fromkeys(map(_time_row, provenances))
    yield from models
    trust = "from the link" if is_from_link else _trust(is_trusted=is_trusted)
    yield "network", f"{first.network_name} {first.network_id.hex()} ({trust})"
    yield from _trust_anchor_row(
        min((part.claim for part in batch.parts), key=lambda claim: (bool(claim.voucher), claim.as_of_ms))
    )


def _trust(*, is_trusted: bool) -> str:
    return "trusted" if is_trusted else "not confirmed: specify the network you trust with --trust-network"


def _time_row(provenance: Provenance) -> Row:
    return (
        "registered",
        f"between {time_text(provenance.not_before_ms)} and {time_text(provenance.not_after_ms)}",
    )


def _provenance_rows(provenance: Provenance, *, trust: str) -> Iterator[Row]:
    from facechain.consensus.image_records import NO_CLUSTER

    record, header = provenance.record, provenance.header
    yield _time_row(provenance)
    yield (
        "position",
        f"image {provenance.record_index + 1} of {header.record_count} in batch {provenance.batch.hex()}",
    )
    yield "image", f"{header.width} x {header.height}, pixel hash {record.pixel_hash.hex()}"
    yield "cluster", NONE if record.cluster == NO_CLUSTER else record.cluster
    yield from model_rows(provenance)
    yield "block hash", f"{provenance.block_hash.hex()} (height {provenance.height})"
    yield "confirmations", f"{provenance.confirmations}, as of block {provenance.tip_height}"
    covered = (
        f"covered by the checkpoint at height {provenance.checkpoint_height}"
        if is_covered(provenance)
        else _NO_CHECKPOINT
    )
    yield "checkpoint", covered
    yield "withdrawn", _retracted(provenance)
    yield (
        "key disputed",
        "no" if provenance.disputed_since is None else f"from height {provenance.disputed_since}",
    )
    yield "attested", _attested(provenance)
    yield "network", f"{provenance.network_name} {provenance.network_id.hex()} ({trust})"


def _retracted(provenance: Provenance) -> str:
    if provenance.retracted_height:
        return f"the whole batch, at height {provenance.retracted_height}"
    reasons = "; ".join(f"{reason} ({author.hex()})" for author, reason in provenance.record_retractions)
    return reasons or (NONE_SHOWN if provenance.attested_keys is None else NONE)


def _attested(provenance: Provenance) -> str:
    by = ["its own author, which proves nothing"] if provenance.attested_by_own_author else []
    by = [author.hex() for author in provenance.attestations] + by
    more = (provenance.attested_keys or 0) - len(by)
    if more > 0 and not by:
        return f"no attestation counts ({more} by disputed keys, or not shown)"
    by += [f"not counting {more} more (disputed, or not shown)"] if more > 0 else []
    return f"by {', '.join(by)}" if by else NONE_SHOWN if provenance.attested_keys is None else NONE
