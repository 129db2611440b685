"""The page that tells anybody whether an image is marked or registered as AI-generated.

An image comes here only when its visitor sends it. The exact look-up before that needs only its hashes, which
`static/detect.js` computes.
"""

from __future__ import annotations

from typing import Final

from aiohttp import web

from ..api.handlers.context import context_of
from ..api.handlers.detection import check_upload
from .frame import Page, show_page, uploaded_picture


async def detect_form(request: web.Request) -> web.Response:
    """The page on which an image is dropped."""
    return await show_page(request, "detect.html", found=None)


async def detect_picture(request: web.Request) -> web.Response:
    """The verdict on an image that was sent."""
    checked = await check_upload(context_of(request), await uploaded_picture(request))
    return await show_page(request, "detect.html", found=checked.detection)


PAGES: Final[tuple[tuple[str, str, Page], ...]] = (
    ("GET", "/detect", detect_form),
    ("POST", "/detect", detect_picture),
)
