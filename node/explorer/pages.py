"""Serves the explorer's main pages, and adds all explorer routes to the web application.

Each handler renders a template with the same views that the JSON API returns. No page changes any state.
"""

import asyncio
from dataclasses import dataclass, field
from typing import Any, Final

from aiohttp import web

from facechain.consensus.audit.combine_registrations import Result
from facechain.node.api.base.chain_snapshot import ChainSnapshot, TipCache
from facechain.node.api.base.error_responses import ApiProblem, not_found
from facechain.node.api.base.http_caching import IMMUTABLE
from facechain.node.api.base.image_not_found_response import judge_missing, search_of
from facechain.node.api.base.limits import FACES_PER_PAGE
from facechain.node.api.base.parameters import optional_uint, path_hash, query_uint, read_hash, read_uint
from facechain.node.api.handlers.data_set_handlers import search_words
from facechain.node.api.handlers.read_handlers import read_block_name
from facechain.node.api.handlers.server_config_and_context import CONTEXT, ApiContext, context_of
from facechain.node.api.views.accounts import account_view, proposals_view, roles_view
from facechain.node.api.views.batch_parts import batch_title
from facechain.node.api.views.blocks import block_view, find_block
from facechain.node.api.views.data_sets import featured_view
from facechain.node.api.views.equivocations import counts_view, equivocations_view, key_view
from facechain.node.api.views.image_registrations import image_view
from facechain.node.api.views.node_status import peer_view, stored_status
from facechain.node.api.views.provenance import provenance_view
from facechain.node.api.views.revocation_status import revocation_status_view
from facechain.node.settings.genesis_file import params_to_json

from . import check_upload_page, gallery_pages
from .batch_labels import LabelCache
from .block_list import BlockList, kind_label
from .block_strip import BlockStrip
from .check_upload_page import audit_form, audit_image
from .gallery_data import Gallery
from .gallery_pages import CATALOGUE, recently_mined
from .image_grid import Source, face_page, source_of
from .image_in_set import image_in_set, opened_claim
from .network_activity import chain_activity, waiting_statements
from .page_helpers import Page, as_page, network_page, node_url, peer_address, root_of, show_page
from .portrait_check import add_portrait_checks, check_shown_portrait
from .rendering import static_files
from .revocation_status import withdrawal_view
from .role_history import role_periods
from .search import FOUND_MAX, find, hash_digits, is_full_hash, pasted_name, wanted_height
from .set_indexes import INDEXES, PageIndexes, SetIndexes
from .set_parts import SetParts
from .statement_page import LABELS, PAGE_MAX, statement
from .thumbnails import add_thumbnails

DATA_SETS_AT_HOME: Final = 6
BATCHES_OF_A_KEY: Final = 3
"""Number of recent batches shown on a key's account page."""


