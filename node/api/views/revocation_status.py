"""Builds the JSON that says whether a registration is still trustworthy, or has been withdrawn or disputed.

The rules are in `consensus.audit.combine_registrations`.
"""

from collections.abc import Iterable, Mapping, Sequence

from facechain.consensus.audit.combine_registrations import (
    LocalRegistration,
    Outcome,
    author_label,
    outcome_of,
)
from facechain.consensus.audit.declared_image_kind import has_covered_faces, has_replaced_faces, is_composite
from facechain.consensus.audit.revocation import Cause, Reason, Severity

from .blocks import JsonObject


def reasons_view(reasons: Iterable[Reason]) -> list[JsonObject]:
    """Return the JSON for the reasons to distrust an image or statement, such as a withdrawal or a revoked key."""
    return [
        {"cause": item.cause.value, "severity": item.severity.label, "text": item.text} for item in reasons
    ]


def revocation_status_view(
    claims: Sequence[JsonObject], names: Mapping[bytes, str] | None = None
) -> JsonObject:
    """Return the JSON verdict on an image, such as verified or withdrawn, from its registrations, oldest first.

    The verdict depends on the oldest registration. If this node has pruned that one, the verdict's fields are
    null.
    """
    registrations = [
        LocalRegistration(
            reasons=tuple(_reason(item) for item in claim["reasons"]),
            is_reproduced=bool(claim["attestations"]),
            author=_author(bytes.fromhex(claim["author"]), names or {}),
            has_replaced_faces=claims_replaced_faces(claim),
            is_composite=claims_composite(claim),
            has_covered_faces=claims_covered_faces(claim),
        )
        for claim in claims
        if not claim["pruned"]
    ]
    return outcome_view(outcome_of(registrations) if registrations and not claims[0]["pruned"] else None)


def claims_replaced_faces(claim: JsonObject) -> bool:
    """Return whether an image is registered as a real photograph in which the faces were replaced.

    `claim` is the JSON of the registration. The answer is read from its field `model`, which describes the
    model that made the image.
    """
    model = claim.get("model")
    return isinstance(model, dict) and has_replaced_faces(model.get("details", {}).items())


def claims_covered_faces(claim: JsonObject) -> bool:
    """Return whether the JSON of a registration describes a photograph whose faces were only covered."""
    model = claim.get("model")
    return isinstance(model, dict) and has_covered_faces(model.get("details", {}).items())


def claims_composite(claim: JsonObject) -> bool:
    """Return whether an image is registered as only partly AI-generated. `claim` is the JSON of the registration."""
    model = claim.get("model")
    return isinstance(model, dict) and is_composite(model.get("details", {}).items())


def outcome_view(outcome: Outcome | None) -> JsonObject:
    """Return the JSON for an audit outcome: result, severity, headline and reasons. None gives null fields."""
    return {
        "result": None if outcome is None else outcome.result.value,
        "severity": None if outcome is None else outcome.severity.label,
        "headline": None if outcome is None else outcome.headline,
        "reasons": [] if outcome is None else reasons_view(outcome.reasons),
    }


def _author(key: bytes, names: Mapping[bytes, str]) -> str:
    return author_label(key, names.get(key))


def _reason(view: JsonObject) -> Reason:
    return Reason(cause=Cause(view["cause"]), severity=Severity[view["severity"].upper()], text=view["text"])
