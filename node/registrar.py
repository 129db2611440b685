"""Registers pictures that came over a node's API, as `facechain submit` does with files.

Owns the limits of an archive that a program sends, and what the API answers when a picture is refused. The client library
makes the batch and speaks to the node, so a picture is read, signed and handed in the same way everywhere.

This is the only part of a node that imports the client library. Whoever starts a node hands it `register`.
"""

from __future__ import annotations

from io import BytesIO
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from ..media.files.archive import (
    ARCHIVE_STARTS,
    ARCHIVE_SUFFIX,
    ArchiveUnreadable,
    is_archive_name,
    list_members,
    open_zip,
)
from ..media.files.temporary import temporary_folder
from .api.base.limits import RETRY_AFTER_SECONDS
from .api.base.problems import RULE_STATUS, ApiProblem
from .client.asynchronous import AsyncNodeClient
from .client.base.errors import ClientError, UsageError
from .client.base.http import NodeRefused
from .client.base.threads import in_thread

if TYPE_CHECKING:
    from ..consensus.base.signing import LedgerKey

FILES_MAX: Final = 16_384
UNPACKED_BYTES_MAX: Final = 2**28
"""Of an archive: what its members may take together."""

TIMEOUT_SECONDS: Final = 60.0


async def register(content: bytes, *, key: LedgerKey, api: str, token: str) -> dict[str, Any]:
    """Register an image, or those of a zip archive, at the node at `api`; return the receipt as JSON.

    Raises:
        ApiProblem: says what the sender did wrong, or when to come again.
    """
    with temporary_folder() as folder:
        file = folder / f"images{ARCHIVE_SUFFIX}"
        is_archive = content.startswith(ARCHIVE_STARTS)
        try:
            if is_archive:
                await in_thread(_keep, content, file)
            async with AsyncNodeClient(api, token=token, data_dir=folder, patience_seconds=0) as client:
                receipt = await client.submit(
                    file if is_archive else [content], key=key, timeout_seconds=TIMEOUT_SECONDS
                )
        except ClientError as error:
            raise _problem(error, str(folder)) from error
    return receipt.to_json()


def _keep(content: bytes, file: Path) -> None:
    """Write an archive to a file, unless it holds more than one request may bring."""
    try:
        with open_zip(BytesIO(content), max_members=FILES_MAX) as archive:
            members = list_members(archive)
    except ArchiveUnreadable as error:
        raise UsageError("archive", expected=error.expected, got=error.got) from error
    if any(is_archive_name(path) for path, _ in members):
        raise UsageError("archive", expected="images", got="an archive in it")
    if sum(member.file_size for _, member in members) > UNPACKED_BYTES_MAX:
        raise UsageError("archive", expected=f"at most {UNPACKED_BYTES_MAX} bytes unpacked", got="more")
    file.write_bytes(content)


def _problem(error: ClientError, folder: str) -> ApiProblem:
    """Return what the sender is told; paths of this machine are none of their business."""
    message = error.diagnostics().replace(f"{folder}/", "")
    if isinstance(error, NodeRefused):
        seconds = error.retry_after_seconds
        if seconds is None:
            return ApiProblem(RULE_STATUS.get(error.code, 422), error.code, message)
        return ApiProblem(429, error.code, message, headers={"Retry-After": f"{seconds:.0f}"})
    if isinstance(error, UsageError):
        return ApiProblem(400, "image-refused", message, expected=error.expected, got=error.got)
    return ApiProblem(503, "busy", message, headers={"Retry-After": str(RETRY_AFTER_SECONDS)})
