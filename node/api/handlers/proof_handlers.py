"""Handles the routes that return binary proofs, which light clients and auditors verify themselves."""

from __future__ import annotations

from typing import Final

from aiohttp import web

from ....consensus.audit.role_and_header_files import encode_frames
from ....consensus.base.encoding import pack
from ....consensus.kinds import Role
from ...proofs.errors import EvidenceUnavailable
from ...proofs.light_client import prove_role
from ...proofs.proof_files import ProofFiles
from ..base.chain_snapshot import ChainSnapshot
from ..base.parameters import HASH_BYTES, check_media_type, path_hash, query_uint, read_body
from ..base.problems import bad_request, not_found
from .context import context_of

HEADERS_PROVEN: Final = 500
HEADERS_PROVEN_MAX: Final = 5_000
"""Maximum number of block headers, each with proof of its signer's role, in one response: about 2 MiB."""

HASHES_PROVEN_MAX: Final = 64
"""Maximum number of image hashes in one `POST /v1/evidence` request."""

CLAIMS_PROVEN_MAX: Final = 16
"""Maximum number of registrations proven per image in a bulk response, oldest first.

An audit examines no more than this.
"""

PROOF_BYTES_MAX: Final = 8 << 20
"""Size after which a bulk evidence response includes no proofs for further images."""

OCTETS: Final = "application/octet-stream"


async def get_role_proof(request: web.Request) -> web.Response:
    """Handle `GET /v1/proofs/roles/{role}/{key}`: prove from the tip's state when a key has held a role."""
    name, key = request.match_info["role"], path_hash(request, "key")
    role = next((role for role in Role if role.label == name), None)
    if role is None:
        raise bad_request("role", expected=", ".join(role.label for role in Role), got=name[:80])

    def prove(snapshot: ChainSnapshot) -> bytes:
        try:
            return prove_role(snapshot.chain, role, key)
        except EvidenceUnavailable as error:
            raise not_found(error.code, error.diagnostics(), got=key.hex()) from error

    data = await context_of(request).reader.view(prove)
    return web.Response(body=data, content_type=OCTETS)


async def get_header_proofs(request: web.Request) -> web.Response:
    """Handle `GET /v1/proofs/headers`: return headers with proof of their signers' role, in ascending order."""
    first = query_uint(request, "first", 1, minimum=1)
    limit = query_uint(request, "limit", HEADERS_PROVEN, maximum=HEADERS_PROVEN_MAX, minimum=1)

    context = context_of(request)

    def prove(snapshot: ChainSnapshot) -> bytes:
        try:
            return encode_frames(context.headers.prove(snapshot.chain, first, limit))
        except EvidenceUnavailable as error:
            raise not_found(error.code, error.diagnostics(), got=first) from error

    data = await context.reader.view(prove)
    return web.Response(body=data, content_type=OCTETS)


async def post_evidence(request: web.Request) -> web.Response:
    """Handle `POST /v1/evidence`: return the proofs for many image hashes at once, for bulk audits."""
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


def _prove_all(snapshot: ChainSnapshot, files: ProofFiles, digests: list[bytes]) -> list[list[bytes] | None]:
    """Return each hash's proof files, oldest first, or None for a hash that the client must request separately."""
    results: list[list[bytes] | None] = []
    bytes_left = PROOF_BYTES_MAX
    for digest in digests:
        places = snapshot.chain.claims_of_pixels(digest, limit=CLAIMS_PROVEN_MAX)
        places = places or snapshot.chain.claims_of_file(digest, limit=CLAIMS_PROVEN_MAX)
        proofs: list[bytes] | None = []
        try:
            proofs = (
                [files.prove(snapshot.chain, place, linked=False) for place in places]
                if bytes_left > 0
                else None
            )
        except EvidenceUnavailable:
            proofs = None
        bytes_left -= sum(map(len, proofs or ()))
        results.append(proofs)
    return results
