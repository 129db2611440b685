"""Serves the explorer's gallery pages: data sets, batches, groups of similar images, models and organisations."""

from __future__ import annotations

from collections import Counter
from itertools import islice
from typing import Any, Final

from aiohttp import web

from facechain.consensus.enums_and_permissions import Kind, StageType
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import STATEMENT_NOT_FOUND, not_found
from facechain.node.api.base.limits import FACES_PER_PAGE
from facechain.node.api.base.parameters import optional_uint, path_hash, query_uint, read_hash, read_uint
from facechain.node.api.handlers.data_set_handlers import search_words
from facechain.node.api.handlers.server_config_and_context import ApiContext, context_of
from facechain.node.api.views.data_sets import DataSetQuery
from facechain.node.index.catalogue import Catalogue, CatalogueEntry
from facechain.node.proofs.key_names import names_of

from .gallery_data import Gallery, clusters_of, producers_view
from .image_grid import Page as FacePage
from .image_grid import add_revocation_status, face_view
from .page_helpers import Page, show_page
from .revocation_status import ImageStatuses

BATCHES_PER_PAGE: Final = 6
CARDS_PER_PAGE: Final = 12
MODELS_PER_PAGE: Final = 10
BLOCKS_COUNTED: Final = 1_000
"""Number of recent blocks over which the pages count each producer's mined blocks."""
PAGE_MAX: Final = 1_000_000

CATALOGUE: Final[web.AppKey[Catalogue]] = web.AppKey("catalogue", Catalogue)


def recently_mined(context: ApiContext, producer: bytes | None = None) -> list[tuple[int, bytes]]:
    """Return (height, producer) for the latest blocks, optionally of one producer. Call this on the event loop."""
    latest = islice(context.node.chain.tree.tip.ancestors(), BLOCKS_COUNTED)
    return [
        (node.height, node.producer) for node in latest if node.height and producer in {None, node.producer}
    ]


async def data_sets(request: web.Request) -> web.Response:
    """Show a page of the published data sets, newest first."""
    context = context_of(request)
    query = DataSetQuery(
        words=search_words(request), before=optional_uint(request, "before"), limit=CARDS_PER_PAGE
    )
    listing = await context.reader.view(lambda snapshot: Gallery(snapshot, context.objects).data_sets(query))
    return await show_page(request, "data_sets.html", listing=listing, query=query)


