"""`MarkingClient`, the blocking version of `AsyncMarkingClient`, which it runs in a background thread."""

from __future__ import annotations

import os
import threading
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Self

from facechain.client.base.asyncio_bridge import BlockingClient, blocking
from facechain.client.base.checkpoint_status import MARGIN_BLOCKS

from .asynchronous import BACKLOG_BYTES_MAX, BACKLOG_MAX, AsyncMarkingClient

if TYPE_CHECKING:
    from facechain.consensus.base.signing import LedgerKey


class MarkingClient(BlockingClient[AsyncMarkingClient]):
    """Marks images as AI-generated (C2PA manifest and watermark), and registers them under one key.

    Use it in a `with` statement, or call `open` and `close`. Any number of threads may share one client.
    After a fork, each process must open the client again, or create its own; the processes may share the data directory.
    """

    _USAGE = "with MarkingClient(…) as client"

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
        make_client = partial(
            AsyncMarkingClient,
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
        super().__init__(make_client(), make_client)
        self._locks: dict[int, threading.Lock] = {}

    @property
    def _lock(self) -> threading.Lock:
        """This process's lock. A forked child cannot use its parent's, which another thread may have held."""
        return self._locks.setdefault(os.getpid(), threading.Lock())

    def open(self) -> Self:
        """Check the certificate that signs C2PA manifests, and start sending queued registrations in the background.

        The node need not be running yet.
        """
        with self._lock:
            return super().open()

    def close(self) -> None:
        """Try for a few seconds to deliver the queued images, then stop.

        Any images that were not delivered stay on disk for the next client.
        """
        with self._lock:
            super().close()

    mark = blocking(AsyncMarkingClient.mark)
    receipt = blocking(AsyncMarkingClient.receipt)
    flush = blocking(AsyncMarkingClient.flush)
    backlog = blocking(AsyncMarkingClient.backlog)
