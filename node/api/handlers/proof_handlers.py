"""Handlers of the JSON API that answer with proofs for light clients: binary, checked by whoever asks."""

from __future__ import annotations

from typing import Final

from aiohttp import web

from ....consensus.audit.proof_files import encode_frames
from ....consensus.base.encoding import pack
from ....consensus.kinds import Role
from ...proofs.light import prove_role
from ...proofs.proof_files import ProofFiles
from ...proofs.unavailable import EvidenceUnavailable
from ..base.parameters import HASH_BYTES, check_media_type, path_hash, query_uint, read_body
from ..base.problems import bad_request, not_found
from ..base.snapshot import Snapshot
from .context import context_of

HEADERS_PROVEN: Final = 500
HEADERS_PROVEN_MAX: Final = 5_000
"""Headers of one answer, about 2 MiB; the way back from the tip costs more than they do."""

HASHES_PROVEN_MAX: Final = 64
"""Images whose evidence one request may ask for."""

CLAIMS_PROVEN_MAX: Final = 16
"""Claims of one image that such an answer proves, the oldest first: as many as an audit judges."""

PROOF_BYTES_MAX: Final = 8 << 20
"""An answer that has so much proves no more images."""

OCTETS: Final = "application/octet-stream"


async def get_role_proof(request: web.Request) -> web.Response:
    """Answer with the proof of what the tip's state knows of a key in a role."""
    name, key = request.match_info["role"], path_hash(request, "key")
    role = next((role for role in Role if role.label == name), None)
    if role is None:
        raise bad_request("role", expected=", ".join(role.label for role in Role), got=name[:80])

    def prove(snapshot: Snapshot) -> bytes:
        try:
            return prove_role(snapshot.chain, role, key)
        except EvidenceUnavailable as error:
            raise not_found(error.code, error.diagnostics(), got=key.hex()) from error

    data = await context_of(request).reader.view(prove)
    return web.Response(body=data, content_type=OCTETS)


async def get_header_proofs(request: web.Request) -> web.Response:
    """Answer with proven headers from a height on, lowest first; nothing above the tip."""
    first = query_uint(request, "first", 1, minimum=1)
    limit = query_uint(request, "limit", HEADERS_PROVEN, maximum=HEADERS_PROVEN_MAX, minimum=1)

    context = context_of(request)

    def prove(snapshot: Snapshot) -> bytes:
        try:
            return encode_frames(context.headers.prove(snapshot.chain, first, limit))
        except EvidenceUnavailable as error:
            raise not_found(error.code, error.diagnostics(), got=first) from error

    data = await context.reader.view(prove)
    return web.Response(body=data, content_type=OCTETS)


async def post_evidence(request: web.Request) -> web.Response:
    """Answer with the proofs of all claims of each hash in the body, so that an audit of many images asks rarely."""
    context = context_of(request)
    check_media_type(request, OCTETS)
    body = await read_body(request, context.config.read_body_seconds)
    if len(body) % HASH_BYTES or not 0 < len(body) <= HASHES_PROVEN_MAX * HASH_BYTES:
        raise bad_request(
            "body", expected=f"1 to {HASHES_PROVEN_MAX} hashes of {HASH_BYTES} bytes", got=len(body)
        )
    digests = [body[start : start + HASH_BYTES] for start in range(0, len(body), HASH_BYTES)]
    data = await context.reader.view(lambda snapshot: pack(_prove_all(snapshot, context.proofs, digests)))
    return web.Response(body=data, content_type=OCTETS)


def _prove_all(snapshot: Snapshot, files: ProofFiles, digests: list[bytes]) -> list[list[bytes] | None]:
    """Return the proof files of each hash, the oldest first; None where it has to be asked about alone."""
    found: list[list[bytes] | None] = []
    room = PROOF_BYTES_MAX
    for digest in digests:
        places = snapshot.chain.claims_of_pixels(digest, limit=CLAIMS_PROVEN_MAX)
        places = places or snapshot.chain.claims_of_file(digest, limit=CLAIMS_PROVEN_MAX)
        proofs: list[bytes] | None = []
        try:
            proofs = (
                [files.prove(snapshot.chain, place, linked=False) for place in places] if room > 0 else None
            )
        except EvidenceUnavailable:
            proofs = None
        room -= sum(map(len, proofs or ()))
        found.append(proofs)
    return found
