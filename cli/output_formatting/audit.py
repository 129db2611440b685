"""Formats the result of an audit as JSON and as text. The result itself is decided in `node.client.auditing`."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from facechain.cli.common.output import columns, facts
from facechain.consensus.audit.anonymization_review_claims import (
    declared_review,
    describe_review,
    is_review_list,
)
from facechain.consensus.audit.declared_image_kind import (
    COVERED_FACES,
    REPLACED_FACES,
    STAND_INS,
    STAND_INS_SOURCE,
    claimed_as,
    has_covered_faces,
    has_replaced_faces,
)
from facechain.consensus.audit.model_terms import (
    DECLARED_ORIGIN,
    TERMS,
    has_declared_origin,
    registered_terms,
)
from facechain.consensus.audit.privacy_claims import epsilon_warning
from facechain.consensus.audit.revocation import Cause, Reason
from facechain.consensus.base.display import SHORT_ID_DIGITS, date_text
from facechain.media.dataset.title import title_of
from facechain.media.verdict.sentence_formatting import sentence, short, short_hashes
from facechain.node.client.auditing.image.audit import Audit, AuditedRegistration, Result

from .evidence_checks import verdict_lines
from .model_privacy_summary import privacy_line
from .short_texts import author_text

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch
    from facechain.consensus.audit.evidence_verification import Verdict
    from facechain.consensus.audit.extract_provenance import Provenance, StageFact
    from facechain.consensus.audit.judgement import JudgedClaim
    from facechain.consensus.payloads import Stage
    from facechain.media.matching.comparison import Comparison
    from facechain.node.client.auditing.image.regeneration_result import Reproduction

PERCEPTUAL_HASH_BITS: Final = 256
_TRAINING_DETAILS_MAX: Final = 3
"""The text output lists a model's training settings only if there are at most this many."""
NONE: Final = "none"
NONE_SHOWN: Final = "none shown"
"""The text printed when a node lists no withdrawals or confirmations of an image, but has not proved that none exist."""
_NO_RECORD: Final = "no record"
_NO_CHECKPOINT: Final = "none covers it yet"
_EMPTY_VALUES: Final = (NONE, NONE_SHOWN, _NO_RECORD, _NO_CHECKPOINT, "no")

ONLY_A_CLAIM: Final = (
    "The ledger proves who made this claim and when. It does not prove that the claim is true."
)
_MAY_BE_WITHDRAWN: Final = "The node showed no withdrawal, but did not prove that the image has none."
_TECHNICAL_DATA_DETAILS: Final = frozenset({"heldout_images", "heldout_share", "resizer", "training_images"})
"""The details of a data set's stage that only --json shows."""

HEADLINES: Final = {
    Result.VERIFIED: "claimed synthetic: registered, verified",
    Result.ALTERED: "altered copy of a registered image",
    Result.NOT_FOUND: "not registered on this network",
    Result.FAILED: "the evidence is not valid",
}
"""The default one-line summary for each result of an audit, used when the audit has no more detailed one."""

_VERIFIED: Final = re.compile(
    f"(?P<claim>claimed (?P<partly>partly )?synthetic|{REPLACED_FACES}|{COVERED_FACES})(?P<reproduced> and reproduced [^:]+)?: registered, verified"
)


def headline(audit: Audit) -> str:
    """Return the one-line summary of an audit, in the wording that JSON and CSV output use."""
    if audit.judgement is None:
        return HEADLINES[audit.result]
    return audit.judgement.headline + ("" if audit.erased_by is None else "; the file was erased")


def plain_headline(text: str) -> str:
    """Turn the one-line summary of a successful audit into plainer words for the terminal.

    Other summaries are returned unchanged. JSON and CSV output keep the original wording, for compatibility.
    """
    match = _VERIFIED.match(text)
    if match is None:
        return text
    claim = claimed_as(
        has_replaced_faces=match["claim"] == REPLACED_FACES,
        has_covered_faces=match["claim"] == COVERED_FACES,
        is_composite=bool(match["partly"]),
    )
    attested = " and attested by another key" if match["reproduced"] else ""
    return f"registered as {claim}{attested}{text[match.end() :]}"


