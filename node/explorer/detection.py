"""The page that tells everybody whether a picture is marked or registered as synthetic.

Owns what the page asks. A picture comes here only when its visitor sends it; the exact look-up before that needs its hashes
alone, which `static/detect.js` computes. Signatures of manifests are not checked: that takes C2PA's library, which nodes do
without.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from aiohttp import web

from ...media.marks.detection import (
    Detection,
    Heard,
    conclude,
    hear_field,
    hear_registry,
    hear_unchecked,
    hear_watermark,
)
from ..api.base.problems import bad_request
from ..api.base.searching import search_of
from ..api.handlers.context import context_of
from ..api.handlers.watermark_search import find_watermark
from ..api.views.watermarks import watermark_view
from .audit import audit, examine
from .frame import Page, show_page, uploaded_picture


async def detect_form(request: web.Request) -> web.Response:
    """The page on which a picture is dropped."""
    return await show_page(request, "detect.html", found=None, registered=None)


async def detect_picture(request: web.Request) -> web.Response:
    """What all layers say of a picture that was sent."""
    data = await uploaded_picture(request)
    context = context_of(request)
    upload = await context.uploads.run(data, examine)
    if upload.look is None:
        raise bad_request("image", expected="a picture", got=upload.rejected)
    asked = search_of(context.node)
    answer = await context.reader.view(lambda snapshot: audit(snapshot, upload, asked))
    registered = _registered(answer)
    watermark = await find_watermark(context, data)
    if watermark is None:
        heard = hear_watermark(None)
    else:
        named = await context.reader.view(lambda snapshot: watermark_view(snapshot, watermark.code))
        claims = [claim for claim in named["claims"] if not claim["pruned"]]
        registered = registered or next((claim["pixel_hash"] for claim in claims), None)
        heard = hear_watermark(watermark.code, _told(claims), is_exact=bool(answer["claims"]))
    found = await context.reader.run(lambda: _conclude(data, heard, answer))
    return await show_page(request, "detect.html", found=found, registered=registered)


def _conclude(data: bytes, watermark: Heard, answer: dict[str, Any]) -> Detection:
    judgement = answer["judgement"]
    registry = hear_registry(judgement.result, judgement.headline, is_alike=answer["matched"] == "look")
    return conclude((hear_unchecked(data), hear_field(data), watermark, *registry))


def _told(claims: Sequence[dict[str, Any]]) -> str:
    """Return the oldest registration that a watermark names, in words."""
    return "".join(
        f"image {claim['record_index']} of batch {claim['batch']}, registered in block {claim['height']}"
        for claim in claims[:1]
    )


def _registered(answer: dict[str, Any]) -> str | None:
    """Return the pixel hash of the registered picture that the answer is about, None without one."""
    claims = answer["claims"] or [item["claim"] for item in answer["nearest"] if answer["matched"]]
    return next((claim["pixel_hash"] for claim in claims if not claim["pruned"]), None)


PAGES: Final[tuple[tuple[str, str, Page], ...]] = (
    ("GET", "/detect", detect_form),
    ("POST", "/detect", detect_picture),
)
