"""Serves the explorer's gallery pages: data sets, batches, groups of similar images, models and organisations."""

from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Any, Final

from aiohttp import web

from facechain.consensus.enums_and_permissions import StageType
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import STATEMENT_NOT_FOUND, not_found
from facechain.node.api.base.limits import FACES_PER_PAGE
from facechain.node.api.base.parameters import optional_uint, path_hash, query_uint, read_hash, read_uint
from facechain.node.api.handlers.data_set_handlers import search_words
from facechain.node.api.handlers.server_config_and_context import ApiContext, context_of
from facechain.node.api.views.batch_summary import SummaryReader
from facechain.node.api.views.data_sets import DataSetQuery
from facechain.node.index.catalogue import Catalogue
from facechain.node.index.stage_index import CatalogueEntry
from facechain.node.proofs.key_names import names_of

from .cluster_index import ClusterIndex, cluster_column, cluster_index, cluster_tiles
from .gallery_data import Gallery, generators, producers_view
from .image_grid import Page as FacePage
from .image_grid import add_revocation_status, face_view, paginate
from .page_helpers import Page, show_page
from .revocation_status import ImageStatuses
from .set_indexes import INDEXES, PageIndexes
from .set_parts import SetParts

BATCHES_PER_PAGE: Final = 6
CARDS_PER_PAGE: Final = 12
CLUSTERS_PER_PAGE: Final = 240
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

    def compute(snapshot: ChainSnapshot) -> dict[str, Any]:
        found, page = _paged(partial(catalogue.newest, snapshot, 0, author=author), BATCHES_PER_PAGE, number)
        shown = Gallery(snapshot, context.objects)
        return page | {"batches": [shown.batch(entry.id) for entry in found]}

    return await show_page(request, "gallery.html", author=text, **await context.reader.view(compute))


def _paged(
    find: Callable[..., tuple[list[CatalogueEntry], int]], per_page: int, asked: int
) -> tuple[list[CatalogueEntry], dict[str, Any]]:
    """Return the entries on a page, or on the last page if there are fewer, and the pager's template values."""
    found, total = find(skip=(asked - 1) * per_page, limit=per_page)
    number, pages, shown = paginate(total, per_page, asked)
    if number != asked:
        found, _ = find(skip=shown.start, limit=per_page)
    return found, {"total": total, "number": number, "pages": pages}


async def clusters(request: web.Request) -> web.Response:
    """Show the clusters (groups of similar images) in all parts of a batch, each represented by its most typical image.

    With `?cluster=N`, show the images of that one cluster instead.
    """
    batch, context = path_hash(request, "batch"), context_of(request)
    number = query_uint(request, "page", 1, maximum=PAGE_MAX, minimum=1)
    text = request.query.get("cluster")
    cluster = None if text is None else read_uint(text, "cluster", maximum=2**16 - 1)

    def compute(snapshot: ChainSnapshot, indexes: PageIndexes) -> dict[str, Any]:
        parts = SetParts.read(snapshot, batch)
        summary = SummaryReader(snapshot, context.objects).of(parts.ids)
        shown = {
            "id": batch.hex(),
            "title": parts.title(snapshot),
            "images": summary.available,
            "summary": summary,
            "result": summary.result.value,
            "part": None if parts.is_whole else parts.headers[0],
        }
        if cluster is not None:
            images = ((cluster_column(snapshot, parts) == cluster) & summary.availability()).nonzero()[0]
            return {"batch": shown, "faces": _cluster_page(snapshot, context, parts, images.tolist(), number)}
        index = cluster_index(snapshot, parts, summary.availability(), indexes) or ClusterIndex(clusters=())
        at, pages, on_page = paginate(len(index.clusters), CLUSTERS_PER_PAGE, number)
        tiles = cluster_tiles(snapshot, context.objects, parts, index.clusters[on_page])
        return {"batch": shown, "clusters": tiles, "total": len(index.numbered), "number": at, "pages": pages}

    values, is_preparing = await request.app[INDEXES].prepare_set(
        batch, lambda indexes: context.reader.view(lambda snapshot: compute(snapshot, indexes))
    )
    return await show_page(request, "clusters.html", cluster=cluster, is_preparing=is_preparing, **values)


def _cluster_page(
    snapshot: ChainSnapshot, context: ApiContext, parts: SetParts, images: list[int], number: int
) -> FacePage:
    """Return page `number` of the images in one cluster."""
    statuses = ImageStatuses(snapshot)
    number, pages, on_page = paginate(len(images), FACES_PER_PAGE, number)
    faces = [
        face_view(opened, index, context.objects)
        for part, index in map(parts.locate, images[on_page])
        if (opened := statuses.open(part)) is not None
    ]
    add_revocation_status(faces, statuses)
    return FacePage(faces=faces, number=number, pages=pages, total=len(images))


async def models(request: web.Request) -> web.Response:
    """Show a page of generator models with their measurements, sample images and revocation status."""
    context, asked = context_of(request), query_uint(request, "page", 1, maximum=PAGE_MAX, minimum=1)

    def compute(snapshot: ChainSnapshot) -> dict[str, Any]:
        found = generators(snapshot)
        number, pages, on_page = paginate(len(found), MODELS_PER_PAGE, asked)
        cards = list(map(Gallery(snapshot, context.objects).model, found[on_page]))
        return {"total": len(found), "number": number, "pages": pages, "models": cards}

    return await show_page(request, "models.html", **await context.reader.view(compute))


async def model(request: web.Request) -> web.Response:
    """Show one model, and a page of the batches that were made with it, newest first."""
    model_id, context = path_hash(request, "id"), context_of(request)
    number = query_uint(request, "page", 1, maximum=PAGE_MAX, minimum=1)

    def compute(snapshot: ChainSnapshot) -> dict[str, Any]:
        entry = snapshot.state.stage(model_id)
        if entry is None or entry.stage_type != StageType.TRAINING:
            raise not_found(STATEMENT_NOT_FOUND, f"no model has the id {model_id.hex()}", got=model_id.hex())
        shown = Gallery(snapshot, context.objects)
        found, page = _paged(
            partial(snapshot.catalogue.made_with, snapshot, model_id), BATCHES_PER_PAGE, number
        )
        card = shown.model(CatalogueEntry(entry.height, model_id, entry.author, entry.stage_type))
        return page | {"model": card, "batches": [shown.batch(batch.id) for batch in found]}

    return await show_page(request, "model.html", **await context.reader.view(compute))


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