@dataclass(slots=True)
class HomePageCache:
    """The cached HTML of the explorer's home page.

    `shown` records the time and node state for which the page was rendered. The page is rendered again when
    those change.
    """

    shown: tuple[object, ...] = ()
    body: bytes = b""
    folding: BlockList = field(default_factory=BlockList)
    making: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Lock that makes concurrent requests share one rendering of the home page."""
    featured: TipCache = field(default_factory=TipCache)
    """The choice of data sets, which takes longer than the rest if many are withdrawn."""


FIRST_PAGE: Final[web.AppKey[HomePageCache]] = web.AppKey("first-page", HomePageCache)
STRIP: Final[web.AppKey[BlockStrip]] = web.AppKey("block-strip", BlockStrip)


async def index(request: web.Request) -> web.Response:
    """Show the home page: the newest data sets, the tip and the latest blocks."""
    text = request.query.get("before")
    before = None if text is None else read_uint(text, "before")
    context, last = context_of(request), request.app[FIRST_PAGE]

    def compute(snapshot: ChainSnapshot) -> dict[str, Any]:
        values = {"listed": last.folding.rows(snapshot, before), "is_latest": before is None}
        if before is not None:
            return values
        featured = featured_view(snapshot, context.objects, DATA_SETS_AT_HOME, last.featured)
        return values | {
            "newest": Gallery(snapshot, context.objects).with_samples(featured),
            "strip": request.app[STRIP].view(snapshot, context.objects),
        }

    if before is not None:
        return await show_page(request, "index.html", **await context.reader.view(compute))
    if last.shown != _cache_key(request):
        async with last.making:
            if last.shown != (shown := _cache_key(request)):
                values, following = await context.reader.view(compute), context.node.status().following_peers
                page = await show_page(request, "index.html", following_peers=following, **values)
                last.shown, last.body = shown, (page.text or "").encode()
    return web.Response(body=last.body, content_type="text/html", charset="utf-8")


def _cache_key(request: web.Request) -> tuple[object, ...]:
    """Return the home page's cache key, which changes every second and whenever the displayed state changes."""
    context = context_of(request)
    node, objects = context.node, context.objects
    return (
        network_page(request),
        node.now_ms() // 1000,
        node.chain.tree.tip.hash,
        context.reader.hidden.ids(),
        context.reader.hidden_files.changed_ns(),
        len(node.pool),
        len(node.peers()),
        0 if objects is None else objects.count,
        node.store_trouble(),
        counts_view(node.equivocations),
    )


async def block(request: web.Request) -> web.Response:
    """Show one block with its statements and images (figure 10 of the PPSA-GAN paper)."""
    at = read_block_name(request.match_info["block"])
    number = query_uint(request, "page", 1, maximum=PAGE_MAX, minimum=1)
    context = context_of(request)

    def compute(snapshot: ChainSnapshot) -> tuple[Any, Any]:
        found = find_block(snapshot, at)[1]
        statements = () if found is None else found.body.statements
        faces = face_page(
            statements, context.objects, number=number, per_page=FACES_PER_PAGE, snapshot=snapshot
        )
        for face in faces.faces:
            face["held"] = face["held"] if face["public"] and not face["against"] else Source.NONE
        view, checkpoint = block_view(snapshot, at), snapshot.state.checkpoint()
        for row, item in zip(view["statements"], statements, strict=True):
            header = item.header.batch if view["active"] else None
            row |= {"kind": kind_label(item), "title": header and batch_title(snapshot, header, (item.id,))}
        view["is_final"] = view["active"] and checkpoint is not None and view["height"] <= checkpoint[0]
        return view, faces

    view, faces = await context.reader.view(compute)
    return await show_page(request, "block.html", block=view, faces=faces)


async def image(request: web.Request) -> web.Response:
    """Show one registered image with its provenance (figure 11 of the PPSA-GAN paper)."""
    digest, context = path_hash(request, "hash"), context_of(request)
    opened_from = read_hash(request.query["batch"], "batch") if "batch" in request.query else None
    record, asked, objects = optional_uint(request, "record"), search_of(context.node), context.objects

    def compute(snapshot: ChainSnapshot, indexes: PageIndexes) -> tuple[Any, Any, Any, Source]:
        view = image_view(snapshot, digest, asked)
        first = _deciding_claim(view)
        if first is None:
            return view, None, {"steps": []}, Source.NONE
        opened = opened_claim(snapshot, view["claims"], first, opened_from, record)
        # Anybody can register the same pixels again, and must not become the image's author through a link.
        if all(opened[field] == first[field] for field in ("author", "reasons", "attestations")):
            first = opened
        batch, file_hash = bytes.fromhex(first["batch"]), bytes.fromhex(first["file_hash"])
        view["file_state"] = snapshot.files.state(snapshot.chain, file_hash)
        view["set"] = image_in_set(snapshot, objects, opened, indexes)
        view["registered_with"] = SetParts.read(snapshot, batch)
        view["withdrawal"] = withdrawal_view(snapshot, batch, first["record_index"])
        view["is_provable"] = request.app[LABELS].of_part(snapshot, batch).is_provable
        view["is_regenerated"] = objects is not None and objects.is_regenerated(file_hash)
        source = Source.NONE if view["set"]["left_out"] else source_of(objects, file_hash)
        return view, first, provenance_view(snapshot, batch), source

    (view, first, provenance, held), is_preparing = await request.app[INDEXES].prepare(
        lambda indexes: context.reader.view(lambda snapshot: compute(snapshot, indexes))
    )
    if first is not None:
        if held is Source.PEER:
            held = await _ask_peers(context, bytes.fromhex(first["file_hash"]))
        view["shows_file"] = held and not view["is_regenerated"]
        view["regenerated"] = None
        if view["is_provable"] and view["result"] == Result.VERIFIED.value and not view["set"]["left_out"]:
            view["regenerated"] = await check_shown_portrait(request, first, shows_file=view["shows_file"])
    return await show_page(
        request,
        "image.html",
        image=view,
        first=first,
        provenance=provenance,
        held=held,
        is_preparing=is_preparing,
        node_url=node_url(request),
    )


