"""Finds the batches that were submitted from a seed, in the outbox and at a node, for `SeedStore.revealed_by`.

A node is asked by the seed's commitment, so it never learns a seed that stays private.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.client.base.api_tokens import ask_node, moved_token
from facechain.client.base.errors import CheckFailedError, ClientError
from facechain.client.base.responses import Fields
from facechain.client.batch.batch_reader import read_produced_file
from facechain.client.submitting.lookups.batch_parts import all_parts, generation_at, registered_records
from facechain.consensus.statement import seed_commitment
from facechain.media.dataset.batch_file import FILE_BYTES_MAX, parse_batch_file
from facechain.media.dataset.layout import BATCH_FILE
from facechain.media.dataset.secret_files import OwnSecrets
from facechain.media.dataset.seed_store import SeedStore, SeedUse
from facechain.media.dataset.selections import selected_from
from facechain.media.disclosure import Disclosure
from facechain.system.errors import ExplainedError

from .batch_index import BatchFact, BatchIndex, generation_of
from .store import Draft, Outbox

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.consensus.image_records import Records
    from facechain.system.data_dir import DataDir


def last_index(records: Records) -> int:
    return max((record.generator_index for record in records), default=0)


def is_published_late(draft: Draft) -> bool:
    """Return whether a draft publishes a batch that was produced as a private one."""
    if draft.public and Disclosure.WITHHELD in draft.disclose and (folder := draft.folder) is not None:
        with suppress(ExplainedError, ClientError, OSError, KeyError):
            return not parse_batch_file(
                read_produced_file(folder, BATCH_FILE, FILE_BYTES_MAX), BATCH_FILE
            ).is_public
    return False


def is_generated_selection(draft: Draft) -> bool:
    """Return whether a draft has only some of the images that its generation stage describes and its seed yields."""
    return selected_from(draft.batch_details) is not None and "checkpoint_sha256" in generation_of(draft)


def is_seed_judged_by_gate(draft: Draft) -> bool:
    """Return whether the gate compares a draft with the private batches of its seed, which it does image by image."""
    return is_generated_selection(draft) or is_published_late(draft)


def uses_in_outbox(outbox: Outbox, commitment: bytes, network: bytes | None = None) -> list[SeedUse]:
    """Return a public use of a seed if it has reached a node of `network`, or of any. Otherwise return its private ones."""
    index, found = BatchIndex(outbox), []
    if any(network in {None, other} for other in index.values([commitment], BatchFact.PUBLIC_SEED)):
        return [SeedUse.of({}, 0, public=True)]
    for batch, draft in index.with_any([commitment]):
        with suppress(CheckFailedError, OSError):
            found.append(SeedUse.of(generation_of(draft), last_index(batch.records()), public=False))
    return found


def own_secrets(data_dir: DataDir) -> OwnSecrets:
    """Return the secrets of a data directory. A seed is one if a private batch there has it, and none has published it."""
    index, kept = BatchIndex(Outbox.of(data_dir)), {path.stem for path in data_dir.seeds.glob("*.seed")}

    def has_private(seeds: Iterable[bytes]) -> bool:
        commitments = list(map(seed_commitment, seeds))
        private = {
            *index.rows(commitments, BatchFact.IN_BATCH),
            *(each for each in commitments if each.hex() in kept),
        }
        return bool(private and private - index.rows(private, BatchFact.PUBLIC_SEED).keys())

    tokens = (moved_token(data_dir), moved_token(data_dir, as_admin=True))
    return OwnSecrets(data_dir.root, has_private, filter(None, tokens))


def uses_before_producing(data_dir: DataDir, api: str | None, commitment: bytes) -> list[SeedUse]:
    """Return a seed's batches in the outbox. If it seems private, add those at `api`, where it may be public already."""
    found = uses_in_outbox(Outbox.of(data_dir), commitment)
    if api is not None and (found or SeedStore(folder=data_dir.seeds).private_seed(commitment)):
        with suppress(ClientError):  # the batch is checked again before it is sent
            found += ask_node(api, data_dir, lambda client: uses_at_node(client, commitment))
    return found


async def uses_at_node(
    client: NodeApi, commitment: bytes, *, unless_in: Records | None = None
) -> list[SeedUse]:
    """Return a seed's batches on the chain and in the mempool, except private ones with all images in `unless_in`."""
    listed = Fields.of("seed", await client.get(f"/v1/seeds/{commitment.hex()}")).objects("batches")
    batches = [(item.content, item.number("last_index")) for item in listed]
    if any(batch.get("public") for batch, _ in batches):  # the seed is public, so nothing else matters
        return [SeedUse.of({}, 0, public=True)]
    return [
        SeedUse.of(
            await generation_at(client, batch.get("clustering")), last, public=bool(batch.get("public"))
        )
        for batch, last in batches
        if unless_in is None or not await _is_within(client, batch.get("clustering"), last, unless_in)
    ]


async def _is_within(client: NodeApi, clustering: object, last: int, records: Records) -> bool:
    """Return whether the node shows that `records` have every image of the batch with this clustering stage.

    A seed's list has no ids, so the batch is found through its last image, whose index is `last`.
    """
    image = next((record.pixel_hash for record in records if record.generator_index == last), None)
    if image is None or clustering is None:
        return False
    pixels = set(records.pixel_hashes())
    for claim in await client.registrations(image):
        if claim.batch is None:  # it was pruned
            continue
        header = (await client.statement(claim.batch)).content.get("batch") or {}
        if header.get("clustering") == clustering:
            parts = await all_parts(client, claim.batch) or (claim.batch,)
            theirs = [await registered_records(client, part) for part in parts]
            return all(len(part) and pixels.issuperset(part.pixel_hashes()) for part in theirs)
    return False