def judgement_json(audit: Audit) -> dict[str, Any]:
    """Return the JSON fields with an audit's result, severity, headline and reasons."""
    judgement = audit.judgement
    return {
        "result": audit.result.value,
        "severity": None if judgement is None else judgement.severity.label,
        "headline": headline(audit),
        "reasons": reasons_json(() if judgement is None else judgement.reasons),
    }


def reasons_json(reasons: Sequence[Reason]) -> list[dict[str, Any]]:
    """Return an audit's problems and cautions as JSON."""
    return [
        {
            "cause": reason.cause.value,
            "severity": reason.severity.label,
            "text": reason.text,
            "remedy": reason.remedy or None,
        }
        for reason in reasons
    ]


def audit_json(audit: Audit) -> dict[str, Any]:
    """Return an audit as the object that --json prints."""
    image, match = audit.image, _match_json(audit)
    search = None if audit.judgement is None else audit.judgement.search
    return {
        **judgement_json(audit),
        "hash": audit.digest.hex(),
        "cut_off": audit.cut_off,
        "image": None
        if image is None
        else {
            "path": image.path,
            "file_hash": image.file_hash.hex(),
            "pixel_hash": None if image.pixel_hash is None else image.pixel_hash.hex(),
            "look": image.look.hex(),
        },
        "network_trusted": audit.network_trusted,
        "searched": None if search is None else search.facts(),
        "confirmed": None if match is None else match["confirmed"],
        "match": match,
        "erased": audit.erased_by is not None,
        "erased_by": None if audit.erased_by is None else audit.erased_by.hex(),
        "claims": [claim_json(claim) for claim in audit.claims],
        **reproduction_json(audit.reproduction),
    }


def reproduction_json(found: Reproduction | None) -> dict[str, Any]:
    """Return the JSON fields on generating an image again."""
    regenerated = None if found is None else found.regenerated
    levels = None if found is None else found.difference_levels
    return {
        "regenerated": regenerated,
        "exact": regenerated and levels == 0,
        "difference_levels": levels,
        "proven": found is not None and found.is_proven,
        "regeneration": None if found is None else found.text,
        "further_data": None if found is None else found.further_data,
    }


def reproduction_line(found: Reproduction) -> str:
    """Return the line that says what generating an image again showed, or why it was not tried."""
    is_open = found.regenerated is None or found.further_data is not None
    label = "Proven" if found.is_proven else "Not proven" if is_open else "Generated again"
    return f"{label}: {found.text.removesuffix('.')}."


def reproduction_note(found: Reproduction | None) -> str:
    """Return what is added to an image's line among many, if it was reproduced or had to be."""
    if found is not None and found.error is not None:
        return f" (not generated again: {found.text})"
    if found is not None and found.further_data is not None:
        return f" (not proven: {found.text})"
    return " (regenerated on this machine)" if found is not None and found.regenerated else ""


def remedy_lines(
    reasons: Sequence[Reason], *, is_trusted: bool, trust_option: str = "--trust-network"
) -> list[str]:
    """Return what the user can do about an audit's problems, with the option that names a network to trust."""
    option = {} if is_trusted else {Cause.UNVOUCHED: f", with {trust_option}"}
    return [
        f"What to do: {reason.remedy}{option.get(reason.cause, '')}" for reason in reasons if reason.remedy
    ]


def _match_json(audit: Audit) -> dict[str, Any] | None:
    from facechain.media.pixels.perceptual_hashing import MATCH_FALSE_RATE_BOUND, MATCH_PAIRS_MEASURED

    match = None if audit.lookup is None else audit.lookup.match_json()
    if match is None:
        return None
    return {
        **match,
        "recomputed_from_pixels": match["comparison"] is not None,
        "false_match_rate_bound": MATCH_FALSE_RATE_BOUND,
        "pairs_measured": MATCH_PAIRS_MEASURED,
    }


