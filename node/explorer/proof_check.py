"""Checks a proof file that a visitor uploaded, and builds the values that the result page shows.

The checks are those of `facechain verify`. The node's own chain is taken to be the genuine one.
"""

from typing import Any, Final

from facechain.consensus.audit.absence_file import MAGIC as ABSENCE_MAGIC
from facechain.consensus.audit.batch_evidence import MAGIC as BATCH_MAGIC
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import TrustAnchors, judge
from facechain.consensus.audit.proof_file_format import MAGIC, Evidence
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.image_records import Record
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.views.revocation_status import reasons_view
from facechain.node.proofs.left_out_images import LeftOut

from .audit_result import Upload
from .revocation_status import ImageStatuses, current_reasons, is_out_of_date

MAGICS: Final = (MAGIC, ABSENCE_MAGIC, BATCH_MAGIC)
WRONG_IMAGE_CHECKS: Final = frozenset({"file bytes", "pixels"})
"""Names of the checks that fail when a proof is valid but belongs to a different image."""


def is_proof(data: bytes) -> bool:
    """Return whether a file starts with the magic bytes of a proof file."""
    return data.startswith(MAGICS)


def check_proof(snapshot: ChainSnapshot, data: bytes, upload: Upload | None) -> dict[str, Any]:
    """Verify the proof file `data`, and return the variables for the HTML template of the result page.

    If the visitor also uploaded an image, the proof is checked against that image. The proof of a batch goes to
    `check_batch_proof` instead.
    """
    try:
        evidence = Evidence.decode(data)
        record = Record.decode(evidence.record.record)
    except DecodeError as error:
        is_absence = data.startswith(ABSENCE_MAGIC)
        return {
            "verdict": "absence" if is_absence else "no-proof",
            "is_other_picture": False,
            "is_other_network": False,
            "detail": "" if is_absence else error.diagnostics(),
        }
    anchor = evidence.anchor
    is_known = snapshot.chain.block_hash(anchor.height) == anchor.hash
    own = TrustAnchors(network_id=snapshot.genesis.network_id, block=anchor.hash if is_known else None)
    judgement = snapshot.text.judgement(judge([evidence], _subject(record, upload), own))
    claim = judgement.claims[0]
    failure = claim.verdict.failure
    image = evidence.record.index, record.pixel_hash
    current = (
        current_reasons(snapshot, snapshot.revocations(), evidence.batch.statement.id, image)
        if judgement.result is not Result.FAILED
        else None
    )
    has_changed = is_out_of_date(judgement.result, current)
    return {
        "has_changed": has_changed,
        "is_erased": judgement.result is not Result.FAILED and _is_erased(snapshot, evidence, record),
        "verdict": judgement.result.value,
        "is_other_picture": failure is not None and failure.name in WRONG_IMAGE_CHECKS,
        "is_other_network": failure is not None and evidence.genesis != snapshot.genesis.encode(),
        "detail": "" if failure is None else f"{failure.name}: {failure.detail}",
        "reasons": reasons_view(current if current and has_changed else judgement.reasons),
        "pixel_hash": record.pixel_hash.hex(),
        "file_hash": record.file_hash.hex(),
        "as_of_ms": claim.as_of_ms,
        "height": anchor.height,
        "is_known": is_known,
        "is_registered": bool(snapshot.chain.claims_of_pixels(record.pixel_hash, limit=1)),
        "claimed_as": "" if claim.provenance is None else claim.provenance.claimed_as,
        "author": None if claim.provenance is None else claim.provenance.author.hex(),
    }


def _is_erased(snapshot: ChainSnapshot, evidence: Evidence, record: Record) -> bool:
    """Return whether the page of the proof's image calls its file erased. No proof of an image shows an erasure."""
    left_out = ImageStatuses(snapshot).why_left_out(evidence.batch.statement.id, evidence.record.index)
    if left_out is not None:
        return left_out is LeftOut.ERASED
    return snapshot.files.state(snapshot.chain, record.file_hash) is FileState.ERASED


def _subject(record: Record, upload: Upload | None) -> Subject:
    """Return the hashes of a visitor's uploaded image, against which the visitor's proof file is then checked.

    `record` is the registration that the proof file contains. If the upload is exactly the registered file,
    only the file hash is returned. Without an upload, the result has no hashes.
    """
    if upload is None:
        return Subject()
    if upload.file_hash == record.file_hash:
        return Subject(file_hash=upload.file_hash)
    return Subject(pixel_hash=upload.pixel_hash or bytes(len(record.pixel_hash)), file_hash=upload.file_hash)
