"""What every page of the explorer needs: its frame, a picture that was sent to it, and problems shown as pages.

Owns no page. Those are in modules of their own.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Any

from aiohttp import web
from aiohttp.typedefs import Handler

from ..api.base.parameters import late_body
from ..api.base.problems import ApiProblem, bad_request
from ..api.handlers.context import context_of
from ..api.views.network import live_status
from ..proofs.names import names_of
from ..wire.limits import MAX_HTTP_BODY_BYTES
from .rendering import render

Page = Callable[[web.Request], Awaitable[web.StreamResponse]]


async def show_page(request: web.Request, template: str, **values: Any) -> web.Response:
    """Render a page with what every page shows: the network, the tip, and keys by their names."""
    context = context_of(request)
    found = await context.reader.view(lambda snapshot: names_of(snapshot.chain, snapshot.state))
    names = {key.hex(): name for key, name in found.items()}
    values |= {"status": live_status(context.node), "detect_only": context.config.detect_only}
    text = render(template, path=request.path, root=root_of(request), names=names, **values)
    return web.Response(text=text, content_type="text/html")


def root_of(request: web.Request) -> str:
    """Return the way from a page to the first one, relative: a proxy may serve the node below a path of its own."""
    return "../" * (request.rel_url.raw_path.count("/") - 1) or "./"


async def uploaded_picture(request: web.Request) -> bytes:
    """Return the bytes of the form's file field."""
    data = (await uploaded_files(request)).get("image")
    if not data:
        raise bad_request("image", expected="a file", got="none; choose one and try again")
    return data


async def uploaded_files(request: web.Request) -> dict[str, bytes]:
    """Return the files of a form by the names of their fields."""
    seconds = context_of(request).config.read_body_seconds
    if request.content_type != "multipart/form-data":
        raise bad_request("form", expected="multipart/form-data", got=request.content_type)
    try:
        async with asyncio.timeout(seconds):
            form = await request.post()
    except TimeoutError:
        raise late_body(seconds) from None
    except web.HTTPRequestEntityTooLarge:
        raise ApiProblem(
            413, "oversized", f"the upload is larger than the limit of {MAX_HTTP_BODY_BYTES} bytes"
        ) from None
    except ValueError as error:
        raise bad_request("form", expected="multipart/form-data", got=str(error)) from error
    return {name: field.file.read() for name, field in form.items() if isinstance(field, web.FileField)}


def as_page(handler: Page) -> Page:
    """Show a problem as a page."""

    async def answer(request: web.Request) -> web.StreamResponse:
        try:
            return await handler(request)
        except ApiProblem as problem:
            response = await show_page(request, "error.html", problem=problem)
            response.set_status(problem.status)
            response.headers.update(problem.headers)
            return response

    return answer


@web.middleware
async def lost_as_page(request: web.Request, handler: Handler) -> web.StreamResponse:
    """Show browsers a page where there is none; programs get the API's form of the error."""
    try:
        return await handler(request)
    except web.HTTPNotFound:
        if request.method not in {"GET", "HEAD"} or "text/html" not in request.headers.get("Accept", ""):
            raise
        problem = ApiProblem(404, "no-such-path", "There is no page at this address.", got=request.path)
        response = await show_page(request, "error.html", problem=problem)
        response.set_status(problem.status)
        return response
