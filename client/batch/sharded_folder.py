"""Presents the shards of a folder as subfolders, so that their images are read and registered like loose files."""

import io
import posixpath
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import SpooledTemporaryFile
from typing import IO, Final

from facechain.consensus.base.exit_codes import advice_of
from facechain.media.dataset.attachment_contents import why_not_attached
from facechain.media.dataset.attachments import ATTACHMENT_BYTES_MAX
from facechain.media.dataset.secret_files import OwnSecrets, SecretSearch
from facechain.media.dataset.shards import OpenFile, ShardForm, files_in_table, shard_form
from facechain.media.files.file_origin import RECORD_NAMES
from facechain.media.files.image_finder import is_image
from facechain.media.files.nested_archives import OpenArchive, archive_opener
from facechain.system.errors import FileRejected, MissingPackageError
from facechain.system.files.bounded_read import MAX_FILE_BYTES
from facechain.system.files.file_names import NUMBERING_FILE, is_system_file
from facechain.system.files.file_sources import HEAD_BYTES, FolderSource, Source, ZipSource, check_size
from facechain.system.files.tar_archive import TarSource
from facechain.system.resources import usable_cores

from .batch_rejection import BatchRejected

_OWN_NAMES: Final = RECORD_NAMES | {NUMBERING_FILE}
"""The names of facechain's own metadata files, which describe the images beside them.

They are also recognised inside an archive.
"""
_COPIES_MAX: Final = min(8, usable_cores() + 1) + 1
"""The most table copies kept at once: one for each thread that decodes images, and a spare one."""
_COPY_MEMORY_BYTES: Final = 2**20


def find_shards(tree: FolderSource | ZipSource, names: Sequence[str]) -> dict[str, ShardForm]:
    """Return the files among `names` that look like shards and cannot be published as attachments.

    If at least one is found, all RecordIO and LMDB files are returned as shards too.
    """
    found, opaque = dict[str, ShardForm](), dict[str, ShardForm]()
    for name in names:
        with suppress(FileRejected, MissingPackageError), tree.open(name) as file:  # reported for attachments
            if (form := shard_form(name, file)) is ShardForm.OPAQUE:
                opaque[name] = form
            if form is not None and not _can_be_attached(name, file):
                found[name] = form
    return dict(sorted((found | opaque).items())) if found else {}


def _can_be_attached(name: str, file: IO[bytes]) -> bool:
    if file.seek(0, io.SEEK_END) > ATTACHMENT_BYTES_MAX:
        return False
    file.seek(0)
    return why_not_attached(name, file) is None


@contextmanager
def open_shards(
    path: Path,
    tree: FolderSource | ZipSource,
    shards: dict[str, ShardForm],
    on_progress: Callable[[int, int], None],
    own_secrets: OwnSecrets | None = None,
) -> Iterator[ShardedFolder]:
    """List the images in the shards of the folder `path`. Raise BatchRejected if one must not be published."""
    with ExitStack() as stack:
        open_archive = stack.enter_context(archive_opener(path, error=BatchRejected))
        folder = stack.enter_context(closing(ShardedFolder(tree, own_secrets)))
        for done, (name, form) in enumerate(shards.items(), 1):
            try:
                folder.add(name, form, open_archive)
            except BatchRejected:
                raise
            except (FileRejected, MissingPackageError) as error:
                raise BatchRejected(error.message, advice=advice_of(error)) from error
            on_progress(done, len(shards))
        folder.names = tuple(sorted((*tree.names, *folder.packed, *folder.own_files)))
        yield folder