async def _ask_peers(context: ApiContext, file_hash: bytes) -> Source:
    """Find out whether a peer really has a file, so that its page offers no download that fails."""
    try:
        return Source.PEER if await context.image_file(file_hash, encrypted=False) else Source.NONE
    except ApiProblem:  # the peers are busy or slow
        return Source.NONE


def _deciding_claim(image: Any) -> Any | None:
    """Return the registration to feature on an image's page, out of all registrations of that image.

    It is the oldest one whose own status, such as verified or withdrawn, equals the image's overall status.
    If there is no such registration, the oldest is used. Returns None if the image has no overall status
    because this node has pruned its oldest registration.
    """
    if image["result"] is None:
        return None
    kept = [claim for claim in image["claims"] if not claim["pruned"]]
    same_status = (item for item in kept if revocation_status_view([item])["result"] == image["result"])
    return next(same_status, next(iter(kept), None))


async def account(request: web.Request) -> web.Response:
    """Show one public key with its roles, recent batches and mined blocks."""
    key = path_hash(request, "key")
    context = context_of(request)
    view = await context.reader.view(
        lambda snapshot: account_view(snapshot, key, pooled_sequence=context.next_sequence(key, snapshot))
    )
    mined, catalogue = recently_mined(context, key), request.app[CATALOGUE]

    def made(snapshot: ChainSnapshot) -> tuple[Any, int]:
        found, total = catalogue.newest(snapshot, 0, author=key, limit=BATCHES_OF_A_KEY)
        shown = Gallery(snapshot, context.objects)
        return [shown.batch(entry.id) for entry in found], total

    batches, total = await context.reader.view(made)
    return await show_page(
        request,
        "account.html",
        account=view,
        periods=await context.reader.view(lambda snapshot: role_periods(snapshot, key)),
        equivocations=key_view(context.node.equivocations, key),
        mined=mined,
        batches=batches,
        total=total,
    )


async def network(request: web.Request) -> web.Response:
    """Show the network page: recent activity, peers, roles, proposed role changes and consensus parameters.

    The page also lists the keys that signed conflicting blocks or statements (equivocations). At `/about`, it
    leaves out the peers.
    """
    context = context_of(request)

    def compute(snapshot: ChainSnapshot) -> tuple[Any, Any, Any, Any]:
        roles = roles_view(snapshot, None)
        periods = {
            item["key"]: role_periods(snapshot, bytes.fromhex(item["key"])) for item in roles["entries"]
        }
        return stored_status(snapshot), roles, periods, proposals_view(snapshot)

    stored, roles, periods, proposals = await context.reader.view(compute)
    return await show_page(
        request,
        "network.html",
        activity=await context.reader.view(lambda snapshot: chain_activity(snapshot, request.app[CATALOGUE])),
        strip=await context.reader.view(lambda snapshot: request.app[STRIP].view(snapshot, context.objects)),
        following_peers=context.node.status().following_peers,
        waiting=waiting_statements(context.node),
        checkpoint=stored["checkpoint"],
        peer_address=peer_address(request),
        roles=roles,
        periods=periods,
        proposals=proposals["proposals"],
        has_more_proposals=proposals["truncated"],
        peers=[peer_view(peer) for peer in context.node.peers()] if request.path == "/network" else None,
        params=params_to_json(context.node.chain.params),
        equivocations=equivocations_view(context.node.equivocations),
    )