def claim_json(claim: AuditedRegistration) -> dict[str, Any]:
    """Return the JSON for one registration of the audited image, with the outcome of each check."""
    judged = claim.judged
    return {
        "judged": None if judged is None else judged.result.value,
        "vouched_by": None if judged is None or judged.voucher is None else judged.voucher.value,
        "as_of_ms": None if judged is None else judged.as_of_ms,
        "verified": claim.verdict.is_verified,
        "recoded": claim.verdict.is_recoded,
        **checks_json(claim.verdict),
        "story": None if claim.story is None else provenance_json(claim.story),
    }


def checks_json(verdict: Verdict) -> dict[str, Any]:
    """Return the JSON fields that list the checks run on a proof (`layers`), and name the one that failed, if any."""
    return {
        "failed_layer": None if verdict.failure is None else verdict.failure.name,
        "layers": [
            {"name": check.name, "status": check.status.value, "detail": check.detail}
            for check in verdict.layers
        ],
    }


def provenance_json(provenance: Provenance) -> dict[str, Any]:
    """Return an image's provenance as JSON."""
    from facechain.consensus.image_records import NO_CLUSTER

    record = provenance.record
    return {
        "network": {"name": provenance.network_name, "id": provenance.network_id.hex()},
        "author": provenance.author.hex(),
        "author_name": provenance.author_name,
        "batch": provenance.batch.hex(),
        "record_index": provenance.record_index,
        "record_count": provenance.header.record_count,
        "pixel_hash": record.pixel_hash.hex(),
        "file_hash": record.file_hash.hex(),
        "generator_index": record.generator_index,
        "cluster": None if record.cluster == NO_CLUSTER else record.cluster,
        "width": provenance.header.width,
        "height_pixels": provenance.header.height,
        "public": provenance.header.public,
        "publication": provenance.publication.value,
        "time": {
            "not_before_ms": provenance.not_before_ms,
            "not_after_ms": provenance.not_after_ms,
            "claimed_ms": provenance.claimed_time_ms,
        },
        "block": {
            "height": provenance.height,
            "hash": provenance.block_hash.hex(),
            "sealed_by": provenance.sealed_by.hex(),
        },
        "confirmations": provenance.confirmations,
        "tip": {"height": provenance.tip_height, "hash": provenance.tip_hash.hex()},
        "checkpoint": provenance.checkpoint_height,
        "covered_by_checkpoint": _is_covered(provenance),
        "model": _stage_json(provenance.model),
        "terms": registered_terms(provenance),
        "origin_declared": has_declared_origin(provenance),
        "filter": NONE if provenance.filter is None else _stage_json(provenance.filter),
        "stages": [_stage_json(fact) for fact in provenance.stages],
        "retracted_height": provenance.retracted_height or None,
        "record_retractions": [
            {"author": author.hex(), "reason": reason} for author, reason in provenance.record_retractions
        ],
        "disputed_since": provenance.disputed_since,
        "attested_by": [author.hex() for author in provenance.attestations],
        "attested_by_own_author": provenance.attested_by_own_author,
        "attested_keys": provenance.attested_keys,
        **({"review": _review_json(provenance)} if provenance.has_replaced_faces else {}),
    }


def _review_json(provenance: Provenance) -> dict[str, Any] | None:
    review = provenance.model and declared_review(
        provenance.model.stage.details, provenance.record.pixel_hash
    )
    return {"checked": review.is_checked, "faces_kept": review.faces_kept} if review else None


def _stage_json(fact: StageFact | None) -> dict[str, Any] | None:
    if fact is None:
        return None
    return {
        "id": fact.id.hex(),
        "author": fact.author.hex(),
        "stage_type": fact.stage.stage_type.label,
        "name": fact.stage.name,
        "artifact": fact.stage.artifact.hex(),
        "details": dict(fact.stage.details),
        "warning": epsilon_warning(dict(fact.stage.details)),
        "retractions": [{"author": author.hex(), "reason": reason} for author, reason in fact.retractions],
    }


