"""Lists, reads and writes the files below an `s3://BUCKET/PREFIX` URL as if they were in a folder.

It needs the extra `s3`. The server's address and the credentials come from the usual `AWS_*` variables and files.

botocore repeats a request that was throttled or dropped. s3fs's own retries are off, because they would multiply with
botocore's, and a silent server would take many minutes to fail. `S3Client` adds what botocore leaves out: it repeats a
download that broke off, ends an upload to a silent server, and reads the credentials again when they are refused.
"""

import asyncio
import concurrent.futures
import math
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from copy import deepcopy
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

from facechain.system.errors import ConfigError, FileRejected, MissingPackageError
from facechain.system.install_advice import install_advice

from .bounded_read import MAX_FILE_BYTES
from .file_names import system_prefix_of
from .file_sources import FILES_MAX, HEAD_BYTES
from .s3_errors import S3Error, S3Trouble, code_of, is_broken_answer, s3_error, status_of, trouble_of

SCHEME: Final = "s3://"
KEY_BYTES_MAX: Final = 1_024
CONNECTIONS: Final = 32
"""Most requests that are sent to the S3 server at the same time."""
FOLDER_OPTIONS: Final = {"connect_timeout": 10, "read_timeout": 25, "max_pool_connections": CONNECTIONS}
"""The options of botocore with which a command reads and writes a folder. Timeouts are in seconds."""
PATIENCE_SECONDS: Final = 30.0
"""After this long, a request is repeated only if it is a download that has broken off for the first time.

botocore's own retries may add 15 seconds.
"""
UPLOAD_TIMEOUTS: Final = 3
"""An upload waits for its answer this many times as long as other requests.

On a slow line, much of the file is still in the system's buffers when that wait begins.
"""
UPLOAD_BYTES_PER_SECOND_MIN: Final = 1_000
"""An upload that is slower than this counts as stalled, even if the server answers other requests."""
BROKEN_ANSWERS_MAX: Final = 5
"""How often a download may break off before it counts as failed."""
QUESTION_SECONDS: Final = 5.0
"""The time limit of a request that only finds out whether the server works."""
RENEWAL_SECONDS: Final = 5.0
"""The shortest time between two readings of the credentials, each of which sets up a new session."""
FAULTY_FILES_MAX: Final = 3
"""If the server fails for this many files in a row, a command takes that for an outage."""

_MAY_BE_RENEWED: Final = frozenset({S3Trouble.CREDENTIALS, S3Trouble.FORBIDDEN})
_ONE_FILE_ONLY: Final = frozenset(
    {
        S3Trouble.MISSING,
        S3Trouble.ARCHIVED,
        S3Trouble.DAMAGED,
        S3Trouble.FORBIDDEN,
        S3Trouble.REJECTED,
        S3Trouble.FAULTY,
    }
)


@dataclass(frozen=True, slots=True, kw_only=True)
class S3Path:
    """The place of a file or folder in S3. Like a `Path`, it is extended with `/`, and `str` gives its URL."""

    bucket: str
    key: str

    def __str__(self) -> str:
        return f"{SCHEME}{self.bucket}/{self.key}".removesuffix("/")

    def __truediv__(self, name: str) -> S3Path:
        return S3Path(bucket=self.bucket, key=self.prefix + name)

    @property
    def name(self) -> str:
        """The last part of the URL."""
        return str(self).rpartition("/")[2]

    @property
    def prefix(self) -> str:
        """The text with which the keys of all files in this folder begin."""
        return f"{self.key}/" if self.key else ""


def location_of(given: Path | S3Path | str) -> Path | S3Path:
    """Return an `S3Path` for a text that begins with `s3://`, and a `Path` for any other."""
    if not isinstance(given, str):
        return given
    if not given.startswith(SCHEME):
        return Path(given)
    bucket, _, key = given.removeprefix(SCHEME).partition("/")
    if not bucket:
        raise ConfigError(
            f"{given} does not specify a bucket", advice="use the form s3://BUCKET or s3://BUCKET/PREFIX"
        )
    return S3Path(bucket=bucket, key=key.rstrip("/"))


