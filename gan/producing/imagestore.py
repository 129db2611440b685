"""A content-addressed image store on fsspec: a local folder by default, or S3 and others by URL.

An object's name is its SHA-256 in hex, and its path is `HEX[0:2]/HEX`. Every read verifies the hash.
"""

# ruff: noqa: PTH103, PTH120, PTH123 - paths as objects would double the time of a small image

import contextlib
import errno
import hashlib
import os
import re
import secrets
import stat
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property
from itertools import islice
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote

from facechain.consensus.base.display import size_text
from facechain.consensus.base.steps import Step
from facechain.gan.base.errors import ImageStoreError, MissingPackageError
from facechain.system.files.atomic_write import Durability, sync_folder, write_file
from facechain.system.files.s3_errors import S3Error, S3Trouble
from facechain.system.files.s3_folders import S3Client, S3Path
from facechain.system.files.synced import closed_mode, make_folders, sync_files
from facechain.system.files.temporary import temporary_file
from facechain.system.install_advice import install_advice
from facechain.system.resources import free_bytes, free_inodes

HASH_BYTES = 32
MAX_OBJECT_BYTES = 64 * 2**20
PARALLEL_UPLOADS: Final = 10
"""Most requests to a bucket at a time."""
BUCKETS: Final = frozenset({"abfs", "abfss", "az", "gcs", "gs", "oci", "oss", "s3", "s3a"})
"""The fsspec protocols of object stores. These have no folders, and write each object atomically."""
OTHER_STORE: Final = "use --store to keep the copies in another folder or in a bucket"

_FILE_MODE: Final = 0o666
"""The permissions of a local file, less the umask."""
_PASSWORD: Final = re.compile(r"//[^/:@]*:(.*?)@(?=[^@]*?(?:::|$))")
"""Finds the password in a URL, even one with a slash that was not percent-encoded, as secret keys of S3 have."""

PNG_SHARE: Final = 0.5
"""About how large the PNG file of a face is, as a share of the bytes of its pixels."""
BLOCK_BYTES: Final = 4_096
"""Most file systems give each file a multiple of this many bytes."""


