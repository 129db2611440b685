"""Checks a user's request to withdraw a registration, and sends the `Retract` statements that announce it.

The target is a batch of images, one image, or a stage (a recorded step in making images, such as training).
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Retract
from facechain.consensus.withhold_or_erase_requests import KEEP_ATTACHED_TAG
from facechain.media.files.image_finder import each_image, join_names
from facechain.node.client.base.asyncio_bridge import in_thread
from facechain.node.client.base.errors import ClientError, NotFoundError, RefusedError, UsageError
from facechain.node.client.base.node_requests import NodeRefused
from facechain.node.client.batch.batch_rejection import BatchRejected

from .batch_parts import target_parts
from .lost_batches import note_withdrawal
from .shared_images import DEFAULT_GUARD, LossGuard
from .withdrawal_targets import WithdrawalTarget, claims_of, is_administrator

if TYPE_CHECKING:
    from facechain.node.client.base.low_level_client import NodeApi
    from facechain.node.client.base.responses import StatementStatus

    from .outbox import Outbox
    from .statement_signing import Author


async def plan_retractions(
    client: NodeApi,
    outbox: Outbox,
    target: WithdrawalTarget,
    *,
    key: bytes,
    record: int | None,
    reason: str,
    guard: LossGuard = DEFAULT_GUARD,
    keep_attached: bool = False,
) -> list[Retract]:
    """Return the unsigned withdrawals of `target`: one for each part of a whole batch, and otherwise one.

    With `keep_attached`, they ask nodes to go on serving the files as attachments of the author's batches.
    """
    reason += KEEP_ATTACHED_TAG if keep_attached else ""
    parts = await target_parts(client, outbox, target, allows_part=guard.force or record is not None)
    is_image = False
    if record is not None and target.digest in parts and not target.is_whole_batch:
        parts = (target.digest,)
    if len(parts) > 1 and record is not None:
        raise UsageError(
            f"--record counts within a part, and this batch has {len(parts)} parts",
            advice=f"name the image, or one of the parts: {', '.join(part.hex() for part in parts)}",
        )
    if not parts:
        named, record = await find_retracted(client, target, key=key, record=record)
        parts, is_image = (named,), named != target.digest
    payloads = [await draft_retraction(client, outbox, part, record=record, reason=reason) for part in parts]
    targets = [(part, record) for part in parts]
    await guard.check(client, "withdraw", targets, is_image=is_image, keep_attached=keep_attached)
    return payloads


async def plan_image_retractions(
    client: NodeApi,
    outbox: Outbox,
    paths: Sequence[Path],
    *,
    key: bytes,
    reason: str,
    guard: LossGuard = DEFAULT_GUARD,
    keep_attached: bool = False,
) -> list[Retract]:
    """Return unsigned withdrawals for the images in `paths`, which are files, folders or zip archives.

    An image is skipped with a warning if it is not registered, belongs to another key or is already
    withdrawn. An interrupted run can therefore be repeated. A withdrawn image that is still served as an
    attachment is withdrawn again, unless `keep_attached` is set.

    Raises:
        NotFoundError: no image is left to withdraw.
    """
    reason += KEEP_ATTACHED_TAG if keep_attached else ""
    is_admin = await is_administrator(client, key)
    images = await in_thread(_hash_images, paths)
    found = () if keep_attached else await client.find([digest for _, digest in images])
    still_served = {image.hash for image in found if image.attached_by}
    chosen, skipped = dict[tuple[bytes, int], bytes](), list[str]()
    for name, digest in images:
        claims = await client.file_registrations(digest)
        claim = next(
            (item for item in claims if item.author == key), claims[0] if claims and is_admin else None
        )
        if claim is None or claim.batch is None or claim.record is None:
            skipped.append(name)
        elif not claim.is_retracted or digest in still_served:
            chosen[claim.batch, claim.record] = digest
        else:
            skipped.append(name)
    reasons = (
        f"this key has not registered these exact files, or they are withdrawn already: {join_names(skipped)}"
    )
    if not chosen:
        raise NotFoundError(f"nothing is withdrawn, because {reasons}")
    if skipped:
        guard.on_warning(f"some images are skipped, because {reasons}")
    part, record = next(iter(chosen))
    await draft_retraction(client, outbox, part, record=record, reason=reason)  # it checks the reason
    await guard.check(client, "withdraw", list(chosen), is_image=True, keep_attached=keep_attached)
    return [Retract(target=part, record=record, reason=reason) for part, record in chosen]


def _hash_images(paths: Sequence[Path]) -> list[tuple[str, bytes]]:
    """Return the name and the file hash of each image in `paths`. Raises BatchRejected."""
    return [(image.name, sha256(image.read())) for image in each_image(paths, error=BatchRejected)]


async def send_retractions(
    client: NodeApi,
    outbox: Outbox,
    author: Author,
    payloads: list[Retract],
    *,
    wait: int,
    timeout_seconds: float,
) -> list[StatementStatus]:
    """Sign and send withdrawals, and return their statuses once all have `wait` confirmations."""
    for target, is_whole in {(payload.target, payload.record is None) for payload in payloads}:
        await in_thread(note_withdrawal, outbox, target, is_whole=is_whole)
    sent: list[StatementStatus] = []
    try:
        for item in payloads:
            patience_seconds = timeout_seconds if sent else 0
            sent.append(await _send_patiently(client, author, item, patience_seconds))
    except ClientError as error:
        if sent:
            error.advice = (
                f"{len(sent):,} of the {len(payloads):,} withdrawals were sent. When they are in a block, run the "
                "command again for the rest"
            )
        raise
    if not wait:
        return sent
    # A key's statements enter the chain in order, so only the wait for the last one takes time.
    waits = (client.wait(item.id, confirmations=wait, timeout_seconds=timeout_seconds) for item in sent[::-1])
    return [await waiting for waiting in waits][::-1]


async def _send_patiently(
    client: NodeApi, author: Author, payload: Retract, patience_seconds: float
) -> StatementStatus:
    """Send one withdrawal, and retry for up to `patience_seconds` if the node asks the client to wait.

    A node accepts only a limited number of statements from one key until the next block.
    """
    clock = asyncio.get_running_loop().time
    deadline = clock() + patience_seconds
    while True:
        try:
            return await author.say(client, Kind.RETRACT, payload, wait=0, timeout=0)
        except NodeRefused as error:
            if error.retry_after_seconds is None or clock() + error.retry_after_seconds > deadline:
                raise
            await asyncio.sleep(error.retry_after_seconds)


async def find_retracted(
    client: NodeApi, target: WithdrawalTarget, *, key: bytes, record: int | None
) -> tuple[bytes, int | None]:
    """Work out which registration the user wants to withdraw.

    Return a statement's id, and the image's position in it (None for the whole statement). `key` is the
    user's public key. If the target is an image with several registrations, choose the oldest that this key
    signed, or else the oldest of all.

    Raises:
        UsageError: `record` (a position in a batch) is given, but the target is an image.
        RefusedError: the key did not register the image and is not an administrator's.
    """
    claims = await claims_of(client, target)
    if not claims:
        return target.digest, record
    if record is not None:
        raise UsageError("--record goes with the id of a batch, not with an image or its hash")
    claim = next((item for item in claims if item.author == key), None)
    if claim is None and not await is_administrator(client, key):
        raise RefusedError(
            f"this image was registered by key {claims[0].author.hex()}",
            advice="only that key or an administrator can withdraw it",
        )
    return (claim or claims[0]).batch, (claim or claims[0]).record


async def draft_retraction(
    client: NodeApi, outbox: Outbox, target: bytes, *, record: int | None, reason: str
) -> Retract:
    """Build the unsigned withdrawal of the statement with the id `target`, or only of the image at `record`, from 0.

    Raises:
        UsageError: the reason is invalid, the id is that of a submission that was split into several
            statements, or there is no such image.
        NotFoundError: the node does not know the target.
        RefusedError: the target is not in a block yet.
    """
    try:
        Retract.decode(Retract(target=target, record=None, reason=reason).encode())
    except DecodeError as error:
        raise UsageError(f"--reason must be {error.expected}, not {error.got}").with_values(
            expected=error.expected, got=error.got
        ) from error
    if parts := outbox.parts_of(target):
        advice = f"retract each of its parts: {', '.join(part.hex() for part in parts)}"
        raise UsageError("TARGET is a group of batches, which cannot be withdrawn in one step", advice=advice)
    found = await client.statement(target)
    if found.height is None:
        raise RefusedError(
            f"the target is not in a block (it is {found.receipt.value}), so it cannot be withdrawn"
        )
    # The consensus rules accept a record number that does not exist, but withdrawing it would have no effect.
    if record is not None:
        count = await client.record_count(target)
        if record not in range(count):
            allowed = f"its records are numbered 0 to {count - 1}" if count else "it is not a batch"
            raise UsageError(f"the target has no --record {record}: {allowed}").with_values(
                expected=f"0 to {count - 1}" if count else "none: the target is not a batch", got=str(record)
            )
    return Retract(target=target, record=record, reason=reason)