class S3Client:
    """A connection to S3, which several threads may share. Every failed request raises an `S3Error`."""

    def __init__(
        self, options: Mapping[str, object] = FOLDER_OPTIONS, *, waits_out_throttling: bool = True
    ) -> None:
        """Create the client with these options of botocore. It connects on first use.

        A server turns `waits_out_throttling` off, and asks its own clients to wait instead.
        """
        self._options, self._waits_out_throttling = options, waits_out_throttling
        self._files = _new_file_system(options)
        self._spare = _new_file_system(options)
        """A second session, whose requests need not wait when uploads occupy all the connections of the first."""
        self._lock = threading.Lock()
        self._renewed_at = -math.inf
        self._adjusted: object = None
        """The client of botocore whose timeouts and checks have been adjusted."""

    def __reduce__(self) -> tuple[object, ...]:
        return partial(S3Client, waits_out_throttling=self._waits_out_throttling), (self._options,)

    def sizes(self, folder: S3Path, *, prefix: str | None = None) -> Iterator[tuple[str, int]]:
        """Yield the relative name and the size in bytes of each file in a folder and its subfolders."""
        token = None
        while True:
            files, token = self.page(folder, token, prefix=prefix or "")
            yield from files
            if token is None:
                return

    def page(
        self, folder: S3Path, token: str | None, *, prefix: str = "", limit: int = 1_000
    ) -> tuple[list[tuple[str, int]], str | None]:
        """Return the relative name and size in bytes of up to `limit` files in a folder, and the next page's token.

        Pass None as `token` for the first page. The returned token is None after the last page.
        """
        more = {} if token is None else {"ContinuationToken": token}
        answer = self._call(folder, "list_objects_v2", Prefix=folder.prefix + prefix, MaxKeys=limit, **more)
        files = [
            (item["Key"].removeprefix(folder.prefix), int(item["Size"]))
            for item in answer.get("Contents", ())
            if not item["Key"].endswith("/")  # some programs mark a folder with such an empty object
        ]
        return files, answer["NextContinuationToken"] if answer.get("IsTruncated") else None

    def read(self, file: S3Path, size_bytes: int | None, *, max_bytes: float = math.inf) -> bytes:
        """Return the first `size_bytes` of a file, or all of it if it is shorter.

        If `size_bytes` is None, return the whole file, after botocore has compared it with its stored checksum.
        Raise FileRejected if that file is larger than `max_bytes`.
        """
        if size_bytes == 0:
            return b""
        if size_bytes is not None:
            return self._request(file, partial(_download_start, file, size_bytes), is_object=True)
        if (data := self._request(file, partial(_download, file, max_bytes), is_object=True)) is None:
            raise FileRejected(f"{file} is larger than the limit of {max_bytes:,} bytes")
        return data

    def is_readable(self, file: S3Path) -> bool:
        """Return whether the server sends the first byte of a file within a few seconds."""
        try:
            self._repeated(partial(_download_start, file, 1, timeout=QUESTION_SECONDS))
        except Exception:  # noqa: BLE001 - see `_request`
            return False
        return True

    def write(self, file: S3Path, data: bytes, media_type: str | None = None) -> bool:
        """Create or replace a file. Readers never see a part of it. Return whether the bucket keeps old versions."""
        more = {"ContentType": media_type} if media_type else {}
        return _shows_versions(self._request(file, partial(self._upload, file, data, more), is_object=True))

    def delete(self, file: S3Path) -> bool:
        """Delete a file. Return whether the bucket keeps old versions, so that the content is still there."""
        return _shows_versions(self._call(file, "delete_object", Key=file.key))

    def has_versions(self, file: S3Path) -> bool:
        """Return whether any version of a file is left. This needs the permission `s3:ListBucketVersions`."""
        answer = self._call(file, "list_object_versions", Prefix=file.key)
        return bool(answer.get("Versions") or answer.get("IsTruncated"))

    def _upload(self, file: S3Path, data: bytes, more: Mapping[str, str], files: Any) -> Any:
        """Send a file, and wait for as long as the server answers other requests.

        aiohttp starts its timeout only once the body is sent, so it would wait for ever if a server never takes it.
        """
        seconds = files.s3.meta.config.read_timeout
        limit = UPLOAD_TIMEOUTS * (seconds or math.inf) + len(data) / UPLOAD_BYTES_PER_SECOND_MIN
        deadline = time.monotonic() + limit
        request = files._call_s3("put_object", Bucket=file.bucket, Key=file.key, Body=data, **more)  # noqa: SLF001
        upload = asyncio.run_coroutine_threadsafe(request, files.loop)
        try:
            while not concurrent.futures.wait([upload], seconds).done:
                is_stalled = time.monotonic() >= deadline or not self._answers(file, seconds)
                if is_stalled and not upload.done():
                    raise TimeoutError("the server did not accept the upload in time")
            return upload.result()
        finally:
            upload.cancel()

    def _answers(self, file: S3Path, seconds: float) -> bool:
        """Return whether the server answers a request about a file in time. A refusal is an answer too."""
        try:
            _list_first(self._spare, file, seconds)
        except Exception as error:  # noqa: BLE001 - see `_request`
            return status_of(error) != 0
        return True

    def _call(self, path: S3Path, operation: str, **parameters: object) -> Any:
        def send(files: Any) -> Any:
            return files.call_s3(operation, Bucket=path.bucket, **parameters)

        return self._request(path, send, is_object="Key" in parameters)

    def _request[ResultT](self, path: S3Path, send: Callable[[Any], ResultT], *, is_object: bool) -> ResultT:
        try:
            return self._repeated(send)
        except MemoryError:
            raise
        except Exception as error:  # s3fs, botocore and aiohttp each have their own exception types
            trouble = self._trouble_with(path, error) if is_object else trouble_of(error)
            raise s3_error(trouble, error, str(path)) from error

    def _repeated[ResultT](self, send: Callable[[Any], ResultT]) -> ResultT:
        """Call `send` with the file system of s3fs, and again after a failure that may have passed."""
        deadline, is_renewed, attempt = time.monotonic() + PATIENCE_SECONDS, False, 0
        while True:
            files, attempt = self._files, attempt + 1
            try:
                self._adjust(files.s3)
                return send(files)
            except Exception as error:
                trouble = trouble_of(error)
                if attempt == 1 and is_broken_answer(error):
                    continue
                if trouble in _MAY_BE_RENEWED and not is_renewed and self._renew(files):
                    is_renewed = True
                elif time.monotonic() >= deadline:
                    raise
                elif trouble is S3Trouble.THROTTLED and self._waits_out_throttling:
                    time.sleep(1)
                elif not is_broken_answer(error) or attempt >= BROKEN_ANSWERS_MAX:
                    raise

    def _adjust(self, client: Any) -> None:
        if client is not self._adjusted:
            with self._lock:
                client.meta.events.register("needs-retry.s3", _stop_after_second_timeout, unique_id=__name__)
                lengthen = partial(_lengthen_timeout, client.meta.config.read_timeout)
                client.meta.events.register("before-call.s3.PutObject", lengthen, unique_id=f"{__name__}.put")
                client.meta.events.register(
                    "before-call.s3.GetObject", _skip_checksum_of_range, unique_id=f"{__name__}.get"
                )
                self._adjusted = client

    def _renew(self, refused: object) -> bool:
        """Replace the session whose request was `refused`, and return whether there is a newer one.

        botocore renews the credentials of a role by itself, but reads a file of credentials once for each session.
        """
        with self._lock:
            if self._files is refused and time.monotonic() >= self._renewed_at + RENEWAL_SECONDS:
                self._files, self._renewed_at = _new_file_system(self._options), time.monotonic()
            return self._files is not refused

    def _trouble_with(self, file: S3Path, error: Exception) -> S3Trouble:
        """Return what a failed request for one file means. If the error leaves that open, list the file to find out."""
        trouble, is_signature = trouble_of(error), code_of(error) == "SignatureDoesNotMatch"
        operation = getattr(error.__cause__, "operation_name", None)
        is_refused_read = trouble is S3Trouble.FORBIDDEN and operation == "GetObject"
        if not (trouble is S3Trouble.OUTAGE or is_refused_read or is_signature):
            return trouble
        try:
            answer = _list_first(self._files, file, QUESTION_SECONDS)
        except Exception:  # noqa: BLE001 - see `_request`
            return trouble
        if is_refused_read:  # Amazon answers 403 for a missing key, unless the whole bucket may be listed
            keys = [item["Key"] for item in answer.get("Contents", ())]
            may_exist = file.key in keys if keys else answer.get("IsTruncated")
            return trouble if may_exist else S3Trouble.MISSING
        if not is_signature:
            return S3Trouble.FAULTY
        # The listing's signature was accepted, so the credentials are right. Google rejects that of an upload with a
        # checksum, and a proxy that rewrites unusual names spoils that of any request for such a file.
        return S3Trouble.CHECKSUM if operation == "PutObject" else S3Trouble.REJECTED