def _is_covered(provenance: Provenance) -> bool:
    return provenance.checkpoint_height is not None and provenance.checkpoint_height >= provenance.height


def audit_lines(
    audit: Audit, *, trust_option: str = "--trust-network", is_brief: bool = False, is_offline: bool = False
) -> list[str]:
    """Return the result of auditing an image as text lines.

    `trust_option` is the command-line option that the text suggests for naming the network to trust. With
    `is_brief`, rows without content and the checks that passed are left out, and a verified image gets only a few.
    """
    first = plain_headline(headline(audit))
    if audit.primary is not None and audit.primary.story is not None:
        original = audit.primary.story.record.pixel_hash.hex()
        first = first.replace(f"registered image {original}", f"registered image {short(original)}")
    lines = [f"{audit.result.value.upper().replace('-', ' ')}: {first}"]
    found = audit.reproduction
    if audit.result is Result.VERIFIED and not (found and found.is_proven):
        lines.append(ONLY_A_CLAIM)
    if found is not None and audit.primary is not None and audit.primary.story is not None:
        lines.append(reproduction_line(found))
    if audit.image is not None and audit.image.note is not None:
        lines.append(f"This file cannot be registered as it is: {audit.image.note}")
    if audit.image is not None and audit.result is Result.NOT_FOUND:
        lines.append("No visual match was found either.")
    if audit.judgement is not None:
        reasons = audit.judgement.reasons
        lines += [sentence(reason.text) for reason in reasons if reason.text not in lines[0]]
        lines += remedy_lines(reasons, is_trusted=audit.network_trusted, trust_option=trust_option)
    lines += _match_lines(audit)
    claim = audit.primary
    if claim is None:
        return lines
    lines += cut_off_lines(audit.cut_off)
    if is_brief and audit.result is Result.VERIFIED and claim.story is not None:
        if claim.story.attested_keys is None:
            lines.append(_MAY_BE_WITHDRAWN)
        elif is_offline and claim.judged is not None:
            lines.append(offline_line(claim.judged.as_of_ms))
        lines += facts(_brief_image_rows(audit, claim.story))
        return [*lines, *_other_registrations(audit)]
    if claim.story is not None:
        trust = _trust(trust_option, is_trusted=audit.network_trusted)
        rows = (
            *_provenance_rows(claim.story, trust=trust),
            *_file_row(audit, claim.story),
            *_trust_anchor_row(claim.judged),
        )
        lines += ["", *(_known_facts(rows) if is_brief else facts(rows))]
    lines += ["", *verdict_lines(claim.verdict, is_brief=is_brief)]
    return [*lines, *_other_registrations(audit)]


def _other_registrations(audit: Audit) -> Iterator[str]:
    if others := [item for item in audit.claims if item is not audit.primary]:
        yield ""
        yield (
            f"Other registrations of the same pixels: {len(others)}. The oldest is listed first, "
            "which does not prove authorship."
        )
        yield from columns(("AUTHOR", "BLOCK", "EVIDENCE"), [_claim_row(item) for item in others])


def cut_off_lines(warning: str | None) -> list[str]:
    """Format the warning that the node may lack the newest blocks. Return no lines if it is None."""
    return [] if warning is None else [f"Caution: {warning}."]


def offline_line(as_of_ms: int) -> str:
    """Return the line that says what a proof file cannot know."""
    return f"The proof is as of {date_text(as_of_ms)}. It does not cover later withdrawals."


