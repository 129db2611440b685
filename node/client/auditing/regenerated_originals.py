"""Regenerates a public portrait whose file a node does not send, so that a copy can be compared with it.

The node's evidence only says which seed to try, so it is not verified here. The result counts only if it has the pixel
hash that was asked for, and the caller verifies the registration of that hash.
"""

from __future__ import annotations

from contextlib import suppress
from threading import Lock
from typing import TYPE_CHECKING, Final

from ....consensus.audit.extract_provenance import Provenance, erased_by, read_provenance
from ....consensus.audit.proof_file_format import Evidence
from ....consensus.base.errors import ConsensusError
from ....consensus.withhold_or_erase_requests import Publication
from ....media.pixels import pixel_hashing
from ....media.portraits.recipe import CannotRegenerate, checked_seed, names_portraits, portrait_recipe
from ...bounded_dict import put_bounded
from ..base.asyncio_bridge import in_thread
from ..base.errors import NotFoundError
from .batch_contents import published_seed
from .registration_evidence import CLAIMS_MAX

if TYPE_CHECKING:
    from ....media.pixels.pixel_hashing import Pixels
    from ..base.low_level_client import NodeApi

SEEDS_KEPT: Final = 1_024
_SEEDS: Final[dict[bytes, bytes]] = {}
"""Public seeds by their hashes. A seed comes with all the records of its batch, which can take a megabyte."""
_SEEDS_LOCK: Final = Lock()


async def regenerate_original(client: NodeApi, *, file_hash: bytes, pixel_hash: bytes) -> Pixels | None:
    """Return the pixels of the public portrait with these hashes, or None if they cannot be regenerated.

    A withdrawn or erased portrait is not regenerated, just as nodes do not serve its file.
    """
    claims = await _registrations(client, file_hash)
    if (
        not claims
        or claims[0].retracted_height
        or claims[0].record_retractions
        or erased_by(claims[0], claims)
    ):
        return None
    for claim in claims:
        is_own = (claim.author, claim.record.pixel_hash) == (claims[0].author, pixel_hash)
        if is_own and claim.publication is Publication.PUBLISHED and names_portraits(claim):
            with suppress(CannotRegenerate, NotFoundError, ConsensusError):
                pixels = await in_thread(_render, claim, await _seed(client, claim))
                if pixel_hashing.pixel_hash(pixels) == pixel_hash:
                    return pixels
    return None


async def _registrations(client: NodeApi, digest: bytes) -> list[Provenance]:
    """Return the registrations of a file, oldest first, up to the first for which the node has no evidence."""
    found: list[Provenance] = []
    with suppress(NotFoundError, ConsensusError, ValueError, IndexError):  # the evidence may be malformed
        count = min(await client.claims(digest), CLAIMS_MAX)
        while len(found) < count:
            found.append(read_provenance(Evidence.decode(await client.evidence(digest, len(found)))))
    return found


async def _seed(client: NodeApi, claim: Provenance) -> bytes:
    commitment = claim.header.seed_commitment
    seed = _SEEDS.get(commitment) or checked_seed(claim, await published_seed(client, claim.batch))
    with _SEEDS_LOCK:
        put_bounded(_SEEDS, commitment, seed, SEEDS_KEPT)
    return seed


def _render(claim: Provenance, seed: bytes) -> Pixels:
    from ....media.regeneration import render_portrait

    return render_portrait(portrait_recipe(claim, seed), claim.record.generator_index)
