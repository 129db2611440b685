"""Finds the files of a new batch that no node would serve, because of an earlier erasure.

Once a file is erased, nodes refuse it from every key. They also refuse any other file with the same pixels from the
key that registered it, and from that key's successors. Otherwise saving an erased face again would bring it back.
The node applies that rule. This module only predicts it for the author, and so does not verify the node's answers.

A node reports an erasure only once it is in a block. Until then, the outbox knows those that were sent from here.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from facechain.client.base.responses import Fields
from facechain.client.submitting.lookups.batch_parts import registered_records
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors
from facechain.client.submitting.outbox.sent_decisions import SentDecisions
from facechain.consensus.withhold_or_erase_requests import Erasure, FileState
from facechain.media.files.image_finder import join_names

if TYPE_CHECKING:
    from facechain.client.base.listing_responses import ImageStatus
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox

SINGLE_LOOK_UPS_MAX: Final = 256
"""Most images whose registrations are asked for one by one. For more, listing their batches takes fewer requests."""
ANOTHER_KEY: Final = "another key that has the submitter role and is not a successor of the original key"


class ErasedFile(NamedTuple):
    pixel_hash: bytes
    author: bytes | None
    """The key that registered the file first."""


class ErasedImages(NamedTuple):
    """The names of a batch's images that no node would serve."""

    files: Sequence[str] = ()
    """Those whose very files are erased. Registering them again does no harm."""
    copies: Sequence[str] = ()
    """New files with the pixels of erased ones. They would count as erased from the moment of their registration."""


async def find_erased(
    client: NodeApi,
    author: bytes,
    file_hashes: Sequence[bytes] | None,
    *,
    found: Sequence[ImageStatus],
    waiting: Mapping[bytes, ErasedFile],
    describe: Callable[[int], str],
    was_withheld: bool = False,
) -> ErasedImages:
    """Find the images that an erasure covers. If a dry run does not know its key, every key's erasures count.

    `found` has the status of each image's pixels, and `waiting` the `unconfirmed_erasures` from just before that.
    `file_hashes` is None for encrypted files, which are new whatever their images are. Files that
    were withheld (`was_withheld`) count as new too, since their registration has not made them or their seed public.
    """
    waiting_pixels = {file.pixel_hash for file in waiting.values()}
    suspects = {
        index: image
        for index, image in enumerate(found)
        if image.claims > 1 or image.file_state is FileState.ERASED or image.hash in waiting_pixels
    }
    erased: dict[str, None] = {}
    if suspects and file_hashes is not None:
        files = await client.find([file_hashes[index] for index in suspects])
        for index, file in zip(list(suspects), files, strict=True):
            if file.file_state is FileState.ERASED or file.hash in waiting:
                erased[describe(index)] = None
            is_registered = file.file_state is not None or file.hash in waiting
            if is_registered and not was_withheld:  # its first registration decides
                del suspects[index]
    if not suspects:
        return ErasedImages(files=list(erased))
    barring = [*waiting.values(), *await _erased_files(client, list(suspects.values()))]
    if author:
        keys = {author, *await predecessors(client, author)}
        barring = [file for file in barring if file.author in keys]
    barred = {file.pixel_hash for file in barring}
    copies = dict.fromkeys(describe(at) for at, image in suspects.items() if image.hash in barred)
    return ErasedImages([name for name in erased if name not in copies], list(copies))


def barred_reason(copies: Sequence[str], key: str) -> str:
    return (
        f"these images have the same pixels as erased files, or show those, and {key} can never publish those "
        f"pixels again: {join_names(copies)}"
    )


def erased_warnings(found: ErasedImages, *, is_key_known: bool) -> list[str]:
    """Return a warning about the files that are erased, and one about their copies if the gate cannot judge those."""
    warnings = []
    if found.files:
        warnings.append(
            "these files count as erased, so no node will serve them, whichever key registers them: "
            f"{join_names(found.files)}. Leave these files out. If they were erased only because of their metadata, "
            f"save them as new files without the metadata and submit those with {ANOTHER_KEY}"
        )
    if found.copies and not is_key_known:
        warnings.append(barred_reason(found.copies, "the key that registered those files"))
    return warnings


async def unconfirmed_erasures(client: NodeApi, outbox: Outbox) -> dict[bytes, ErasedFile]:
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
                erased[record.file_hash] = ErasedFile(record.pixel_hash, author)
    return erased


async def _erased_files(client: NodeApi, images: Sequence[ImageStatus]) -> list[ErasedFile]:
    """Return the erased files that have the pixels of these images."""
    statuses = [(image.hash, image) for image in images]  # each describes only the oldest file
    if pixels_of := await _files_with_pixels(client, [image for image in images if image.claims > 1]):
        statuses += ((pixels_of[file.hash], file) for file in await client.find(list(pixels_of)))
    return [
        ErasedFile(pixels, file.file_author)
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
