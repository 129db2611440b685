"""Serves the page of a statement. A batch's link leads here, with the id of its only part or that of its group."""

from functools import partial
from typing import Any, Final

from aiohttp import web

from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.consensus.audit.revocation import Reason
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.payloads import Stage
from facechain.consensus.statement import BatchHeader
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.title import title_in
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import not_found
from facechain.node.api.base.limits import FACES_PER_PAGE
from facechain.node.api.base.parameters import path_hash, query_uint
from facechain.node.api.handlers.batch_downloads import REFUSAL_PARAMETER, why_no_download
from facechain.node.api.handlers.data_set_handlers import link_to
from facechain.node.api.handlers.server_config_and_context import ApiContext, context_of
from facechain.node.api.views.batch_parts import batch_title, group_parts, link_id
from facechain.node.api.views.revocation_status import reasons_view
from facechain.node.api.views.statements import MempoolStatus, payload_view, statement_view

from .batch_card import card_view
from .batch_labels import LabelCache
from .block_list import erasure_in, kind_label
from .image_grid import face_page
from .page_helpers import link_view, show_page
from .revocation_status import ImageStatuses, withdrawal_view
from .set_indexes import INDEXES, PageIndexes

PAGE_MAX: Final = 10_000_000
LABELS: Final[web.AppKey[LabelCache]] = web.AppKey("labels", LabelCache)


async def statement(request: web.Request) -> web.Response:
    """Show one statement. A mined batch is shown as a data set."""
    context, labels, query = context_of(request), request.app[LABELS], request.query
    number = query_uint(request, "page", 1, maximum=PAGE_MAX, minimum=1)
    _check_network(request)
    statement_id = await _statement_for(context, path_hash(request, "id"))

    def compute(snapshot: ChainSnapshot, pooled: MempoolStatus, indexes: PageIndexes) -> dict[str, Any]:
        from .data_set import data_set_view

        data = data_set_view(
            snapshot, statement_id, context.objects, labels, query=query, number=number, indexes=indexes
        )
        statements = () if data or pooled.statement is None else (pooled.statement,)
        place = snapshot.chain.place_of(statement_id)
        waiting = None if pooled.statement is None else pooled.statement.header
        header = waiting if place is None else snapshot.chain.header_at(place)[1]
        reasons = _reasons(snapshot, statement_id, header.batch if place and header else None)
        return {
            **_shown_statement(snapshot, statement_id, pooled),
            "header": header,
            "data": data,
            "faces": face_page(
                statements, context.objects, number=number, per_page=FACES_PER_PAGE, snapshot=snapshot
            ),
            "against": result_of(reasons).value,
            "reasons": reasons_view(reasons),
            "withdrawal": withdrawal_view(snapshot, statement_id),
        }

    async def with_card(indexes: PageIndexes) -> dict[str, Any]:
        values = await context.statement_view(statement_id, partial(compute, indexes=indexes))
        return values | await _card(request, values["data"], indexes) if values["data"] else values

    values, is_preparing = await request.app[INDEXES].prepare_set(statement_id, with_card)
    header, data = values["header"], values["data"]
    if header is None or header.batch is None:
        return await show_page(request, "statement.html", **values)
    if data:
        if values["against"] == Result.VERIFIED:
            values["against"] = data["summary"].result.value
        link = link_view(request, data["id"])
        return await show_page(request, "batch.html", link=link, is_preparing=is_preparing, **values)
    title = await _title(context, statement_id, header.batch)
    return await show_page(request, "batch_unavailable.html", batch_title=title, **values)


async def _card(request: web.Request, data: dict[str, Any], indexes: PageIndexes) -> dict[str, Any]:
    """Return the card of a published batch, and why no zip is offered now, if none is."""
    if data["publication"] != Publication.PUBLISHED:
        return {"card": None}
    context, link = context_of(request), link_to(request, data["id"])
    card = await context.reader.view(lambda snapshot: card_view(snapshot, context, indexes, data, link))
    # The page only estimates, so a refused download says what it found. Anybody can put that into a link, so it is
    # shown as a past event and removes no button.
    refusal = card["refusal"] or why_no_download(context)
    return {
        "card": card,
        "refusal": refusal,
        "refused": None if refusal else request.query.get(REFUSAL_PARAMETER),
    }


def _shown_statement(snapshot: ChainSnapshot, statement_id: bytes, pooled: MempoolStatus) -> dict[str, Any]:
    """Return the API's view of a statement without its hidden text, and whether any text is hidden."""
    view, place = statement_view(snapshot, statement_id, pooled), snapshot.chain.place_of(statement_id)
    found = pooled.statement if place is None else snapshot.chain.brief_statement_at(place)
    if found is None or found.kind is Kind.IMAGE_BATCH:
        return {"statement": view, "is_hidden": snapshot.text.hides(statement_id)}
    if (erasure := erasure_in(found)) is not None:
        payload = {"targets": [{"target": erasure.batch.hex(), "record": erasure.record}]}
        return {"statement": {**view, "kind": kind_label(found), "payload": payload}, "is_hidden": False}
    signed = found.decode_payload()
    shown = snapshot.text.payload(statement_id, signed)
    return {
        "statement": {**view, "payload": payload_view(shown, snapshot.height)},
        "is_hidden": shown != signed,
    }


def _reasons(snapshot: ChainSnapshot, statement_id: bytes, mined: BatchHeader | None) -> tuple[Reason, ...]:
    """Return what speaks against a statement. `mined` is its header if it is a mined batch, which may be pruned."""
    reader = snapshot.revocations()
    if mined is None:
        return reader.of_statement(statement_id)
    return reader.of_batch(statement_id, mined, measurements=True)


def _check_network(request: web.Request) -> None:
    """Raise `ApiProblem` 404 if the link names another network than this node's."""
    own = context_of(request).node.chain.network_id.hex()
    for named in request.query.getall("network", ()):
        if named.lower() != own:
            message = f"this link is for another network; this node is on network {own}"
            raise not_found("other-network", message, expected=own, got=named[:80])


async def _statement_for(context: ApiContext, named: bytes) -> bytes:
    """Resolve the id in a batch's link to the id of the part whose page is shown.

    Any other id is returned unchanged.
    """
    pool = context.node.pool
    if pool.get_by_id(named) is not None or pool.dropped(named) is not None:
        return named
    # The mempool is read first, so that a part which is mined in between is not missed.
    waiting = [item.id for item in pool if item.header.batch and item.header.batch.group == named]

    def choose(snapshot: ChainSnapshot) -> bytes:
        parts, place = group_parts(snapshot, named), snapshot.chain.place_of(named)
        if place is not None:
            header = snapshot.chain.header_at(place)[1].batch
            if header is None or not parts or link_id(snapshot, parts, header) != named:
                return named
        if parts:
            statuses = ImageStatuses(snapshot)
            return next((part for part in parts if statuses.of_batch(part) is not Result.WITHDRAWN), parts[0])
        mined = [member.id for member in snapshot.catalogue.members(snapshot.chain, named)]
        return (waiting or mined or [named])[0]

    return await context.reader.view(choose)


async def _title(context: ApiContext, batch: bytes, header: BatchHeader) -> str | None:
    """Return the title of a batch whose stage may still be in the mempool."""
    waiting = context.node.pool.get_by_id(header.clustering)
    if waiting is not None and waiting.kind is Kind.STAGE:
        title = title_in(Stage.decode(waiting.payload).details)
        return await context.reader.view(lambda snapshot: snapshot.text.title(title, header, (batch,)))
    return await context.reader.view(lambda snapshot: batch_title(snapshot, header, (batch,)))
