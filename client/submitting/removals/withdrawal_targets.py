"""Finds the registrations of the image that a user wants to withdraw (`retract`) or delete from nodes (`erase`).

It also finds those that must be withdrawn for an audit to call the image withdrawn, and who may withdraw them. The
rule is that of audits (`combine_registrations.oldest_undisputed`). The node's answers are not verified.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import NotFoundError, RefusedError
from facechain.client.base.responses import Fields
from facechain.client.base.versions import versions_of
from facechain.client.submitting.lookups.batch_parts import (
    all_parts,
    registered_parts,
    registered_records,
    stage_details,
)
from facechain.client.submitting.lookups.key_rotation_lookup import predecessors
from facechain.consensus.audit.batch_versions import version_key
from facechain.consensus.audit.combine_registrations import Result, oldest_undisputed
from facechain.consensus.audit.revocation import Cause, Severity
from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.steps import Command, Step

if TYPE_CHECKING:
    from facechain.client.base.listing_responses import Registration
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.submitting.outbox.store import Outbox

AUDITED_MAX: Final = 16
"""How many of an image's registrations an audit considers, oldest first."""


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


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageClaims:
    """The registrations of an image that a user has named."""

    claims: Sequence[RegistrationRecord]
    deciding: RegistrationRecord
    """The one that decides an audit of the image."""
    of_file: RegistrationRecord | None
    """The one that decides among those of exactly this file, as in an audit of the file's hash."""
    is_certain: bool = True
    """False if only an unrelated key's claim says that the named file has the pixels of `deciding`."""

    def to_withdraw(self, key: bytes, *, is_admin: bool) -> list[RegistrationRecord]:
        """Return the registrations that `key` should withdraw. If it may not withdraw `deciding`, those are its own."""
        wanted = dict.fromkeys(filter(None, (self.deciding if self.is_certain else None, self.of_file)))
        allowed = [item for item in wanted if is_admin or item.author == key]
        return allowed or [item for item in self.claims if item.author == key][:1]

    def stays_valid(self, withdrawn: Sequence[RegistrationRecord]) -> bool:
        """Return whether an audit would not call the image withdrawn after these withdrawals."""
        return not self.deciding.is_withdrawn and self.deciding not in withdrawn


async def image_claims(client: NodeApi, target: WithdrawalTarget, key: bytes = b"") -> ImageClaims | None:
    """Look up the image that the owner of `key` has named. Return None for a statement's id or an unknown hash.

    Raises the errors of `claims_of`.
    """
    claims = await claims_of(client, target)
    of_pixels = [item for item in claims if item.pixel_hash == (target.pixel_hash or target.digest)]
    of_file = [item for item in claims if item.file_hash == target.digest]
    if not of_pixels and not of_file:
        return None
    if target.is_file:
        deciding = _deciding(of_pixels or of_file)
        same = [item for item in of_file if item.pixel_hash == deciding.pixel_hash]
        # A record that pairs this file with other pixels may decide about another image.
        own = _deciding(same) if same else None
        return ImageClaims(claims=claims, deciding=deciding, of_file=own)
    # Any key can register a file's hash as a pixel hash, or the other way round.
    meant = next((item for item in claims if item.author == key), claims[0])
    if meant in of_pixels:
        return ImageClaims(claims=of_pixels, deciding=_deciding(of_pixels), of_file=None)
    return await _by_file_hash(client, of_file)


async def _by_file_hash(client: NodeApi, of_file: Sequence[RegistrationRecord]) -> ImageClaims:
    """Look up a file that is not at hand, through the pixel hash in its first registration."""
    first = of_file[0]
    named = WithdrawalTarget(digest=first.file_hash, pixel_hash=first.pixel_hash, is_file=True)
    deciding = _deciding(
        [item for item in await claims_of(client, named) if item.pixel_hash == first.pixel_hash]
    )
    is_certain = deciding in of_file or deciding.author == first.author
    is_certain = is_certain or deciding.author in await predecessors(client, first.author)
    return ImageClaims(claims=of_file, deciding=deciding, of_file=_deciding(of_file), is_certain=is_certain)


def _deciding(claims: Sequence[RegistrationRecord]) -> RegistrationRecord:
    return oldest_undisputed(claims[:AUDITED_MAX], lambda item: item.is_disputed)


async def valid_elsewhere(
    client: NodeApi, parts: Sequence[bytes], record: int | None, on_warning: Callable[[str], object]
) -> dict[bytes, bytes]:
    """Map the pixel hash of each image that outlasts the withdrawal of `parts` to the batch that decides for it.

    If the node cannot tell, for example because it has pruned a part, that is reported through `on_warning`.
    """
    found, unknown = {}, None
    for part in parts:
        try:
            if not (hashes := list((await registered_records(client, part)).pixel_hashes())):
                continue
            images = await client.find(hashes if record is None else hashes[record : record + 1])
        except (NotFoundError, RefusedError, DecodeError) as error:
            unknown = error
            continue
        is_later_copy = record is not None and hashes[record] in hashes[:record]
        for image in images:
            if image.result == Result.WITHDRAWN or image.deciding_batch is None:
                continue
            if is_later_copy or image.deciding_batch not in parts:
                found[image.hash] = image.deciding_batch
    if unknown is not None:
        on_warning(f"cannot tell whether any images remain valid through older batches: {unknown}")
    return found
