"""Decides which uploaded image files this node accepts.

The first author to register a file chose whether nodes may store and serve it. If the author chose not to publish
it, the author may upload a small copy instead, called a "reference". The node uses that copy only to confirm
that an image being checked is an edited version of the registered one.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from aiohttp import web

from facechain.consensus.base.errors import DecodeError
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.matching.private_image_thumbnail import REFERENCE_BYTES_MAX
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem, problem_of
from facechain.node.api.base.image_file_storage import storage_error
from facechain.node.api.base.parameters import read_body
from facechain.node.proofs.file_serving_status import BatchChoice, FileStatus
from facechain.node.wire.thumbnail_upload_body import read_references

from .server_config_and_context import ApiContext, context_of


class WaitingClaim(NamedTuple):
    """A registration of a file in the mempool."""

    batch: Statement
    model: Statement | None
    """The statement that describes the batch's model, if it is in the mempool too."""
    pixel_hash: bytes


Waiting = Mapping[bytes, Sequence[WaitingClaim]]
"""The registrations in the mempool of some files, by file hash."""


def waiting_batches(context: ApiContext, digests: Iterable[bytes]) -> Waiting:
    """Return the mempool's registrations of the files with these hashes.

    Call this before taking a snapshot of the chain. In the other order, a batch that is mined in between
    would be in neither.
    """
    pool = context.node.pool
    return {
        digest: [
            WaitingClaim(batch, pool.get_by_id(batch.header.batch.model), record.pixel_hash)
            for batch, record in pool.batches_with(digest)
            if batch.header.batch is not None
        ]
        for digest in digests
    }


@dataclass(frozen=True)
class UploadPolicy:
    """Decides whether to accept uploaded files, from one request's view of the chain and the mempool."""

    snapshot: ChainSnapshot
    waiting: Waiting
    """Must cover every file that the policy is asked about."""
    _choices: dict[bytes, BatchChoice] = field(default_factory=dict, init=False)

    def status(self, digest: bytes) -> FileStatus | None:
        """Return who first registered the file with this hash, and whether nodes may store and serve it.

        Returns None if no batch on the chain or in the mempool contains the file.
        """
        choices = [self._choice(claim) for claim in self.waiting[digest]]
        return self.snapshot.files.status(self.snapshot.chain, digest, choices)

    def _choice(self, claim: WaitingClaim) -> BatchChoice:
        batch = claim.batch
        if (choice := self._choices.get(batch.id)) is None:
            choice = self._choices[batch.id] = BatchChoice.of(self.snapshot.chain, batch.header, claim.model)
        return BatchChoice(author=choice.author, publication=choice.publication, pixel_hash=claim.pixel_hash)

    def check(self, digest: bytes, *, is_encrypted: bool) -> None:
        """Raise `ApiProblem` unless this node may store the uploaded file with the hash `digest`.

        An unencrypted file is accepted only if its author, when registering it, chose to let nodes serve it.
        An encrypted file is accepted only if it is registered in a batch of encrypted images.
        """
        status = self.status(digest)
        state = None if status is None else status.state
        if state in {FileState.ERASED, FileState.WITHDRAWN}:
            text = f"the file {digest.hex()} was {state}, so nodes no longer accept it"
            if status is not None and state is FileState.ERASED and not status.must_delete:
                text = f"the file {digest.hex()} has the pixels of an erased file, so nodes do not accept it"
            raise ApiProblem(410, str(state), text)
        if state is FileState.UNPUBLISHED:
            text = f"the key that first registered the file {digest.hex()} has not published it, so nodes do not accept it"
            raise ApiProblem(403, "not-published", text)
        if state is not (FileState.PRIVATE if is_encrypted else FileState.PUBLISHED):
            raise not_public(digest)

    def takes_reference(self, digest: bytes, author: bytes) -> bool:
        """Return whether `author` may upload a small copy of the registered file with the hash `digest`.

        The node compares such a copy with images being checked, to confirm that they are edits of the
        registered one. A false copy would confirm false matches, so only the key that first registered the
        file may upload one. No copy is accepted for a file that has been erased.
        """
        status = self.status(digest)
        return status is not None and status.author == author and status.state is not FileState.ERASED


def not_public(digest: bytes) -> ApiProblem:
    """Return the 403 error for an uploaded file that this node may not store.

    Either no batch registers the file, or its author allowed only encrypted copies and this one is
    unencrypted.
    """
    return ApiProblem(
        403,
        "not-registered",
        "this file does not belong to any batch on the chain or in this node's mempool (files of a private batch "
        "must be encrypted); submit the batch first",
        got=digest.hex(),
    )


async def post_references(request: web.Request) -> web.Response:
    """Handle `POST /v1/references`: store small copies of registered images, with which to recognise edits of them.

    The request is signed, and only copies of images that the signer registered first are kept. The response
    says how many were kept.
    """
    context = context_of(request)
    body = await read_body(request, context.config.read_body_seconds)
    references = context.references
    network_id = context.node.chain.genesis.network_id
    try:
        author, sent = await context.reader.run(
            lambda: read_references(body, network_id, max_bytes=REFERENCE_BYTES_MAX)
        )
    except DecodeError as error:
        raise problem_of(error) from error
    waiting = waiting_batches(context, sent)

    def choose(snapshot: ChainSnapshot) -> dict[bytes, bytes]:
        acceptance = UploadPolicy(snapshot, waiting)
        return {name: data for name, data in sent.items() if acceptance.takes_reference(name, author)}

    own, now_s = await context.reader.view(choose), context.node.now_ms() // 1_000
    try:
        is_kept = references is not None and await context.reader.run(lambda: references.keep(own, now_s))
    except OSError as error:
        raise storage_error(error, len(body)) from error
    return web.json_response({"held": len(own) if is_kept else 0})
