"""Handles the routes that list a node's data sets and complete the short id of a batch."""

import re
from contextlib import suppress
from typing import Final

from aiohttp import web

from facechain.media.dataset.link import BatchLink, parse_link
from facechain.node.api.base.error_responses import bad_request
from facechain.node.api.base.limits import DATA_SETS_PER_PAGE, DATA_SETS_PER_PAGE_MAX, SEARCH_CHARACTERS_MAX
from facechain.node.api.base.parameters import optional_uint, query_uint
from facechain.node.api.views.data_sets import (
    IDS_FOUND_MAX,
    DataSetQuery,
    batch_ids,
    data_sets_view,
    ids_view,
    pixel_hashes,
)
from facechain.node.index.batch_groups import PREFIX_DIGITS_MIN

from .server_config_and_context import context_of

PREFIX: Final = f"^[0-9a-fA-F]{{{PREFIX_DIGITS_MIN},64}}$"


def public_address(request: web.Request) -> str:
    """Return the node's setting `public_url`, or else the address that the request names."""
    return context_of(request).config.public_url or f"{request.scheme}://{request.host}"


def link_to(request: web.Request, batch: bytes) -> BatchLink:
    """Return the link to a batch at this node."""
    context = context_of(request)
    return BatchLink(
        node=public_address(request),
        batch=batch,
        network=context.node.chain.network_id,
        mirrors=context.config.mirror_urls,
    )


def search_words(request: web.Request) -> str:
    """Return the query parameter `q`, or the batch's id if it is a link. Raises `ApiProblem` 400 if it is too long."""
    words = request.query.get("q", "").strip().strip("\"'“”„‘’«» ")
    with suppress(ValueError):
        link = parse_link("".join(words.split()))  # a PDF breaks a link into lines
        if link.network in {None, context_of(request).node.chain.genesis.network_id}:
            return link.batch.hex()
        return str(link)[:SEARCH_CHARACTERS_MAX]  # the same id means another batch here
    if len(words) > SEARCH_CHARACTERS_MAX:
        raise bad_request("q", expected=f"at most {SEARCH_CHARACTERS_MAX} characters", got=len(words))
    return words


async def get_data_sets(request: web.Request) -> web.Response:
    """Handle `GET /v1/datasets`: list the published batches, newest first."""
    context = context_of(request)
    query = DataSetQuery(
        words=search_words(request),
        before=optional_uint(request, "before"),
        limit=query_uint(request, "limit", DATA_SETS_PER_PAGE, maximum=DATA_SETS_PER_PAGE_MAX, minimum=1),
    )
    page = await context.reader.view(lambda snapshot: data_sets_view(snapshot, context.objects, query))
    for item in page["data_sets"]:
        item["link"] = str(link_to(request, bytes.fromhex(item["id"])))
    return web.json_response(page)


async def get_batch_ids(request: web.Request) -> web.Response:
    """Handle `GET /v1/batch-ids`: complete the start of an id, from the chain or else from the mempool."""
    context, prefix = context_of(request), request.query.get("prefix", "").lower()
    if not re.fullmatch(PREFIX, prefix):
        raise bad_request("prefix", expected=f"{PREFIX_DIGITS_MIN} to 64 hex digits", got=prefix[:80])
    # The mempool is read first, so that a batch which is mined in between is not missed.
    waiting = {
        found
        for statement in context.node.pool
        if (batch := statement.header.batch) is not None
        for found in (statement.id, batch.group)
        if found.hex().startswith(prefix)
    }
    ids = await context.reader.view(lambda snapshot: batch_ids(snapshot, prefix)) or sorted(waiting)
    view = ids_view(ids, IDS_FOUND_MAX)
    if not ids and (
        images := await context.reader.view(lambda snapshot: pixel_hashes(snapshot, prefix, IDS_FOUND_MAX))
    ):
        view["pixel_hashes"] = [digest.hex() for digest in images]
    return web.json_response(view)
