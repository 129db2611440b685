"""Asks all nodes to delete the image files of one image or of a batch. The registration stays on the chain.

The chain accepts such an erasure request from anyone, but nodes ignore it unless its key is entitled to erase
the files. That is checked here first, so that the user finds out. An image may also still wait on the local
disk to be submitted. It is then excluded from the upload, which needs no node.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache, partial
from typing import TYPE_CHECKING, Final

from facechain.client.base.asyncio_bridge import in_thread
from facechain.client.base.errors import (
    CheckFailedError,
    NotFoundError,
    RefusedError,
    UnreachableError,
    UsageError,
)
from facechain.client.base.final_blocks import check_final_blocks
from facechain.client.submitting.lookups.batch_parts import author_of_pruned
from facechain.client.submitting.lookups.key_rotation_lookup import is_administrator, predecessors
from facechain.client.submitting.outbox.archive import with_archived
from facechain.client.submitting.outbox.sequence_numbers import status_if_held
from facechain.client.submitting.upkeep.lost_links import warn_of_lost_links
from facechain.consensus.audit.combine_registrations import oldest_undisputed
from facechain.consensus.base.exit_codes import advice_of
from facechain.consensus.base.short_repr import short_repr
from facechain.consensus.base.steps import Step
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.image_records import RECORD_BYTES, Records
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.withhold_or_erase_requests import Erasure

from .attachment_erasure import attachment_warnings
from .pending_erasures import PendingErasures, WaitingImage
from .retraction import send_patiently
from .shared_images import DEFAULT_GUARD, PIXELS_BARRED, LossGuard
from .withdrawal_targets import RegistrationRecord, WithdrawalTarget, claims_of, oldest_claim, target_parts

if TYPE_CHECKING:
    from facechain.client.base.listing_responses import ImageStatus
    from facechain.client.base.low_level_client import NodeApi
    from facechain.client.base.responses import StatementStatus
    from facechain.client.submitting.outbox.statement_signing import Author
    from facechain.client.submitting.outbox.store import Outbox, OutboxBatch

WHO_MAY: Final = "only the key that first registered a file, or an administrator, can erase it"
_MISSED: Final = "file {} was not erased because its batch is not in a block yet; repeat the command once the batch has been mined"
NODE_NOT_ASKED: Final = (
    "the node could not be reached, so it is not known whether this image was also registered earlier"
)


@short_repr("files", "waiting", "statements", "warnings")
@dataclass(frozen=True, slots=True, kw_only=True)
class ErasureReceipt:
    """The result of asking nodes to delete image files: each request's status, and how many files they cover."""

    statements: tuple[StatementStatus, ...]
    """The status of each erasure request that was sent.

    Erasing an entire batch takes one request. Erasing an image takes one request for each file that has its
    pixels.
    """
    files: int
    warnings: tuple[str, ...]
    """Warnings about files that will not be erased, and about other batches that lose images."""
    waiting: int = 0
    """The number of additional files that were still in the outbox.

    They will never be uploaded, and their erasure requests are sent later.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class _Plan:
    requests: tuple[Erasure, ...]
    files: int
    warnings: tuple[str, ...] = ()


async def erase(
    client: NodeApi,
    outbox: Outbox,
    author: Author,
    targets: Sequence[WithdrawalTarget],
    *,
    wait: int,
    timeout_seconds: float,
    queued: Callable[[Outbox, WithdrawalTarget], Sequence[WaitingImage]],
    guard: LossGuard = DEFAULT_GUARD,
) -> ErasureReceipt:
    """Ask all nodes to delete the files of images or batches, and wait for `wait` confirmations of the requests.

    No request is sent until all `targets` have been checked. `queued` finds a target in the queues of marking clients.

    Raises:
        NotFoundError: neither the node nor the outbox knows such an image or batch.
        UsageError: a target is the id of a statement that is not a batch.
        RefusedError: the author's key may erase none of the files, or the batch is not in a block yet.
    """
    clock = asyncio.get_running_loop().time
    deadline, key = clock() + timeout_seconds, author.key.public
    waiting_as = await in_thread(
        lambda: {item: [*_waiting_in(outbox, item), *queued(outbox, item)] for item in targets}
    )
    waiting = [item for items in waiting_as.values() for item in items]
    guard = replace(guard, on_warning=cache(guard.on_warning))
    await _ask_before_withholding(client, outbox, waiting, guard)
    withheld = await _withhold([item for item in waiting if item.author == key])
    try:
        status = await author.greet(client)
    except UnreachableError:
        if not all(waiting_as.values()) or withheld != waiting or any(item.request for item in waiting):
            raise
        guard.on_warning(PIXELS_BARRED)
        return ErasureReceipt(statements=(), files=0, warnings=(NODE_NOT_ASKED,), waiting=len(withheld))
    check_final_blocks(status, is_removal=True)  # the lost blocks may have the target
    is_admin = await is_administrator(client, key)
    if others := [item for item in waiting if item.author != key]:
        earlier = await predecessors(client, key)
        withheld += await _withhold([item for item in others if is_admin or item.author in earlier])
    unmined = [item for item in withheld if not await _is_mined(client, item)]
    plans: list[_Plan] = []
    for target, own in waiting_as.items():
        parts = await target_parts(client, outbox, target, allows_part=guard.force)
        plans += await _plan(client, parts, target, None if is_admin else key, own)
    plans = await _narrowed(client, outbox, plans, guard)
    planned = {request for plan in plans for request in plan.requests}
    plans += [await _plan_sent(client, item, key) for item in unmined if item.request not in planned]
    owners = (item.author.hex() for item in waiting if item not in withheld)
    warnings = [text for plan in plans for text in plan.warnings]
    warnings += (f"the image is waiting in the outbox of key {owner}" for owner in owners)
    warnings += [
        _MISSED.format(item.digest.hex())
        for item in targets
        if await _is_missed_upload(client, item, withheld)
    ]
    requests = list(dict.fromkeys(request for plan in plans for request in plan.requests))
    later = sum(item.request not in requests for item in unmined)
    if not requests and not later:
        if withheld:
            warnings.append("this outbox will no longer upload the image, and has deleted any queued copy")
        raise RefusedError(f"nothing was erased: {'; '.join(dict.fromkeys(warnings))}", advice=WHO_MAY)
    named = [(request.batch, request.record) for request in requests]
    mined = [(request.batch, request.record) for request in requests if request in planned]
    guard = guard.without_question() if withheld else guard  # the erasure has begun, so it is too late to ask
    warnings += await guard.check(client, outbox, "erase", mined)
    warnings += await attachment_warnings(client, targets, named, is_erasure=True)
    if requests:
        await warn_of_lost_links(client, outbox, key, guard.on_warning)
    sent = await _send(client, author, requests, withheld, timeout_seconds)
    await in_thread(_remember, outbox, dict(zip(requests, sent, strict=True)))
    if wait:
        confirmed = partial(client.wait, confirmations=wait)
        sent = [await confirmed(item.id, timeout_seconds=deadline - clock()) for item in sent]
    return ErasureReceipt(
        statements=tuple(sent),
        files=sum(plan.files for plan in plans),
        warnings=tuple(dict.fromkeys(warnings)),
        waiting=later,
    )


async def _ask_before_withholding(
    client: NodeApi, outbox: Outbox, waiting: Sequence[WaitingImage], guard: LossGuard
) -> None:
    """Ask about the images that the outbox takes to be waiting, although they are in a block. Withholding is final."""
    with suppress(UnreachableError):
        mined: dict[bytes, tuple[bytes, int | None]] = {}
        for item in waiting:
            if item.request is not None and await _is_mined(client, item):
                mined.setdefault(item.file_hash, (item.request.batch, item.request.record))
        if mined:
            await guard.check(client, outbox, "erase", list(mined.values()))


async def _narrowed(client: NodeApi, outbox: Outbox, plans: list[_Plan], guard: LossGuard) -> list[_Plan]:
    """Leave out the images that other batches use, if the guard is to keep those."""
    targets = [(request.batch, request.record) for plan in plans for request in plan.requests]
    if not targets or (left := await guard.narrow(client, outbox, "erase", targets)) == targets:
        return plans
    requests = tuple(Erasure(batch=part, record=record) for part, record in left)
    warnings = tuple(text for plan in plans for text in plan.warnings)
    return [_Plan(requests=requests, files=len(requests), warnings=warnings)]


async def _is_missed_upload(client: NodeApi, target: WithdrawalTarget, withheld: list[WaitingImage]) -> bool:
    """Return whether the node serves the named file, although neither the chain nor this outbox has it."""
    if not target.is_file or any(item.file_hash == target.digest for item in withheld):
        return False
    (found,) = await client.find([target.digest])
    return not found.claims and await client.image_object(target.digest) is not None


async def _send(
    client: NodeApi,
    author: Author,
    requests: list[Erasure],
    withheld: list[WaitingImage],
    timeout_seconds: float,
) -> list[StatementStatus]:
    """Sign and send requests to erase image files, and return the status of each.

    `withheld` lists the erased images that still wait on the local disk to be submitted. Their requests are
    recorded as sent, so that the later submission does not repeat them.
    """
    sent = [
        await send_patiently(client, author, Kind.CANCEL, item.payload(), timeout_seconds if number else 0)
        for number, item in enumerate(requests)
    ]
    for item in withheld:
        if item.request in requests:
            statement = sent[requests.index(item.request)].id
            await in_thread(item.erasures.keep_sent, item.file_hash, item.request, statement)
    return sent


def _remember(outbox: Outbox, sent: dict[Erasure, StatementStatus]) -> None:
    """Record the requests about this outbox's batches, so that sending a lost batch again repeats its erasures."""
    for batch in with_archived(outbox):
        with suppress(CheckFailedError, FileNotFoundError, KeyError):  # a damaged batch cannot be sent either
            end = 0
            for part in (batch.receipt() or {}).get("parts", ()):
                start, end = end, end + part["images"] * RECORD_BYTES
                for request in (item for item in sent if item.batch.hex() == part["id"]):
                    records = Records(batch.records().packed[start:end])
                    name = records.root() if request.record is None else records[request.record].file_hash
                    erasures = PendingErasures(outbox.root, batch.draft().network)
                    erasures.keep_sent(name, request, sent[request].id)


