"""Handles the read-only routes for status, blocks, statements, images and proofs.

Each handler parses its parameters and returns a view from `views`, computed on a snapshot of the chain.
"""

import re
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from aiohttp import web

from facechain.consensus.audit.not_found_reliability import Search
from facechain.consensus.audit.proof_file_format import VERSION_WITHOUT_LINKS, read_version
from facechain.media.watermark.registration_code import CODE_BYTES
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem, bad_request, not_found, try_again
from facechain.node.api.base.http_caching import REMOVABLE, with_etag
from facechain.node.api.base.image_file_storage import media_type
from facechain.node.api.base.image_not_found_response import search_of
from facechain.node.api.base.limits import (
    BATCHES_BY_ROOT_MAX,
    BLOCKS_PER_PAGE,
    BLOCKS_PER_PAGE_MAX,
    ENDORSED_BLOCKS_MAX,
    PHASH_BITS,
    PHASH_MATCH_DISTANCE,
    PHASH_MATCHES_DEFAULT,
    PHASH_MATCHES_MAX,
    PHASHES_ASKED_MAX,
)
from facechain.node.api.base.parameters import (
    optional_uint,
    path_hash,
    query_flag,
    query_uint,
    read_hash,
    read_uint,
    wants_bytes,
)
from facechain.node.api.views.accounts import account_view, proposals_view, quota_view, roles_view
from facechain.node.api.views.blocks import JsonObject, block_view, blocks_view
from facechain.node.api.views.cached_image_lookup import image_json
from facechain.node.api.views.checkpoints import checkpoints_view, links_view, other_votes_view, overdue_view
from facechain.node.api.views.data_sets import ids_view
from facechain.node.api.views.equivocations import equivocations_view
from facechain.node.api.views.image_registrations import find_places, visual_matches_view
from facechain.node.api.views.node_status import (
    genesis_view,
    images_view,
    live_status,
    stored_status,
    uploads_view,
)
from facechain.node.api.views.proposals import with_pending
from facechain.node.api.views.provenance import provenance_view
from facechain.node.api.views.signed_statements import (
    pending_rotation,
    signed_statements_view,
    withdrawals_view,
)
from facechain.node.api.views.statements import statement_bytes, statement_view
from facechain.node.api.views.upgrades import upgrades_view
from facechain.node.api.views.watermarks import seed_view, watermark_view
from facechain.node.index.chain_index import Place
from facechain.node.index.errors import RowDamaged
from facechain.node.index.hamming_scan import HashQuery
from facechain.node.proofs.absence import AbsenceUnprovable
from facechain.node.proofs.errors import EvidenceUnavailable
from facechain.node.settings.genesis_file import params_to_json
from facechain.node.store.errors import StoreError

from .server_config_and_context import ApiContext, context_of, json_view

OCTETS: Final = "application/octet-stream"
_DIGITS: Final = re.compile(r"[0-9]{1,19}")


def _octets(data: bytes) -> web.Response:
    return web.Response(body=data, content_type=OCTETS)


async def get_status(request: web.Request) -> web.Response:
    """Handle `GET /v1/status`: report the node's chain, sync progress, mempool, mining and storage."""
    context = context_of(request)
    stored = await context.reader.view(stored_status)
    return web.json_response(
        {
            **live_status(context.node),
            **stored,
            "public_url": context.config.public_url,
            "mirror_urls": list(context.config.mirror_urls),
            "images": images_view(context.objects),
            "uploads": uploads_view(context.objects),
        }
    )


async def get_params(request: web.Request) -> web.Response:
    """Handle `GET /v1/params`: return the consensus parameters."""
    return web.json_response(params_to_json(context_of(request).node.chain.params))


async def get_genesis(request: web.Request) -> web.Response:
    """Handle `GET /v1/genesis`: return the genesis as JSON, or in binary if the Accept header asks for it."""
    genesis = context_of(request).node.chain.genesis
    return _octets(genesis.encode()) if wants_bytes(request) else web.json_response(genesis_view(genesis))


async def get_account(request: web.Request) -> web.Response:
    """Handle `GET /v1/accounts/{key}`: return a key's roles, next sequence number and daily quota."""
    key = path_hash(request, "key")
    context = context_of(request)
    params, waiting = context.node.chain.genesis.params, context.node.pool.of_author(key)
    return await json_view(
        request,
        lambda snapshot: {
            **account_view(snapshot, key, pooled_sequence=context.next_sequence(key, snapshot)),
            "quota": quota_view(snapshot, key, params, waiting),
        },
    )


