"""Blocks with batches and requests about their files, on real nodes."""

from io import BytesIO

import aiohttp

from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.payloads import Stage
from facechain.consensus.withhold_or_erase_requests import UNPUBLISHED_DETAIL, Erasure
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.node.service import clock_ms
from facechain.node.wire.length_prefixed_files import join_objects

from .chain import STRANGER, SUBMITTER, ChainBuilder, make_genesis
from .folder_trees import list_of
from .live import TOKEN
from .live_folders import paths_in
from .pictures import picture_batch


class Authors:
    """Signs for a network in which `SUBMITTER` and `STRANGER` may both register images."""

    def __init__(self):
        self.genesis = make_genesis(time_ms=clock_ms() - 3_600_000, submitters=(SUBMITTER, STRANGER))
        self.builder = ChainBuilder(self.genesis)

    def batch(self, key, pictures, **header):
        payload, signed = picture_batch(pictures, **header)
        return self.builder.statement(key, payload, batch=signed)

    def unpublished(self, key, pictures):
        """Return the model's stage and the batch."""
        stage = Stage(
            stage_type=StageType.TRAINING,
            artifact=bytes(32),
            inputs=(),
            name="m",
            details=(UNPUBLISHED_DETAIL,),
        )
        model = self.builder.statement(key, stage)
        return model, self.batch(key, pictures, model=model.id)

    def erasure(self, key, batch, record=None):
        return self.builder.statement(key, Erasure(batch=batch.id, record=record).payload())

    async def mine(self, node, *statements):
        await node.node.submit_block(self.builder.mine(statements))


async def ask(node, path, body=None, *, method=None, kind="application/octet-stream"):
    """Return the status and the body of an answer."""
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": kind}
    method = method or ("GET" if body is None else "POST")
    async with (
        aiohttp.ClientSession(headers=headers) as session,
        session.request(method, f"http://{node.addresses.api}{path}", data=body) as answer,
    ):
        return answer.status, await answer.read()


async def offer(node, picture):
    """Upload a file by both routes, which must agree; return the status, 200 if it is accepted."""
    many, _ = await ask(node, "/v1/objects", BytesIO(join_objects([picture.data])))
    one, _ = await ask(node, f"/v1/objects/{picture.file_hash.hex()}", BytesIO(picture.data), method="PUT")
    assert one == many
    return one


async def shows(node, picture):
    """Tell whether a node serves a file and its thumbnail; both must agree."""
    file, small = [
        (await ask(node, f"{route}/{picture.file_hash.hex()}"))[0] for route in ("/v1/objects", "/thumbnail")
    ]
    assert file == small
    return file == 200


def on_disk(folder, picture):
    """Tell whether a data directory has a file, or its reference."""
    return bool(paths_in(folder, f"**/{picture.file_hash.hex()}"))


async def register(node, authors, key, pictures, *attachments, suffix="html", file_list=None, **header):
    """Mine a batch with a list, offer that list, and return the batch."""
    data = file_list or list_of(
        {f"{at}.png": item.data for at, item in enumerate(pictures)},
        {f"file-{at}.{suffix}": item for at, item in enumerate(attachments)},
    )
    details = tuple(sorted(RecordedFile.of(data).details(AttachmentKind.FILE_LIST).items()))
    stage = authors.builder.statement(
        key, Stage(stage_type=StageType.CLUSTERING, artifact=bytes(32), inputs=(), name="c", details=details)
    )
    batch = authors.batch(key, pictures, clustering=stage.id, **header)
    await authors.mine(node, stage, batch)
    assert await put(node, batch, data) == (200 if header.get("public", True) else 404)
    return batch


def path(batch, rest=""):
    return f"/v1/batches/{batch.id.hex()}/attachments{rest}"


async def put(node, batch, data, piece=None, offset=0):
    """Upload an attachment, or a piece of it, and return the status."""
    address = path(batch, f"/{sha256(data).hex()}?offset={offset}&size={len(data)}")
    return (await ask(node, address, BytesIO(piece or data), method="PUT"))[0]