async def _withhold(images: list[WaitingImage]) -> list[WaitingImage]:
    for image in images:
        await in_thread(image.withhold)
    return images


def _waiting_in(outbox: Outbox, target: WithdrawalTarget) -> Iterator[WaitingImage]:
    """Find the image `target` in the batches that are saved on disk (`outbox`) and may not be in a block yet."""
    wanted, erasures = {target.digest, target.pixel_hash}, PendingErasures(outbox.root)
    for batch in outbox.batches():
        with suppress(CheckFailedError, OSError, KeyError):  # a damaged batch cannot be sent either
            receipt = batch.receipt()
            if receipt and receipt["complete"] and receipt["confirmations"]:
                continue
            records = batch.records()
            pairs = zip(records.pixel_hashes(), records.file_hashes(), strict=True)
            for digest in dict.fromkeys(file for pixels, file in pairs if pixels in wanted or file in wanted):
                request = _request_for(batch, digest)
                yield WaitingImage(
                    author=batch.draft().author, file_hash=digest, request=request, erasures=erasures
                )


def _request_for(batch: OutboxBatch, file_hash: bytes) -> Erasure | None:
    """Return the request that would make nodes erase one file of `batch`, which is saved on the local disk.

    Return None if the statement that registers this file has not been signed yet.
    """
    for path in sorted(batch.path.glob("part-*.statement")):
        statement = batch.statement(path.stem)
        if statement is not None and isinstance(payload := statement.decode_payload(), ImageBatch):
            hashes = payload.records.file_hashes()
            if file_hash in hashes:
                return Erasure(batch=statement.id, record=hashes.index(file_hash))
    return None


