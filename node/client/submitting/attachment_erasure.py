"""Erases a batch's attachments by themselves, and says what erasing or withdrawing images does to them."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.withhold_or_erase_requests import Erasure
from facechain.media.dataset.attachments import (
    ATTACHMENTS_RECORD,
    AttachmentKind,
    RecordedFile,
    recorded_files,
)
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import ClientError, NotFoundError, RefusedError, UsageError

from .batch_parts import all_parts
from .outbox_archive import with_archived
from .pending_erasures import PendingErasures
from .withdrawal_targets import claims_of, is_administrator

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.base.responses import StatementStatus

    from .outbox import Outbox, OutboxBatch
    from .statement_signing import Author
    from .withdrawal_targets import WithdrawalTarget

_STILL_LISTED: Final = (
    "the file list and the attachments of batch {batch} may still mention what is {done}. "
    "To delete them from the node, run `facechain erase {batch} --attachments`"
)
_CAN_REDRAW: Final = (
    "batch {batch} has published its model, with which anybody can redraw an erased image. To delete the model from "
    "the node, run `facechain erase {batch} --attachments`, and the same for each other batch that has it"
)
_MODEL_MAY_STAY: Final = (
    "batch {batch} has published its model, and anybody who has that can redraw the erased images. If another batch "
    "publishes it too, run `facechain erase LINK --attachments` with that batch's link"
)
_LABELS_GO: Final = (
    "nodes also delete the published labels of batch {batch}, for all its images. "
    "To publish those of the other images again, produce a new batch from them with --publish-labels"
)


async def erase_attachments(
    client: NodeApi,
    outbox: Outbox,
    author: Author,
    target: WithdrawalTarget,
    *,
    wait: int,
    timeout_seconds: float,
) -> StatementStatus:
    """Ask nodes to delete a batch's file list, attachments and published labels, and no image."""
    request = await _plan(client, target, author.key.public)
    sent = await author.say(client, Kind.CANCEL, request.payload(), wait=0, timeout=0)
    await in_thread(_remember, outbox, request, sent.id)
    return await client.wait(sent.id, confirmations=wait, timeout_seconds=timeout_seconds) if wait else sent


def erasure_name(group: OutboxBatch) -> bytes:
    """Return the name under which `PendingErasures` has the erasure of a batch's attachments, also once it is archived."""
    return sha256(f"attachments {group.path.name.rpartition('-')[2]}".encode())


def _remember(outbox: Outbox, request: Erasure, statement: bytes) -> None:
    """Record the request, so that sending a lost batch again repeats it, and uploads no attachment."""
    for group in with_archived(outbox):
        with suppress(ClientError, FileNotFoundError):  # a damaged batch cannot be sent either
            if request.batch.hex() in (group.receipt() or {}).get("batches", ()):
                PendingErasures(outbox.root, group.draft().network).keep_sent(
                    erasure_name(group), request, statement
                )


async def _plan(client: NodeApi, target: WithdrawalTarget, key: bytes) -> Erasure:
    parts = () if target.is_file else await all_parts(client, target.digest)
    if not parts:
        raise UsageError("--attachments needs the link or the id of a batch that is in a block")
    content = (await client.statement(parts[0])).content
    if (header := content.get("batch")) and not header.get("clustering"):
        raise RefusedError(f"nothing was erased: batch {parts[0].hex()} has no attachments")
    if content.get("author") != key.hex() and not await is_administrator(client, key):
        raise RefusedError(
            f"nothing was erased: batch {parts[0].hex()} belongs to another key",
            advice="sign with the key that registered it, or with an administrator's",
        )
    return Erasure(batch=parts[0], record=ATTACHMENTS_RECORD)


async def attachment_warnings(
    client: NodeApi, target: WithdrawalTarget, named: Iterable[tuple[bytes, int | None]], *, is_erasure: bool
) -> list[str]:
    """Say which lists stay and which labels go. `named` has the parts and positions that the requests name."""
    requests, warnings, seen = list(named), list[str](), set[bytes]()
    whole = {part for part, record in requests if record is None}
    affected = [part for part, _ in requests]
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
    clustering = ((await client.statement(part)).content.get("batch") or {}).get("clustering")
    with suppress(NotFoundError):
        if isinstance(clustering, str):
            stage = (await client.statement(bytes.fromhex(clustering))).content.get("payload") or {}
            return recorded_files(stage.get("details", {}).items())
    return {}
