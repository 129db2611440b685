"""Many images in one request: which of them are missing here, and keeping those that are sent.

Owns the form of these requests. An image is named by the hash of its bytes and nothing else, so an upload that broke off
goes on where it stopped: with what is still missing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Final

from aiohttp import web

from ....consensus.base.errors import ConsensusError
from ....consensus.base.hashing import HASH_BYTES, sha256
from ....consensus.payloads import ImageBatch
from ...keys.sealed_files import is_sealed
from ...wire.object_frames import split_objects
from ..base.limits import CLAIMS_MAX, OBJECTS_PER_REQUEST_MAX
from ..base.objects import ObjectFolder, no_room
from ..base.parameters import read_body
from ..base.problems import ApiProblem, bad_request, problem_of
from ..base.snapshot import Snapshot
from .context import context_of

OCTETS: Final = "application/octet-stream"


def held_objects(request: web.Request) -> ObjectFolder:
    """Return the folder of images; ApiProblem when this node keeps none."""
    objects = context_of(request).objects
    if objects is None:
        raise ApiProblem(404, "objects-disabled", "this node keeps no images; start it with an object folder")
    return objects


async def post_missing_objects(request: web.Request) -> web.Response:
    """Answer with those of the given file hashes, 32 bytes each, whose images were not uploaded here."""
    context, objects = context_of(request), held_objects(request)
    data = await read_body(request, context.config.read_body_seconds)
    if not data or len(data) % HASH_BYTES:
        raise bad_request("hashes", expected=f"one or more of {HASH_BYTES} bytes", got=f"{len(data)} bytes")
    digests = [data[at : at + HASH_BYTES] for at in range(0, len(data), HASH_BYTES)]
    here = await context.reader.run(lambda: objects.uploaded(digests))
    missing = b"".join(digest for digest in digests if digest not in here)
    return web.Response(body=missing, content_type=OCTETS)


async def post_objects(request: web.Request) -> web.Response:
    """Keep images of batches that are registered or wait here; the first that is refused ends it."""
    context, objects = context_of(request), held_objects(request)
    data = await read_body(request, context.config.read_body_seconds)
    if not data:
        raise bad_request("body", expected="one image or more", got="nothing")
    waiting = {public: context.pooled_batches(public=public) for public in (False, True)}
    try:
        files = split_objects(data, max_objects=OBJECTS_PER_REQUEST_MAX, max_bytes=objects.max_file_bytes)
        async with context.keeping:
            accepted, refusal = await context.reader.view(lambda snapshot: _accept(snapshot, waiting, files))
            kept = await asyncio.to_thread(objects.keep_all, accepted)
    except ConsensusError as error:
        raise problem_of(error) from error
    except OSError as error:
        raise no_room(error, len(data)) from error
    if refusal is not None:
        raise refusal
    return web.json_response({"kept": kept, "known": len(files) - kept})


def _accept(
    snapshot: Snapshot,
    waiting: Mapping[bool, Sequence[bytes]],
    files: Sequence[bytes],
) -> tuple[list[tuple[bytes, bytes]], ApiProblem | None]:
    """Return hash and bytes of the files before the first that is refused, and that refusal.

    Plain files of public batches are accepted, and encrypted ones of private batches.
    """
    registered: dict[bool, set[bytes]] = {
        public: {name for payload in payloads for name in ImageBatch.decode(payload).records.file_hashes()}
        for public, payloads in waiting.items()
    }
    accepted: list[tuple[bytes, bytes]] = []
    for data in files:
        digest, public = sha256(data), not is_sealed(data)
        if digest not in registered[public]:
            registered[public].update(_registered_beside(snapshot, digest, public=public))
        if digest not in registered[public]:
            return accepted, not_public(digest)
        accepted.append((digest, data))
    return accepted, None


def _registered_beside(snapshot: Snapshot, digest: bytes, *, public: bool) -> list[bytes]:
    """Return the file hashes of the first such batch that registered an image; none without one."""
    for place in snapshot.chain.claims_of_file(digest, limit=CLAIMS_MAX):
        opened = snapshot.batches.open(snapshot.chain, place.place)
        if opened is not None and opened.batch.public is public:
            return opened.records.file_hashes()
    return []


def not_public(digest: bytes) -> ApiProblem:
    """Return the answer to an image that nobody registered for all to see."""
    return ApiProblem(
        403,
        "not-registered",
        "expected the image of a public batch that is registered or waits here, or an encrypted one of a private "
        "batch; submit the batch first",
        got=digest.hex(),
    )
