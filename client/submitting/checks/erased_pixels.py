"""Finds the files of a new batch that no node would serve, because of an earlier erasure.

Once a file is erased, nodes refuse it from every key. They also refuse any other file with the same pixels from the
key that registered it, and from that key's successors. Otherwise saving an erased face again would bring it back.
The node applies that rule. This module only predicts it for the author, and so takes the node's word.

A node reports an erasure only once it is in a block. Until then, the outbox knows those that were sent from here.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from facechain.client.base.responses import Fields
from facechain.client.submitting.batch_parts import registered_records
from facechain.client.submitting.key_rotation_lookup import predecessors
from facechain.client.submitting.outbox.sent_decisions import SentDecisions
from facechain.consensus.withhold_or_erase_requests import Erasure, FileState, Publication
from facechain.media.files.image_finder import join_names

if TYPE_CHECKING:
    from facechain.client.base.listing_responses import ImageStatus
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.batch.batch_reader import BatchFolder
    from facechain.client.submitting.gate.candidate import Candidate
    from facechain.client.submitting.outbox.store import Draft, Outbox

SINGLE_LOOK_UPS_MAX: Final = 256
"""Most images whose registrations are asked for one by one. For more, listing their batches takes fewer requests."""
_ANOTHER_KEY: Final = "another key that has the submitter role and is not a successor of the original key"


class _ErasedFile(NamedTuple):
    pixel_hash: bytes
    author: bytes | None
    """The key that registered the file first."""


async def erased_pixel_warnings(
    client: NodeApi, outbox: Outbox, folder: BatchFolder, draft: Draft, candidate: Candidate | None = None
) -> list[str]:
    """Return a warning about the files that are erased, and one about those that have an erased file's pixels.

    A dry run may not know its key. The second warning then covers the erased files of every key.
    The gate's `candidate` may already have the node's answer about the pixels.
    """
    if not (draft.publication is Publication.PUBLISHED or draft.is_encrypted):
        return []
    # In this order, an erasure that is mined between the two requests is still seen.
    waiting = await _unconfirmed_erasures(client, outbox)
    if waiting or candidate is None:
        found = await client.find(list(folder.records.pixel_hashes()))
    else:
        found = tuple(await candidate.statuses(client))[: len(folder.records)]
    waiting_pixels = {file.pixel_hash for file in waiting.values()}
    suspects = {
        index: image
        for index, image in enumerate(found)
        if image.claims > 1 or image.file_state is FileState.ERASED or image.hash in waiting_pixels
    }
    erased: list[str] = []
    if suspects and not draft.is_encrypted:  # encrypted files are new, whatever their images are
        files = await client.find([folder.records[index].file_hash for index in suspects])
        for index, file in zip(list(suspects), files, strict=True):
            if file.file_state is FileState.ERASED or file.hash in waiting:
                erased.append(folder.describe(folder.names[index]))
            if file.file_state is not None or file.hash in waiting:  # its first registration decides
                del suspects[index]
    copies: list[str] = []
    if suspects:
        barring = [*waiting.values(), *await _erased_files(client, list(suspects.values()))]
        if draft.author:
            keys = {draft.author, *await predecessors(client, draft.author)}
            barring = [file for file in barring if file.author in keys]
        barred = {file.pixel_hash for file in barring}
        copies = [folder.describe(folder.names[at]) for at, image in suspects.items() if image.hash in barred]
    return _warnings(erased, copies, "this key" if draft.author else "the key that registered those files")


def _warnings(erased: Sequence[str], copies: Sequence[str], key: str) -> list[str]:
    warnings = []
    if erased:
        warnings.append(
            "these files count as erased, so no node will serve them, whichever key registers them: "
            f"{join_names(erased)}. Leave these files out. If they were erased only because of their metadata, "
            f"save them as new files without the metadata and submit those with {_ANOTHER_KEY}"
        )
    if copies:
        warnings.append(
            f"these images have the same pixels as erased files, and {key} can never publish those pixels "
            f"again: {join_names(copies)}. Leave these images out. If the files were erased only because of their "
            f"metadata, submit these images with {_ANOTHER_KEY}"
        )
    return warnings


async def _unconfirmed_erasures(client: NodeApi, outbox: Outbox) -> dict[bytes, _ErasedFile]:
    """Return by hash the files that will be erased when the node mines the requests that were sent from here."""
    decisions = SentDecisions(outbox.root, (await client.status()).network_id)
    named = defaultdict[bytes, set[int | None]](set)
    async for decision in decisions.unconfirmed(client):
        if isinstance(decision.change, Erasure):
            named[decision.change.batch].add(decision.change.record)
    erased = {}
    for part, positions in named.items():
        author = Fields.of("statement", (await client.statement(part)).content).optional_hash("author")
        records = (
            () if author is None else await registered_records(client, part)
        )  # a pruned part has neither
        covered = [record for at, record in enumerate(records) if None in positions or at in positions]
        files = await client.find([record.file_hash for record in covered]) if covered else ()
        for record, file in zip(covered, files, strict=True):
            if file.file_author in {None, author}:  # nodes ignore the erasure of another key's file
                erased[record.file_hash] = _ErasedFile(record.pixel_hash, author)
    return erased


async def _erased_files(client: NodeApi, images: Sequence[ImageStatus]) -> list[_ErasedFile]:
    """Return the erased files that have the pixels of these images."""
    statuses = [(image.hash, image) for image in images]  # each describes only the oldest file
    if pixels_of := await _files_with_pixels(client, [image for image in images if image.claims > 1]):
        statuses += ((pixels_of[file.hash], file) for file in await client.find(list(pixels_of)))
    return [
        _ErasedFile(pixels, file.file_author)
        for pixels, file in statuses
        if file.file_state is FileState.ERASED
    ]


async def _files_with_pixels(client: NodeApi, images: Sequence[ImageStatus]) -> dict[bytes, bytes]:
    """Return the pixel hash of each file that is registered with the pixels of one of the images."""
    unseen = Counter({image.hash: image.claims for image in images})
    pixels_of: dict[bytes, bytes] = {}
    listed: set[bytes] = set()
    for pixels in (image.hash for image in images if unseen[image.hash] > 0):
        for claim in await client.registrations(pixels):
            if claim.batch is None or claim.file_hash is None:  # it was pruned
                continue
            pixels_of[claim.file_hash] = pixels
            if len(images) <= SINGLE_LOOK_UPS_MAX or claim.batch in listed:
                continue
            listed.add(claim.batch)
            async for image in client.batch_images(claim.batch):
                if image.pixel_hash in unseen:
                    pixels_of[image.file_hash] = image.pixel_hash
                    unseen[image.pixel_hash] -= 1
    return pixels_of