async def search(request: web.Request) -> web.Response:
    """Search for a height, name or hash. Redirect to a single result, or list several."""
    context = context_of(request)
    wanted = pasted_name(request.query.get("q", ""), context.node.chain.network_id) or search_words(request)
    if not wanted:
        return await show_page(request, "search.html", wanted="", found=[])
    found = await find(context, wanted)
    # Anybody can give an image's hash as that of a model's weights, which must not hide that it is unregistered.
    is_unregistered = is_full_hash(wanted) and all(result.kind == "model" for result in found)
    if len(found) == 1 and not is_unregistered:
        return web.Response(status=303, headers={"Location": root_of(request) + found[0].page})
    asked = search_of(context.node)
    missing, has_private = await context.reader.view(
        lambda snapshot: (judge_missing(snapshot, asked), snapshot.catalogue.may_have_private(snapshot))
    )
    response = await show_page(
        request,
        "search.html",
        wanted=wanted,
        found=found,
        missing=missing if is_unregistered else None,
        may_be_encrypted=has_private and missing.result is Result.NOT_FOUND,
        height=wanted_height(wanted),
        is_short_hash=hash_digits(wanted) is not None and not is_full_hash(wanted),
        is_cut=len(found) >= FOUND_MAX,
    )
    if not found:
        response.set_status(404)
    return response


async def robots(_request: web.Request) -> web.Response:
    """Ask crawlers to skip the search and the downloads. A node serves only a few downloads at a time."""
    return web.Response(
        text="User-agent: *\nAllow: /v1/batches/*/faces/\nDisallow: /v1/batches/\nDisallow: /search\n"
    )


async def static(request: web.Request) -> web.Response:
    """Serve a static file with unlimited caching, since its URL includes a hash of the content."""
    file = static_files().get(request.match_info["name"])
    if file is None:
        raise not_found("no-such-path", f"the explorer has no file at {request.path}", got=request.path)
    media_type, data = file
    return web.Response(
        body=data, content_type=media_type, charset="utf-8", headers={"Cache-Control": IMMUTABLE}
    )


PAGES: Final[tuple[tuple[str, str, Page], ...]] = (
    ("GET", "/", index),
    ("GET", "/block/{block}", block),
    ("GET", "/statement/{id}", statement),
    ("GET", "/image/{hash}", image),
    ("GET", "/account/{key}", account),
    ("GET", "/network", network),
    ("GET", "/about", network),
    ("GET", "/robots.txt", robots),
    ("GET", "/search", search),
    ("GET", "/audit", audit_form),
    ("POST", "/audit", audit_image),
)
"""The routes of the main pages, as (method, path, handler). The gallery and `/detect` have their own tables."""


def add_pages(app: web.Application) -> None:
    """Add the explorer's pages, thumbnails and static files."""
    app[FIRST_PAGE] = HomePageCache()
    app[CATALOGUE] = app[CONTEXT].reader.catalogue
    app[LABELS] = LabelCache()
    app[STRIP] = BlockStrip(app[FIRST_PAGE].folding)
    app[INDEXES] = SetIndexes(app[CONTEXT].reader)
    app.on_cleanup.append(app[INDEXES].close)
    add_portrait_checks(app)
    add_thumbnails(app)
    is_whole = not app[CONTEXT].config.detect_only
    others = (*PAGES, *gallery_pages.PAGES) if is_whole else (("GET", "/", audit_form),)
    for method, path, handler in (*others, *check_upload_page.PAGES):
        app.router.add_route(method, path, as_page(handler))
    app.router.add_get("/static/{name}", static)
