"""Serves `/detect`, the public page that reports whether an image is marked or registered as AI-generated.

The image is uploaded only when the visitor presses the button. Before that, `static/detect.js` hashes it in
the browser and looks up only the hashes.
"""

from http import HTTPStatus
from typing import Final

from aiohttp import web

from .check_upload_page import audit_form, audit_image
from .page_helpers import Page


async def detect_form(request: web.Request) -> web.Response:
    """Show the `/detect` form for uploading an image."""
    return await audit_form(request)


async def detect_upload(request: web.Request) -> web.Response:
    """Check an image or proof file posted to `/detect`, and show the result. An unreadable image gives status 400."""
    return await audit_image(request, unreadable_status=HTTPStatus.BAD_REQUEST)


PAGES: Final[tuple[tuple[str, str, Page], ...]] = (
    ("GET", "/detect", detect_form),
    ("POST", "/detect", detect_upload),
)
