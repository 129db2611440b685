"""Provides what all explorer pages share: rendering in the common layout, form uploads and error pages."""

import re
import shlex
from collections.abc import Awaitable, Callable, Iterable
from contextvars import ContextVar
from typing import Any, Final
from urllib.parse import quote, urlencode

from aiohttp import HttpVersion11, web
from aiohttp.typedefs import Handler

from facechain.consensus.audit.not_found_reliability import why_cut_off
from facechain.consensus.base.display import size_text
from facechain.media.dataset.link import parse_visited_link
from facechain.node.api.auth.admin_access import is_proxied
from facechain.node.api.base.error_responses import ApiProblem, bad_request
from facechain.node.api.base.parameters import receiving_body
from facechain.node.api.handlers.data_set_handlers import link_to, public_address
from facechain.node.api.handlers.server_config_and_context import context_of
from facechain.node.api.views.node_status import live_status
from facechain.node.proofs.key_names import names_of
from facechain.node.settings.value_types import PEER_PORT, Endpoint
from facechain.node.wire.limits import MAX_HTTP_BODY_BYTES
from facechain.system.command_lines import quote_url

from .rendering import render

Page = Callable[[web.Request], Awaitable[web.StreamResponse]]

_partial_answers_before: ContextVar[int] = ContextVar("partial_answers_before")
"""The catalogue's count of partial answers when the request began. If it has grown, the page may lack entries."""

_ANY_NODE: Final = "http://node"
"""Stands in for the node's address, which the redirect does not name."""


async def show_page(request: web.Request, template: str, **values: Any) -> web.Response:
    """Render a template with the values that every page needs: node status, root path and the names of keys."""
    context = context_of(request)
    key_names = await context.reader.view(lambda snapshot: names_of(snapshot.chain, snapshot.state))
    names = {key.hex(): name for key, name in key_names.items()}
    values |= {"status": live_status(context.node), "detect_only": context.config.detect_only}
    values["needs_token"] = context.config.read_token
    values["cut_off"] = why_cut_off(values["status"])
    partial_answers = context.reader.catalogue.partial_answers
    values["is_indexing"] = partial_answers > _partial_answers_before.get(partial_answers)
    values["network_page"] = network_page(request)
    text = render(template, path=request.path, root=root_of(request), names=names, **values)
    return web.Response(text=text, content_type="text/html")


def network_page(request: web.Request) -> str:
    """Return the page that the "Network" menu item links to.

    `/network` lists the peers, so a proxy should block it. The menu links to it only if nothing suggests that the
    request passed a proxy, and otherwise to `/about`. This only chooses a link, and never grants access.
    """
    # By default, Apache and nginx both rewrite the host. Apache then adds headers, and nginx speaks HTTP/1.0.
    if request.version < HttpVersion11 or is_proxied(request, context_of(request).config.public_url):
        return "about"
    host, port, *_ = request.get_extra_info("sockname") or ("", 0)
    return (
        "network" if request.host in {f"{host}:{port}", f"[{host}]:{port}", f"localhost:{port}"} else "about"
    )


def node_url(request: web.Request) -> str:
    """Return this node's address for a command that visitors copy. The page's script corrects it behind a proxy."""
    return quote_url(public_address(request))


def link_view(request: web.Request, batch: bytes) -> dict[str, Any]:
    """Return a batch's link as a node address and a path, both safe inside any shell's double quotes.

    Without the setting `public_url`, the node address is a guess. Behind a proxy, the page's script corrects
    it.
    """
    link = link_to(request, batch)
    node = link.node.rstrip("/")
    return {
        "node": quote(node, safe=":/[]%+"),
        "path": link.with_mirrors.removeprefix(node),
        "is_guessed": context_of(request).config.public_url is None,
    }