def _list_first(files: Any, file: S3Path, seconds: float) -> Any:
    """Ask for the first key that begins with a file's key. That is the file itself, if it exists."""
    return files.call_s3("list_objects_v2", Bucket=file.bucket, Prefix=file.key, MaxKeys=1, timeout=seconds)


def _new_file_system(options: Mapping[str, object]) -> Any:
    try:
        import s3fs
    except ImportError as error:
        raise MissingPackageError(
            f"the package needed for S3 is not installed ({error})", advice=install_advice("s3")
        ) from error
    files = s3fs.S3FileSystem(use_listings_cache=False, skip_instance_cache=True)
    files.config_kwargs = deepcopy({**options, **files.config_kwargs})  # the user's settings of fsspec win
    files.retries = 1
    files.close_session = partial(_close_session, s3fs.S3FileSystem.close_session)
    return files


def _close_session(close: Callable[..., None], loop: asyncio.AbstractEventLoop, session: Any) -> None:
    """Close a discarded session in its own event loop. s3fs would use whichever loop is running, such as the node's."""
    try:
        asyncio.get_running_loop()
    except RuntimeError:
        close(loop, session)
    else:
        asyncio.run_coroutine_threadsafe(session.__aexit__(None, None, None), loop)


def _stop_after_second_timeout(attempts: int, caught_exception: Exception | None, **_: object) -> None:
    """End botocore's retries early for a silent server, where each takes as long as the timeout."""
    from botocore.exceptions import ConnectTimeoutError, ReadTimeoutError

    if attempts > 1 and isinstance(caught_exception, ConnectTimeoutError | ReadTimeoutError):
        raise caught_exception