def brief_rows(
    provenances: Sequence[Provenance], *, batch: bytes | None, is_trusted: bool
) -> Iterator[tuple[str, object]]:
    """Yield the authors, the title and the terms of verified registrations, and any warning about their stages."""
    # The start of a key could be imitated, so an author without a name gets the whole key.
    authors = (
        author_text(provenance.author, provenance.author_name)
        if provenance.author_name
        else f"key {provenance.author.hex()}"
        for provenance in provenances
    )
    yield from (("author", author) for author in dict.fromkeys(authors))
    if batch is not None:
        title = title_of(provenances[0])
        yield "batch", batch.hex()[:SHORT_ID_DIGITS] + (f' "{title}"' if title else "")
    yield from dict.fromkeys(
        ("terms", registered_terms(provenance) or "not stated") for provenance in provenances
    )
    yield from dict.fromkeys(
        (fact.stage.stage_type.label, _stage_line(fact, provenance.author))
        for provenance in provenances
        for fact in provenance.stages
        if fact.retractions or epsilon_warning(dict(fact.stage.details))
    )
    if provenances and not is_trusted:
        yield "network", f"{provenances[0].network_name} {provenances[0].network_id.hex()} (not confirmed)"


def _brief_image_rows(audit: Audit, provenance: Provenance) -> Iterator[tuple[str, object]]:
    from facechain.media.marks.generator_model import model_label, name_in, version_in

    author, *others = brief_rows([provenance], batch=provenance.batch, is_trusted=audit.network_trusted)
    yield author
    yield "date", date_text(provenance.not_after_ms)
    if provenance.model is not None and provenance.has_replaced_faces:
        yield "review", describe_review(provenance.model.stage.details, provenance.record.pixel_hash)
    elif provenance.model is not None:
        yield "model", model_label(name_in(provenance.model.stage), version_in(provenance.model.stage))
    yield from others


def _known_facts(rows: Sequence[tuple[str, object]]) -> list[str]:
    """Format the rows that say something. That the node could have hidden a withdrawal is said in a sentence."""
    lines = facts(row for row in rows if row[1] not in _EMPTY_VALUES)
    if ("withdrawn", NONE_SHOWN) in rows:
        lines += ["", _MAY_BE_WITHDRAWN]
    return lines


def comparison_lines(comparison: Comparison | None) -> Iterator[str]:
    """Yield a line that says in which regions the audited image differs from the registered image that it resembles."""
    if comparison is None:
        yield "not compared with the registered image: the node does not have that file"
    elif not comparison.regions:
        yield "compared with the registered image: no region differs"
    else:
        boxes = (region.image for region in comparison.regions)
        places = "; ".join(f"{box.width}x{box.height} at ({box.left}, {box.top})" for box in boxes)
        yield f"compared with the registered image, these regions differ: {places}"


def _match_lines(audit: Audit) -> Iterator[str]:
    from facechain.media.matching.false_match_rate import describe_false_match_chance
    from facechain.media.pixels.perceptual_hashing import MATCH_DISTANCE

    if audit.lookup is None or (match := audit.lookup.match) is None:
        return
    if not match.lacks_detail:
        yield from map(sentence, comparison_lines(match.comparison))
    if match.distance is not None:
        how = "as reported by the node" if match.comparison is None else "computed from the registered pixels"
        yield (
            f"The perceptual hashes differ in {match.distance} of {PERCEPTUAL_HASH_BITS} bits ({how}); up to "
            f"{match.threshold} counts as a possible match."
        )
        is_measured = match.distance <= MATCH_DISTANCE
        if is_measured and not match.has_watermark and (provenance := audit.lookup.provenance) is not None:
            size = (provenance.header.width, provenance.header.height)
            yield describe_false_match_chance(audit.lookup.visual.images, size)
    yield "The details below describe the registered image."


def _claim_row(claim: AuditedRegistration) -> tuple[str, str, str]:
    provenance = claim.story
    if provenance is None:
        failure = claim.verdict.failure
        return "", "", f"failed: {failure.name}" if failure else ""
    author = f"{provenance.author.hex()} {provenance.author_name or ''}".rstrip()
    return author, str(provenance.height), "" if claim.judged is None else claim.judged.result.value


def _file_row(audit: Audit, provenance: Provenance) -> Iterator[tuple[str, object]]:
    from facechain.consensus.withhold_or_erase_requests import Publication

    if (key := audit.erased_by) is not None:
        yield (
            "file",
            f"erased at the request of {'its author' if key == provenance.author else f'key {key.hex()}'}",
        )
    elif provenance.publication is Publication.UNPUBLISHED:
        yield "file", "not published"


