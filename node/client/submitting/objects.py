"""The images of a batch, handed to the node: for its explorer, or encrypted for the batch's viewers.

Owns the upload. What a node does not take is said in the receipt and fails nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from ..base.errors import ClientError
from ..base.threads import in_thread

if TYPE_CHECKING:
    from ....consensus.records import Records
    from ..base.api import NodeApi
    from ..batch.folder import BatchFolder
    from .outbox import Draft

UPLOADS_AT_ONCE: Final = 8
"""Images on their way to a node that takes one at a time."""

GROUPS_AT_ONCE: Final = 2
GROUP_IMAGES: Final = 4_096
GROUP_BYTES: Final = 8 * 2**20
"""Requests on their way to a node that takes many images in one, and what one of them holds."""

Progress = Callable[[str, int, int], None]


async def send_objects(
    client: NodeApi,
    draft: Draft,
    records: Records,
    folder: BatchFolder | None,
    on_progress: Progress,
    *,
    content_key: bytes | None = None,
) -> dict[str, Any]:
    """Upload every image once; return `sent`, and `skipped` with the reason when not all were taken.

    `content_key`: that of a batch whose images are encrypted.
    """
    from ..batch.folder import read_batch, read_objects

    hashes = list(dict.fromkeys(records.file_hashes()))
    total = len(hashes)
    upload = _Upload(client, total, on_progress)
    try:
        if folder is None:
            folder = await asyncio.to_thread(read_batch, Path(draft.path), skip_damaged=True)
        is_same, read = folder.records == records, read_objects
        if content_key is not None:
            from ..batch.sealing import read_sealed_objects

            is_same = folder.manifest_hash == draft.manifest_hash
            read = partial(read_sealed_objects, content_key)
        if not is_same:
            return {"sent": 0, "skipped": f"{draft.path} holds another batch now"}
        missing = await client.missing_objects(hashes)
        if missing is None:
            await upload.run(read(folder))
        else:
            upload.count(total - len(missing))
            await upload.run_many(read(folder, wanted=missing))
    except ClientError as error:
        upload.refusal = error.diagnostics()
    return (
        {"sent": upload.sent} if upload.refusal is None else {"sent": upload.sent, "skipped": upload.refusal}
    )


class _Upload:
    """Uploads from one iterator, several at a time, until one is refused."""

    def __init__(self, client: NodeApi, total: int, on_progress: Progress) -> None:
        self.client = client
        self.total = total
        self.on_progress = on_progress
        self.sent = 0
        self.refusal: str | None = None

    async def run(self, objects: Iterator[tuple[bytes, bytes]]) -> None:
        """Send everything; raises what reading the images raises."""
        await self._work_together([self._work(objects) for _ in range(UPLOADS_AT_ONCE)])

    async def run_many(self, objects: Iterator[tuple[bytes, bytes]]) -> None:
        """Send everything, many images in a request; raises what reading the images raises."""
        groups = _groups(objects)
        reading = asyncio.Lock()
        await self._work_together([self._work_many(groups, reading) for _ in range(GROUPS_AT_ONCE)])

    async def _work_together(self, work: Sequence[Coroutine[Any, Any, None]]) -> None:
        workers = [asyncio.create_task(item) for item in work]
        try:
            await asyncio.gather(*workers)
        finally:
            for worker in workers:
                worker.cancel()
            await asyncio.gather(*workers, return_exceptions=True)

    async def _work(self, objects: Iterator[tuple[bytes, bytes]]) -> None:
        while self.refusal is None:
            item = next(objects, None)
            if item is None:
                return
            try:
                await self.client.put_object(*item)
            except ClientError as error:
                self.refusal = error.diagnostics()
                return
            self.count(1)

    async def _work_many(self, groups: Iterator[list[bytes]], reading: asyncio.Lock) -> None:
        while self.refusal is None:
            async with reading:
                group: list[bytes] = await in_thread(next, groups, [])
            if not group:
                return
            try:
                await self.client.put_objects(group)
            except ClientError as error:
                self.refusal = error.diagnostics()
                return
            self.count(len(group))

    def count(self, images: int) -> None:
        """Note that the node holds so many more."""
        self.sent += images
        self.on_progress("images", self.sent, self.total)


def _groups(objects: Iterator[tuple[bytes, bytes]]) -> Iterator[list[bytes]]:
    """Yield images in groups for one request each."""
    group: list[bytes] = []
    size = 0
    for _, data in objects:
        if group and (size + len(data) > GROUP_BYTES or len(group) == GROUP_IMAGES):
            yield group
            group, size = [], 0
        group.append(data)
        size += len(data)
    if group:
        yield group