def _lengthen_timeout(seconds: float | None, context: dict[str, Any], **_: object) -> None:
    if seconds:
        context["read_timeout"] = UPLOAD_TIMEOUTS * seconds


def _skip_checksum_of_range(params: dict[str, Any], context: dict[str, Any], **_: object) -> None:
    """Neither ask for the checksum of a range nor compare it. Providers disagree about which one belongs to a range."""
    if "Range" in params["headers"]:
        params["headers"].pop("x-amz-checksum-mode", None)
        context.pop("checksum", None)


def _download(file: S3Path, max_bytes: float, files: Any) -> bytes | None:
    """Return a whole file, or None if it is too large.

    s3fs's `cat_file` has no limit, and fetches a large file in ranges, which come without the file's checksum.
    """

    async def download() -> bytes | None:
        answer = await files._call_s3("get_object", Bucket=file.bucket, Key=file.key)  # noqa: SLF001
        with closing(answer["Body"]) as body:
            return None if answer.get("ContentLength", 0) > max_bytes else bytes(await body.read())

    return asyncio.run_coroutine_threadsafe(download(), files.loop).result()


def _download_start(file: S3Path, size_bytes: int, files: Any, *, timeout: float | None = None) -> bytes:
    try:
        return bytes(files.cat_file(str(file), start=0, end=size_bytes, timeout=timeout))
    except OSError as error:
        if status_of(error) == HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE:  # the file has no first byte
            return b""
        raise


