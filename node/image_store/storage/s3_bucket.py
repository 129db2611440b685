"""Reads and writes image files in S3-compatible storage.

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
from typing import Final

from facechain.media.files.s3_folders import NoSuchKeyError, S3Client, S3Path

CLIENT_OPTIONS: Final = {"connect_timeout": 3, "read_timeout": 10, "retries": {"total_max_attempts": 2}}
"""Timeouts (in seconds) and retries for botocore, whose defaults take minutes to give up on a silent server."""

_NAME: Final = re.compile(r"([0-9a-f]{2})/(\1[0-9a-f]{62})")
_log = logging.getLogger(__name__)


class StorageUnavailable(OSError):
    """The S3 image store failed or refused a request. The message is safe to show publicly; the cause is logged."""

    def __init__(self) -> None:
        super().__init__("this node cannot use its image store at the moment; try again later")


class S3Bucket:
    """The image files stored under one path prefix in an S3 bucket.

    The server's address and the credentials come from the usual `AWS_*` variables and files.
    """

    def __init__(self, url: str) -> None:
        """Use the bucket at `url`, which is `s3://BUCKET` or `s3://BUCKET/PREFIX`. No connection is made yet."""
        self.url = url.rstrip("/")
        name, _, prefix = self.url.removeprefix("s3://").partition("/")
        self._root = S3Path(bucket=name, key=prefix)
        self._lock = threading.Lock()
        self._client: S3Client | None = None
        self.is_available = True

    def client(self) -> S3Client:
        """Return the client, which connects on first use. Raise MissingPackageError without the extra `s3`."""
        with self._lock:
            if self._client is None:
                self._client = S3Client(CLIENT_OPTIONS)
            return self._client

    def probe(self) -> None:
        """Check that the S3 bucket can be listed. If so, allow requests again after an earlier failure."""
        with self._request(is_probe=True) as client:
            client.page(self._root, None, limit=1)
        if not self.is_available:
            self.is_available = True
            _log.info("the image store %s is available again", self.url)

    def read(self, digest: bytes, *, size: int = -1) -> bytes | None:
        """Return the file whose SHA-256 is `digest`, or its first `size` bytes. Return None if the bucket lacks it."""
        with suppress(NoSuchKeyError), self._request() as client:
            return client.read(self._path(digest), None if size < 0 else size)
        return None

    def write(self, digest: bytes, data: bytes) -> None:
        """Store the file `data` under its SHA-256, `digest`. Readers never see a partly written file."""
        with self._request() as client:
            client.write(self._path(digest), data)

    def delete(self, digest: bytes) -> None:
        """Delete the file whose SHA-256 is `digest`, if the bucket has it."""
        with suppress(NoSuchKeyError), self._request() as client:
            client.delete(self._path(digest))

    def page(
        self, token: str | None, *, may_fail: bool = False
    ) -> tuple[list[tuple[bytes, int]], str | None]:
        """List the (hash, size in bytes) of up to 1,000 S3 objects, and return them with the next page's token.

        Pass None as `token` for the first page. The returned token is None after the last page.
        With `may_fail`, a failure does not stop other requests.
        """
        with self._request(may_fail=may_fail) as client:
            files, next_token = client.page(self._root, token)
        found = [(bytes.fromhex(match[2]), size) for name, size in files if (match := _NAME.fullmatch(name))]
        return found, next_token

    def _path(self, digest: bytes) -> S3Path:
        name = digest.hex()
        return self._root / name[:2] / name

    @contextmanager
    def _request(self, *, is_probe: bool = False, may_fail: bool = False) -> Iterator[S3Client]:
        if not self.is_available and not is_probe:
            raise StorageUnavailable
        client = self.client()
        try:
            yield client
        except NoSuchKeyError:
            raise
        except OSError as error:
            if self.is_available:
                cause = error.__cause__ or error
                _log.error("the image store %s failed: %s: %s", self.url, type(cause).__name__, cause)
            is_harmless = may_fail or isinstance(
                error, PermissionError
            )  # a refused write must not stop reads
            if is_probe or not is_harmless:
                self.is_available = False
            raise StorageUnavailable from error
