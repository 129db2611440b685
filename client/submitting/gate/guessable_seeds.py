"""The gate's check that nobody can generate the images of a private batch from its seed.

The chain shows a hash of the seed, against which anyone can test guesses.
"""

from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError
from facechain.client.batch.batch_reader import read_produced_file
from facechain.client.submitting.outbox.seed_uses import generation_of, uses_at_node, uses_in_outbox
from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.statement import seed_commitment
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.batch_file import FILE_BYTES_MAX
from facechain.media.dataset.layout import BATCH_FILE, STAGE_FILE
from facechain.media.dataset.seed_text import seed_of_text
from facechain.system.errors import ExplainedError

from .refusal import Refusal

if TYPE_CHECKING:
    from collections.abc import Sequence

    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox

    from .candidate import Candidate

NUMBERS_TRIED: Final = range(20_000)
TYPED: Final = "was typed and does not look random"
PUBLIC: Final = "is already public"


def seed_refusal(source: object, fault: str) -> Refusal:
    """Return the refusal of the batch `source`, whose seed is `TYPED` or `PUBLIC`."""
    return Refusal(
        reason=f"the seed of {source} {fault}, so anyone with the generator could make these private images",
        safer_step="generate the images again without --seed, in a new folder",
    )


async def check_seed(batch: Candidate) -> Refusal | None:
    draft = batch.draft
    if draft.publication is not Publication.PRIVATE or batch.has_new_images:
        return None
    if (verdict := batch.content.verdict).is_seed_guessable:
        return seed_refusal(draft.source, TYPED + verdict.according_to)
    if (stated := generation_of(draft).get("seed_commitment")) is None:
        return None
    if await in_thread(_has_typed_seed, draft.folder, stated):
        return seed_refusal(draft.source, TYPED)
    try:
        commitment = bytes.fromhex(stated)
    except ValueError:  # a handwritten stage
        return None
    is_public = await is_seed_public(batch.client, batch.outboxes, commitment)
    return seed_refusal(draft.source, PUBLIC) if is_public else None


async def is_seed_public(client: NodeApi | None, outboxes: Sequence[Outbox], commitment: bytes) -> bool:
    """Return whether a public batch has revealed a seed. The node gets only its commitment."""
    for outbox in outboxes:
        if any(use.public for use in await in_thread(uses_in_outbox, outbox, commitment)):
            return True
    return client is not None and any(use.public for use in await uses_at_node(client, commitment))


def _has_typed_seed(folder: Path | None, commitment: str) -> bool:
    """Return whether a batch's seed is not random. If its folder does not record that, small numbers are tried."""
    for name in (BATCH_FILE, STAGE_FILE):
        with suppress(ExplainedError, ClientError, OSError, ValueError):
            content = folder and parse_json(read_produced_file(folder, name, FILE_BYTES_MAX))
            if isinstance(content, dict) and "random_seed" in content:
                return not content["random_seed"]
    return any(seed_commitment(seed_of_text(str(number))).hex() == commitment for number in NUMBERS_TRIED)
