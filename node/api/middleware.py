"""The middleware around every HTTP request: authentication, load limits, error responses, headers and metrics.

Web pages of other origins can read responses only if the setting `api_origins` lists them (see
`handlers.cors`).
"""

import logging
import time
from typing import Final

from aiohttp import web
from aiohttp.typedefs import Handler

from facechain.consensus.base.errors import ConsensusError
from facechain.node.api.auth.admin_access import OPERATOR_ROUTES, check_operator, token_required
from facechain.node.api.auth.named_tokens import Scope
from facechain.node.api.auth.token_file import carries_token
from facechain.node.api.base.error_responses import ApiProblem, problem_of, try_again
from facechain.node.api.base.http_caching import not_modified_or, with_range
from facechain.node.api.base.image_file_storage import storage_unavailable
from facechain.node.api.base.lanes import Lane, in_lane
from facechain.node.api.base.limits import CROWDED_BODY_BYTES, CROWDED_RATE_FACTOR, WATCHED_RESPONSE_BYTES
from facechain.node.api.base.parameters import RATE_FACTOR, check_query_names
from facechain.node.api.base.route_types import Access
from facechain.node.api.handlers.cors import check_own_origin, set_sharing_headers
from facechain.node.api.handlers.server_config_and_context import SECURITY_HEADERS, ApiContext, context_of
from facechain.node.chain.chain_writer import StorePaused
from facechain.node.image_store.storage.s3_bucket import StorageUnavailable
from facechain.node.store.errors import StoreError
from facechain.node.wire.limits import MAX_HTTP_BODY_BYTES
from facechain.node.wire.stall_limit import sent_bytes, stall_limit

from .routes import ROUTES

_log = logging.getLogger(__name__)

PAGE_METHODS: Final = frozenset({"GET", "HEAD"})
OPEN_METHODS: Final = frozenset({"OPTIONS"})
"""HTTP methods that never require a token, because they reveal only which methods a route allows."""
ADMIN_ROUTES: Final = frozenset((row.method, row.path) for row in ROUTES if row.access is Access.ADMIN)
WRITE_PARAMETERS: Final = {
    (row.method, row.path): tuple(query.name for query in row.query)
    for row in ROUTES
    if row.access in {Access.WRITE, Access.ADMIN}
}
"""The query parameters that each route with write or admin access accepts, by (method, path).

A request with any other parameter is rejected, because a write made with a misspelt option cannot be undone.
"""
OPEN_PATHS: Final = frozenset({"/healthz"})
LANE_OF_PATH: Final = {"/healthz": Lane.STATUS, "/v1/status": Lane.STATUS, "/metrics": Lane.UPKEEP}
EVENTS_PATH: Final = "/v1/events"
OPEN_POSTS: Final = frozenset(
    {
        *("/audit", "/detect", "/v1/detect", "/v1/evidence", "/v1/look-ups"),
        *("/v1/matches/byBinding", "/v1/matches/byContent", "/v1/objects/download"),
        "/v1/batches/{id}/attachments/download",
    }
)
"""POST routes that change nothing, and therefore need only read access."""
SIGN_IN_PAGE: Final = """<!doctype html>
<html lang="en"><meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">
<title>Token required</title><h1>This node needs a token</h1>
<p>Reload the page, and type the token as the password. The user name does not matter.</p>
<p>If you have no token, ask the node's operator for one.</p></html>
"""


def _check_access(request: web.Request, context: ApiContext) -> None:
    """Raise `ApiProblem` 401 or 403 unless the request has the access that its route requires."""
    method = "GET" if request.method == "HEAD" else request.method
    if _route_name(request) in OPERATOR_ROUTES:
        check_operator(request, context.config.public_url, (context.config.token, context.config.admin.token))
    if (method, _route_name(request)) in ADMIN_ROUTES:
        check_own_origin(request, context.config.public_url)
        context.config.admin.check(request, context.config.tokens)
        return
    is_read = method in PAGE_METHODS or request.path in OPEN_POSTS or _route_name(request) in OPEN_POSTS
    is_open = method in OPEN_METHODS or request.path in OPEN_PATHS
    if is_open or (is_read and not context.config.read_token):
        return
    if not is_read:
        check_own_origin(request, context.config.public_url)
    given = request.headers.get("Authorization", "")
    needed = Scope.READ if is_read else Scope.SUBMIT
    if not carries_token(given, context.config.token) and not context.config.tokens.open(given, needed):
        raise token_required("token-required", "API token (file api-token", given)


def _route_name(request: web.Request) -> str:
    resource = request.match_info.route.resource
    return "unknown" if resource is None else resource.canonical


def _check_parameters(request: web.Request) -> None:
    """Raise `ApiProblem` 400 if a request that changes something has an unknown query parameter."""
    known = WRITE_PARAMETERS.get((request.method, _route_name(request)))
    if known is not None:
        check_query_names(request, known)


