"""What a viewer does with a private batch: find the grant, take the batch's key out of it, fetch the images and open them.

Owns the checks on the way: the statements are signed for the network, the files are those that the batch's author
registered, and the pictures in them are those of the records. The node is not believed.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from .base.answers import Fields
from .base.errors import CheckFailedError, NotFoundError, RefusedError, UsageError

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey

    from ...consensus.base.signing import LedgerKey
    from ...consensus.payloads import AnyPayload, ImageBatch, ViewGrant
    from ...consensus.records import Record
    from ...consensus.statement import BatchHeader, Statement
    from .base.api import NodeApi

FETCHED_AT_ONCE: Final = 8


@dataclass(frozen=True, slots=True, kw_only=True)
class SealedBatch:
    """A private batch as its author signed it."""

    id: bytes
    author: bytes
    header: BatchHeader
    payload: ImageBatch


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenedImage:
    """One image of a batch."""

    number: int
    record: Record
    data: bytes | None
    """The file as it was submitted; None when the node has no encrypted file of it, or one that does not open."""
    suffix: str = ""
    """Ending for its name, with the dot."""
    fault: str | None = None
    """What is wrong with what the node has."""


def checked_statement(data: bytes, wanted: bytes, network_id: bytes) -> tuple[Statement, AnyPayload]:
    """Return a statement and its payload; CheckFailedError when the bytes are not the one that was asked for."""
    from ...consensus.base.errors import DecodeError
    from ...consensus.base.hashing import sha256
    from ...consensus.statement import Statement

    try:
        statement = Statement.decode(data)
        payload = statement.decode_payload()
    except DecodeError as error:
        raise CheckFailedError("statement", expected=error.expected, got=error.got) from error
    same = statement.id == wanted and sha256(statement.payload) == statement.header.payload_hash
    if not same or not statement.has_valid_signature(network_id):
        raise CheckFailedError(
            "statement", expected=f"{wanted.hex()}, signed for this network", got="another one"
        )
    return statement, payload


async def find_grant(client: NodeApi, grant_id: bytes, network_id: bytes, height: int) -> ViewGrant:
    """Return a view grant that holds at a height.

    Raises:
        UsageError: the id is that of another statement. RefusedError: it has ended.
    """
    from ...consensus.payloads import ViewGrant

    statement, payload = checked_statement(await client.statement_bytes(grant_id), grant_id, network_id)
    if not isinstance(payload, ViewGrant):
        raise UsageError(
            "GRANT", expected="the id of a view grant", got=f"that of kind {statement.kind.label}"
        )
    if payload.has_ended(height):
        raise RefusedError(
            f"grant {grant_id.hex()}",
            expected=f"one that holds at block {height}",
            got=f"one that ended with block {payload.until_height}",
            advice="ask the author of the batch for another grant",
        )
    return payload


async def find_batch(client: NodeApi, batch_id: bytes, network_id: bytes) -> SealedBatch:
    """Return a private batch by its id; UsageError for another statement, and for a public batch."""
    from ...consensus.payloads import ImageBatch

    statement, payload = checked_statement(await client.statement_bytes(batch_id), batch_id, network_id)
    header = statement.header.batch
    if header is None or header.public or not isinstance(payload, ImageBatch):
        got = "a public batch" if header is not None else f"a statement of kind {statement.kind.label}"
        raise UsageError(f"batch {batch_id.hex()}", expected="a private batch", got=got)
    return SealedBatch(id=batch_id, author=statement.author, header=header, payload=payload)


async def granted_key(client: NodeApi, batch: bytes, viewer: X25519PrivateKey, network_id: bytes) -> bytes:
    """Return the content key of a batch out of the newest grant that a viewer's key opens.

    Raises:
        NotFoundError: there is none. RefusedError: all of them have ended.
    """
    from ..keys import view_keys

    answer = Fields.of("grants", await client.get(f"/v1/batches/{batch.hex()}/grants"))
    height, ended = answer.number("height"), None
    for item in reversed(answer.objects("grants")):
        about = view_keys.Grant(network_id=network_id, batch=batch, viewer=item.hash("viewer"))
        try:
            wrapped = bytes.fromhex(item.text("wrapped_key"))
            key = view_keys.unwrap(wrapped, viewer, about)
        except (view_keys.WrappedKeyInvalid, ValueError):
            continue
        try:
            grant = await find_grant(client, item.hash("id"), network_id, height)
        except RefusedError as error:
            ended = error
            continue
        if (grant.batch, grant.wrapped_key) != (batch, wrapped):
            raise CheckFailedError(
                f"grant {item.text('id')}", expected="the key that its statement has", got="another one"
            )
        return key
    if ended is not None:
        raise ended
    raise NotFoundError(
        f"batch {batch.hex()}",
        expected="a grant that this view key opens",
        got="none",
        advice="ask the author of the batch for `facechain view grant`",
    )


async def open_images(
    client: NodeApi, batch: SealedBatch, key: bytes, numbers: Iterable[int]
) -> AsyncGenerator[OpenedImage, None]:
    """Yield images of a batch in order, as the node has them and the key opens them."""
    waiting = list(numbers)
    while waiting:
        group, waiting = waiting[:FETCHED_AT_ONCE], waiting[FETCHED_AT_ONCE:]
        for image in await asyncio.gather(*(_open_image(client, batch, key, number) for number in group)):
            yield image


async def _open_image(client: NodeApi, batch: SealedBatch, key: bytes, number: int) -> OpenedImage:
    record = batch.payload.records[number]
    data = await client.image_object(record.file_hash)
    if data is None:
        return OpenedImage(number=number, record=record, data=None)
    return await asyncio.to_thread(_opened, number, record, data, key)


def _opened(number: int, record: Record, sealed: bytes, key: bytes) -> OpenedImage:
    """Open one file and hold it against its record."""
    from ...consensus.base.hashing import sha256
    from ...media.files.formats import format_of
    from ...media.pixels.image import ImageRejected, decode_image, pixel_hash
    from ..keys.sealed_files import SealedFileInvalid, unseal

    fault = None
    if sha256(sealed) != record.file_hash:
        fault = f"expected the file {record.file_hash.hex()}, got {sha256(sealed).hex()}"
    else:
        try:
            data = unseal(sealed, key)
            if pixel_hash(decode_image(data)) != record.pixel_hash:
                fault = f"expected the pixels {record.pixel_hash.hex()}, got others"
        except (SealedFileInvalid, ImageRejected) as error:
            fault = str(error)
    if fault is not None:
        return OpenedImage(number=number, record=record, data=None, fault=fault)
    found = format_of(data)
    suffix = "" if found is None else min(found.suffixes)
    return OpenedImage(number=number, record=record, data=data, suffix=suffix)


async def authors_key(client: NodeApi, batch_id: bytes, author: LedgerKey, network_id: bytes) -> bytes:
    """Return the content key of a batch that was submitted encrypted, from its author's ledger key.

    Raises:
        RefusedError: another key registered it. CheckFailedError: its images do not open with this key.
        NotFoundError: the node has none of its images, so nobody can tell.
    """
    from ..keys.sealed_files import content_key

    batch = await find_batch(client, batch_id, network_id)
    if batch.author != author.public:
        raise RefusedError(
            f"batch {batch_id.hex()}",
            expected=f"its author's key {batch.author.hex()}",
            got=author.public.hex(),
            advice="name that key with --key",
        )
    key = content_key(author, batch.header.manifest_hash)
    async for first in open_images(client, batch, key, [0]):
        if first.fault is not None:
            raise CheckFailedError(f"batch {batch_id.hex()}: {first.fault}")
        if first.data is None:
            raise NotFoundError(
                f"batch {batch_id.hex()}",
                expected="encrypted images at this node",
                got="none",
                advice="submit it with --encrypt, or name the key that you encrypted it with (--content-key)",
            )
    return key
