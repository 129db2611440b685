"""Builds an attestation: a statement in which an auditor confirms having reproduced a registered image.

The caller generates the image again, with `gan.models.generators.regenerate_image`. This module checks that the image's
registration is valid.
"""

from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import CheckFailedError, NotFoundError, UsageError
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.payloads import Attestation

from .audit import Audit, Result

if TYPE_CHECKING:
    from facechain.consensus.audit.extract_provenance import Provenance

_REFUSALS: Final = {
    Result.NOT_FOUND: (NotFoundError, "it is not registered"),
    Result.CANNOT_TELL: (CheckFailedError, "the node cannot tell whether it is registered; ask another node"),
    Result.ALTERED: (CheckFailedError, "it is an altered copy of a registered image"),
    Result.FAILED: (CheckFailedError, "the evidence of its registration is not valid"),
    Result.WITHDRAWN: (CheckFailedError, "it was withdrawn"),
    Result.DISPUTED: (CheckFailedError, "it was signed by a disputed key"),
    Result.UNVOUCHED: (CheckFailedError, "you have no trust anchor for its chain"),
}


def draft_attestation(found: Audit, *, claim: int, note: str) -> tuple[Provenance, Attestation]:
    """Build an unsigned attestation, in which an auditor says that regenerating an image gave the same pixels.

    `found` is the image's audit. An image can be registered several times, and `claim` is the position of the
    registration in `found.claims`. Return (that registration's verified details, the attestation).
    """
    provenance = _verified_provenance(found, claim)
    if found.image is not None and found.image.pixel_hash != provenance.record.pixel_hash:
        raise CheckFailedError("cannot attest the image: the file's pixels do not match its record")
    payload = Attestation(
        batch=provenance.batch,
        record=provenance.record_index,
        pixel_hash=provenance.record.pixel_hash,
        note=note,
    )
    try:
        Attestation.decode(payload.encode())
    except DecodeError as error:
        raise UsageError(f"--note must be {error.expected}, not {error.got}") from error
    return provenance, payload


def _verified_provenance(found: Audit, number: int) -> Provenance:
    """Return the verified details of one of an audited image's registrations, `found.claims[number]`.

    Raise a ClientError if the audit or that registration is not verified, or if `number` is too large.
    """
    if found.result is not Result.VERIFIED:
        kind, reason = _REFUSALS[found.result]
        raise kind(f"cannot attest the image: {reason}")
    if number >= len(found.claims):
        raise UsageError(f"--claim must be from 0 to {len(found.claims) - 1}, not {number}")
    provenance = found.claims[number].provenance
    if provenance is None:
        raise CheckFailedError(f"cannot attest claim {number}: its evidence failed a check")
    return provenance