def peer_address(request: web.Request) -> str:
    """Return this node's address for `--peers`. If it listens on all addresses, that has the visited host."""
    address = context_of(request).node.status().peer_address
    host, port = ("", PEER_PORT) if address is None else (address.host, address.port)
    if host in {"", "0.0.0.0", "::"}:  # noqa: S104 - nothing is bound here
        host = re.sub(r":[0-9]*$", "", request.host).strip("[]")
    return shlex.quote(str(Endpoint(host=host, port=port)).removesuffix(f":{PEER_PORT}"))


def root_of(request: web.Request) -> str:
    """Return the relative URL from the requested page to the site root, which a proxy may have put under a prefix."""
    return "../" * (request.rel_url.raw_path.count("/") - 1) or "./"


async def uploaded_files(request: web.Request) -> dict[str, bytes]:
    """Return the contents of the files in a multipart form, by field name."""
    seconds = context_of(request).config.read_body_seconds
    if request.content_type != "multipart/form-data":
        raise bad_request("form", expected="multipart/form-data", got=request.content_type)
    try:
        async with receiving_body(request, seconds):
            form = await request.post()
    except web.HTTPRequestEntityTooLarge:
        raise ApiProblem(
            413, "oversized", f"the upload is larger than the limit of {size_text(MAX_HTTP_BODY_BYTES)}"
        ) from None
    except ValueError as error:
        raise bad_request("form", expected="multipart/form-data", got=str(error)) from error
    return {name: field.file.read() for name, field in form.items() if isinstance(field, web.FileField)}


def as_page(handler: Page) -> Page:
    """Wrap a page handler so that an `ApiProblem` is shown as an HTML error page."""

    async def answer(request: web.Request) -> web.StreamResponse:
        before = _partial_answers_before.set(context_of(request).reader.catalogue.partial_answers)
        try:
            return await handler(request)
        except ApiProblem as problem:
            if (
                problem.status in {400, 404}
                and (redirect := link_redirect(request, root_of(request))) is not None
            ):
                return redirect
            response = await show_page(request, "error.html", problem=problem)
            response.set_status(problem.status)
            response.headers.update(problem.headers)
            return response
        finally:
            _partial_answers_before.reset(before)

    return answer


@web.middleware
async def not_found_as_page(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Redirect a damaged link, and show browsers an HTML page for any other unknown path.

    Other clients get the API's JSON error.
    """
    try:
        return await handler(request)
    except web.HTTPNotFound:
        if (redirect := link_redirect(request, root_of(request))) is not None:
            return redirect
        if request.method not in {"GET", "HEAD"} or "text/html" not in request.headers.get("Accept", ""):
            raise
        problem = ApiProblem(404, "no-such-path", "There is no page at this address.", got=request.path)
        response = await show_page(request, "error.html", problem=problem)
        response.set_status(problem.status)
        return response


def link_redirect(request: web.Request, root: str) -> web.Response | None:
    """Return a redirect to the page that a damaged link means, or None if there is nothing to correct.

    `root` is the relative URL of the site's root. The redirect keeps the link's network, so the page still refuses
    the link of another network.

    A mail or a paper may damage a batch's link, for example with a full stop or a backslash. The link is read by
    the parser that `facechain fetch` uses. Only requests that have failed come here.
    """
    if request.method not in {"GET", "HEAD"}:
        return None
    try:
        link, others = parse_visited_link(_ANY_NODE + request.raw_path)
    except ValueError:
        return None
    if link.node.rstrip("/") != _ANY_NODE:
        return None
    page = f"statement/{link.batch.hex()}"
    network = [] if link.network is None else [("network", link.network.hex())]
    if request.path.lower() == f"/{page}" and _comparable(request.query.items()) == _comparable(
        network + others
    ):
        return None
    mirrors = [("mirrors", ",".join(link.mirrors))] if link.mirrors else []
    query = urlencode(network + others + mirrors, safe=":/,", errors="replace")
    return web.Response(status=302, headers={"Location": f"{root}{page}?{query}".removesuffix("?")})


def _comparable(parameters: Iterable[tuple[str, str]]) -> set[tuple[str, str]]:
    """Return parameters in a form in which the differences that no page cares about disappear."""
    return {(name, value.lower()) for name, value in parameters if name != "mirrors"}
