"""Warns an author whose chain has the plain digest of a private run's training data.

Some registered evaluations contain that digest. No new statement has it, but the old one stays.
"""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from facechain.client.base.errors import ClientError
from facechain.client.base.responses import Fields
from facechain.consensus.audit.privacy_claims import (
    DescribedStage,
    public_data_name,
    reveals_digest,
)
from facechain.media.dataset.stage_records import is_statement_id, resolve

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Draft

DIGEST_IS_PUBLIC: Final = (
    "an earlier evaluation of this private model put the plain digest of its training data on the chain, "
    "and the proofs of this batch include that digest. With it, anyone who has all but one of the training "
    "images can confirm a guess about the remaining one"
)
OTHER_DIGEST_IS_PUBLIC: Final = (
    "an earlier evaluation of this model put the plain digest of the faces that it measured on the chain. "
    "If those faces are private, anyone who has all but one of them can use the digest to confirm a guess "
    "about the remaining one"
)


def signed_digest_warning(draft: Draft) -> str:
    """Return the warning for a batch that reuses an evaluation which was signed with a plain digest."""
    return OTHER_DIGEST_IS_PUBLIC if public_data_name(draft.stages) is None else DIGEST_IS_PUBLIC


async def digest_warnings(
    client: NodeApi, draft: Draft, ids: Mapping[str, bytes], keys: Sequence[bytes]
) -> list[str]:
    """Return a warning if one of `keys` has registered the digest for the batch's model. `ids` has its stages' ids."""
    if draft.model is None or draft.is_from_marking_client:
        return []
    if not is_statement_id(draft.model) and public_data_name(draft.stages) is None:
        return []
    with suppress(
        ClientError, KeyError, TypeError, ValueError
    ):  # a model in no block has no earlier evaluation
        provenance = Fields.of(
            "provenance", await client.get(f"/v1/stages/{resolve(draft.model, ids).hex()}/trail")
        )
        own = (step for step in provenance.objects("steps") if step.hash("author") in keys)
        if reveals_digest([DescribedStage.of(step.content) for step in own if "details" in step.content]):
            return [DIGEST_IS_PUBLIC]
    return []
