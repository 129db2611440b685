"""Asks a node what its operator means by the hash or id that is to be hidden, or shown again."""

import hashlib
from collections import Counter, defaultdict
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import ClientError, NotFoundError, UnreachableError, UsageError
from facechain.client.submitting.lookups.batch_parts import all_parts, registered_records
from facechain.client.submitting.outbox.sequence_numbers import status_if_held
from facechain.client.submitting.removals.shared_images import BATCHES_NAMED_MAX
from facechain.media.dataset.given_up import given_up_marker

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi

LOOK_UPS_MAX: Final = 256
"""Most files whose registrations are read. One is usually enough to find a batch that shares thousands."""


@dataclass(frozen=True, slots=True, kw_only=True)
class HidingTarget:
    """The files or statements that one hash or id stands for."""

    files: tuple[bytes, ...] = ()
    statements: tuple[bytes, ...] = ()
    """A batch of several parts also has its group's id here, so that the list of hidden ids has the one in its link."""
    warning: str = ""


async def find_image(client: NodeApi, digest: bytes) -> HidingTarget:
    """Return all registered files with this pixel hash or file hash, or else the served file with this hash.

    Raises NotFoundError if there is none.
    """
    files = {item.file_hash: None for item in await client.registrations(digest) if item.file_hash}
    if not files and await _is_served(client, digest):
        files[digest] = None
    if not files:
        raise NotFoundError(f"no registered image or attachment has the hash {digest.hex()}")
    return HidingTarget(files=tuple(files))


async def find_file(client: NodeApi, path: Path) -> HidingTarget:
    """Return the registered files with the pixels of an image, and the file itself if the node knows it."""
    from facechain.client.auditing.image.image_reading import open_image

    digest = await in_thread(hash_of_file, path)
    is_known = (await client.find([digest]))[0].claims or await _is_served(client, digest)
    try:
        files = (await find_image(client, (await in_thread(open_image, path)).pixel_hash or digest)).files
    except ClientError as error:  # most attachments are no registered images
        if not is_known or isinstance(error, UnreachableError):
            raise
        files = ()
    return HidingTarget(files=(digest, *files) if is_known and digest not in files else files)


async def _is_served(client: NodeApi, digest: bytes) -> bool:
    """Return whether the node hands out a file. No registration names it if its batch waits, is lost or is pruned."""
    return bool((await client.find([digest]))[0].attached_by) or await client.image_object(digest) is not None


def hash_of_file(path: Path) -> bytes:
    """Return the SHA-256 of a regular file. Raises UsageError for a folder, a pipe or a device."""
    if not path.is_file():
        raise UsageError(f"{path} is not a regular file", advice="specify an image or an attachment")
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").digest()


async def find_target(client: NodeApi, digest: bytes) -> HidingTarget:
    """Look up what an id or hash refers to, so that it can be hidden.

    The target can be a whole batch, another statement or an image. It can also be a marker hash: hiding that
    hash stops the node from reporting that a batch's labels are lost. Statements are looked up first, because
    an author could register a batch's id as the hash of an image.

    Raises:
        NotFoundError: the node knows none of these.
    """
    parts = await all_parts(client, digest)
    status = await status_if_held(client, parts[0] if parts else digest)
    if status is None:
        content = (await client.status()).content
        missing, sets = content.get("missing_files") or {}, content.get("data_sets") or {}
        batches = [*missing.get("lost_label_batches", ()), *missing.get("labels_elsewhere_batches", ())]
        batches += (item["id"] for item in sets.get("others", ()))
        if any(digest == given_up_marker(bytes.fromhex(batch)) for batch in batches):
            return HidingTarget(files=(digest,))
        try:
            return await find_image(client, digest)
        except NotFoundError:
            raise NotFoundError(
                f"no registered image, batch or statement has the hash {digest.hex()}",
                advice="if some parts of the batch are not on the chain, pass the ids of the parts that are",
            ) from None
    header = status.content.get("batch")
    if not isinstance(header, dict) or header["part_count"] == 1:  # a pruned batch has no header here
        return HidingTarget(statements=tuple(dict.fromkeys((digest, *parts))))
    if not parts:
        part = f"part {header['part_index'] + 1} of {header['part_count']}"
        warning = f"not all parts of this batch are on the chain, so this change covers only {part}; specify the other parts too"
        return HidingTarget(statements=(digest,), warning=warning)
    group = bytes.fromhex(header["group"])
    # The group's id leads to the oldest registration of these images, which may be another one.
    is_named_by_group = digest == group or await all_parts(client, group) == parts
    return HidingTarget(statements=(group, *parts) if is_named_by_group else parts)


async def thinned_sets(client: NodeApi, target: HidingTarget, hidden: Collection[bytes]) -> list[str]:
    """Return a warning for each other batch that loses files with `target`, unless it is `hidden` already."""
    files = set(target.files)
    for part in target.statements:
        with suppress(NotFoundError):  # a group's id, or a pruned part
            files.update((await registered_records(client, part)).file_hashes())
    found = await client.find(sorted(files)) if files else ()
    claims, seen, look_ups = defaultdict[bytes, list[tuple[int, bytes | None, bytes]]](list), set[bytes](), 0
    for image in found:
        if len(claims[image.hash]) >= image.claims or look_ups >= LOOK_UPS_MAX:
            continue
        look_ups += 1
        for item in await client.file_registrations(image.hash):
            if item.batch is not None and item.batch not in seen:
                seen.add(item.batch)
                with suppress(NotFoundError):
                    for digest in filter(
                        files.__contains__, (await registered_records(client, item.batch)).file_hashes()
                    ):
                        claims[digest].append((item.height, item.author, item.batch))
    losses = Counter[bytes]()
    for image in found:
        places = sorted(claims[image.hash], key=lambda claim: claim[0])
        deciding = {part for _, author, part in places if author == places[0][1]}
        if image.hash in target.files or not deciding.isdisjoint(target.statements):
            losses.update({*image.attached_by, *(part for _, _, part in places)})
    by_set = Counter[bytes]()
    for part in losses.keys() - {*hidden, *target.statements}:
        by_set[(await all_parts(client, part) or (part,))[0]] += losses[part]
    warnings = [
        f"batch {batch.hex()} loses {count:,} of its files on this node and is no longer complete here"
        for batch, count in by_set.most_common(BATCHES_NAMED_MAX)
    ]
    return (
        warnings
        if len(warnings) == len(by_set)
        else [*warnings, f"in total, {len(by_set):,} batches lose files"]
    )