def _trust_anchor_row(claim: JudgedClaim | None) -> Iterator[tuple[str, object]]:
    from facechain.consensus.audit.judgement import TrustAnchorKind
    from facechain.consensus.audit.not_found_reliability import format_iso_time

    if claim is not None:
        words = {
            TrustAnchorKind.LINKS: "the administrators' checkpoints",
            TrustAnchorKind.HEADERS: "block headers that you have checked",
            TrustAnchorKind.BLOCK: "your own node",
            None: "none",
        }
        yield "trust anchor", f"{words[claim.voucher]}, as of {format_iso_time(claim.as_of_ms)}"


def batch_rows(
    batch: RegisteredBatch, *, is_trusted: bool, is_from_link: bool = False
) -> Iterator[tuple[str, object]]:
    """Yield the rows on a batch's registration. Where its parts differ in author or model, each is shown."""
    provenances, first = [part.provenance for part in batch.parts], batch.provenance
    yield "batch", batch.id.hex() + (f", in {len(provenances)} parts" if len(provenances) > 1 else "")
    if title := title_of(first):
        yield "title", title
    for provenance in {provenance.author: provenance for provenance in provenances}.values():
        yield from _author_rows(provenance)
    yield from dict.fromkeys(
        row for provenance in provenances for row in _model_rows(provenance) if row[1] not in _EMPTY_VALUES
    )
    trust = "from the link" if is_from_link else _trust("--trust-network", is_trusted=is_trusted)
    yield "network", f"{first.network_name} {first.network_id.hex()} ({trust})"
    yield from _trust_anchor_row(
        min((part.claim for part in batch.parts), key=lambda claim: (bool(claim.voucher), claim.as_of_ms))
    )


def _trust(option: str, *, is_trusted: bool) -> str:
    return "trusted" if is_trusted else f"not confirmed: give the network that you trust with {option}"


def _author_rows(provenance: Provenance) -> Iterator[tuple[str, object]]:
    from facechain.consensus.audit.not_found_reliability import format_iso_time

    yield (
        "registered by",
        f"{provenance.author_name}, key {provenance.author.hex()}"
        if provenance.author_name
        else provenance.author.hex(),
    )
    yield (
        "registered",
        f"between {format_iso_time(provenance.not_before_ms)} and {format_iso_time(provenance.not_after_ms)}",
    )