async def get_account_statements(request: web.Request) -> web.Response:
    """Handle `GET /v1/accounts/{key}/statements`: list what a key has signed from a block on."""
    key, start = (
        path_hash(request, "key"),
        Place(query_uint(request, "since", 0), query_uint(request, "index", 0)),
    )
    # The mempool is read first, so that a rotation that is mined meanwhile is not missed.
    rotation = pending_rotation(context_of(request).node.pool.of_author(key))
    return await json_view(
        request,
        lambda snapshot: {**signed_statements_view(snapshot, key, start), "pending_rotation": rotation},
    )


async def get_statement_withdrawals(request: web.Request) -> web.Response:
    """Handle `GET /v1/statements/{id}/withdrawals`: say who withdrew a target, and when it was reinstated."""
    target, record = path_hash(request, "id"), optional_uint(request, "record", maximum=2**32 - 1)
    return await json_view(request, lambda snapshot: withdrawals_view(snapshot, target, record))


async def get_stale_withdrawals(request: web.Request) -> web.Response:
    """Handle `GET /v1/statements/{id}/stale-withdrawals`: list what stale blocks withdraw or erase of a target."""
    target, context = path_hash(request, "id"), context_of(request)
    index, tree = context.stale_withdrawals, context.node.chain.tree
    found = await context.reader.view(lambda snapshot: index.of(target, tree, snapshot.chain))
    rows = [
        {"author": item.author.hex(), "record": item.record, "erasure": item.is_erasure} for item in found
    ]
    return web.json_response({"withdrawals": rows})


async def get_roles(request: web.Request) -> web.Response:
    """Handle `GET /v1/roles`: list the current and former holders of each role."""
    height = optional_uint(request, "height")
    return await json_view(request, lambda snapshot: roles_view(snapshot, height))


async def get_proposals(request: web.Request) -> web.Response:
    """Handle `GET /v1/proposals`: list the proposals to change a key's role, and the administrators who approved."""
    only = read_hash(request.query["id"], "id") if "id" in request.query else None
    pooled = tuple(context_of(request).node.pool)
    return await json_view(
        request, lambda snapshot: with_pending(snapshot, proposals_view(snapshot), pooled, only=only)
    )


async def get_checkpoint(request: web.Request) -> web.Response:
    """Handle `GET /v1/checkpoint`: return the highest block that administrators have signed as final, or `null`."""
    return await json_view(request, stored_status)


async def get_checkpoints(request: web.Request) -> web.Response:
    """Handle `GET /v1/checkpoints`: list the blocks that administrators have signed, with or without a quorum."""
    first = optional_uint(request, "first")
    names = request.query.get("at", "").split(",")
    if len(names) > ENDORSED_BLOCKS_MAX:
        raise bad_request("at", expected=f"at most {ENDORSED_BLOCKS_MAX} heights", got=len(names))
    at = [read_uint(name, "at") for name in names if name]
    context = context_of(request)
    status = live_status(context.node)

    def view(snapshot: ChainSnapshot) -> JsonObject:
        others = other_votes_view(snapshot, context.node.chain, context.stale_votes) if at else []
        return {
            **checkpoints_view(snapshot, first, at),
            "other_votes": others,
            "overdue": overdue_view(snapshot, status, context.oldest_waiting),
            "links": links_view(snapshot, context.proofs.links),
        }

    return await json_view(request, view)


async def get_upgrade(request: web.Request) -> web.Response:
    """Handle `GET /v1/upgrade`: list the active, supported, scheduled and requested protocol versions."""
    versions = context_of(request).node.chain.versions
    return await json_view(request, lambda snapshot: upgrades_view(snapshot, versions))


async def get_equivocations(request: web.Request) -> web.Response:
    """Handle `GET /v1/equivocations`: list the keys that signed conflicting blocks or statements, latest first."""
    return web.json_response(equivocations_view(context_of(request).node.equivocations))


async def get_blocks(request: web.Request) -> web.Response:
    """Handle `GET /v1/blocks`: return a page of block summaries, newest first."""
    before = optional_uint(request, "before")
    limit = query_uint(request, "limit", BLOCKS_PER_PAGE, maximum=BLOCKS_PER_PAGE_MAX, minimum=1)
    return await json_view(request, lambda snapshot: blocks_view(snapshot, before=before, limit=limit))


def read_block_name(text: str) -> int | bytes:
    """Parse a block height or a block hash. Raises `ApiProblem` 400 if the text is neither."""
    if _DIGITS.fullmatch(text):
        return int(text)
    with suppress(ApiProblem):
        return read_hash(text, "block")
    raise bad_request("block", expected="a height, or a hash of 64 hex digits", got=text[:80])


async def get_block(request: web.Request) -> web.Response:
    """Handle `GET /v1/blocks/{block}`: return one block by height or hash."""
    at = read_block_name(request.match_info["block"])
    return await json_view(request, lambda snapshot: block_view(snapshot, at))


