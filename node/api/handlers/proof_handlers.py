"""Handles the routes that return binary proofs, which light clients and auditors verify themselves."""

from contextlib import suppress
from typing import Final

from aiohttp import web

from facechain.consensus.audit.proof_lists import PROOFS_MAX, encode_proof_lists
from facechain.consensus.audit.role_and_header_files import encode_frames
from facechain.consensus.base.encoding import pack
from facechain.consensus.enums_and_permissions import Role
from facechain.consensus.state import prove_history
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import bad_request, not_found, try_again
from facechain.node.api.base.parameters import path_hash, query_flag, query_uint, read_hashes
from facechain.node.proofs.errors import EvidenceUnavailable
from facechain.node.proofs.proof_file_builder import ProofFiles
from facechain.node.proofs.role_and_header_proofs import prove_descent, prove_role

from .server_config_and_context import context_of

HEADERS_PROVEN: Final = 500
HEADERS_PROVEN_MAX: Final = 5_000
"""Maximum number of block headers in one response to `GET /v1/proofs/headers`: about 2 MiB.

Each header comes with a proof that its signer was allowed to produce blocks.
"""

HASHES_PROVEN_MAX: Final = 64
"""Maximum number of image hashes in one `POST /v1/evidence` request."""

PROOF_BYTES_MAX: Final = 8 << 20
"""Once a response to `POST /v1/evidence` holds this many bytes of proofs, no more images are added to it.

The client must request the proofs for the omitted images separately.
"""

OCTETS: Final = "application/octet-stream"


async def get_role_proof(request: web.Request) -> web.Response:
    """Handle `GET /v1/proofs/roles/{role}/{key}`: prove at which block heights a key has held a role.

    The proof refers to the chain's state at the newest block.
    """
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
    """Handle `GET /v1/proofs/headers`: return consecutive block headers for a light client, oldest first.

    Each header comes with a proof that its signer was allowed to produce blocks.
    """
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


async def get_checkpoint_proofs(request: web.Request) -> web.Response:
    """Handle `GET /v1/proofs/checkpoints`: return the checkpoint chain that this node puts into proof files.

    With `height`, the answer also has all else that an auditor needs to bring its own checkpoint up to date.
    """
    context = context_of(request)
    height = query_uint(request, "height", 0) if "height" in request.query else None

    def prove(snapshot: ChainSnapshot) -> bytes:
        found, is_answered = context.proofs.links.newest(snapshot.chain)
        if not is_answered:
            raise try_again("busy", "the node is building its checkpoint chain")
        fields: list[object] = [[], b""]
        if found is not None:
            fields = [[link.encode() for link in found[1]], b"".join(prove_history(found[0], 0))]
        if height is None:
            return pack(fields)
        genesis = snapshot.genesis
        descent, start = (
            (None, b"") if found is None else prove_descent(snapshot.chain, found[0], height, genesis.params)
        )
        return pack([*fields, descent, genesis.encode(), snapshot.tip.encode(), start])

    return web.Response(body=await context.reader.view(prove), content_type=OCTETS)


async def post_evidence(request: web.Request) -> web.Response:
    """Handle `POST /v1/evidence`: return the proofs for many image hashes at once, for bulk audits."""
    context = context_of(request)
    digests = await read_hashes(request, context.config.read_body_seconds, HASHES_PROVEN_MAX)
    in_pieces = query_flag(request, "pieces", default=False)

    def prove(snapshot: ChainSnapshot) -> bytes:
        entries = _prove_all(snapshot, context.proofs, digests)
        if in_pieces:
            return encode_proof_lists(entries)
        return pack([None if files is None else list(map(b"".join, files)) for files in entries])

    return web.Response(body=await context.reader.view(prove), content_type=OCTETS)


def _prove_all(
    snapshot: ChainSnapshot, files: ProofFiles, digests: list[bytes]
) -> list[list[tuple[bytes, ...]] | None]:
    """Build the proof files for the registrations of several images, each given by its pixel hash or file hash.

    The result has one entry per hash: a list of proof files in pieces, oldest registration first. The entry is
    None if the earlier entries have used up `PROOF_BYTES_MAX`, or if a proof cannot be built. The client must
    then request that image separately.
    """
    results: list[list[tuple[bytes, ...]] | None] = []
    bytes_left = PROOF_BYTES_MAX
    for digest in digests:
        places = snapshot.chain.claims_of_pixels(digest, limit=PROOFS_MAX)
        places = places or snapshot.chain.claims_of_file(digest, limit=PROOFS_MAX)
        proofs = None
        if bytes_left > 0:
            with suppress(EvidenceUnavailable):
                proofs = [files.prove_in_pieces(snapshot.chain, place, linked=False) for place in places]
        bytes_left -= sum(len(piece) for pieces in proofs or () for piece in pieces)
        results.append(proofs)
    return results
