"""Finds out whether anyone could generate the images of a private batch from its seed.

The chain shows a hash of the seed, against which anyone can test guesses.
"""

from collections.abc import Sequence
from typing import Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.low_level_client import NodeApi
from facechain.client.submitting.outbox.batch_index import BatchIndex, generation_of, in_hex
from facechain.client.submitting.outbox.seed_uses import uses_at_node
from facechain.consensus.statement import seed_commitment
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.seed_text import seed_of_text
from facechain.media.files.file_origin import RANDOM_SEED_FIELD
from facechain.media.privacy.image_index import Fact
from facechain.media.privacy.rules import Facts, Finding

from .candidate import Candidate

NUMBERS_TRIED: Final = range(20_000)


async def in_seed(batch: Candidate) -> Facts:
    if (draft := batch.draft) is not None and draft.publication is Publication.PRIVATE:
        for commitment in in_hex(generation_of(draft).get("seed_commitment")):
            is_typed = await in_thread(_has_typed_seed, batch, commitment)
            if what := await seed_finding(batch.client, batch.indexes, commitment, is_typed=is_typed):
                return Facts(found={what: [draft.source]})
    return Facts()


async def seed_finding(
    client: NodeApi | None, indexes: Sequence[BatchIndex], commitment: bytes, *, is_typed: bool
) -> Finding | None:
    """Return why others could know a seed, if they could. The node gets only its commitment."""
    if is_typed:
        return Finding.TYPED_SEED
    is_public = await in_thread(any, (index.values([commitment], Fact.PUBLIC_SEED) for index in indexes))
    if is_public or (
        client is not None and any(use.public for use in await uses_at_node(client, commitment))
    ):
        return Finding.PUBLIC_SEED
    return None


def _has_typed_seed(batch: Candidate, commitment: bytes) -> bool:
    """Return whether a batch's seed is not random. If its folder does not record that, small numbers are tried."""
    if RANDOM_SEED_FIELD in batch.record:
        return not batch.record[RANDOM_SEED_FIELD]
    return any(seed_commitment(seed_of_text(str(number))) == commitment for number in NUMBERS_TRIED)