async def get_header(request: web.Request) -> web.Response:
    """Handle `GET /v1/headers/{hash}`: return the 224-byte signed header of a block on any branch."""
    block_hash = path_hash(request, "hash")
    sealed = context_of(request).node.chain.sealed_header(block_hash)
    if sealed is None:
        raise not_found(
            "block-not-found",
            f"this node does not have the header of block {block_hash.hex()}",
            got=block_hash.hex(),
        )
    return _octets(sealed.encode())


async def get_statement(request: web.Request) -> web.Response:
    """Handle `GET /v1/statements/{id}`: return a statement as JSON, including whether it has been mined.

    If the request's Accept header asks for binary data, the encoded statement is returned instead.
    """
    statement_id = path_hash(request, "id")
    context = context_of(request)
    if wants_bytes(request):
        return _octets(
            await context.statement_view(
                statement_id, lambda snapshot, pooled: statement_bytes(snapshot, statement_id, pooled)
            )
        )
    view = await context.statement_view(
        statement_id, lambda snapshot, pooled: statement_view(snapshot, statement_id, pooled)
    )
    return web.json_response(view | {"uploaded": context.node.was_uploaded(statement_id)})


async def get_batches_by_root(request: web.Request) -> web.Response:
    """Handle `GET /v1/batches/by-root/{author}/{root}`: find an author's image batches by their content.

    `root` is the Merkle root of a batch's image records. The response lists the ids of the matching batches
    on the chain and in the mempool.
    """
    author, root = path_hash(request, "author"), path_hash(request, "root")
    context = context_of(request)
    # The mempool is read first, so that a batch which is mined in between is not missed.
    waiting = [
        item.id
        for item in context.node.pool.of_author(author)
        if item.header.batch is not None and item.header.batch.records_root == root
    ]
    mined = await context.reader.view(lambda snapshot: snapshot.chain.batches_of(author, root))
    ids = list(dict.fromkeys([*mined, *waiting]))
    return web.json_response(ids_view(ids, BATCHES_BY_ROOT_MAX))


async def _query_image[T](context: ApiContext, compute: Callable[[ChainSnapshot, Search | None], T]) -> T:
    """Run the image lookup `compute` on a snapshot of the chain, and return its result.

    The first attempt is a cheap one that allows only a few database reads, and its second argument is None.
    If that gives no result, `compute` is run again in a thread. It then gets a `Search`, which says how up to
    date this node is, because an answer of "not found" must include that.
    """
    result = await context.reader.quick_view(lambda snapshot: compute(snapshot, None))
    if result is not None:
        return result
    search = search_of(context.node)
    return await context.reader.view(lambda snapshot: compute(snapshot, search))


async def get_image(request: web.Request) -> web.Response:
    """Handle `GET /v1/images/{hash}`: return every registration of a pixel hash or file hash."""
    digest, file_only = path_hash(request, "hash"), query_flag(request, "file_only", default=False)
    text = await _query_image(
        context_of(request),
        lambda snapshot, search: image_json(snapshot, digest, search, file_only=file_only),
    )
    return with_etag(web.json_response(text=text))


async def get_looks(request: web.Request) -> web.Response:
    """Handle `GET /v1/looks/{look}`: return the registered images nearest to a perceptual hash."""
    phash = path_hash(request, "look")
    distance = query_uint(request, "max_distance", PHASH_MATCH_DISTANCE, maximum=PHASH_BITS)
    limit = query_uint(request, "limit", PHASH_MATCHES_DEFAULT, maximum=PHASH_MATCHES_MAX, minimum=1)
    names = [name for name in request.query.get("also", "").split(",") if name]
    if len(names) >= PHASHES_ASKED_MAX:
        raise bad_request("also", expected=f"at most {PHASHES_ASKED_MAX - 1} hashes", got=len(names))
    nearer = query_uint(request, "also_distance", distance, maximum=PHASH_BITS)
    also = [HashQuery(phash=read_hash(name, "also"), max_distance=nearer) for name in names]
    return await json_view(
        request,
        lambda snapshot: visual_matches_view(snapshot, phash, max_distance=distance, limit=limit, also=also),
    )


async def get_watermark(request: web.Request) -> web.Response:
    """Handle `GET /v1/watermarks/{code}`: return the registrations that a watermark code refers to."""
    code = read_hash(request.match_info["code"], "code", CODE_BYTES)
    return await json_view(request, lambda snapshot: watermark_view(snapshot, code))


async def get_seed(request: web.Request) -> web.Response:
    """Handle `GET /v1/seeds/{hash}`: return the batches with a seed commitment, on the chain and in the mempool."""
    commitment = read_hash(request.match_info["hash"], "hash")
    # The mempool is read first, so that a batch which is mined in between is not missed.
    pooled = [
        item
        for item in context_of(request).node.pool
        if item.header.batch is not None and item.header.batch.seed_commitment == commitment
    ]
    return await json_view(request, lambda snapshot: seed_view(snapshot, commitment, pooled))


