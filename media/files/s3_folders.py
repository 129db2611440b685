"""Lists, reads and writes the files below an `s3://BUCKET/PREFIX` URL as if they were in a folder.

It needs the extra `s3`. The server's address and the credentials come from the usual `AWS_*` variables and files.
"""

from __future__ import annotations

import errno
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from facechain.media.errors import ConfigError, FileRejected, MissingPackageError
from facechain.media.formats.identification import MAX_FILE_BYTES
from facechain.media.system.install_advice import install_advice

from .file_names import system_prefix_of
from .file_sources import FILES_MAX, HEAD_BYTES

SCHEME: Final = "s3://"
KEY_BYTES_MAX: Final = 1_024
CONNECTIONS: Final = 32
"""Most requests that are sent to the S3 server at the same time."""
FOLDER_OPTIONS: Final = {"connect_timeout": 10, "read_timeout": 60, "max_pool_connections": CONNECTIONS}
"""The options of botocore with which a command reads and writes a folder. Timeouts are in seconds."""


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


class NoSuchKeyError(FileNotFoundError):
    """The S3 bucket exists, but does not have the requested file."""


class S3Client:
    """A connection to S3, which several threads may share. Every failed request raises an OSError with its URL."""

    def __init__(self, options: Mapping[str, object] = FOLDER_OPTIONS) -> None:
        """Create the client with these options of botocore. It connects on first use."""
        try:
            import s3fs
        except ImportError as error:
            raise MissingPackageError(
                f"the package needed for S3 is not installed ({error})", advice=install_advice("s3")
            ) from error
        self._files: Any = s3fs.S3FileSystem(
            config_kwargs=dict(options), use_listings_cache=False, skip_instance_cache=True
        )
        self._files.retries = 1  # botocore already tries again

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
        with _errors_naming(folder):
            answer = self._files.call_s3(
                "list_objects_v2", Bucket=folder.bucket, Prefix=folder.prefix + prefix, MaxKeys=limit, **more
            )
        files = [
            (item["Key"].removeprefix(folder.prefix), int(item["Size"]))
            for item in answer.get("Contents", ())
            if not item["Key"].endswith("/")  # some programs mark a folder with such an empty object
        ]
        return files, answer["NextContinuationToken"] if answer.get("IsTruncated") else None

    def read(self, file: S3Path, size_bytes: int | None) -> bytes:
        """Return the first `size_bytes` of a file. Return all of it if it is shorter, or if `size_bytes` is None."""
        if size_bytes == 0:
            return b""
        with _errors_naming(file):
            # Always request a range. Otherwise s3fs first asks for the size, and that error does not
            # distinguish a missing key from a missing bucket.
            return bytes(self._files.cat_file(str(file), start=0, end=size_bytes))

    def write(self, file: S3Path, data: bytes, media_type: str | None = None) -> bool:
        """Create or replace a file. Readers never see a part of it. Return whether the bucket keeps old versions."""
        more = {"ContentType": media_type} if media_type else {}
        with _errors_naming(file):
            answer = self._files.call_s3("put_object", Bucket=file.bucket, Key=file.key, Body=data, **more)
        return "VersionId" in answer

    def delete(self, file: S3Path) -> None:
        with _errors_naming(file):
            self._files.call_s3("delete_object", Bucket=file.bucket, Key=file.key)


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
        self.litter: tuple[str, ...] = ()
        self.refresh()
        if path.key and not self.sizes:
            parent = S3Path(bucket=path.bucket, key=path.key.rpartition("/")[0])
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
        self.sizes, self.names, self.litter = sizes, tuple(sorted(sizes)), tuple(sorted(junk_files))

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        if self.sizes[name] > max_bytes:
            raise FileRejected(f"{self.describe(name)} is larger than the limit of {max_bytes:,} bytes")
        return self._start_of(name, max_bytes)

    def head(self, name: str) -> bytes:
        return self._start_of(name, HEAD_BYTES)

    def _start_of(self, name: str, size_bytes: int) -> bytes:
        """Read the first `size_bytes` of a file in S3. Raise FileRejected if it is missing or forbidden.

        A server failure raises ConnectionError instead, because no other file could be read either.
        """
        try:
            return self.client.read(self._root / name, size_bytes if self.sizes[name] else 0)
        except (FileNotFoundError, PermissionError) as error:
            raise FileRejected(f"cannot read {self.describe(name)}: {error.strerror}") from error

    def describe(self, name: str) -> str:
        return str(self._root / name)


@contextmanager
def _errors_naming(path: S3Path) -> Iterator[None]:
    try:
        yield
    except FileNotFoundError as error:
        kind = NoSuchKeyError if _error_code(error) == "NoSuchKey" else FileNotFoundError
        raise kind(errno.ENOENT, "No such bucket or object", str(path)) from error
    except PermissionError as error:
        raise PermissionError(
            None, f"S3 refused the request ({error}); check the credentials", str(path)
        ) from error
    except MemoryError:
        raise
    except Exception as error:  # s3fs, botocore and aiohttp each have their own exception types
        reason = f"The request to S3 failed ({error}); check the AWS_* variables, and run the command again"
        raise ConnectionError(None, reason, str(path)) from error


def _error_code(error: Exception) -> str | None:
    """Return the S3 error code behind an s3fs exception, or None.

    The exception's type is not enough: it is FileNotFoundError for a missing bucket as well as a missing
    file.
    """
    response = getattr(error.__cause__, "response", None)
    return response.get("Error", {}).get("Code") if isinstance(response, dict) else None
