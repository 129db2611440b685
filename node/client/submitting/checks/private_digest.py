"""Warns an author whose chain has the plain digest of a private run's training data.

Releases up to 0.11.0 registered that digest with the run's evaluation. No new statement has it, but the old one stays.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from facechain.consensus.audit.privacy_claims import data_commitment, reveals_digest
from facechain.node.client.base.errors import ClientError
from facechain.node.client.base.responses import Fields

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.submitting.outbox.store import Draft

DIGEST_IS_PUBLIC: Final = (
    "an earlier evaluation of this private model has put the plain digest of its training data on the chain, and the "
    "proofs of this batch repeat it. With that digest, anyone who has all training images but one can confirm a guess of the last"
)


async def digest_warnings(
    client: NodeApi, draft: Draft, ids: Mapping[str, bytes], keys: Sequence[bytes]
) -> list[str]:
    """Return a warning if one of `keys` has registered the digest for the batch's model. `ids` has its stages' ids."""
    commitment, model = data_commitment(draft.stages), ids.get(draft.model or "")
    if commitment is None or model is None:
        return []
    with suppress(ClientError):  # a model that is in no block yet has no earlier evaluation
        steps = Fields.of("trail", await client.get(f"/v1/stages/{model.hex()}/trail")).objects("steps")
        own = (step.content.get("details") or {} for step in steps if step.hash("author") in keys)
        if any(reveals_digest(details, commitment) for details in own):
            return [DIGEST_IS_PUBLIC]
    return []
