"""Reads and writes image files in S3-compatible storage.

Each file is stored as `HEX[0:2]/HEX`, where HEX is its SHA-256.

A failure raises `StorageUnavailable` and is never mistaken for a missing file. After an outage, calls fail
immediately until `probe` succeeds, so that the outage does not tie up the node's threads. Throttling, and trouble
with a single object, leave other calls alone. Calls block, so make them in an executor.
"""

import logging
import re
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from facechain.system.files.s3_errors import CHECKSUM_SETTING, NoSuchKeyError, S3Error, S3Trouble, code_of
from facechain.system.files.s3_folders import S3Client, S3Path

CLIENT_OPTIONS: Final = {
    "connect_timeout": 3,
    "read_timeout": 10,
    "retries": {"total_max_attempts": 3},
    "response_checksum_validation": "when_required",
}
"""Timeouts (in seconds) and retries for botocore, whose defaults take minutes to give up on a silent server.

The node compares each file with its SHA-256, and then asks its peers for a copy. It would never see the bytes of a
damaged file if botocore rejected them first.
"""
THROTTLED_SECONDS_MAX: Final = 60.0
"""A bucket that has throttled every request for this long counts as unavailable."""
SHORT_WAIT_SECONDS: Final = 2
LONG_WAIT_SECONDS: Final = 300
"""The waits that clients are told: for trouble that passes by itself, and for trouble that needs the operator."""
LOG_SECONDS: Final = 60.0
"""The shortest time between two log messages about the same kind of trouble."""

_STOPS_EVERYTHING: Final = frozenset({S3Trouble.OUTAGE, S3Trouble.CREDENTIALS, S3Trouble.NO_BUCKET})
_REFUSED: Final = (
    "the bucket of this node refuses the request; the node's log has the cause",
    LONG_WAIT_SECONDS,
)
_PUBLIC_REASONS: Final = {
    S3Trouble.THROTTLED: ("the bucket of this node is overloaded; try again shortly", SHORT_WAIT_SECONDS),
    S3Trouble.FAULTY: ("the bucket of this node fails for this file; try again later", SHORT_WAIT_SECONDS),
    S3Trouble.ARCHIVED: (
        "the file is archived in this node's bucket, and must be restored",
        LONG_WAIT_SECONDS,
    ),
    S3Trouble.FORBIDDEN: _REFUSED,
    S3Trouble.REJECTED: _REFUSED,
    S3Trouble.CHECKSUM: (
        f"the bucket of this node refuses upload checksums; start the node with {CHECKSUM_SETTING}",
        LONG_WAIT_SECONDS,
    ),
}
_OUTAGE: Final = "this node cannot use its image store at the moment; try again later", None

_NAME: Final = re.compile(r"([0-9a-f]{2})/(\1[0-9a-f]{62})")
_log = logging.getLogger(__name__)


class StorageUnavailable(OSError):
    """The S3 image store failed or refused a request. The message is safe to show publicly; the cause is logged."""

    def __init__(self, trouble: S3Trouble = S3Trouble.OUTAGE) -> None:
        reason, seconds = _PUBLIC_REASONS.get(trouble, _OUTAGE)
        super().__init__(reason)
        self.trouble = trouble
        self.wait_seconds = seconds
        """How long a client should wait before it asks again, or None for the node's usual time."""


class ObjectUnreadable(StorageUnavailable):
    """The bucket does not send one file, but others are not affected."""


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
        self._throttled_since: float | None = None
        self._logged_at: dict[S3Trouble, float] = {}
        self.is_available = True
        self.keeps_versions = False
        """Whether any answer to an upload or a deletion has shown that the bucket keeps old versions."""

    def client(self) -> S3Client:
        """Return the client, which connects on first use. Raise MissingPackageError without the extra `s3`."""
        with self._lock:
            if self._client is None:
                self._client = S3Client(CLIENT_OPTIONS, waits_out_throttling=False)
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

    def is_readable(self, digest: bytes) -> bool:
        """Return whether the bucket sends the beginning of a file within a few seconds."""
        return self.client().is_readable(self._path(digest))

    def write(self, digest: bytes, data: bytes) -> None:
        """Store the file `data` under its SHA-256, `digest`. Readers never see a partly written file."""
        with self._request() as client:
            self._note_versions(is_kept=client.write(self._path(digest), data))

    def delete(self, digest: bytes) -> bool:
        """Delete the file whose SHA-256 is `digest`, if the bucket has it. Return whether an old version may remain."""
        with suppress(NoSuchKeyError), self._request() as client:
            if client.delete(self._path(digest)):
                self._note_versions(is_kept=True)
                return True
        # Not every provider marks its answer, and some mark uploads without having any versions.
        return self.keeps_versions and self.may_have_versions(digest, if_unsupported=False)

    def may_have_versions(self, digest: bytes, *, if_unsupported: bool = True) -> bool:
        """Return False only if the bucket confirms that no version of a deleted file is left.

        `if_unsupported` is the answer for a provider that cannot list versions at all.
        """
        try:
            return self.client().has_versions(self._path(digest))
        except S3Error as error:  # the permission is optional
            return if_unsupported or code_of(error.__cause__ or error) != "NotImplemented"

    def _note_versions(self, *, is_kept: bool) -> None:
        if is_kept and not self.keeps_versions:
            _log.warning(
                "the bucket of %s keeps old versions, so erased files remain in it until a lifecycle rule "
                "expires them",
                self.url,
            )
            self.keeps_versions = True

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
        except S3Error as error:
            is_down = self._is_down(error.trouble, is_probe=is_probe) and not may_fail
            self._log_failure(error, is_down=is_down)
            if is_down:
                self.is_available = False
            raise StorageUnavailable(error.trouble) from error
        self._throttled_since = None

    def _is_down(self, trouble: S3Trouble, *, is_probe: bool) -> bool:
        if trouble is not S3Trouble.THROTTLED:
            return is_probe or trouble in _STOPS_EVERYTHING
        since = self._throttled_since = self._throttled_since or time.monotonic()
        return is_probe and time.monotonic() - since >= THROTTLED_SECONDS_MAX

    def _log_failure(self, error: S3Error, *, is_down: bool) -> None:
        now, logged_at = time.monotonic(), self._logged_at.get(error.trouble)
        if is_down and self.is_available:
            _log.error("the image store %s failed: %s", self.url, error.strerror)
        elif logged_at is None or now >= logged_at + LOG_SECONDS:
            _log.warning("a request for %s failed: %s", error.filename, error.strerror)
        else:
            return
        self._logged_at[error.trouble] = now
