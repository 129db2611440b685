"""Finds out whether anyone could generate the images of a private batch from its seed.

The chain shows a hash of the seed, against which anyone can test guesses.
"""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.submitting.outbox.batch_index import BatchIndex, generation_of, in_hex
from facechain.client.submitting.outbox.seed_uses import uses_at_node
from facechain.consensus.statement import seed_commitment
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.seed_text import seed_of_text
from facechain.media.files.file_origin import RANDOM_SEED_FIELD
from facechain.media.privacy.image_index import Fact
from facechain.media.privacy.rules import Facts, Finding

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

    from .candidate import Candidate

NUMBERS_TRIED: Final = range(20_000)


async def in_seed(batch: Candidate) -> Facts:
    if (draft := batch.draft) is not None and draft.publication is Publication.PRIVATE:
        for commitment in in_hex(generation_of(draft).get("seed_commitment")):
            if await in_thread(_has_typed_seed, batch, commitment):
                return Facts(found={Finding.TYPED_SEED: [draft.source]})
            if await is_seed_public(batch.client, batch.indexes, commitment):
                return Facts(found={Finding.PUBLIC_SEED: [draft.source]})
    return Facts(found={})


async def is_seed_public(client: NodeApi | None, indexes: Sequence[BatchIndex], commitment: bytes) -> bool:
    """Return whether a public batch has revealed a seed. The node gets only its commitment."""
    for index in indexes:
        if await in_thread(index.values, [commitment], Fact.PUBLIC_SEED):
            return True
    return client is not None and any(use.public for use in await uses_at_node(client, commitment))


def _has_typed_seed(batch: Candidate, commitment: bytes) -> bool:
    """Return whether a batch's seed is not random. If its folder does not record that, small numbers are tried."""
    if RANDOM_SEED_FIELD in batch.record:
        return not batch.record[RANDOM_SEED_FIELD]
    return any(seed_commitment(seed_of_text(str(number))) == commitment for number in NUMBERS_TRIED)
