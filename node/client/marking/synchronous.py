"""`MarkingClient`, the blocking version of `AsyncMarkingClient`, which it runs in a background thread."""

from __future__ import annotations

import threading
from collections.abc import Coroutine, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, Self, TypeVar

from ..base.asyncio_bridge import LoopThread
from ..base.checkpoint_status import MARGIN_BLOCKS
from .asynchronous import BACKLOG_BYTES_MAX, BACKLOG_MAX, WAIT_SECONDS, AsyncMarkingClient, Markable

if TYPE_CHECKING:
    from ....consensus.base.signing import LedgerKey
    from ....media.marks.generator_model import Model
    from ....media.marks.marker import MarkOptions
    from .results import ImageReceipt, MarkedImage

_Found = TypeVar("_Found")


class MarkingClient:
    """Marks images as AI-generated (C2PA manifest and watermark), and registers them under one key.

    Use it in a `with` statement, or call `open` and `close`. Any number of threads may share one client.
    After a fork, each process must open its own client; the processes may share the data directory.
    """

    def __init__(
        self,
        address: str | None = None,
        *,
        key: LedgerKey,
        certificate: Path | str,
        certificate_key: Path | str | None = None,
        sign_command: Sequence[str] = (),
        time_stamp_url: str | None = None,
        data_dir: Path | str | None = None,
        token: str | None = None,
        network: Path | str | None = None,
        keep_references: bool = False,
        backlog_max: int = BACKLOG_MAX,
        backlog_bytes_max: int = BACKLOG_BYTES_MAX,
        confirmations: int = MARGIN_BLOCKS,
    ) -> None:
        """Configure the client; see `AsyncMarkingClient` for the arguments."""
        self._client = AsyncMarkingClient(
            address,
            key=key,
            certificate=certificate,
            certificate_key=certificate_key,
            sign_command=sign_command,
            time_stamp_url=time_stamp_url,
            data_dir=data_dir,
            token=token,
            network=network,
            keep_references=keep_references,
            backlog_max=backlog_max,
            backlog_bytes_max=backlog_bytes_max,
            confirmations=confirmations,
        )
        self._thread: LoopThread | None = None
        self._lock = threading.Lock()

    def open(self) -> Self:
        """Check the certificate that signs C2PA manifests, and start sending queued registrations in the background.

        The node need not be running yet.
        """
        with self._lock:
            if self._thread is None:
                self._thread = LoopThread(self._client)
        return self

    def close(self) -> None:
        """Try for a few seconds to deliver the queued images, then stop. The rest stay on disk for the next client."""
        with self._lock:
            thread, self._thread = self._thread, None
            if thread is not None:
                thread.close()

    def __enter__(self) -> Self:
        return self.open()

    def __exit__(self, *_: object) -> None:
        self.close()

    def _run(self, work: Coroutine[Any, Any, _Found]) -> _Found:
        thread = self._thread
        if thread is None:
            work.close()
            raise RuntimeError(
                "the client is not open; use `with MarkingClient(…) as client`, or call `open()`"
            )
        return thread.run(work)

    def mark(
        self,
        image: Markable,
        model: Model | str,
        *,
        format: str | None = None,  # noqa: A002 - as in Pillow
        quality: int | None = None,
        publish: bool = False,
        perceptual_hash: bool = True,
        watermark: bool = True,
        options: MarkOptions | None = None,
        idempotency_key: str | None = None,
    ) -> MarkedImage:
        """Mark an image as AI-generated, and queue its registration on disk; see `AsyncMarkingClient.mark`."""
        return self._run(
            self._client.mark(
                image,
                model,
                format=format,
                quality=quality,
                publish=publish,
                perceptual_hash=perceptual_hash,
                watermark=watermark,
                options=options,
                idempotency_key=idempotency_key,
            )
        )

    def receipt(
        self, image: MarkedImage | str, *, wait: int = 0, timeout_seconds: float = WAIT_SECONDS
    ) -> ImageReceipt:
        """Return the registration status of an image that was passed to `mark`; see `AsyncMarkingClient.receipt`."""
        return self._run(self._client.receipt(image, wait=wait, timeout_seconds=timeout_seconds))

    def flush(self, *, wait: int = 0, timeout_seconds: float = WAIT_SECONDS) -> None:
        """Send all queued registrations to the node now; see `AsyncMarkingClient.flush`."""
        self._run(self._client.flush(wait=wait, timeout_seconds=timeout_seconds))

    def backlog(self) -> int:
        """Return how many images marked with this client's key are still queued on disk, unsent or unconfirmed."""
        return self._run(self._client.backlog())
