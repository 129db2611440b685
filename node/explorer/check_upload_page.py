"""Serves the page at `/audit` and `/detect`, on which visitors check an image, a proof file, or both together.

A signed detection result is accepted in place of the proof file. An image is uploaded only when the visitor presses
the button. Before that, `static/detect.js` hashes it in the browser and looks up only the hashes.
"""

import base64
import json
from collections.abc import Mapping
from functools import partial
from http import HTTPStatus
from typing import Any, Final

from aiohttp import web

from facechain.consensus.audit.batch_evidence import is_batch_proof
from facechain.consensus.audit.combine_registrations import Result
from facechain.media.verdict.results import Detection
from facechain.media.verdict.signed_result import looks_like_result
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.handlers.detection import Upload, check_upload, signed_result
from facechain.node.api.handlers.server_config_and_context import ApiContext, context_of

from .audit_result import audit_view, data_url
from .batch_proof_check import check_batch_proof
from .image_grid import source_of
from .page_helpers import Page, node_url, show_page, uploaded_files
from .portrait_check import Regenerated, check_portrait
from .proof_check import check_proof, check_signed_result, is_proof


async def audit_form(request: web.Request) -> web.Response:
    """Show the form for uploading an image or a proof file."""
    return await show_page(request, "detect.html", result=None, proof=None, saved=None)


async def audit_image(request: web.Request, *, unreadable_status: int = HTTPStatus.OK) -> web.Response:
    """Check an uploaded image, a proof file or both, and show the result page."""
    image, proof = _sort_files(await uploaded_files(request))
    context = context_of(request)
    upload, found = await _check(context, image) if image else (None, None)
    result = None
    if upload is not None:
        lookup = None if found is None else found.lookup
        result = await context.reader.view(lambda snapshot: audit_view(snapshot, upload, lookup))
    checked = saved = None
    if looks_like_result(proof):
        saved = await check_signed_result(context, proof, upload.file_hash if upload else None)
    elif is_batch_proof(proof):
        checked = await check_batch_proof(context, proof, upload)
    elif proof:
        checked = await context.reader.view(lambda found: check_proof(found, proof, upload))
    shown = _displayed_files(found, checked)
    held = await context.reader.run(lambda: {item.hex(): source_of(context.objects, item) for item in shown})
    file_states = await context.reader.view(
        lambda snapshot: {item.hex(): snapshot.files.state(snapshot.chain, item) for item in shown}
    )
    signed = await _download_url(context, upload, found) if upload and found else None
    page = await show_page(
        request,
        "detect.html",
        result=result,
        proof=checked,
        saved=saved,
        held=held,
        file_states=file_states,
        detection=found,
        signed=signed,
        regenerated=await _regenerate(request, result, image),
        node_url=node_url(request),
    )
    if image and found is None:
        page.set_status(unreadable_status)
    return page


def _sort_files(files: Mapping[str, bytes]) -> tuple[bytes, bytes]:
    """Return the image, and the proof file or signed result, whichever field each was put in. One may be empty."""
    image, proof = files.get("image", b""), files.get("proof", b"")
    if not image and not proof:
        raise ApiProblem(
            400,
            "bad-request",
            "no file was sent, or the file is empty; choose another one and try again",
            expected="a file",
            got="none",
        )
    if not _is_about_an_image(image):
        return image, proof
    if _is_about_an_image(proof):
        message = "neither file is an image; upload one proof file or signed result, alone or with its image"
        raise ApiProblem(400, "bad-request", message, expected="one proof file", got="two")
    return proof, image


def _is_about_an_image(data: bytes) -> bool:
    return is_proof(data) or looks_like_result(data)


async def _regenerate(request: web.Request, result: dict[str, Any] | None, data: bytes) -> Regenerated | None:
    """Regenerate the uploaded image if exactly that image is registered as a portrait, and is not withdrawn."""
    if result is None or result["verdict"] != Result.VERIFIED.value:
        return None
    if not result["claims"] or result["claims"][0]["pruned"]:
        return None
    return await check_portrait(request, result["claims"][0], result["upload"].pixel_hash, data)


async def _check(context: ApiContext, data: bytes) -> tuple[Upload, Detection | None]:
    """Check an uploaded image, and return it with its detection result, which is None for an unreadable file."""
    try:
        checked = await check_upload(context, data, preview=data_url)
    except ApiProblem as problem:
        if problem.status != HTTPStatus.BAD_REQUEST:
            raise
        why = f"this node expected {problem.expected}"  # what it got instead is in the words of a decoder
        return await context.reader.run(partial(Upload.undecoded, data, why)), None
    return checked.upload, checked.detection


async def _download_url(context: ApiContext, upload: Upload, detection: Detection) -> str:
    """Return the node's signed detection result as a `data:` URL for a download link.

    With such a URL, the node need not store the result.
    """
    text = json.dumps(await signed_result(context, detection, upload.file_hash), indent=2) + "\n"
    return f"data:application/json;base64,{base64.b64encode(text.encode()).decode()}"


def _displayed_files(detection: Detection | None, proof: dict[str, Any] | None) -> list[bytes]:
    """Return the file hashes of the registered images that the result page displays."""
    shown = [] if detection is None or detection.registration is None else [detection.registration.file_hash]
    return shown if proof is None or "file_hash" not in proof else [*shown, bytes.fromhex(proof["file_hash"])]


async def detect_upload(request: web.Request) -> web.Response:
    """Check an image or proof file posted to `/detect`, and show the result. An unreadable image gives status 400."""
    return await audit_image(request, unreadable_status=HTTPStatus.BAD_REQUEST)


PAGES: Final[tuple[tuple[str, str, Page], ...]] = (
    ("GET", "/detect", audit_form),
    ("POST", "/detect", detect_upload),
)
"""The pages that a node serves even if it offers only detection."""
