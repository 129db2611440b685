"""Finds images that a batch would publish although this data directory submitted them as private or encrypted.

The images may come from any path, so their pixel hashes are compared with those in the outbox and its archive. Only
the records of private and encrypted batches are opened. Whether a match has been published since is asked of the node.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import CheckFailedError, ClientError
from facechain.client.submitting.batch_parts import registered_records
from facechain.client.submitting.outbox.archive import with_archived
from facechain.client.submitting.publication import publication_of
from facechain.consensus.statement import seed_commitment
from facechain.consensus.withhold_or_erase_requests import Publication

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.outbox.store import Draft, Outbox


@dataclass(frozen=True, slots=True, kw_only=True)
class PrivateImage:
    """An image of the new batch that an earlier batch kept private."""

    name: str
    pixel_hash: bytes
    is_encrypted: bool


async def find_private_image(
    client: NodeApi, outbox: Outbox, folder: BatchFolder, draft: Draft
) -> PrivateImage | None:
    """Return one image that the draft would make more public than it is, after it was submitted as private."""
    if not draft.public:
        return None
    public: set[bytes] = set()
    for image in await in_thread(_submitted_as_private, outbox, folder):
        # No hash of a real face goes to a node before the author has been asked.
        if image.pixel_hash not in public and not folder.crop_folders:
            with suppress(ClientError):
                public |= await _published_with(client, image.pixel_hash, draft)
        if image.pixel_hash not in public:
            return image
    return None


def _submitted_as_private(outbox: Outbox, folder: BatchFolder) -> list[PrivateImage]:
    names = dict(zip(folder.records.pixel_hashes(), folder.names, strict=True))
    found: dict[bytes, PrivateImage] = {}
    for batch in with_archived(outbox):
        with suppress(CheckFailedError, OSError):
            if (earlier := batch.draft()).public:
                continue
            for digest in filter(names.__contains__, batch.records().pixel_hashes()):
                found[digest] = PrivateImage(
                    name=names[digest], pixel_hash=digest, is_encrypted=earlier.is_encrypted
                )
    return list(found.values())


async def _published_with(client: NodeApi, pixel_hash: bytes, draft: Draft) -> set[bytes]:
    """Return this image and those registered with it, as far as they are already as public as the draft would make them."""
    for claim in await client.registrations(pixel_hash):
        if claim.batch is None or claim.is_retracted:
            continue
        header = (await client.statement(claim.batch)).content.get("batch") or {}
        if (await publication_of(client, header)).openness < draft.publication.openness:
            continue
        if _reveals_another_seed(draft, header):
            continue
        records, missing = await registered_records(client, claim.batch), frozenset[bytes]()
        if draft.with_objects and draft.publication is Publication.PUBLISHED:
            missing = await client.missing_objects(list(records.file_hashes()))
        public = {record.pixel_hash for record in records if record.file_hash not in missing}
        if pixel_hash in public:
            return public
    return set()


def _reveals_another_seed(draft: Draft, header: Mapping[str, Any]) -> bool:
    """Return whether the draft has a generator's seed that the registered batch `header` has not published."""
    if draft.seed is None or not draft.micro_batch:
        return False
    return header.get("seed_commitment") != seed_commitment(draft.seed).hex()
