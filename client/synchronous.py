"""`NodeClient`, the blocking client for scripts, notebooks and threaded web services.

Each method runs the method of the same name of `AsyncNodeClient` on an event loop in a background thread.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Iterable, Iterator
from concurrent.futures import CancelledError
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.asyncio_bridge import BlockingClient, blocking

from .asynchronous import PATIENCE_SECONDS, AsyncNodeClient, Id

if TYPE_CHECKING:
    from facechain.client.auditing.image.bulk_audit import Audited
    from facechain.client.auditing.image.bulk_inputs import AuditSource
    from facechain.client.base.events import Event
    from facechain.client.base.low_level_client import NodeApi
    from facechain.media.files.image_finder import LeftOut
    from facechain.media.watermark.trustmark_reader import TrustMarkReader

    from .detecting import Detected


class NodeClient(BlockingClient[AsyncNodeClient]):
    """Blocking client for one node. Use it in a `with` block, or call `open` and `close`.

    Threads may share a client. It also works in a thread that runs an event loop, as in a notebook, but
    blocks that loop during each call. Coroutines should use `AsyncNodeClient`. Callbacks such as
    `on_progress` are called in other threads.
    """

    _USAGE = "with NodeClient(…) as node"

    def __init__(
        self,
        address: str | None = None,
        *,
        token: str | None = None,
        network: Path | str | None = None,
        data_dir: Path | None = None,
        patience_seconds: float = PATIENCE_SECONDS,
    ) -> None:
        """Configure the client; see `AsyncNodeClient` for the arguments."""
        make_client = partial(
            AsyncNodeClient,
            address,
            token=token,
            network=network,
            data_dir=data_dir,
            patience_seconds=patience_seconds,
        )
        super().__init__(make_client(), make_client)

    status = blocking(AsyncNodeClient.status)
    look_up = blocking(AsyncNodeClient.look_up)
    audit = blocking(AsyncNodeClient.audit)
    audit_batch = blocking(AsyncNodeClient.audit_batch)
    audit_data_set = blocking(AsyncNodeClient.audit_data_set)
    detect = blocking(AsyncNodeClient.detect)
    proof = blocking(AsyncNodeClient.proof)
    data_sets = blocking(AsyncNodeClient.data_sets)
    fetch = blocking(AsyncNodeClient.fetch)
    compliance = blocking(AsyncNodeClient.compliance)
    submit = blocking(AsyncNodeClient.submit)
    dry_run = blocking(AsyncNodeClient.dry_run)
    resume = blocking(AsyncNodeClient.resume)
    upload = blocking(AsyncNodeClient.upload)
    wait = blocking(AsyncNodeClient.wait)
    retract = blocking(AsyncNodeClient.retract)
    erase = blocking(AsyncNodeClient.erase)
    erase_attachments = blocking(AsyncNodeClient.erase_attachments)
    grant_view = blocking(AsyncNodeClient.grant_view)
    save_images = blocking(AsyncNodeClient.save_images)

    def ask[ResultT](self, question: Callable[[NodeApi], Awaitable[ResultT]]) -> ResultT:
        """Call a method of the low-level `NodeApi` and wait for it, as in `node.ask(lambda api: api.roles())`."""

        async def run() -> ResultT:
            return await question(self._client.api)

        return self._run(run())

    def audit_many(
        self, images: AuditSource | Iterable[AuditSource], *, regenerate: bool | None = None
    ) -> Iterator[Audited]:
        """Audit many images and yield one result for each; see `AsyncNodeClient.audit_many`."""
        yield from self._iterate(self._client.audit_many(images, regenerate=regenerate))

    def detect_many(
        self,
        images: Path | bytes | Iterable[Path | bytes],
        *,
        roots: bytes = b"",
        tsa_roots: bytes = b"",
        trustmarks: TrustMarkReader | None = None,
        on_left_out: Callable[[LeftOut], object] | None = None,
        upload: bool = False,
        regenerate: bool | None = None,
    ) -> Iterator[Detected]:
        """Run `detect` on many images and yield one result for each; see `AsyncNodeClient.detect_many`."""
        yield from self._iterate(
            self._client.detect_many(
                images,
                roots=roots,
                tsa_roots=tsa_roots,
                trustmarks=trustmarks,
                on_left_out=on_left_out,
                upload=upload,
                regenerate=regenerate,
            )
        )

    def events(self, *, statement: Id | None = None, from_height: int | None = None) -> Iterator[Event]:
        """Yield the node's events until another thread closes the client; see `AsyncNodeClient.events`."""
        try:
            yield from self._iterate(self._client.events(statement=statement, from_height=from_height))
        except CancelledError:
            if self._thread is not None:
                raise

    def _iterate[ResultT](self, items: AsyncGenerator[ResultT]) -> Iterator[ResultT]:
        """Iterate over an asynchronous generator from blocking code, by running it in the client's thread."""

        async def next_item() -> tuple[ResultT] | None:
            async for item in items:
                return (item,)
            return None

        thread = self._thread  # the items belong to its event loop, even if the client is opened again
        try:
            while (found := (self._run if thread is None else thread.run)(next_item())) is not None:
                yield found[0]
        except GeneratorExit:
            if thread is not None and thread.is_open:
                thread.run(items.aclose())
            raise
