"""Handles the routes that submit statements and upload single image files. Both require an API token."""

import time
from collections.abc import Sequence
from typing import Any, Final

from aiohttp import web

from facechain.consensus.base.encoding import as_bytes, as_list, unpack
from facechain.consensus.base.errors import ConsensusError, DecodeError, RuleViolation
from facechain.consensus.statement import Statement
from facechain.consensus.validation import check_statement
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem, problem_of, try_again
from facechain.node.api.base.image_file_storage import storage_error
from facechain.node.api.base.limits import STATEMENTS_PER_REQUEST_MAX
from facechain.node.api.base.parameters import check_media_type, path_hash, read_body
from facechain.node.api.views.statements import receipt_of
from facechain.node.keys.image_encryption import is_encrypted_image
from facechain.node.mempool import Submission
from facechain.node.wire.limits import MAX_HTTP_BODY_BYTES

from .bulk_transfers import held_objects
from .server_config_and_context import ApiContext, context_of
from .upload_policy import UploadPolicy, waiting_batches
from .uploaded_pieces import put_image_piece, uploaded_statement

ONE: Final = "application/octet-stream"
MANY: Final = "application/x-facechain-statements"
TOO_MANY: Final = 429

Item = Statement | ApiProblem


async def post_statements(request: web.Request) -> web.Response:
    """Handle `POST /v1/statements`: add one encoded statement, or an array of them, to the mempool.

    Accepted statements are saved to disk before the response is sent.
    """
    context = context_of(request)
    check_media_type(request, ONE, MANY)
    # Read the body even if the mempool is full: clients treat an early response as a connection failure.
    body = await read_body(request, context.config.read_body_seconds) or uploaded_statement(request)
    if request.content_type == MANY:
        _check_room(context, None)
    pool = context.node.pool
    encoded = [body] if request.content_type == ONE else _split(body)
    first = _decode(encoded[0], context.node.chain.params.max_statement_bytes)
    beyond: list[ApiProblem] = []
    if isinstance(first, Statement) and pool.get_by_id(first.id) is None:
        room = _check_room(context, first.author)
        beyond = [problem_of(pool.wait(pool.room(time.monotonic())))] * len(encoded[room:])
        del encoded[room:]
    with context.load.taking(len(encoded)):
        rest = await context.reader.run(lambda: _decode_all(context, encoded[1:]))
        results = [*await _submit(context, [first, *rest]), *beyond]
    if request.content_type == MANY:
        return _many_response(results)
    (result,) = results
    if isinstance(result, ApiProblem):
        raise result
    return web.json_response(result, status=result["status"])


def _check_room(context: ApiContext, author: bytes | None) -> int:
    """Return how many of an author's statements the mempool can take now, or raise 429 if it can take none.

    This runs before the request's remaining statements are decoded, so that an overloaded node wastes no
    work.
    """
    pool, coming = context.node.pool, context.load.statements
    limits = pool.room(time.monotonic())
    full = pool.backpressure(author, limits, coming=coming)
    if full is not None:
        raise problem_of(full)
    return pool.allowance.room(author, limits, coming=coming)


def _split(body: bytes) -> list[bytes]:
    try:
        values = as_list(
            unpack(body, max_bytes=len(body), max_items=STATEMENTS_PER_REQUEST_MAX),
            "statements",
            max_items=STATEMENTS_PER_REQUEST_MAX,
            min_items=1,
        )
        return [as_bytes(value, "statement") for value in values]
    except DecodeError as error:
        raise problem_of(error) from error


def _many_response(results: Sequence[dict[str, Any] | ApiProblem]) -> web.Response:
    """Return the per-statement results of a bulk submission, with status 202 if all were accepted and 207 if not.

    Raises:
        ApiProblem: 429, if the mempool had no room for any of them.
    """
    waits = [result for result in results if isinstance(result, ApiProblem) and result.status == TOO_MANY]
    if len(waits) == len(results):
        raise waits[0]
    items = []
    headers: dict[str, str] = {}
    for result in results:
        if isinstance(result, ApiProblem):
            items.append({"status": result.status, "error": result.error()})
            headers.update(result.headers)
        else:
            items.append(result)
    held = not any(isinstance(result, ApiProblem) for result in results)
    return web.json_response({"results": items}, status=202 if held else 207, headers=headers)


def _decode_all(context: ApiContext, encoded: Sequence[bytes]) -> list[Item]:
    return [_decode(data, context.node.chain.params.max_statement_bytes) for data in encoded]


def _decode(data: bytes, limit: int) -> Item:
    if len(data) > limit:
        return ApiProblem(
            413,
            "oversized",
            f"the statement is {len(data)} bytes, but the limit is {limit}; split the batch",
            expected=limit,
            got=len(data),
        )
    try:
        return Statement.decode(data, max_bytes=limit)
    except DecodeError as error:
        return problem_of(error)


