"""Builds the JSON that lists who has been given the decryption key of a batch of encrypted images."""

from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import ViewGrant
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import batch_not_found
from facechain.node.api.base.limits import GRANTS_MAX

from .blocks import JsonObject


def grants_view(snapshot: ChainSnapshot, batch: bytes) -> JsonObject:
    """Return the JSON that lists who has been given access to a batch of encrypted images.

    Each entry names a viewer and contains the batch's decryption key, encrypted for that viewer. Only the
    latest `GRANTS_MAX` entries are listed, oldest first.

    Raises:
        ApiProblem: 404 `statement-not-found`.
    """
    entry = snapshot.state.stage(batch)
    if entry is None or entry.kind is not Kind.IMAGE_BATCH:
        raise batch_not_found(batch)
    grants, places = [], list(snapshot.chain.naming(batch, Kind.VIEW_GRANT))
    for place in places[-GRANTS_MAX:]:
        statement = snapshot.chain.statement_at(place)
        payload = None if statement is None else statement.decode_payload()
        if statement is not None and isinstance(payload, ViewGrant):
            grants.append(
                {
                    "id": statement.id.hex(),
                    "viewer": payload.viewer.hex(),
                    "height": place.height,
                    "until_height": payload.until_height,
                    "ended": payload.has_ended(snapshot.height),
                    "wrapped_key": payload.wrapped_key.hex(),
                }
            )
    return {
        "batch": batch.hex(),
        "grants": grants,
        "truncated": len(places) > GRANTS_MAX,
        "height": snapshot.height,
    }