class ImageStore:
    """Stores image files under their SHA-256, in a folder or at a URL.

    Args:
        url: local path, or any URL that fsspec has a file system for.
        is_private: close the files that this object adds to a local store to other users. The folders stay open,
            because public batches may share them.
    """

    def __init__(self, url: str, *, is_private: bool = False) -> None:
        import fsspec

        self._is_private = is_private
        self.url, self._shown = url, without_secrets(url)
        try:
            filesystem, root = fsspec.core.url_to_fs(url)
        except ImportError as error:
            raise MissingPackageError(
                f"the image store {self._shown} requires a package that is not installed ({error})",
                advice=Step("for S3, ", install_advice("s3")),
            ) from error
        except Exception as error:  # some file systems connect at once; see `check`
            raise ImageStoreError(
                f"cannot open the image store {self._describe(error)}",
                advice="specify a folder or an fsspec URL",
            ) from error
        self._files: Any = filesystem
        self._root = str(root).rstrip("/")
        protocol = filesystem.protocol
        names = {protocol} if isinstance(protocol, str) else set(protocol)
        self._is_local = "file" in names
        self._has_buckets = not BUCKETS.isdisjoint(names)
        if "s3" in names:
            self._files = _S3Files(filesystem.split_path)

    @property
    def folder(self) -> Path | None:
        """The store's folder, or None if it is not on this machine."""
        return Path(self._root) if self._is_local else None

    def path(self, name: bytes) -> str:
        """Return the path at which the image file with the SHA-256 `name` is stored."""
        if len(name) != HASH_BYTES:
            raise ImageStoreError(f"an object name must be {HASH_BYTES} bytes long, not {len(name)}")
        text = name.hex()
        return f"{self._root}/{text[:2]}/{text}"

    def check(self) -> None:
        """If the images are kept in a cloud bucket such as S3, check that the bucket exists.

        A missing bucket is not created, because its name may be mistyped.

        Raises:
            ImageStoreError: the bucket does not exist or cannot be reached.
        """
        if not self._has_buckets:
            return
        bucket = self._root.lstrip("/").partition("/")[0]
        try:
            self._files.info(self._root if isinstance(self._files, _S3Files) else bucket)
        except FileNotFoundError as error:
            raise ImageStoreError(
                f"the bucket {self._shown.partition('://')[2].partition('/')[0]} does not exist in the image store",
                advice="check --store, or create the bucket",
            ) from error
        except Exception as error:  # each storage library has its own errors for credentials and connections
            if _may_allow_writing(error):
                return
            raise ImageStoreError(
                f"cannot reach the image store {self._describe(error)}",
                advice="check the store's URL and your credentials",
            ) from error

    def _describe(self, error: Exception) -> str:
        """Return the store's URL and the cause of an error, for a message."""
        cause = error.strerror if isinstance(error, S3Error) else error
        return f"{self._shown}: {self._scrubbed(str(cause))}"

    def _scrubbed(self, text: str) -> str:
        """Remove the URL's password and query from a text, such as a library's message that quotes a part of the URL."""
        if self._shown != self.url:
            for secret in (*_PASSWORD.findall(self.url), self.url.partition("?")[2]):
                text = text.replace(secret, "***").replace(unquote(secret), "***") if secret else text
        return text

    def put(self, data: bytes) -> bytes:
        """Store `data` under its SHA-256 and return that hash, replacing a damaged file of that name.

        Unlike `put_all`, this does not flush the file to disk.
        """
        if len(data) > MAX_OBJECT_BYTES:
            raise ImageStoreError(
                f"an image of {len(data)} bytes is too large to store; the limit is {MAX_OBJECT_BYTES}"
            )
        name = hashlib.sha256(data).digest()
        final = self.path(name)
        try:
            if self._has_buckets:  # asking whether the object exists would take longer than sending it
                self._files.pipe_file(final, data)
            elif self._holds(final, data):
                if self._is_local and not self._is_private:
                    self._reopen(Path(final))
            elif self._is_local:
                _write_local(final, data, closed_mode(self._usual_mode) if self._is_private else _FILE_MODE)
            else:
                self._put_file(final, data)
        except Exception as error:  # see `check`
            raise self._write_error(error) from error
        return name

    @cached_property
    def _usual_mode(self) -> int:
        """The permissions of a new file in a local store. Reading the umask would change it for other threads."""
        make_folders(Path(self._root))
        with temporary_file(self._root, mode=_FILE_MODE) as (_, descriptor):
            return stat.S_IMODE(os.fstat(descriptor).st_mode)

    def _reopen(self, file: Path) -> None:
        """Give the usual permissions to a file of a public batch, if a private batch stored it first."""
        with contextlib.suppress(OSError):  # it may be another user's
            if stat.S_IMODE(file.stat().st_mode) == closed_mode(self._usual_mode):
                file.chmod(self._usual_mode)

    def put_all(self, files: Iterable[bytes]) -> None:
        """Store each of `files` as `put` does, and sync them as a group."""
        self.sync(self.put_unsynced(files))

    def put_unsynced(self, files: Iterable[bytes]) -> list[bytes]:
        """Store each of `files` as `put` does, and return their hashes. A bucket gets several at a time."""
        waiting = iter(files)
        # The first request to a bucket sets up the session.
        names = [self.put(data) for data in islice(waiting, 1 if self._has_buckets else None)]
        with ThreadPoolExecutor(PARALLEL_UPLOADS, thread_name_prefix="upload") as pool:
            return names + list(pool.map(self.put, waiting))

    def remove(self, names: Iterable[bytes]) -> None:
        """Delete the image files with these hashes. One that is not stored is passed over.

        If a bucket refuses to delete some, the others are deleted before the error is raised.
        """
        refusals: list[S3Error] = []

        def remove_one(name: bytes) -> None:
            try:
                with contextlib.suppress(FileNotFoundError):
                    self._files.rm_file(self.path(name))
            except S3Error as error:
                if error.trouble not in {S3Trouble.FORBIDDEN, S3Trouble.REJECTED}:
                    raise
                refusals.append(error)

        listed = list(names)
        waiting = iter(listed)
        try:
            for name in islice(waiting, 1 if self._has_buckets else None):  # as in `put_unsynced`
                remove_one(name)
            with ThreadPoolExecutor(PARALLEL_UPLOADS, thread_name_prefix="delete") as pool:
                list(pool.map(remove_one, waiting))
            if refusals:
                raise refusals[0]
        except Exception as error:  # see `check`
            raise ImageStoreError(
                f"cannot delete images from the image store {self._describe(error)}"
            ) from error
        self.sync(listed)

    def sync(self, names: Sequence[bytes]) -> None:
        """Flush the files with these hashes to disk, if the store is local.

        For a file that was deleted, this makes the deletion durable.
        """
        if not self._is_local or not Path(self._root).is_dir():
            return
        try:
            sync_files(map(self.path, names))
            sync_folder(Path(self._root))
        except OSError as error:
            raise self._write_error(error) from error

    def _write_error(self, error: Exception) -> ImageStoreError:
        is_full = isinstance(error, OSError) and error.errno in {errno.ENOSPC, errno.EDQUOT}
        return ImageStoreError(
            f"cannot write to the image store {self._describe(error)}",
            advice=f"free some space, or {OTHER_STORE}" if is_full else f"check the store, or {OTHER_STORE}",
        )

    def _holds(self, path: str, data: bytes) -> bool:
        try:
            if not self._is_local:
                return int(self._files.info(path)["size"]) == len(data)
            with open(path, "rb") as file:  # after a power cut, a file of the right size may have only zeros
                return file.read(len(data) + 1) == data
        except FileNotFoundError:
            return False

    def _put_file(self, final: str, data: bytes) -> None:
        """Write `data` to a temporary file and rename it to `final`, so that a crash leaves no partial file."""
        self._files.makedirs(final.rsplit("/", 1)[0], exist_ok=True)
        temporary = f"{final}.{os.getpid()}-{secrets.token_hex(4)}.tmp"
        try:
            self._files.pipe_file(temporary, data)
            self._files.mv(temporary, final)
        except BaseException:
            with contextlib.suppress(OSError):
                self._files.rm_file(temporary)
            raise

    def get(self, name: bytes) -> bytes:
        """Return the image file with the SHA-256 `name`, after checking that its bytes match that hash.

        Raises:
            ImageStoreError: the file is missing (the message says "not available"), or its bytes were
                altered.
        """
        path = self.path(name)
        try:
            data: bytes = self._files.cat_file(path)
        except FileNotFoundError as error:
            raise ImageStoreError(
                f"image {name.hex()} is not available in the store {self._shown}"
            ) from error
        except Exception as error:  # see `check`
            raise ImageStoreError(f"cannot read the image store {self._describe(error)}") from error
        actual = hashlib.sha256(data).digest()
        if actual != name:
            raise ImageStoreError(
                f"the stored image {self._scrubbed(path)} was altered: its SHA-256 is now {actual.hex()}"
            )
        return data