def _shows_versions(answer: Mapping[str, Any]) -> bool:
    """Return whether the answer to an upload or a deletion comes from a bucket that keeps old versions."""
    return bool(answer.get("DeleteMarker")) or answer.get("VersionId", "null") not in {"", "null"}


class S3Source:
    """A `Source` for the files below an S3 URL, or for the one file that it names. Archives are not opened.

    The files in the folder `skip` are left out.
    """

    def __init__(
        self, path: S3Path, *, skip: S3Path | None = None, skip_folders: frozenset[str] = frozenset()
    ) -> None:
        self.client, self._root, self._skip_folders = S3Client(), path, skip_folders
        self._skipped = skip.prefix if skip and skip.bucket == path.bucket else None
        self.sizes: dict[str, int] = {}
        """The size in bytes of each file in `names`."""
        self.names: tuple[str, ...] = ()
        self.junk_files: tuple[str, ...] = ()
        self._faulty: set[str] = set()
        """The files for which the server has failed since it last sent one."""
        self.refresh()
        if path.key and not self.sizes:
            parent = S3Path(bucket=path.bucket, key=path.key.rpartition("/")[0])
            with suppress(PermissionError):  # a policy for `PREFIX/*` forbids listing `PREFIX` itself
                name, size = next(self.client.sizes(parent, prefix=path.name), ("", 0))
                if name == path.name:
                    self._root, self.sizes, self.names = parent, {name: size}, (name,)

    def refresh(self) -> None:
        """List the files of a folder again."""
        sizes, junk_files = {}, set()
        for name, size in self.client.sizes(self._root):
            if prefix := system_prefix_of(name, self._skip_folders):
                junk_files.add(prefix)
            elif self._skipped is None or not (self._root / name).key.startswith(self._skipped):
                sizes[name] = size
            if len(sizes) > FILES_MAX:
                raise FileRejected(
                    f"{self._root} has more than {FILES_MAX:,} files", advice="split it into parts"
                )
        self.sizes, self.names, self.junk_files = sizes, tuple(sorted(sizes)), tuple(sorted(junk_files))

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        if self.sizes[name] > max_bytes:
            raise FileRejected(f"{self.describe(name)} is larger than the limit of {max_bytes:,} bytes")
        return self._read(name, None, max_bytes)

    def head(self, name: str) -> bytes:
        return self._read(name, HEAD_BYTES)

    def _read(self, name: str, size_bytes: int | None, max_bytes: float = math.inf) -> bytes:
        """Read a file as `S3Client.read` does. Raise FileRejected if the trouble is with this file only.

        Raise ConnectionError if no other file could be read either.
        """
        try:
            data = self.client.read(
                self._root / name, size_bytes if self.sizes[name] else 0, max_bytes=max_bytes
            )
        except S3Error as error:
            if error.trouble is S3Trouble.FAULTY:
                self._faulty.add(name)
            if error.trouble not in _ONE_FILE_ONLY or len(self._faulty) >= FAULTY_FILES_MAX:
                raise ConnectionError(None, error.strerror, error.filename) from error
            raise FileRejected(f"cannot read {self.describe(name)}: {error.strerror}") from error
        self._faulty.clear()
        return data

    def describe(self, name: str) -> str:
        return str(self._root / name)
