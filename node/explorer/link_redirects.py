"""Opens a batch's link that a mail or a paper has damaged, for example with a full stop or a backslash.

The link is read by the parser that `facechain fetch` uses. Only requests that have failed come here.
"""

from collections.abc import Iterable
from typing import Final
from urllib.parse import urlencode

from aiohttp import web

from facechain.media.dataset.link import parse_visited_link

_ANY_NODE: Final = "http://node"
"""Stands in for the node's address, which the redirect does not name."""


def link_redirect(request: web.Request, root: str) -> web.Response | None:
    """Return a redirect to the page that a damaged link means, or None if there is nothing to correct.

    `root` is the relative URL of the site's root. The redirect keeps the link's network, so the page still refuses
    the link of another network.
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
