"""Reads and writes image files in S3-compatible storage, through s3fs.

Each file is stored as `HEX[0:2]/HEX`, where HEX is its SHA-256.

Any server or network failure raises `StorageUnavailable` and is never mistaken for a missing file. After a
failure, calls fail immediately until `probe` succeeds, so that an outage does not tie up the node's threads.
Calls block, so make them in an executor.
"""

from __future__ import annotations

import logging
import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

CLIENT_OPTIONS: Final = {"connect_timeout": 3, "read_timeout": 10, "retries": {"total_max_attempts": 2}}
"""Timeouts (in seconds) and retries for botocore, whose defaults take minutes to give up on a silent server."""

_NAME: Final = re.compile(r"([0-9a-f]{2})/(\1[0-9a-f]{62})")
_log = logging.getLogger(__name__)


class StorageUnavailable(OSError):
    """The S3 image store failed or refused a request. The message is safe to show publicly; the cause is logged."""

    def __init__(self) -> None:
        super().__init__("this node cannot use its image store at the moment; try again later")


class _NoSuchKey(Exception):
    """The S3 bucket exists, but does not have the requested file."""


class S3Bucket:
    """The image files stored under one path prefix in an S3 bucket.

    The server's address and the credentials come from the usual `AWS_*` variables and files.
    """

    def __init__(self, url: str) -> None:
        """Use the bucket at `url`, which is `s3://BUCKET` or `s3://BUCKET/PREFIX`. No connection is made yet."""
        self.url = url.rstrip("/")
        self._name, _, prefix = self.url.removeprefix("s3://").partition("/")
        self._prefix = f"{prefix}/" if prefix else ""
        self._lock = threading.Lock()
        self._client: Any = None
        self.is_available = True

    def client(self) -> Any:
        """Return the s3fs client, which connects on first use.

        Raises ModuleNotFoundError if facechain was installed without its `s3` extra.
        """
        with self._lock:
            if self._client is None:
                import s3fs  # noqa: PLC0415 - an extra

                self._client = s3fs.S3FileSystem(
                    config_kwargs=dict(CLIENT_OPTIONS), use_listings_cache=False, skip_instance_cache=True
                )
                self._client.retries = 1  # botocore already tries again
            return self._client

    def probe(self) -> None:
        """Check that the S3 bucket can be listed. If so, allow requests again after an earlier failure."""
        with self._request(is_probe=True) as client:
            client.call_s3("list_objects_v2", Bucket=self._name, Prefix=self._prefix, MaxKeys=1)
        if not self.is_available:
            self.is_available = True
            _log.info("the image store %s is available again", self.url)

    def read(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return the file whose SHA-256 is `digest`, or its first `size` bytes. Return None if the bucket lacks it."""
        with suppress(_NoSuchKey), self._request() as client:
            # Always request a range. Otherwise s3fs first asks for the size, and that error does not
            # distinguish a missing key from a missing bucket.
            return bytes(client.cat_file(self._path(digest), start=0, end=None if size < 0 else size))
        return None

    def write(self, digest: bytes, data: bytes) -> None:
        """Store the file `data` under its SHA-256, `digest`. Readers never see a partly written file."""
        with self._request() as client:
            client.pipe_file(self._path(digest), data)

    def delete(self, digest: bytes) -> None:
        """Delete the file whose SHA-256 is `digest`, if the bucket has it."""
        with suppress(_NoSuchKey), self._request() as client:
            client.rm_file(self._path(digest))

    def page(self, token: str | None) -> tuple[list[tuple[bytes, int]], str | None]:
        """List the (hash, size in bytes) of up to 1,000 S3 objects, and return them with the next page's token.

        Pass None as `token` for the first page. The returned token is None after the last page.
        """
        more = {} if token is None else {"ContinuationToken": token}
        with self._request() as client:
            answer = client.call_s3("list_objects_v2", Bucket=self._name, Prefix=self._prefix, **more)
        found = [
            (bytes.fromhex(name[2]), int(item["Size"]))
            for item in answer.get("Contents", ())
            if (name := _NAME.fullmatch(item["Key"].removeprefix(self._prefix)))
        ]
        return found, answer.get("NextContinuationToken") if answer.get("IsTruncated") else None

    def _path(self, digest: bytes) -> str:
        name = digest.hex()
        return f"{self._name}/{self._prefix}{name[:2]}/{name}"

    @contextmanager
    def _request(self, *, is_probe: bool = False) -> Iterator[Any]:
        if not self.is_available and not is_probe:
            raise StorageUnavailable
        client = self.client()
        try:
            yield client
        except Exception as error:  # s3fs, botocore and aiohttp each have their own exception types
            if _code(error) == "NoSuchKey":
                raise _NoSuchKey from error
            if self.is_available:
                _log.error("the image store %s failed: %s: %s", self.url, type(error).__name__, error)
            if is_probe or not isinstance(error, PermissionError):  # a refused write must not stop reads
                self.is_available = False
            raise StorageUnavailable from error


def _code(error: Exception) -> str | None:
    """Return the S3 error code behind an s3fs exception, or None.

    The exception's type is not enough: it is FileNotFoundError for a missing bucket as well as a missing
    file.
    """
    response = getattr(error.__cause__, "response", None)
    return response.get("Error", {}).get("Code") if isinstance(response, dict) else None
