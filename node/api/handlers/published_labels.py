"""Accepts and serves the one file of labels that a published batch's clustering stage records.

The node does not read the file. It sends it only as a download, so that no browser runs or shows an author's text.
"""

from __future__ import annotations

from aiohttp import web

from ....consensus.payloads import Stage
from ....consensus.statement import Statement
from ....consensus.withhold_or_erase_requests import FileState, Publication
from ....media.dataset.layout import PUBLISHED_LABELS_FILE
from ....media.dataset.published_labels import FILE_BYTES_MAX, RecordedFile
from ...image_store.label_status import parts_of, why_not_kept
from ...proofs.file_serving_status import BatchChoice
from ..base.chain_snapshot import ChainSnapshot
from ..base.error_responses import ApiProblem, batch_not_found
from ..base.image_file_storage import storage_error
from ..base.parameters import path_hash, read_body
from .bulk_uploads import OCTETS, held_objects
from .server_config_and_context import ApiContext, context_of


async def get_batch_labels(request: web.Request) -> web.Response:
    """Handle `GET /v1/batches/{id}/labels`: send a batch's published labels, if they were uploaded to this node."""
    batch, context, objects = path_hash(request, "id"), context_of(request), held_objects(request)
    first, recorded = await _recorded_file(context, batch)
    is_hidden = not context.reader.hidden.ids().isdisjoint((batch, first))
    data = (
        None
        if is_hidden
        else await context.reader.transfer(lambda: objects.get_labels(first, recorded.digest))
    )
    if data is None:
        text = f"this node lacks the labels of batch {batch.hex()}; ask the node to which it was submitted"
        raise ApiProblem(404, "object-not-available", text)
    headers = {"Content-Disposition": f'attachment; filename="{PUBLISHED_LABELS_FILE}"'}
    return web.Response(body=data, content_type=OCTETS, headers=headers)


async def put_batch_labels(request: web.Request) -> web.Response:
    """Handle `PUT /v1/batches/{id}/labels`: store the file that the batch's clustering stage records."""
    batch, context, objects = path_hash(request, "id"), context_of(request), held_objects(request)
    data = await read_body(request, context.config.read_body_seconds)
    if len(data) > FILE_BYTES_MAX:
        text = f"the labels have {len(data):,} bytes, and the limit is {FILE_BYTES_MAX:,}"
        raise ApiProblem(413, "oversized", text, expected=FILE_BYTES_MAX, got=len(data))
    first, recorded = await _recorded_file(context, batch)
    if (sent := await context.reader.transfer(lambda: RecordedFile.of(data))) != recorded:
        text = "the body does not have the hash and size that the batch's clustering stage records"
        raise ApiProblem(422, "object-mismatch", text, expected=recorded.digest.hex(), got=sent.digest.hex())
    try:
        is_new = await context.reader.transfer(lambda: objects.keep_labels(first, recorded.digest, data))
    except OSError as error:
        raise storage_error(error, len(data)) from error
    content = {"hash": recorded.digest.hex(), "size_bytes": len(data)}
    return web.json_response(content, status=201 if is_new else 200)


async def _recorded_file(context: ApiContext, batch: bytes) -> tuple[bytes, RecordedFile]:
    """Return the id of a batch's first part and the file that it records. Raise `ApiProblem` if none may be held."""
    # The mempool is read first, so that a statement which is mined in between is not missed.
    waiting, pool = dict[bytes, Statement](), context.node.pool
    if (pending := pool.get_by_id(batch)) is not None and (header := pending.header.batch) is not None:
        found = map(pool.get_by_id, (batch, header.model, header.clustering))
        waiting = {statement.id: statement for statement in found if statement is not None}
    return await context.reader.view(lambda snapshot: _decide(snapshot, batch, waiting))


def _decide(
    snapshot: ChainSnapshot, batch: bytes, waiting: dict[bytes, Statement]
) -> tuple[bytes, RecordedFile]:
    chain = snapshot.chain
    parts = parts_of(chain, snapshot.catalogue, batch)
    first, place = parts[0], chain.place_of(parts[0])
    pending = waiting[first].header if first in waiting else None
    header = pending if place is None else chain.header_at(place)[1]
    if header is None or header.batch is None or header.batch.part_index:
        raise batch_not_found(batch)
    mined = chain.statement(header.batch.clustering)
    clustering = waiting.get(header.batch.clustering) if mined is None else mined[1]
    stage = None if clustering is None else clustering.decode_payload()
    recorded = RecordedFile.in_stage(stage.details) if isinstance(stage, Stage) else None
    publication = BatchChoice.of(chain, header, waiting.get(header.batch.model)).publication
    if recorded is None or publication is not Publication.PUBLISHED:
        raise ApiProblem(404, "labels-not-published", f"batch {batch.hex()} has no published labels")
    gone = why_not_kept(chain, snapshot.files, parts, header.batch.clustering)
    if gone is FileState.ERASED:
        raise ApiProblem(410, "erased", "an image of the batch was erased, so nodes keep none of its labels")
    if gone is FileState.WITHDRAWN:
        text = "the batch or its clustering stage was withdrawn, so nodes no longer hand out its labels"
        raise ApiProblem(410, "withdrawn", text)
    return first, recorded