def _provenance_rows(provenance: Provenance, *, trust: str) -> Iterator[tuple[str, object]]:
    from facechain.consensus.image_records import NO_CLUSTER

    record, header = provenance.record, provenance.header
    yield from _author_rows(provenance)
    yield (
        "position",
        f"image {provenance.record_index + 1} of {header.record_count} in batch {provenance.batch.hex()}",
    )
    if title := title_of(provenance):
        yield "batch title", title
    yield "image", f"{header.width} x {header.height}, pixel hash {record.pixel_hash.hex()}"
    yield "cluster", NONE if record.cluster == NO_CLUSTER else record.cluster
    yield from _model_rows(provenance)
    yield "block", f"{provenance.height} ({short(provenance.block_hash.hex())})"
    yield "confirmations", f"{provenance.confirmations}, as of block {provenance.tip_height}"
    covered = (
        f"covered by the checkpoint at height {provenance.checkpoint_height}"
        if _is_covered(provenance)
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


def _model_rows(provenance: Provenance) -> Iterator[tuple[str, object]]:
    """Yield the rows on the image's model: its name, terms of use, training data, privacy and release filter."""
    from facechain.consensus.enums_and_permissions import StageType

    yield (
        "edited with" if provenance.has_covered_faces else "model",
        _stage_line(provenance.model, provenance.author),
    )
    if has_declared_origin(provenance):
        yield DECLARED_ORIGIN
    if terms := registered_terms(provenance):
        yield "terms", terms
    if provenance.model is not None and STAND_INS in dict(provenance.model.stage.details):
        yield "new faces", _stand_ins_line(provenance.model.stage)
    if provenance.model is not None and provenance.has_replaced_faces:
        yield "review", describe_review(provenance.model.stage.details, provenance.record.pixel_hash)
    for name, kind in (("training data", StageType.DATASET), ("privacy", StageType.PRIVACY)):
        stages = provenance.of_type(kind)
        for fact in stages:
            yield name, _stage_line(fact, provenance.author)
        if not stages and not provenance.has_covered_faces:
            yield name, _NO_RECORD
    if _may_lack_reports(provenance):
        yield "privacy", "there may be more reports than a proof holds; the model's page says so if there are"
    if provenance.filter is not None or not provenance.has_covered_faces:
        yield "release filter", _stage_line(provenance.filter, provenance.author)


def _may_lack_reports(provenance: Provenance) -> bool:
    """Return whether the measurements in a proof fill one of the quotas with which a node chooses them."""
    from facechain.consensus.audit import extract_provenance as quotas
    from facechain.consensus.enums_and_permissions import StageType

    reports = Counter(fact.author for fact in provenance.of_type(StageType.PRIVACY))
    if max(reports.values(), default=0) >= quotas.MEASUREMENTS_EACH:
        return True
    own = None if provenance.model is None else provenance.model.author
    others = sum(fact.author != own for kind in quotas.MEASUREMENTS for fact in provenance.of_type(kind))
    return others >= quotas.THIRD_PARTY_MEASUREMENTS_REPORTED


def _stand_ins_line(stage: Stage) -> str:
    """Return a phrase that says where the generated portraits that replaced real faces in a photograph came from.

    `stage` is the signed record of the anonymisation. If the portraits are registered, its `inputs` are the
    ids of their batches, whose existence the chain has checked.
    """
    if not stage.inputs:
        return "from stand-in portraits that the author declared synthetic"
    batches = ", ".join(batch.hex() for batch in stage.inputs)
    return f"from stand-in portraits in batch {batches} ({short_hashes(dict(stage.details).get(STAND_INS_SOURCE, ''))})"


def _stage_line(fact: StageFact | None, author: bytes) -> str:
    if fact is None:
        return NONE
    line = _stage_summary(fact.stage)
    if warning := epsilon_warning(dict(fact.stage.details)):
        line += f"; WARNING: {warning}"
    if fact.author != author:
        line += f", stated by {fact.author.hex()}"
    return "; ".join((line, *(f"WITHDRAWN: {reason} ({by.hex()})" for by, reason in fact.retractions)))


def _stage_summary(stage: Stage) -> str:
    from facechain.consensus.enums_and_permissions import StageType
    from facechain.media.marks.generator_model import VERSION_DETAIL, model_label, name_in, version_in

    if stage.stage_type is StageType.PRIVACY:
        return privacy_line(stage)
    name = model_label(name_in(stage), version_in(stage))
    hidden = {VERSION_DETAIL, TERMS}
    if stage.stage_type is StageType.DATASET:
        hidden |= _TECHNICAL_DATA_DETAILS
        if ("identities", "0") in stage.details:
            hidden.add("identities")  # 0 means that the people were not counted
    if has_covered_faces(stage.details):
        hidden.add("content")  # it says "replaced", only so that earlier releases see a photograph
    details = [
        f"{key.replace('_', ' ')} {short_hashes(value)}"
        for key, value in stage.details
        if key not in hidden and not (has_replaced_faces(stage.details) and is_review_list(key))
    ]
    if stage.stage_type is StageType.TRAINING and len(details) > _TRAINING_DETAILS_MAX:
        details = ["--json shows its training settings"]
    if (
        stage.stage_type is StageType.TRAINING
        and (not stage.inputs or STAND_INS in dict(stage.details))
        and any(stage.artifact)
    ):
        details.insert(0, f"weights {stage.artifact.hex()}")
    return f"{name} ({', '.join(details)})" if details else name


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