class ShardedFolder:
    """A `Source` with the files of a folder, and the images in its shards. Threads may share it."""

    def __init__(self, tree: FolderSource | ZipSource, own_secrets: OwnSecrets | None = None) -> None:
        self._tree = tree
        self.names, self.junk_files = tree.names, tree.junk_files
        self.shards: dict[str, ShardForm] = {}
        self.archives: dict[str, ZipSource | TarSource] = {}
        self.packed: dict[str, int] = {}
        """The size of each image that is in a shard."""
        self.own_files: list[str] = []
        self.secrets = SecretSearch(own_secrets)
        self._copies: dict[str, _TableCopy] = {}
        """The temporary copies of recently read tables, the least recently used first."""
        self._lock = threading.Lock()

    def add(self, shard: str, form: ShardForm, open_archive: OpenArchive) -> None:
        """Add the images inside the file `shard` to this folder. An archive or table without images is no shard."""
        before = len(self.packed)
        if form is ShardForm.ARCHIVE:
            self._add_archive(shard, open_archive(Path(self.describe(shard)), self._tree.open(shard)))
        elif form is ShardForm.COLUMNAR:
            for name, data in files_in_table(self.describe(shard), partial(self._tree.open, shard)):
                if posixpath.splitext(name)[1]:
                    self.packed[f"{shard}/{name}"] = len(data)
                else:
                    self._check_other(f"{shard}/{name}", io.BytesIO(data))
        if form is ShardForm.OPAQUE or len(self.packed) > before:
            self.shards[shard] = form

    def _add_archive(self, shard: str, archive: ZipSource | TarSource) -> None:
        self.archives[shard] = archive
        for name in archive.names:
            if not is_system_file(name) and is_image(archive, name):
                self.packed[f"{shard}/{name}"] = archive.size_of(name)
                continue
            with archive.open(name) as file:
                self._check_other(f"{shard}/{name}", file)
            if posixpath.basename(name) in _OWN_NAMES:
                self.own_files.append(f"{shard}/{name}")

    def _check_other(self, name: str, file: IO[bytes]) -> None:
        """Check a non-image file inside a shard against the rules for attachments. Raises BatchRejected."""
        if (reason := why_not_attached(name, file, self.secrets)) is not None:
            raise BatchRejected(
                f"nothing was published because of {self.describe(name)} ({reason})",
                advice="fix the problem and pack that shard again",
            )

    def _locate(self, name: str) -> tuple[str, str]:
        """Split a path into the shard that contains the file, and the file's name inside that shard.

        The shard is "" for a file that is stored directly in the folder.
        """
        end = name.find("/")
        while end >= 0 and name[:end] not in self.shards and name[:end] not in self.archives:
            end = name.find("/", end + 1)
        return ("", name) if end < 0 else (name[:end], name[end + 1 :])

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        shard, inside = self._locate(name)
        source: Source | None = self.archives.get(shard) if shard else self._tree
        if source is not None:
            return source.read(inside, max_bytes=max_bytes)
        check_size(self.packed[name], max_bytes, self.describe(name), BatchRejected)
        with self._lock:
            try:
                return self._copy_of(shard).read(inside)
            except (FileRejected, KeyError) as error:
                raise BatchRejected(
                    f"cannot read {self.describe(shard)} a second time: {error}",
                    advice="submit the folder again",
                ) from error

    def _copy_of(self, shard: str) -> _TableCopy:
        """Return a temporary copy of a table, and close the least recently used copy if there are too many.

        Each thread reads one table at a time and in order, so a few copies are enough.
        """
        copy = self._copies.pop(shard, None)
        self._copies[shard] = copy or _TableCopy(self.describe(shard), partial(self._tree.open, shard))
        if len(self._copies) > _COPIES_MAX:
            self._copies.pop(next(iter(self._copies))).close()
        return self._copies[shard]

    def head(self, name: str) -> bytes:
        shard, inside = self._locate(name)
        source: Source | None = self.archives.get(shard) if shard else self._tree
        return self.read(name)[:HEAD_BYTES] if source is None else source.head(inside)

    def describe(self, name: str) -> str:
        shard, inside = self._locate(name)
        return f"{self._tree.describe(shard)}/{inside}" if shard else self._tree.describe(name)

    def close(self) -> None:
        while self._copies:
            self._copies.popitem()[1].close()


class _TableCopy:
    """A temporary file with the binary values of a table, for random access.

    The table itself can only be read sequentially from its start.
    """

    def __init__(self, what: str, open_file: OpenFile) -> None:
        self._spans: dict[str, tuple[int, int]] = {}
        with ExitStack() as stack:
            self._file = stack.enter_context(SpooledTemporaryFile(_COPY_MEMORY_BYTES))
            for name, data in files_in_table(what, open_file):
                self._spans[name] = self._file.tell(), self._file.write(data)
            stack.pop_all()

    def read(self, name: str) -> bytes:
        start, size = self._spans[name]
        self._file.seek(start)
        return self._file.read(size)

    def close(self) -> None:
        self._file.close()
