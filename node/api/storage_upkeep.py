"""Background work on a node's bucket: noticing the start and end of an outage, and finishing what it interrupted."""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Final

from ..pictures.bucket import StorageUnavailable
from ..pictures.uploaded import UploadedFiles

STEP_SECONDS: Final = 2.0
PROBE_SECONDS: Final = 60.0
"""Between two checks of a bucket that works. One that failed is checked at every step."""

_log = logging.getLogger(__name__)


async def maintain_bucket(files: UploadedFiles) -> None:
    """Run until cancelled; return at once if the node has no bucket."""
    if files.remote is None:
        return
    bucket, probe_at = files.remote.bucket, 0.0
    while True:
        try:
            if not bucket.is_available or time.monotonic() >= probe_at:
                await asyncio.to_thread(bucket.probe)
                probe_at = time.monotonic() + PROBE_SECONDS
            if await asyncio.to_thread(files.maintain):
                continue
        except StorageUnavailable:  # the bucket has logged it
            if bucket.is_available:  # access was denied, which will not change soon
                await asyncio.sleep(PROBE_SECONDS)
        except Exception:  # noqa: BLE001 - whatever is wrong with the bucket, the node stays up
            _log.exception("could not maintain the image store")
            await asyncio.sleep(PROBE_SECONDS)
        await asyncio.sleep(STEP_SECONDS)
