"""Converts the parts that the results of `audit`, `verify` and `detect` share to the JSON that the commands print."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.audit.anonymization_review_claims import declared_review
from facechain.consensus.audit.model_terms import has_declared_origin, registered_terms
from facechain.consensus.audit.privacy_claims import stage_warning

if TYPE_CHECKING:
    from facechain.consensus.audit.evidence_verification import Verdict
    from facechain.consensus.audit.extract_provenance import Provenance, StageFact
    from facechain.consensus.audit.revocation import Reason

    from .regeneration_result import Reproduction

UNREADABLE: Final = "unreadable"
"""The result for an input that is not a valid image."""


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
        "covered_by_checkpoint": is_covered(provenance),
        "model": _stage_json(provenance.model),
        "terms": registered_terms(provenance),
        "origin_declared": has_declared_origin(provenance),
        "filter": "none" if provenance.filter is None else _stage_json(provenance.filter),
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
        "warning": stage_warning(dict(fact.stage.details)),
        "retractions": [{"author": author.hex(), "reason": reason} for author, reason in fact.retractions],
    }


def is_covered(provenance: Provenance) -> bool:
    return provenance.checkpoint_height is not None and provenance.checkpoint_height >= provenance.height


def printable_name(name: str) -> str:
    """Escape undecodable bytes and unprintable characters, such as line breaks, in a file name."""
    text = name.encode("utf-8", "backslashreplace").decode()
    if text.isprintable():
        return text
    return "".join(letter if letter.isprintable() else f"\\x{ord(letter):02x}" for letter in text)
