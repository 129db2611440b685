"""Monitors the S3 bucket that holds the node's images, and retries writes and deletions after an outage."""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Final

from facechain.node.image_store.storage.s3_bucket import StorageUnavailable
from facechain.node.image_store.storage.uploaded import UploadedFiles

STEP_SECONDS: Final = 2.0
PROBE_SECONDS: Final = 60.0
"""Seconds between health checks of the S3 bucket while it works. A failing bucket is checked much more often."""

_log = logging.getLogger(__name__)


async def maintain_bucket(files: UploadedFiles) -> None:
    """Monitor the S3 bucket until cancelled. Return at once if the node has no bucket.

    Between health checks, finish pending writes and deletions, and move local image files into the bucket.
    """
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
        except Exception:  # noqa: BLE001 - a bucket problem must not stop the node
            _log.exception("could not maintain the image store")
            await asyncio.sleep(PROBE_SECONDS)
        await asyncio.sleep(STEP_SECONDS)