async def _plan(
    client: NodeApi,
    parts: Sequence[bytes],
    target: WithdrawalTarget,
    key: bytes | None,
    waiting: Sequence[WaitingImage],
) -> list[_Plan]:
    """Work out the requests that make nodes delete the files of `target`, an image or batch that is in a block.

    `key` is the user's public key, or None if the user is an administrator and may erase any file.
    """
    try:
        claims = [] if parts else await claims_of(client, target)
    except NotFoundError as error:
        if waiting:
            return []
        error.advice = Step(
            "if it is still waiting in an outbox, specify that data directory with --data-dir; otherwise ",
            advice_of(error) or "",
        )
        raise
    if claims or waiting:
        return [await _plan_image(client, target, claims, key)]
    return [await _plan_batch(client, batch, key) for batch in parts or (target.digest,)]


async def _is_mined(client: NodeApi, image: WaitingImage) -> bool:
    """Return whether the node has the image in a block, so that the chain decides who may erase it.

    After a submission that did not wait, the outbox cannot know that. A pruned block has no author, and does not count.
    """
    status = None if image.request is None else await status_if_held(client, image.request.batch)
    return status is not None and status.height is not None and status.content.get("author") is not None


async def _plan_sent(client: NodeApi, image: WaitingImage, key: bytes) -> _Plan:
    """Work out the request to erase an image whose batch has reached the node, but is not in a block yet.

    The request is needed because the image's file may have been uploaded already. It is planned only if `key`
    signed the batch, because only that key's statements are sure to enter the chain after the batch.
    """
    if image.request is not None:
        status = await status_if_held(client, image.request.batch)
        if status is not None and status.content.get("author") == key.hex():
            return _Plan(requests=(image.request,), files=1)
    return _Plan(requests=(), files=0)