class _S3Files:
    """The calls of fsspec that a store makes, sent through `S3Client` for its retries and its reading of errors."""

    def __init__(self, split_path: Callable[[str], Sequence[str]]) -> None:
        """`split_path` is that of s3fs, which also knows the names of access points. These have a slash in them."""
        self._client, self._split_path = S3Client(), split_path

    def info(self, path: str) -> None:
        self._client.page(self._located(path), None, limit=1)

    def pipe_file(self, path: str, data: bytes) -> None:
        self._client.write(self._located(path), data)

    def cat_file(self, path: str) -> bytes:
        return self._client.read(self._located(path), None)

    def rm_file(self, path: str) -> None:
        self._client.delete(self._located(path))

    def _located(self, path: str) -> S3Path:
        bucket, key, *_ = self._split_path(path)
        return S3Path(bucket=bucket, key=key)


def without_secrets(url: str) -> str:
    """Return a store's URL without its user, its password and its query, which may be a token."""
    if "://" not in url:
        return url
    return re.sub(r"(?<=//)[^/]*@", "", _PASSWORD.sub("//", url)).partition("?")[0]


def _may_allow_writing(error: Exception) -> bool:
    """Return whether a bucket that could not be inspected may still take objects, as with write-only credentials."""
    if isinstance(error, S3Error):
        return error.trouble not in {S3Trouble.CREDENTIALS, S3Trouble.OUTAGE}
    return isinstance(error, OSError)


def _write_local(final: str, data: bytes, mode: int) -> None:
    """Write `data` atomically to the local path `final`. This takes half as long as writing through fsspec."""
    try:
        write_file(final, data, mode=mode, durability=Durability.NONE)
    except FileNotFoundError:  # the first object of its folder
        make_folders(Path(final).parent.parent)
        os.makedirs(os.path.dirname(final), exist_ok=True)
        write_file(final, data, mode=mode, durability=Durability.NONE)


def space_warning(store: ImageStore, out: Path, *, count: int, width: int, height: int) -> str | None:
    """Return a warning if `count` images are unlikely to fit into `store`, and otherwise None.

    The batch folder `out` counts too if it is on the same disk. Quotas are not seen, and a bucket is not checked.
    """
    if store.folder is None:
        return None
    try:
        folder = _nearest_existing(store.folder)
        is_same_disk = folder.stat().st_dev == _nearest_existing(out).stat().st_dev
        spare_bytes, spare_files = free_bytes(folder), free_inodes(folder)
    except OSError:  # writing to it will fail with a better message
        return None
    files = count * (2 if is_same_disk else 1)
    needed_bytes = files * -(-round(width * height * 3 * PNG_SHARE) // BLOCK_BYTES) * BLOCK_BYTES
    if spare_bytes is not None and needed_bytes > spare_bytes:
        lack = f"about {size_text(needed_bytes)}, and only {size_text(spare_bytes)} are free"
    elif spare_files is not None and files > spare_files:
        lack = f"{files:,} files, and its disk has room for only {spare_files:,}"
    else:
        return None
    subject = "Together with the batch folder, they" if is_same_disk else "They"
    return f"the copies of the images are unlikely to fit in {store.folder}. {subject} need {lack}; {OTHER_STORE}"


def _nearest_existing(path: Path) -> Path:
    path = path.absolute()
    return next(folder for folder in (path, *path.parents) if folder.exists())
