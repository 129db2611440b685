"""Monitors the S3 bucket that holds the node's images, and retries writes and deletions after an outage."""

import asyncio
import logging
import time
from typing import Final

from facechain.node.image_store.storage.s3_bucket import StorageUnavailable
from facechain.node.image_store.storage.s3_files import BucketFiles
from facechain.node.image_store.storage.uploaded import UploadedFiles

STEP_SECONDS: Final = 2.0
PROBE_SECONDS: Final = 60.0
"""Seconds between health checks of the S3 bucket while it works. A failing bucket is checked much more often."""
COMPARE_SECONDS: Final = 86_400.0
"""Seconds between comparisons of the node's list with the bucket, which may have lost objects."""

_log = logging.getLogger(__name__)


async def maintain_bucket(files: UploadedFiles) -> None:
    """Monitor the S3 bucket until cancelled. Return at once if the node has no bucket.

    Between health checks, finish pending writes and deletions, and move local image files into the bucket.
    Compare the list of uploads with the bucket at once, and then daily.
    """
    if files.remote is None:
        return
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(_keep_comparing(files), name="compare-bucket")
        tasks.create_task(_keep_checking(files.remote), name="check-bucket")
        await _keep_maintaining(files, files.remote)


async def _keep_comparing(files: UploadedFiles) -> None:
    retry_seconds = STEP_SECONDS
    while True:
        steps = files.compare_with_bucket()
        try:
            while await asyncio.to_thread(next, steps, False):  # noqa: FBT003 - the value when no step is left
                pass
        except Exception as error:  # noqa: BLE001 - a bucket problem must not stop the node
            _log.warning("could not list the bucket; trying again in %g s: %s", retry_seconds, error)
            await asyncio.sleep(retry_seconds)
            retry_seconds = min(2 * retry_seconds, COMPARE_SECONDS / 24)
        else:
            retry_seconds = STEP_SECONDS
            await asyncio.sleep(COMPARE_SECONDS)


async def _keep_checking(remote: BucketFiles) -> None:
    """Find out whether the bucket still sends files, and whether the old versions of erased files have expired."""
    while True:
        try:
            if remote.bucket.is_available:
                await asyncio.to_thread(remote.check_reads)
            while remote.bucket.is_available and await asyncio.to_thread(remote.check_old_versions):
                pass
        except Exception:  # noqa: BLE001 - a bucket problem must not stop the node
            _log.exception("could not check the image store")
        await asyncio.sleep(PROBE_SECONDS)


async def _keep_maintaining(files: UploadedFiles, remote: BucketFiles) -> None:
    bucket, probe_at = remote.bucket, 0.0
    while True:
        try:
            if not bucket.is_available or time.monotonic() >= probe_at:
                await asyncio.to_thread(bucket.probe)
                probe_at = time.monotonic() + PROBE_SECONDS
            if await asyncio.to_thread(files.maintain):
                continue
        except StorageUnavailable as error:  # the bucket has logged it
            if bucket.is_available:
                await asyncio.sleep(min(error.wait_seconds or 0, PROBE_SECONDS))
        except Exception:  # noqa: BLE001 - a bucket problem must not stop the node
            _log.exception("could not maintain the image store")
            await asyncio.sleep(PROBE_SECONDS)
        await asyncio.sleep(STEP_SECONDS)