async def _plan_image(
    client: NodeApi, target: WithdrawalTarget, claims: list[RegistrationRecord], key: bytes | None
) -> _Plan:
    """Work out which erasure requests are needed to delete an image from the nodes.

    The same pixels may be registered as several files, and each file needs its own request. A key may erase
    only the files that it registered first. `key` is None for an administrator, who may erase any file.
    """
    requests, warnings = [], []
    for file_hash, pixel_hash in {claim.file_hash: claim.pixel_hash for claim in claims}.items():
        oldest = await oldest_claim(client, file_hash)
        # Anyone can register these pixels with the hash of an unrelated file, which must not be erased for that.
        if oldest is None or (oldest.pixel_hash != pixel_hash and file_hash != target.digest):
            continue
        if key in {None, oldest.author}:
            requests.append(Erasure(batch=oldest.batch, record=oldest.record))
        else:
            warnings.append(
                f"file {file_hash.hex()} will not be erased because key {oldest.author.hex()} registered it first"
            )
    return _Plan(requests=tuple(requests), files=len(requests), warnings=tuple(warnings))


async def _plan_batch(client: NodeApi, batch: bytes, key: bytes | None) -> _Plan:
    try:
        found = await client.statement(batch)
    except NotFoundError as error:
        raise NotFoundError(
            f"the node has no batch or registered image with the hash {batch.hex()}",
            advice="check the hash; a new image can only be found once it is in a block",
        ) from error
    if found.height is None:
        raise RefusedError(
            f"batch {batch.hex()} is not in a block yet", advice="try again after the next block"
        )
    request, author = Erasure(batch=batch), found.content.get("author")
    if author is None:
        if key is not None and (author := await author_of_pruned(client, batch)) not in {None, key.hex()}:
            return _Plan(requests=(), files=0, warnings=(f"batch {batch.hex()} belongs to key {author}",))
        warning = f"the node has pruned batch {batch.hex()}, so it is not known which files the erasure covers; {WHO_MAY}"
        return _Plan(requests=(request,), files=0, warnings=(warning,))
    if found.content.get("batch") is None:
        raise UsageError(f"statement {batch.hex()} is not a batch, so it has no files to erase")
    if key is not None and author != key.hex():
        return _Plan(requests=(), files=0, warnings=(f"batch {batch.hex()} belongs to key {author}",))
    files = await client.find(list({image.file_hash: None async for image in client.batch_images(batch)}))
    owner = bytes.fromhex(str(author))
    others = [item.hash for item in files if await _belongs_to_another(client, item, owner)]
    recovered = await _after_theft(client, others, owner) if key is None else []
    warnings = []
    if staying := len(others) - len(recovered):
        warnings.append(
            f"{staying} of the batch's {len(files)} files will not be erased because other keys registered them first"
        )
    return _Plan(
        requests=(request, *await _merged(client, recovered)) if staying < len(files) else (),
        files=len(files) - staying,
        warnings=tuple(warnings),
    )


async def _after_theft(client: NodeApi, files: Sequence[bytes], owner: bytes) -> list[Erasure]:
    """Return an administrator's requests for the files that only disputed keys registered before `owner` did.

    Each names the file's first registration, because nodes ignore an erasure of any other key's.
    """
    requests = []
    for digest in files:
        if not (claims := await client.file_registrations(digest)):
            continue
        first, deciding = claims[0], oldest_undisputed(claims, lambda item: item.is_disputed)
        if deciding.author == owner and first.batch is not None:
            requests.append(Erasure(batch=first.batch, record=first.record))
    return requests


async def _merged(client: NodeApi, requests: Sequence[Erasure]) -> list[Erasure]:
    """Replace the distinct requests for all images of a part with one for that part."""
    counts = Counter(request.batch for request in requests)
    whole = [part for part, count in counts.items() if count == await client.record_count(part)]
    return [*(Erasure(batch=part) for part in whole), *(item for item in requests if item.batch not in whole)]


async def _belongs_to_another(client: NodeApi, file: ImageStatus, author: bytes) -> bool:
    """Return whether a key other than `author` registered the file first, so that `author` cannot erase it.

    The status `file` may be misleading, because the lookup that produced it also matches pixel hashes. So if
    it names another author, the node is asked again, about the file hash alone.
    """
    if file.file_author in {None, author}:
        return False
    found = await client.file_registrations(file.hash)
    return not found or found[0].author != author