async def gallery(request: web.Request) -> web.Response:
    """Show a page of batches with sample images, newest first."""
    context, catalogue = context_of(request), request.app[CATALOGUE]
    number = query_uint(request, "page", 1, maximum=PAGE_MAX, minimum=1)
    text = request.query.get("author")
    author = None if text is None else read_hash(text, "author")

    def compute(snapshot: ChainSnapshot) -> tuple[list[dict[str, Any]], int]:
        skip = (number - 1) * BATCHES_PER_PAGE
        found, total = catalogue.newest(snapshot, 0, author=author, skip=skip, limit=BATCHES_PER_PAGE)
        shown = Gallery(snapshot, context.objects)
        return [shown.batch(entry.id) for entry in found], total

    batches, total = await context.reader.view(compute)
    pages = max(-(-total // BATCHES_PER_PAGE), 1)
    return await show_page(
        request, "gallery.html", batches=batches, total=total, number=number, pages=pages, author=text
    )


async def clusters(request: web.Request) -> web.Response:
    """Show the clusters (groups of similar images) in a batch, each represented by its most typical image.

    With `?cluster=N`, show the images of that one cluster instead.
    """
    batch, context = path_hash(request, "batch"), context_of(request)
    number = query_uint(request, "page", 1, maximum=PAGE_MAX, minimum=1)
    text = request.query.get("cluster")
    cluster = None if text is None else read_uint(text, "cluster", maximum=2**16 - 1)

    def compute(snapshot: ChainSnapshot) -> tuple[Any, Any, FacePage | None]:
        place, entry = snapshot.chain.place_of(batch), snapshot.state.stage(batch)
        opened = None if place is None else snapshot.batches.open(snapshot.chain, place)
        if place is None or opened is None or entry is None or entry.kind is not Kind.IMAGE_BATCH:
            raise not_found(
                STATEMENT_NOT_FOUND, f"this node has no records of batch {batch.hex()}", got=batch.hex()
            )
        shown = Gallery(snapshot, context.objects)
        if cluster is None:
            return shown.batch(batch, faces=0), shown.clusters(place, opened), None
        numbers = (clusters_of(opened) == cluster).nonzero()[0]
        pages = max(-(-len(numbers) // FACES_PER_PAGE), 1)
        at = (min(number, pages) - 1) * FACES_PER_PAGE
        faces = [face_view(opened, int(item), context.objects) for item in numbers[at : at + FACES_PER_PAGE]]
        add_revocation_status(faces, ImageStatuses(snapshot))
        page = FacePage(faces=faces, number=min(number, pages), pages=pages, total=len(numbers))
        return shown.batch(batch, faces=0), [], page

    card, found, faces = await context.reader.view(compute)
    return await show_page(request, "clusters.html", batch=card, clusters=found, cluster=cluster, faces=faces)


async def models(request: web.Request) -> web.Response:
    """Show a page of generator models with their measurements, sample images and revocation status."""
    context, catalogue = context_of(request), request.app[CATALOGUE]
    number = query_uint(request, "page", 1, maximum=PAGE_MAX, minimum=1)

    def compute(snapshot: ChainSnapshot) -> tuple[list[dict[str, Any]], int]:
        skip = (number - 1) * MODELS_PER_PAGE
        found, total = catalogue.newest(snapshot, StageType.TRAINING, skip=skip, limit=MODELS_PER_PAGE)
        shown = Gallery(snapshot, context.objects)
        return [shown.model(entry) for entry in found], total

    found, total = await context.reader.view(compute)
    pages = max(-(-total // MODELS_PER_PAGE), 1)
    return await show_page(request, "models.html", models=found, total=total, number=number, pages=pages)


async def model(request: web.Request) -> web.Response:
    """Show one model, and a page of the batches that were made with it, newest first."""
    model_id, context = path_hash(request, "id"), context_of(request)
    number = query_uint(request, "page", 1, maximum=PAGE_MAX, minimum=1)

    def compute(snapshot: ChainSnapshot) -> tuple[dict[str, Any], list[dict[str, Any]], int]:
        entry = snapshot.state.stage(model_id)
        if entry is None or entry.stage_type != StageType.TRAINING:
            raise not_found(STATEMENT_NOT_FOUND, f"no model has the id {model_id.hex()}", got=model_id.hex())
        shown, skip = Gallery(snapshot, context.objects), (number - 1) * BATCHES_PER_PAGE
        found, total = snapshot.catalogue.made_with(snapshot, model_id, skip=skip, limit=BATCHES_PER_PAGE)
        card = shown.model(CatalogueEntry(entry.height, model_id, entry.author, entry.stage_type))
        return card, [shown.batch(batch.id) for batch in found], total

    card, batches, total = await context.reader.view(compute)
    pages = max(-(-total // BATCHES_PER_PAGE), 1)
    return await show_page(request, "model.html", model=card, batches=batches, number=number, pages=pages)


async def producers(request: web.Request) -> web.Response:
    """Show the organisations that may register images or mine blocks."""
    context, catalogue = context_of(request), request.app[CATALOGUE]
    mined = Counter(producer for _, producer in recently_mined(context))

    def compute(snapshot: ChainSnapshot) -> list[dict[str, Any]]:
        return producers_view(snapshot, catalogue, names_of(snapshot.chain, snapshot.state), mined)

    found = await context.reader.view(compute)
    return await show_page(
        request,
        "producers.html",
        producers=found,
        blocks=min(BLOCKS_COUNTED, context.node.chain.tree.tip.height),
    )


PAGES: Final[tuple[tuple[str, str, Page], ...]] = (
    ("GET", "/datasets", data_sets),
    ("GET", "/gallery", gallery),
    ("GET", "/gallery/{batch}", clusters),
    ("GET", "/models", models),
    ("GET", "/model/{id}", model),
    ("GET", "/producers", producers),
)
"""The routes of the gallery pages, as (method, path, handler)."""
