"""Handles the routes for browsing what is registered, and for looking up many images at once.

Clients can browse image batches and "stages", the signed steps in making images, such as training a model.
"""

from typing import Final

from aiohttp import web

from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import bad_request
from facechain.node.api.base.image_not_found_response import search_of
from facechain.node.api.base.lanes import Lane, apart_from_visitors
from facechain.node.api.base.limits import (
    HASHES_LOOKED_UP_MAX,
    IMAGES_PER_PAGE,
    IMAGES_PER_PAGE_MAX,
    STAGES_PER_PAGE,
    STAGES_PER_PAGE_MAX,
)
from facechain.node.api.base.parameters import (
    optional_uint,
    path_hash,
    query_flag,
    query_uint,
    read_fields,
    read_hash,
)
from facechain.node.api.views.batch_listings import (
    STEPS,
    StageFilter,
    batch_images_view,
    bulk_lookup_view,
    clusters_view,
    stages_view,
    waiting_withdrawals_view,
    withdrawals_view,
)
from facechain.node.api.views.batch_parts import parts_view
from facechain.node.api.views.batch_versions import versions_view
from facechain.node.api.views.blocks import JsonObject
from facechain.node.api.views.decryption_key_grants import grants_view
from facechain.node.api.views.served_folder import file_rule

from .server_config_and_context import context_of, json_view

CLUSTER_MAX: Final = 65_534


async def get_stages(request: web.Request) -> web.Response:
    """Handle `GET /v1/stages`: list image batches and the signed steps in making them, newest first.

    Such steps ("stages") are, for example, the training data, the model and the filter.
    """
    step, author = request.query.get("step"), request.query.get("author")
    if step not in {None, *STEPS}:
        raise bad_request("step", expected=f"one of {', '.join(STEPS)}", got=str(step)[:80])
    wanted = StageFilter(
        step=step,
        author=None if author is None else read_hash(author, "author"),
        before=optional_uint(request, "before"),
        limit=query_uint(request, "limit", STAGES_PER_PAGE, maximum=STAGES_PER_PAGE_MAX, minimum=1),
    )
    return await json_view(request, lambda snapshot: stages_view(snapshot, wanted))


async def get_batch_images(request: web.Request) -> web.Response:
    """Handle `GET /v1/batches/{id}/images`: return a page of a batch's images, in record order."""
    batch, context = path_hash(request, "id"), context_of(request)
    first = query_uint(request, "first", 0)
    limit = query_uint(request, "limit", IMAGES_PER_PAGE, maximum=IMAGES_PER_PAGE_MAX, minimum=1)
    cluster = optional_uint(request, "cluster", maximum=CLUSTER_MAX)
    return await json_view(
        request,
        lambda snapshot: batch_images_view(
            snapshot, batch, context.objects, first=first, limit=limit, cluster=cluster
        ),
    )


async def get_batch_clusters(request: web.Request) -> web.Response:
    """Handle `GET /v1/batches/{id}/clusters`: count a batch's images in each cluster (group of similar images)."""
    batch = path_hash(request, "id")
    return await json_view(request, lambda snapshot: clusters_view(snapshot, batch))


async def get_batch_parts(request: web.Request) -> web.Response:
    """Handle `GET /v1/batches/{id}/parts`: list the statements over which a batch was split."""
    batch = path_hash(request, "id")
    return await json_view(request, lambda snapshot: parts_view(snapshot, batch))


async def get_batch_withdrawals(request: web.Request) -> web.Response:
    """Handle `GET /v1/batches/{id}/withdrawals`: list a batch's withdrawn and erased images."""
    batch = path_hash(request, "id")
    waiting = context_of(request).node.pool.get_by_id(batch)

    def compute(snapshot: ChainSnapshot) -> object:
        if waiting is None or waiting.header.batch is None or snapshot.chain.place_of(batch) is not None:
            return withdrawals_view(snapshot, batch)
        return waiting_withdrawals_view(snapshot, waiting)

    with apart_from_visitors(Lane.WITHDRAWALS):
        return await json_view(request, compute)


async def get_batch_versions(request: web.Request) -> web.Response:
    """Handle `GET /v1/batches/{id}/versions`: list the batches that a batch replaces, and those that replace it."""
    batch = path_hash(request, "id")
    return await json_view(request, lambda snapshot: versions_view(snapshot, batch))


async def get_batch_losses(request: web.Request) -> web.Response:
    """Handle `GET /v1/batches/{id}/losses`: say what withdrawing or erasing a part would take from other batches."""
    part, action = path_hash(request, "id"), request.query.get("action", "withdraw")
    if action not in {"withdraw", "erase"}:
        raise bad_request("action", expected="withdraw or erase", got=action[:80])
    record, pool = optional_uint(request, "record", maximum=2**32 - 1), list(context_of(request).node.pool)
    losses = context_of(request).losses
    with apart_from_visitors(Lane.LOSSES):
        return await json_view(
            request,
            lambda snapshot: losses.of(snapshot, part, pool, record=record, is_erasure=action == "erase"),
        )


async def get_batch_grants(request: web.Request) -> web.Response:
    """Handle `GET /v1/batches/{id}/grants`: list the viewers who were granted a private batch's key."""
    batch = path_hash(request, "id")
    return await json_view(request, lambda snapshot: grants_view(snapshot, batch))


async def post_look_ups(request: web.Request) -> web.Response:
    """Handle `POST /v1/look-ups`: return a short registration status for each of many image hashes."""
    context = context_of(request)
    hashes = (await read_fields(request, context.config.read_body_seconds, required={"hashes"}))["hashes"]
    if not isinstance(hashes, list) or not 0 < len(hashes) <= HASHES_LOOKED_UP_MAX:
        got = len(hashes) if isinstance(hashes, list) else type(hashes).__name__
        raise bad_request("hashes", expected=f"a list of 1 to {HASHES_LOOKED_UP_MAX}", got=got)
    digests = [read_hash(text if isinstance(text, str) else "", "hashes") for text in hashes]
    search, is_brief = search_of(context.node), query_flag(request, "brief", default=False)

    def view(snapshot: ChainSnapshot) -> JsonObject:
        answer = bulk_lookup_view(snapshot, digests, search)
        if context.objects is not None:
            rule = file_rule(snapshot, context.objects)
            attached = rule.uploads.listed.attached_among(digests)
            for digest, item in zip(digests, answer["images"], strict=True):
                if digest in attached and (batches := rule.batches_serving(digest)):
                    item["attached_by"] = [batch.hex() for batch in batches]
        if is_brief:
            images = answer["images"]
            first = next((item for item in images if not item["claims"]), None)
            answer["images"] = [
                item for item in images if item["claims"] or item is first or "attached_by" in item
            ]
        return answer

    return await json_view(request, view)