async def get_evidence(request: web.Request) -> web.Response:
    """Handle `GET /v1/evidence/{hash}`: return a proof file for one registration of a pixel hash or file hash."""
    digest = path_hash(request, "hash")
    number = query_uint(request, "claim", 0)
    version = query_uint(request, "version", VERSION_WITHOUT_LINKS, minimum=VERSION_WITHOUT_LINKS)
    context, linked = context_of(request), version > VERSION_WITHOUT_LINKS

    def build(snapshot: ChainSnapshot, search: Search | None) -> bytes:
        places = find_places(snapshot, digest, search)[1]
        if number >= len(places):
            raise bad_request("claim", expected=f"0 to {len(places) - 1}", got=number)
        known = context.proofs.at_hand(snapshot.chain, places[number], linked=linked)
        if known is not None:
            return known
        snapshot.take_time()
        try:
            return context.proofs.prove(snapshot.chain, places[number], linked=linked)
        except EvidenceUnavailable as error:
            raise not_found(error.code, error.diagnostics(), got=digest.hex()) from error

    proof = await _query_image(context, build)
    # Enforce only version 1: explorer pages use `version=2` for any proof with a checkpoint chain.
    if "version" in request.query and not linked and (needed := read_version(proof)) > version:
        raise ApiProblem(
            409,
            "proof-version",
            f"this chain cannot be proven in a version {version} proof file; use ?version={needed}",
            expected=needed,
            got=version,
        )
    response = with_etag(_octets(proof))
    response.headers["Content-Disposition"] = f'attachment; filename="{digest.hex()[:16]}.fcproof"'
    return response


async def get_absence(request: web.Request) -> web.Response:
    """Handle `GET /v1/absence/{hash}`: return a proof file showing that a pixel hash is not registered."""
    digest = path_hash(request, "hash")
    context = context_of(request)

    def build(snapshot: ChainSnapshot) -> bytes:
        try:
            return context.absence.prove(snapshot.chain, context.node.chain.trees, digest)
        except AbsenceUnprovable as error:
            if error.code == "busy":
                raise try_again(error.code, error.message) from error
            raise ApiProblem(409, error.code, error.message, got=digest.hex()) from error

    response = _octets(await context.reader.view(build))
    response.headers["Content-Disposition"] = f'attachment; filename="{digest.hex()[:16]}.fcproof"'
    return response


async def get_trail(request: web.Request) -> web.Response:
    """Handle `GET /v1/stages/{id}/trail`: return the production steps that the statement `id` builds on.

    Each step ("stage") is a signed statement, for example about the training data or the model. `id` names an
    image batch or such a step.
    """
    statement_id = path_hash(request, "id")
    return await json_view(request, lambda snapshot: provenance_view(snapshot, statement_id))


async def get_object(request: web.Request) -> web.Response:
    """Handle `GET /v1/objects/{hash}`: return an image file of this node or a peer, or 404 `object-not-available`."""
    digest = path_hash(request, "hash")
    data = await context_of(request).image_file(digest)
    if data is None:
        raise ApiProblem(
            404,
            "object-not-available",
            f"this node does not store the image {digest.hex()} and cannot fetch it; this says nothing about its registration",
            got=digest.hex(),
        )
    return web.Response(
        body=data,
        content_type=media_type(data),
        headers={"Cache-Control": REMOVABLE, "ETag": f'"{digest.hex()}"'},
    )


async def get_metrics(request: web.Request) -> web.Response:
    """Handle `GET /metrics`: return the Prometheus metrics."""
    context = context_of(request)
    if context.config.marking is not None:
        context.metrics.marking.status = await context.config.marking.status()
    status = live_status(context.node)
    with suppress(StoreError, RowDamaged):  # the other metrics report a failing store
        overdue = await context.reader.view(
            lambda snapshot: overdue_view(snapshot, status, context.oldest_waiting)
        )
        context.metrics.overdue.set(overdue is not None)
    return web.Response(
        body=context.metrics.render(),
        headers={"Content-Type": "text/plain; version=0.0.4; charset=utf-8"},
    )


async def get_health(request: web.Request) -> web.Response:
    """Handle `GET /healthz`: return 200 if the store is readable and writable and the clock seems right."""
    context = context_of(request)
    height = await context.reader.view(lambda snapshot: snapshot.height)
    store_error = context.node.store_trouble()
    if store_error is not None:
        raise try_again(
            "store-unavailable",
            f"the chain can be read to height {height}, but the node cannot write to its store: "
            f"{store_error.reason}",
        )
    clock = context.node.clock_trouble()
    if clock is not None:
        raise ApiProblem(503, "clock-wrong", f"the chain can be read to height {height}, but {clock}")
    return web.json_response({"status": "ok", "height": height})
