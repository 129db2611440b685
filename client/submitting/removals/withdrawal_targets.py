"""Finds the registrations of the image that a user wants to withdraw (`retract`) or delete from nodes (`erase`)."""

from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError, RefusedError
from facechain.client.base.responses import Fields
from facechain.client.base.versions import versions_of
from facechain.client.submitting.batch_parts import all_parts, registered_parts, stage_details
from facechain.consensus.audit.batch_versions import version_key
from facechain.consensus.audit.revocation import Cause, Severity
from facechain.consensus.base.steps import Command, Step

if TYPE_CHECKING:
    from facechain.client.base.image_responses import Registration
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox


@dataclass(frozen=True, slots=True, kw_only=True)
class WithdrawalTarget:
    """What a user wants to withdraw (revoke on the chain) or erase (delete from nodes): a statement or an image."""

    digest: bytes
    """The statement id or image hash that the user typed. If the user named an image file, the hash of that file."""
    pixel_hash: bytes | None = None
    is_file: bool = False
    is_whole_batch: bool = False
    """Whether the id of a first part means all parts, as it does in a list of data sets."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RegistrationRecord:
    """One registration of an image: its author, its batch, its position in that batch, and its hashes."""

    author: bytes
    batch: bytes
    record: int
    pixel_hash: bytes
    file_hash: bytes
    is_disputed: bool = field(default=False, compare=False)
    is_retracted: bool = field(default=False, compare=False)
    """Whether a withdrawal names this record or its batch."""
    is_withdrawn: bool = field(default=False, compare=False)
    """Whether it is withdrawn for any cause, which may also be its model or training data."""


async def whole_batch_parts(client: NodeApi, batch: bytes) -> tuple[bytes, ...]:
    """Return the parts of the batch that a link or a list names, by its group or its first part. Otherwise none."""
    parts = await all_parts(client, batch)
    return () if batch in parts[1:] else parts


async def group_parts(client: NodeApi, outbox: Outbox, group: bytes) -> tuple[bytes, ...]:
    """Return the parts of the user's own registration of a group, or else those that the node knows."""
    return await in_thread(outbox.parts_of, group) or await registered_parts(client, group)


async def target_parts(
    client: NodeApi, outbox: Outbox, target: WithdrawalTarget, *, allows_part: bool
) -> tuple[bytes, ...]:
    """Return the ids of all parts if the target of a withdrawal or an erasure is a whole batch.

    For any other target, return an empty tuple.

    Raises:
        RefusedError: the target is a version whose parts are not all mined, and `allows_part` is False.
    """
    if target.is_file:
        return ()
    if parts := await group_parts(client, outbox, target.digest):
        return parts
    is_version = await is_split_version(client, target.digest)
    if target.is_whole_batch or is_version:
        parts = await whole_batch_parts(client, target.digest)
    if is_version and not parts and not allows_part:
        raise RefusedError(
            f"not all parts of batch {target.digest.hex()} are in a block yet",
            advice="try again when all the parts have been mined, or add --force to act on only the first part",
        )
    return parts


async def is_split_version(client: NodeApi, batch: bytes) -> bool:
    """Return whether `batch` is the id of a version that is split into several parts.

    Such a version is identified by the id of its first part, and not by that of its group.
    """
    with suppress(NotFoundError):
        content = (await client.statement(batch)).content
        header = content.get("batch")
        if isinstance(header, dict) and header.get("part_count") != 1 and header.get("part_index") == 0:
            return bool(version_key(await stage_details(client, header, "clustering")))
        if "author" not in content and len(await all_parts(client, batch)) > 1:  # it was pruned
            # A second registration of the same images also goes by its first part, and is no version.
            versions = await versions_of(client, batch)
            return versions.hash("id") == batch and bool(list(versions.objects("earlier")))
    return False


async def claims_of(client: NodeApi, target: WithdrawalTarget) -> list[RegistrationRecord]:
    """Return the registrations of the image that is to be withdrawn or erased, oldest first.

    The list is empty if the target is a statement's id or an unknown hash. Both pixel hashes and file hashes
    are always searched, because anyone can register any 32 bytes as a pixel hash or as a file hash.

    Raises:
        NotFoundError: the target is a file that is not registered.
        RefusedError: the node has pruned a registration.
    """
    if not target.is_file:
        with suppress(NotFoundError):
            await client.statement(target.digest)
            return []
    found = (
        *await client.registrations(target.pixel_hash or target.digest),
        *await client.file_registrations(target.digest),
    )
    if target.is_file and not found:
        raise NotFoundError(
            "this image is not registered in a block",
            advice=Step(
                "wait until it is in a block; for an edited copy, pass the hash that ",
                Command("facechain audit"),
                " prints",
            ),
        )
    return list(dict.fromkeys(_claim(item) for item in sorted(found, key=_position)))


def _position(item: Registration) -> tuple[int, int, int]:
    place = Fields.of("place", item.content.get("place") or {})
    return item.height, place.optional_number("index") or 0, item.record or 0


async def oldest_claim(client: NodeApi, file_hash: bytes) -> RegistrationRecord | None:
    """Return a file's first registration, or None if it has none. Its author has the right to erase the file.

    Raise RefusedError if the node has pruned that registration.
    """
    found = await client.file_registrations(file_hash)
    return _claim(found[0]) if found else None


def _claim(item: Registration) -> RegistrationRecord:
    if not (item.author and item.batch and item.pixel_hash and item.file_hash) or item.record is None:
        raise RefusedError(
            f"the node has pruned block {item.height}, which registers this image",
            advice="use --api to ask a node that keeps all blocks, or pass the batch's id",
        )
    claim = Fields.of("claim", item.content)
    reasons = () if claim.is_null("reasons") else claim.objects("reasons")
    causes = {reason.text("cause") for reason in reasons if reason.text("severity") == Severity.BAD.label}
    return RegistrationRecord(
        author=item.author,
        batch=item.batch,
        record=item.record,
        pixel_hash=item.pixel_hash,
        file_hash=item.file_hash,
        is_disputed=item.is_disputed,
        is_retracted=item.is_retracted,
        is_withdrawn=item.is_retracted or bool(causes - {Cause.KEY_DISPUTED}),
    )