async def _submit(context: ApiContext, items: Sequence[Item]) -> list[dict[str, Any] | ApiProblem]:
    """Add a request's statements to the mempool, and return a receipt or an error for each, in order."""
    items = await context.reader.view(
        lambda snapshot: [_checked_if_known(snapshot, context, item) for item in items]
    )
    statements = [item for item in items if isinstance(item, Statement)]
    mined = await context.reader.view(lambda snapshot: _mined_receipts(snapshot, context, statements))
    offered = [item for item in statements if item.id not in mined]
    _check_final_blocks(context, offered)
    answers = await context.node.submit(offered) if offered else ()
    refused = [answer.statement for answer in answers if not answer.queued]
    following: dict[bytes, int] = {}
    if refused:

        def recheck(snapshot: ChainSnapshot) -> dict[bytes, dict[str, Any]]:
            following.update({item.author: context.next_sequence(item.author, snapshot) for item in refused})
            # A statement that a block confirmed since the first check counts as accepted, not refused.
            return _mined_receipts(snapshot, context, refused)

        mined |= await context.reader.view(recheck)
    by_item = {
        id(statement): _result(context, answer, following)
        for statement, answer in zip(offered, answers, strict=True)
    }
    return [
        item if isinstance(item, ApiProblem) else mined.get(item.id) or by_item[id(item)] for item in items
    ]


def _check_final_blocks(context: ApiContext, offered: Sequence[Statement]) -> None:
    """Raise 503 for a new statement while the store lacks final blocks. It could take the number of a lost one."""
    if all(context.node.pool.get_by_id(item.id) is not None for item in offered):
        return
    if (lost := context.node.status().lost_final_block) is not None:
        raise try_again(
            "final-blocks-lost",
            f"this node has lost final blocks up to {lost.height}, and accepts no new statements "
            "until they are restored or abandoned",
        )


def _checked_if_known(snapshot: ChainSnapshot, context: ApiContext, item: Item) -> Item:
    """Verify a statement if the chain or the mempool already has its id. Return it, or its error.

    The id does not cover the signature, so a forged copy has the same id as the original.
    """
    if isinstance(item, ApiProblem):
        return item
    if snapshot.chain.place_of(item.id) is None and context.node.pool.get_by_id(item.id) is None:
        return item
    try:
        check_statement(item, context.node.chain.params, context.node.chain.network_id)
    except RuleViolation as error:
        return problem_of(error)
    return item


def _mined_receipts(
    snapshot: ChainSnapshot, context: ApiContext, statements: Sequence[Statement]
) -> dict[bytes, dict[str, Any]]:
    """Find which of `statements` are already in a block. Map the id of each to its status as JSON."""
    receipts = {}
    for statement in statements:
        place = snapshot.chain.place_of(statement.id)
        if place is not None:
            confirmations = snapshot.confirmations(place.height)
            receipt = receipt_of(place, confirmations, context.pooled(statement.id))
            receipts[statement.id] = {
                "status": 200,
                "id": statement.id.hex(),
                "leaf": statement.leaf.hex(),
                "receipt": receipt,
                "height": place.height,
                "confirmations": confirmations,
            }
    return receipts


def _result(
    context: ApiContext, answer: Submission, following: dict[bytes, int]
) -> dict[str, Any] | ApiProblem:
    statement = answer.statement
    if not answer.queued:
        refusal = answer.refusal
        if refusal is None:
            raise ConsensusError("internal", "the mempool refused a statement without giving a reason")
        return problem_of(refusal, following=following.get(statement.author))
    receipt = receipt_of(None, 0, context.pooled(statement.id)) if answer.known else "queued"
    return {
        "status": 200 if answer.known else 202,
        "id": statement.id.hex(),
        "leaf": statement.leaf.hex(),
        "receipt": receipt,
    }


async def put_object(request: web.Request) -> web.Response:
    """Handle `PUT /v1/objects/{hash}`: store one uploaded image file.

    The file must be registered in a batch on the chain or in the mempool. If that batch is private, the file
    must be encrypted.
    """
    if "offset" in request.query and "size" in request.query:
        return await put_image_piece(request)
    digest = path_hash(request, "hash")
    context, objects = context_of(request), held_objects(request)
    announced = request.content_length or 0
    if announced > MAX_HTTP_BODY_BYTES:  # smaller bodies are read first, to keep the connection usable
        objects.check_size(announced)
    # aiohttp refuses a body of exactly its limit.
    limit = max(objects.max_file_bytes + 1, MAX_HTTP_BODY_BYTES)
    data = await read_body(request.clone(client_max_size=limit), context.config.read_body_seconds)
    waiting = waiting_batches(context, [digest])

    def check(snapshot: ChainSnapshot) -> None:
        UploadPolicy(snapshot, waiting).check(digest, is_encrypted=is_encrypted_image(data))

    await context.reader.view(check)
    try:
        created = await context.reader.transfer(lambda: objects.put(digest, data))
    except ConsensusError as error:
        raise problem_of(error) from error
    except OSError as error:
        raise storage_error(error, len(data)) from error
    return web.json_response({"hash": digest.hex(), "size_bytes": len(data)}, status=201 if created else 200)