@web.middleware
async def answer(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Check access, run the handler, convert any exception to a JSON error, and add the default headers."""
    context = context_of(request)
    started = time.monotonic()
    context.load.asking.add(request.protocol)
    try:
        _check_access(request, context)
        _check_parameters(request)
        response = not_modified_or(request, await _run(request, handler, context))
    except ApiProblem as problem:
        response = problem.response()
        if problem.code == "token-required" and "text/html" in request.headers.get("Accept", ""):
            response.text, response.content_type = SIGN_IN_PAGE, "text/html"
    except web.HTTPException as error:
        response = _allowed(request, error) or _http_problem(request, error).response()
    except StoreError as error:
        _log.log(
            logging.DEBUG if isinstance(error, StorePaused) else logging.ERROR,
            *("%s %s: the store failed: %s", request.method, request.path, error),
        )
        response = try_again("store-unavailable", str(error)).response()
    except StorageUnavailable as error:
        response = storage_unavailable(error).response()
    except ConsensusError as error:
        response = problem_of(error).response()
    except Exception:  # noqa: BLE001 - a handler's bug must give a 500, not stop the node
        _log.exception("%s %s failed", request.method, request.path)
        response = ApiProblem(
            500, "internal", "internal error in this node; see its log for details"
        ).response()
    finally:
        context.load.asking.discard(request.protocol)
    if not response.prepared:
        for name, value in SECURITY_HEADERS.items():
            response.headers.setdefault(name, value)
        set_sharing_headers(request, response, context.config)
        with_range(request, response)
    context.metrics.count(_route_name(request), response.status, time.monotonic() - started)
    if not response.prepared and (response.content_length or 0) > WATCHED_RESPONSE_BYTES:
        await _send_watched(request, response, context.config.read_body_seconds)
    return response


async def _send_watched(request: web.Request, response: web.StreamResponse, seconds: float) -> None:
    """Send a response, and disconnect a client that reads it too slowly.

    While it is being sent, the response occupies no request slot in a lane.
    """
    if (transport := request.transport) is None:
        return
    try:
        async with stall_limit(seconds, lambda: sent_bytes(transport), by_average=True):
            await response.prepare(request)
            await response.write_eof()
    except ConnectionError, TimeoutError:
        transport.abort()


async def _run(request: web.Request, handler: Handler, context: ApiContext) -> web.StreamResponse:
    """Run a handler, or raise 503 if too many are running in its lane. Event streams have their own limit."""
    if request.path == EVENTS_PATH:
        return await handler(request)
    lane = _lane_of(request, context)
    if context.load.by_lane[lane] >= context.config.requests_max:
        raise try_again(
            "busy",
            f"this node is busy: it handles at most {context.config.requests_max} requests at a time; try "
            "again",
        )
    request[RATE_FACTOR] = lambda: CROWDED_RATE_FACTOR if _is_crowded(context, lane) else 1
    context.load.bodies[id(request)] = lane, request.content
    context.load.requests += 1
    context.load.by_lane[lane] += 1
    try:
        with in_lane(lane):
            return await handler(request)
    finally:
        context.load.requests -= 1
        context.load.by_lane[lane] -= 1
        del context.load.bodies[id(request)]


def _is_crowded(context: ApiContext, lane: Lane) -> bool:
    sizes = [body.total_bytes for other, body in context.load.bodies.values() if other is lane]
    return 2 * len(sizes) > context.config.requests_max or sum(sizes) > CROWDED_BODY_BYTES


def _lane_of(request: web.Request, context: ApiContext) -> Lane:
    """Choose the lane of a request whose access was checked. A page is a visitor's, whatever token it comes with."""
    if request.path in LANE_OF_PATH:
        return LANE_OF_PATH[request.path]
    given, config = request.headers.get("Authorization", ""), context.config
    if not given or not request.path.startswith("/v1/"):
        return Lane.VISITORS
    if carries_token(given, config.token) or config.tokens.open(given, Scope.SUBMIT):
        return Lane.AUTHORS
    return Lane.VISITORS


def _allowed(request: web.Request, error: web.HTTPException) -> web.Response | None:
    """Answer an OPTIONS request with 204 and the methods that its path allows, since load balancers send such probes.

    Returns None if the request is not OPTIONS, or if `error` is anything other than "method not allowed".
    """
    if request.method != "OPTIONS" or not isinstance(error, web.HTTPMethodNotAllowed):
        return None
    return web.Response(status=204, headers={"Allow": ", ".join(sorted({*error.allowed_methods, "OPTIONS"}))})


def _http_problem(request: web.Request, error: web.HTTPException) -> ApiProblem:
    """Convert one of aiohttp's HTTP exceptions into an `ApiProblem`."""
    if error.status == web.HTTPNotFound.status_code:
        return ApiProblem(
            404, "no-such-path", f"there is no route {request.path}; see /openapi.json", got=request.path
        )
    if isinstance(error, web.HTTPMethodNotAllowed):
        allowed = ", ".join(sorted(error.allowed_methods))
        return ApiProblem(
            405,
            "method-not-allowed",
            f"{request.path} does not accept {request.method}; use {allowed}",
            expected=allowed,
            got=request.method,
            headers={"Allow": allowed},
        )
    if isinstance(error, web.HTTPRequestEntityTooLarge):
        return ApiProblem(
            413,
            "oversized",
            f"the request body is larger than the limit of {MAX_HTTP_BODY_BYTES} bytes",
            expected=MAX_HTTP_BODY_BYTES,
        )
    return ApiProblem(error.status, error.reason.lower().replace(" ", "-"), error.reason)
