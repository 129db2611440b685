"""The page on which people check a picture, a proof file, or both together."""

from __future__ import annotations

from typing import Any

from aiohttp import web

from ..api.base.problems import bad_request
from ..api.base.searching import search_of
from ..api.handlers.context import context_of
from .audit import audit, examine
from .faces import is_held
from .frame import show_page, uploaded_files
from .proof_check import check_proof, is_proof


async def audit_form(request: web.Request) -> web.Response:
    """The page on which files are dropped."""
    return await show_page(request, "audit.html", result=None, proof=None, held=set())


async def audit_image(request: web.Request) -> web.Response:
    """What this node says of a picture, of a proof file, or of both together."""
    files = await uploaded_files(request)
    image, proof = files.get("image", b""), files.get("proof", b"")
    if is_proof(image) and not proof:  # dropped or chosen where the picture belongs
        image, proof = b"", image
    if not image and not proof:
        raise bad_request("image", expected="a file", got="none; choose one and try again")
    context = context_of(request)
    upload = await context.uploads.run(image, examine) if image else None
    asked = search_of(context.node)
    result = None if upload is None else await context.reader.view(lambda found: audit(found, upload, asked))
    checked = await context.reader.view(lambda found: check_proof(found, proof, upload)) if proof else None
    names = _shown(result, checked)
    held = await context.reader.run(
        lambda: {name for name in names if is_held(context.objects, bytes.fromhex(name))}
    )
    return await show_page(request, "audit.html", result=result, proof=checked, held=held)


def _shown(result: dict[str, Any] | None, proof: dict[str, Any] | None) -> list[str]:
    """Return the file hashes of the registered pictures that the answer shows."""
    found = [] if result is None else result["claims"] or [item["claim"] for item in result["nearest"]]
    names = [claim["file_hash"] for claim in found if not claim["pruned"]]
    return names if proof is None or "file_hash" not in proof else [*names, proof["file_hash"]]
