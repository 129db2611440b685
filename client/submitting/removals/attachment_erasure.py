"""Erases a batch's attachments without its images.

This module also words the warnings about what erasing or withdrawing images does to attachments.
"""

import logging
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import aclosing, suppress
from itertools import islice
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.attachment_download import download_list
from facechain.client.base.errors import ClientError, NotFoundError, RefusedError, UsageError
from facechain.client.base.final_blocks import check_final_blocks
from facechain.client.base.links import batch_link
from facechain.client.base.versions import newer_version, versions_of
from facechain.client.submitting.lookups.batch_parts import all_parts, author_of_pruned, stage_details
from facechain.client.submitting.lookups.key_rotation_lookup import is_administrator
from facechain.client.submitting.upkeep.lost_batches import batches_with
from facechain.client.submitting.upkeep.lost_links import warn_of_lost_links
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.withhold_or_erase_requests import Erasure, FileState
from facechain.media.dataset.attachments import (
    ATTACHMENTS_RECORD,
    AttachmentKind,
    RecordedFile,
    recorded_files,
)
from facechain.media.dataset.file_list import FileList
from facechain.media.dataset.folder_listing import counted_files
from facechain.system.command_lines import quote_url
from facechain.system.errors import FileRejected

from .pending_erasures import PendingErasures
from .withdrawal_targets import WithdrawalTarget, claims_of

if TYPE_CHECKING:
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import StatementStatus
    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.client.submitting.outbox.store import Outbox, OutboxBatch


_log = logging.getLogger(__name__)

VERSIONS_MAX: Final = 1_000
"""Most versions that are asked for further ones, so that a node cannot invent them for ever."""

_STILL_LISTED: Final = (
    "the file list and the attachments of batch {batch} may still mention what is being {done}. To delete "
    "the list and the attachments from the node, run `facechain erase {batch} --attachments --key KEY`"
)
_CAN_REDRAW: Final = (
    "batch {batch} has published its model, which anyone can use to regenerate an erased image. To delete "
    "the model from the node, run `facechain erase {batch} --attachments --key KEY`, and do the same for "
    "every other batch that includes the model"
)
_MODEL_MAY_STAY: Final = (
    "batch {batch} has published its model, and anyone who has the model can regenerate the erased images. "
    "If another batch publishes the same model, run `facechain erase LINK --attachments --key KEY` with that "
    "batch's link"
)
_CURRENT_VERSION: Final = (
    "It is the newest version, so keep its attachments unless one of them must go too. In that case, repeat this "
    "command with its id, and publish a corrected version"
)
_LABELS_GO: Final = (
    "nodes will also delete the published labels of batch {batch}, for all its images. To publish the labels of "
    "the remaining images again, produce a new batch from those images with --publish-labels"
)


async def erase_attachments(
    client: NodeApi,
    outbox: Outbox,
    author: Author,
    target: WithdrawalTarget,
    *,
    wait: int,
    timeout_seconds: float,
    on_warning: Callable[[str], object] = _log.warning,
) -> StatementStatus:
    """Ask nodes to delete a batch's file list, attachments and published labels, and no image.

    `on_warning` gets a warning for each other version that still has attachments.
    """
    check_final_blocks(await client.status(), is_removal=True)  # the lost blocks may have the target
    request = await _plan(client, target, author.key.public)
    with suppress(ClientError):  # the request does not depend on these remarks
        for warning in await _copies_that_stay(client, outbox, request.batch):
            on_warning(warning)
    await warn_of_lost_links(client, outbox, author.key.public, on_warning)
    sent = await author.say(client, Kind.CANCEL, request.payload(), wait=0, timeout=0)
    await in_thread(_remember, outbox, request, sent.id)
    return await client.wait(sent.id, confirmations=wait, timeout_seconds=timeout_seconds) if wait else sent


async def _copies_that_stay(client: NodeApi, outbox: Outbox, batch: bytes) -> list[str]:
    """Return a warning for each other version that still has attachments, with all their names.

    Another batch of the author with the same first image gets one if it shares a path or a file with this one.
    """
    own, warnings = None, []
    with suppress(ClientError, FileRejected):
        own = await _attached_files(client, outbox, batch)
    versions, newest = await _all_versions(client, batch), await newer_version(client, batch)
    for other in dict.fromkeys((*versions, *await _with_same_image(client, batch))):
        is_current = newest is not None and other == newest.batch
        try:
            files = {} if other == batch else await _attached_files(client, None, other) or {}
        except (ClientError, FileRejected) as error:
            advice = f"To delete them, run `facechain erase {other.hex()} --attachments --key KEY`"
            warnings.append(
                f"batch {other.hex()} may still have attachments, but they could not be listed: {error.message}. "
                f"{_CURRENT_VERSION if is_current else advice}"
            )
            continue
        is_shared = own is None or own.keys() & files.keys() or {*own.values()} & {*files.values()}
        if files and (other in versions or is_shared):
            counted, link = counted_files(sorted(files)), quote_url(str(await batch_link(client, other)))
            names = ", ".join(name if count == 1 else f"{name} ({count:,})" for name, count in counted)
            advice = f"To delete those too, run `facechain erase {link} --attachments --key KEY`"
            warnings.append(
                f"batch {other.hex()} has its own attachments, which still include {names}. "
                f"{_CURRENT_VERSION if is_current else advice}"
            )
    return warnings


