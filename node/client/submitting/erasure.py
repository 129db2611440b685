"""Asks all nodes to erase the files of an image or a batch.

The chain accepts an erasure request from anyone, but nodes ignore it unless its key is entitled to erase the
files. That is checked here first, so that the user finds out.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from ....consensus.enums_and_permissions import Kind
from ....consensus.publication import Erasure
from ..base.errors import NotFoundError, RefusedError, UsageError
from .withdrawal_targets import (
    RegistrationRecord,
    WithdrawalTarget,
    claims_of,
    is_administrator,
    oldest_claim,
)

if TYPE_CHECKING:
    from ..base.listing_responses import ImageStatus
    from ..base.low_level_client import NodeApi
    from ..base.responses import StatementStatus
    from .outbox import Outbox
    from .statement_signing import Author

OLD_NODE: Final = (
    "the node that was asked runs a release without erasure, and keeps its files until it is upgraded"
)
WHO_MAY: Final = "only the key that registered a file first, or an administrator, can erase it"


@dataclass(frozen=True, slots=True, kw_only=True)
class ErasureReceipt:
    """The result of asking nodes to delete image files: each request's status, and how many files they cover."""

    statements: tuple[StatementStatus, ...]
    """The status of each request to delete files that was sent.

    Deleting whole batches takes one request per batch. Deleting an image takes one per file that has its
    pixels.
    """
    files: int
    warnings: tuple[str, ...]
    """Warnings about files that will not be erased."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Plan:
    requests: tuple[Erasure, ...]
    files: int
    warnings: tuple[str, ...] = ()


async def erase(
    client: NodeApi,
    outbox: Outbox,
    author: Author,
    target: WithdrawalTarget,
    *,
    wait: int,
    timeout_seconds: float,
) -> ErasureReceipt:
    """Ask all nodes to delete the files of an image or a batch, and wait for `wait` confirmations of the request.

    `target` identifies the image or batch. It may also identify a large submission that was split into
    several batches.

    Raises:
        NotFoundError: the node knows no such image or batch.
        UsageError: `target` is the id of a statement that is not a batch.
        RefusedError: the author's key may erase none of the files, or the batch is not in a block yet.
    """
    clock = asyncio.get_running_loop().time
    deadline = clock() + timeout_seconds
    await author.greet(client)
    key = author.key.public
    is_admin = await is_administrator(client, key)
    parts = outbox.parts_of(target.digest)
    if not parts and (claims := await claims_of(client, target)):
        plans = [await _plan_image(client, target, claims, None if is_admin else key)]
    else:
        batches = parts or (target.digest,)
        plans = [await _plan_batch(client, batch, None if is_admin else key) for batch in batches]
    warnings = tuple(dict.fromkeys(text for plan in plans for text in plan.warnings))
    requests = [request for plan in plans for request in plan.requests]
    if not requests:
        raise RefusedError(f"nothing was erased: {'; '.join(warnings)}", advice=WHO_MAY)
    sent = [await author.say(client, Kind.CANCEL, item.payload(), wait=0, timeout=0) for item in requests]
    if wait:
        sent = [
            await client.wait(item.id, confirmations=wait, timeout_seconds=deadline - clock())
            for item in sent
        ]
    return ErasureReceipt(statements=tuple(sent), files=sum(plan.files for plan in plans), warnings=warnings)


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
                f"the file {file_hash.hex()} stays, since key {oldest.author.hex()} registered it first"
            )
    if requests and all(item.file_state is None for item in await client.find([claims[0].file_hash])):
        warnings.append(OLD_NODE)
    return _Plan(requests=tuple(requests), files=len(requests), warnings=tuple(warnings))


async def _plan_batch(client: NodeApi, batch: bytes, key: bytes | None) -> _Plan:
    try:
        found = await client.statement(batch)
    except NotFoundError as error:
        raise NotFoundError(
            f"the node knows no batch and no registered image with the hash {batch.hex()}",
            advice="check the hash; a new image is found once it is in a block",
        ) from error
    if found.height is None:
        raise RefusedError(
            f"batch {batch.hex()} is not in a block yet", advice="try again after the next block"
        )
    request, author = Erasure(batch=batch), found.content.get("author")
    if author is None:
        warning = (
            f"the node has pruned batch {batch.hex()}, so it is not known which files this covers; {WHO_MAY}"
        )
        return _Plan(requests=(request,), files=0, warnings=(warning,))
    if found.content.get("batch") is None:
        raise UsageError(f"statement {batch.hex()} is not a batch, so it has no files to erase")
    if key is not None and author != key.hex():
        return _Plan(requests=(), files=0, warnings=(f"batch {batch.hex()} belongs to key {author}",))
    files = await client.find(list({image.file_hash: None async for image in client.batch_images(batch)}))
    others = sum([await _belongs_to_another(client, item, bytes.fromhex(str(author))) for item in files])
    warnings = [OLD_NODE] if all(item.file_state is None for item in files) else []
    if others:
        warnings.append(
            f"{others} of the {len(files)} files of the batch stay, since other keys registered them first"
        )
    return _Plan(
        requests=(request,) if others < len(files) else (),
        files=len(files) - others,
        warnings=tuple(warnings),
    )


async def _belongs_to_another(client: NodeApi, file: ImageStatus, author: bytes) -> bool:
    """Return whether a key other than `author` registered the file first, so that `author` cannot erase it.

    The status `file` may be misleading, because the lookup that produced it also matches pixel hashes. So if
    it names another author, the node is asked again, about the file hash alone.
    """
    if file.file_author in {None, author}:
        return False
    found = await client.file_registrations(file.hash)
    return not found or found[0].author != author
