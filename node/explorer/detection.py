"""The page that tells anybody whether an image is marked or registered as AI-generated.

An image comes here only when its visitor sends it. The exact look-up before that needs only its hashes, which
`static/detect.js` computes.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import Final

from aiohttp import web

from .audit_pages import audit_form, audit_image
from .frame import Page


async def detect_form(request: web.Request) -> web.Response:
    """The page on which an image is dropped."""
    return await audit_form(request)


async def detect_picture(request: web.Request) -> web.Response:
    """The verdict on an image or a proof file that was sent."""
    return await audit_image(request, unreadable_status=HTTPStatus.BAD_REQUEST)


PAGES: Final[tuple[tuple[str, str, Page], ...]] = (
    ("GET", "/detect", detect_form),
    ("POST", "/detect", detect_picture),
)
