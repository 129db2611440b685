"""Checks a signed detection result that a visitor uploaded, and builds the values that the result page shows.

The checks are those of `facechain verify`. The node trusts its own key, and the certificates on its trust list.
"""

from operator import index
from typing import TYPE_CHECKING, Any

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.media.marks.certificates import name_of
from facechain.media.verdict.signed_result import FILE_BYTES_MAX, MEANING, InvalidResultError, verify_result
from facechain.node.api.views.revocation_status import reasons_view

from .revocation_status import current_reasons, is_out_of_date

if TYPE_CHECKING:
    from facechain.consensus.audit.revocation import Reason
    from facechain.node.api.base.chain_snapshot import ChainSnapshot
    from facechain.node.api.handlers.server_config_and_context import ApiContext


async def check_signed_result(context: ApiContext, data: bytes, file_hash: bytes | None) -> dict[str, Any]:
    """Verify the signed result `data`, and return the variables for the HTML template of the result page.

    `file_hash` is the SHA-256 of the image that the visitor sent with it, if any.
    """
    saved = await context.reader.run(lambda: _verify(context, data, file_hash))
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


def _verify(context: ApiContext, data: bytes, file_hash: bytes | None) -> dict[str, Any]:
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
