"""Checks a proof file or a signed detection result that a visitor uploaded, and builds the values for the result page.

The checks are those of `facechain verify`. The node's own chain is taken to be the genuine one. For a signed
result, the node trusts its own key, and the certificates on its trust list.
"""

from operator import index
from typing import TYPE_CHECKING, Any, Final

from facechain.consensus.audit.absence_file import MAGIC as ABSENCE_MAGIC
from facechain.consensus.audit.batch_evidence import MAGIC as BATCH_MAGIC
from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.evidence_verification import Subject
from facechain.consensus.audit.judgement import TrustAnchors, judge
from facechain.consensus.audit.proof_file_format import MAGIC, Evidence
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.image_records import Record
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.marks.certificates import name_of
from facechain.media.verdict.signed_result import FILE_BYTES_MAX, MEANING, InvalidResultError, verify_result
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.handlers.detection import Upload
from facechain.node.api.views.revocation_status import reasons_view
from facechain.node.proofs.left_out_images import LeftOut

from .revocation_status import ImageStatuses, current_reasons, is_out_of_date

MAGICS: Final = (MAGIC, ABSENCE_MAGIC, BATCH_MAGIC)
WRONG_IMAGE_CHECKS: Final = frozenset({"file bytes", "pixels"})
"""Names of the checks that fail when a proof is valid but belongs to a different image."""

if TYPE_CHECKING:
    from facechain.consensus.audit.revocation import Reason
    from facechain.node.api.base.chain_snapshot import ChainSnapshot
    from facechain.node.api.handlers.server_config_and_context import ApiContext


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


async def check_signed_result(context: ApiContext, data: bytes, file_hash: bytes | None) -> dict[str, Any]:
    """Verify the signed result `data`, and return the variables for the HTML template of the result page.

    `file_hash` is the SHA-256 of the image that the visitor sent with it, if any.
    """
    saved = await context.reader.run(lambda: _verify_signed_result(context, data, file_hash))
    if saved["verdict"] in {"failed", "other-file"}:
        return saved
    registration = saved["signed"].detection.get("registration")
    later = await context.reader.view(lambda snapshot: _later_reasons(snapshot, registration))
    return saved | {"later_reasons": reasons_view(later)}


def _later_reasons(snapshot: ChainSnapshot, registration: Any) -> tuple[Reason, ...]:
    """Return what speaks against a signed result's registration now, if the result does not show it.

    `registration` is None if the signer found none. Anyone can sign a result, so it may also be malformed.
    """
    try:
        batch, pixels = bytes.fromhex(registration["batch"]), bytes.fromhex(registration["pixel_hash"])
        stated, position = Result(registration["result"]), index(registration["record_index"])
    except KeyError, TypeError, ValueError:
        return ()
    if not len(batch) == len(pixels) == HASH_BYTES:
        return ()
    current = current_reasons(snapshot, snapshot.revocations(), batch, (position, pixels)) or ()
    return current if is_out_of_date(stated, current) else ()


def _verify_signed_result(context: ApiContext, data: bytes, file_hash: bytes | None) -> dict[str, Any]:
    if len(data) > FILE_BYTES_MAX:
        return {"verdict": "failed", "detail": f"the file is larger than {FILE_BYTES_MAX:,} bytes"}
    try:
        signed = verify_result(data)
    except InvalidResultError as error:
        return {"verdict": "failed", "detail": error.message}
    is_own = context.config.result_signer.has_signed(signed)
    is_trusted = is_own or signed.distrust(roots=context.config.trust_lists.signers) is None
    name = name_of(signed.certificates[0]) if signed.certificates else ""
    is_other_file = file_hash not in {None, signed.file_hash}
    texts = (signed.detection["headline"], *signed.detection["notes"], *signed.detection["not_checked"])
    return {
        "verdict": "other-file" if is_other_file else "verified" if is_trusted else "unvouched",
        "signer": "this node" if is_own else name,
        "signed": signed,
        "texts": [
            text.encode(errors="replace").decode() for text in texts
        ],  # JSON can hold half a surrogate pair
        "is_compared": file_hash is not None,
        "meaning": MEANING,
    }