async def _all_versions(client: NodeApi, batch: bytes) -> list[bytes]:
    """Return the first part of each version of a batch, also of two that replace the same one."""
    found = [batch]
    for version in islice(found, VERSIONS_MAX):  # the list grows meanwhile
        with suppress(ClientError):
            answer = await versions_of(client, version)
            ids = (item.hash("id") for name in ("earlier", "later") for item in answer.objects(name))
            found += [other for other in ids if other not in found]
    return found


async def _with_same_image(client: NodeApi, batch: bytes) -> list[bytes]:
    """Return the first part of each batch in which this one's author registers its first image."""
    found: list[bytes] = []
    with suppress(ClientError):
        author = (await versions_of(client, batch)).hash("author")
        async with aclosing(client.batch_images(batch)) as images:
            first = await anext(images, None)
        for claim in () if first is None else await client.file_registrations(first.file_hash):
            if claim.batch is not None and claim.author == author:
                found += (await all_parts(client, claim.batch))[:1]
    return found


async def _attached_files(client: NodeApi, outbox: Outbox | None, batch: bytes) -> dict[str, bytes] | None:
    """Return the hashes of a batch's attached files by name, or None if it has none or they were erased.

    With an `outbox`, a file list is also looked for there.
    """
    names: dict[str, bytes] = {}
    for kind, recorded in (await _recorded(client, batch)).items():
        try:
            if kind is AttachmentKind.FILE_LIST:
                saved = None if outbox is None else await in_thread(_saved_list, outbox, batch)
                listed = FileList.of(saved or await download_list(client, batch, recorded))
                files = await in_thread(list, listed.attachments())
                names |= {file.path: file.digest for file in files}
            else:
                await client.missing_attachments(batch, [recorded])
                names["the labels" if kind is AttachmentKind.LABELS else "the model"] = recorded.digest
        except ClientError as error:
            if error.code != FileState.ERASED:
                raise
    return names or None


def _saved_list(outbox: Outbox, batch: bytes) -> bytes | None:
    return next((saved.file_list() for _, saved, _ in batches_with(outbox, {batch})), None)


def erasure_name(batch: OutboxBatch) -> bytes:
    """Return the name under which `PendingErasures` stores the erasure of a batch's attachments.

    The name stays the same when the batch is archived.
    """
    return sha256(f"attachments {batch.path.name.rpartition('-')[2]}".encode())


def _remember(outbox: Outbox, request: Erasure, statement: bytes) -> None:
    """Record the erasure request in the outbox.

    If the batch is lost and sent again, the request is then repeated, and no attachment is uploaded.
    """
    for _, batch, _ in batches_with(outbox, {request.batch}):
        with suppress(ClientError, FileNotFoundError):  # a damaged batch cannot be sent either
            PendingErasures(outbox.root, batch.draft().network).keep_sent(
                erasure_name(batch), request, statement
            )


async def _plan(client: NodeApi, target: WithdrawalTarget, key: bytes) -> Erasure:
    parts = () if target.is_file else await all_parts(client, target.digest)
    if not parts:
        raise UsageError("--attachments requires the link or id of a batch that is in a block")
    content = (await client.statement(parts[0])).content
    if (header := content.get("batch")) and not header.get("clustering"):
        raise RefusedError(f"nothing was erased: batch {parts[0].hex()} has no attachments")
    author = content.get("author") or await author_of_pruned(client, parts[0])
    if author != key.hex() and not await is_administrator(client, key):
        raise RefusedError(
            f"nothing was erased: batch {parts[0].hex()} belongs to another key",
            advice="sign with the key that registered it, or with an administrator's",
        )
    return Erasure(batch=parts[0], record=ATTACHMENTS_RECORD)


async def attachment_warnings(
    client: NodeApi,
    targets: Iterable[WithdrawalTarget],
    named: Iterable[tuple[bytes, int | None]],
    *,
    is_erasure: bool,
) -> list[str]:
    """Return warnings on how withdrawing or erasing images affects their batches' other files.

    For example, a file list still names the images, and an erasure deletes the published labels. `named` has
    one pair for each request: the id of a part, and the image's position in it, or None for the whole part.
    """
    requests, warnings, seen = list(named), list[str](), set[bytes]()
    whole = {part for part, record in requests if record is None}
    affected = [part for part, _ in requests]
    for target in targets:
        with suppress(ClientError):
            affected += [claim.batch for claim in await claims_of(client, target)]
    with suppress(ClientError):  # the requests do not depend on these remarks
        for part in affected:
            parts: Sequence[bytes] = () if part in seen else await all_parts(client, part)
            seen.update(parts)
            if not parts:
                continue
            kinds, batch = await _recorded(client, parts[0]), parts[0].hex()
            if whole.issuperset(parts):
                if AttachmentKind.MODEL in kinds and is_erasure:
                    warnings.append(_MODEL_MAY_STAY.format(batch=batch))
                continue
            if AttachmentKind.FILE_LIST in kinds:
                warnings.append(
                    _STILL_LISTED.format(batch=batch, done="erased" if is_erasure else "withdrawn")
                )
            if AttachmentKind.MODEL in kinds and is_erasure:
                warnings.append(_CAN_REDRAW.format(batch=batch))
            if AttachmentKind.LABELS in kinds and is_erasure:
                warnings.append(_LABELS_GO.format(batch=batch))
    return warnings


async def _recorded(client: NodeApi, part: bytes) -> Mapping[AttachmentKind, RecordedFile]:
    header = (await client.statement(part)).content.get("batch") or {}
    with suppress(NotFoundError):
        return recorded_files(await stage_details(client, header, "clustering"))
    return {}
