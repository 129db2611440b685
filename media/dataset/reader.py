"""Reads a data set in any form: a folder, a zip or tar archive, or Parquet and Arrow files, also inside each other.

A data set is divided into its batch folders and the rest. For each, `Contents` lists what a data set may hold (images,
facechain's own files, plain text and junk files such as `.DS_Store`) and names everything else. Images are read one at a time.
"""

import io
import os
import posixpath
import re
from bisect import bisect_right
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import IO, Final

from facechain.consensus.audit.batch_evidence import is_batch_proof
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.image_records import RECORD_BYTES
from facechain.media.files.image_finder import LeftOut, is_folder_or_archive
from facechain.media.files.listed_paths import OWN_FILES, OWN_PROOF
from facechain.media.files.nested_archives import is_tar_file, open_everything
from facechain.media.formats.identification import IMAGE_SUFFIXES
from facechain.system.errors import FileRejected, MissingPackageError
from facechain.system.files.bounded_read import MAX_FILE_BYTES
from facechain.system.files.file_names import MARK_FILES, is_junk_file, is_system_file, system_prefix_of
from facechain.system.files.file_sources import (
    HEAD_BYTES,
    FolderSource,
    StreamSource,
    link_error,
    read_path,
    unreadable,
)
from facechain.system.files.tar_archive import TAR_SUFFIXES
from facechain.system.files.text_decoding import UndecodableText, decode_marked_text
from facechain.system.files.unreadable_forms import POINTER, why_unreadable
from facechain.system.files.zip_bomb_limits import NestingBudget

from . import layout
from .card import CARD_BYTES_MAX
from .columnar_files import ColumnarFile, Row, describe_columnar, read_rows
from .file_kinds import FileKind, holds_image, kind_of, pillow_decodes
from .forms import folder_of_shard, unreadable_form
from .label_tables import (
    SIDECARS,
    LabelRow,
    LabelTable,
    LabelTables,
    is_text_table,
    read_sidecar,
    sidecar_names,
)
from .layout import IMAGES, BatchLocation, find_audited_batches
from .table import TABLE_BYTES_MAX

SIDECAR_BYTES_MAX: Final = 2**24
"""Size limit of the JSON file beside an image. A generator's whole workflow takes about a megabyte."""

_ARCHIVE: Final = re.compile(r"(.*?\.(?:zip|tar|tar\.gz|tgz))/(.*)", re.IGNORECASE | re.DOTALL)
_GUIDES: Final = re.compile(r"configs|dataset_info")
_IN_TAR: Final = re.compile(r"\.(tar|tar\.gz|tgz)/", re.IGNORECASE)
_OWN_TABLES: Final = (
    layout.EXPRESSIONS_FILE,
    *(
        f"{layout.CLUSTERING_FOLDER}/{name}"
        for name in (layout.CLUSTER_LABELS_FILE, layout.CLUSTER_DESCRIPTIONS_FILE)
    ),
)
_COLUMNAR_SUFFIXES: Final = (".parquet", ".arrow")
_RECORD_SIZES: Final = {layout.RECORDS_FILE: RECORD_BYTES, layout.PERCEPTUAL_FILE: HASH_BYTES}


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One image of a data set, which is not read yet."""

    name: str
    """Its path. A row of a table is named after the table and its number, counted from 1."""
    read: Callable[[], bytes]
    """A blocking function that returns the file, or raises FileRejected."""
    rows: Sequence[LabelRow] = ()
    is_row: bool = False
    """Whether the image is stored in a row of a table, and so has no file path."""
    is_hidden: bool = False
    is_other_format: bool = False
    """Whether it is in a format that Pillow decodes and that cannot be registered."""

    @property
    def stem(self) -> str | None:
        """The file's name without its suffix, if the file is in a batch's `images/` folder or image archive.

        It is None for any other file, for a hidden file and for a row of a table.
        """
        return None if self.is_row or self.is_hidden else stem_of(self.name)

    @property
    def is_packed(self) -> bool:
        """Whether it is inside an archive or a table."""
        return self.is_row or _ARCHIVE.fullmatch(self.name) is not None


def stem_of(name: str) -> str | None:
    """Return the name without suffix of a file that is directly in `images/`, or at the top of an archive."""
    while packed := _ARCHIVE.fullmatch(name):
        name = f"{IMAGES}/{packed[2].removeprefix(f'{IMAGES}/')}"
    folder, _, file = name.rpartition("/")
    return posixpath.splitext(file)[0] if folder == IMAGES else None


def outer_file(name: str) -> str:
    """Return the archive that holds a file, or the file itself if none does."""
    packed = _ARCHIVE.fullmatch(name)
    return name if packed is None else packed[1]


class Contents:
    """The files of one batch folder, or a data set's files outside all batch folders.

    Names are relative to `path`. The lists are filled by `scan`. Reading the `entries` can add to `not_checked`.
    """

    def __init__(self, data_set: DataSet, names: Sequence[str], location: BatchLocation | None) -> None:
        self._source = data_set.source
        self._budget = data_set.budget
        self._prefix = "" if location is None else location.prefix
        self._is_scanned = False
        self._is_in_tar = data_set.is_tar
        self._is_one_file = isinstance(data_set.source, _OneFile)
        closed = data_set.source.junk_files
        self._closed = [name.removeprefix(self._prefix) for name in closed if name.startswith(self._prefix)]
        self.location = location
        self.is_one_shard = isinstance(data_set.source, _OneShard)
        """Whether the user named a single shard of a published folder. The other files are then ignored."""
        self.is_listed = location is not None and location.is_listed
        """Whether a file list already classifies each file. If so, `scan` does nothing."""
        self._listed = tuple(batch.prefix for batch in data_set.batches if batch.is_listed)
        produced = (batch for batch in ([location] if location else data_set.batches) if batch.is_produced)
        self._chart_names = {
            batch.prefix.removeprefix(self._prefix) + name for batch in produced for name in layout.CHARTS
        }
        """Also those of the folders from `produce` whose images are audited one by one, for want of their batch."""
        self.is_whole_folder = not self._prefix and data_set.path.is_dir()
        """Whether these contents are at the top of a folder that the user named."""
        self._sidecars: set[str] = set()
        self.path = data_set.path / self._prefix
        self.subject_prefix = data_set.subject_prefix + self._prefix
        """The prefix that turns a file's name into the path shown to the user."""
        self.names = dict.fromkeys(name.removeprefix(self._prefix) for name in names)
        self.images: list[str] = []
        """The visible files that are images, or that should be and cannot be read."""
        self.hidden_images: list[str] = []
        self.other_images: list[str] = []
        """The images in formats that cannot be registered."""
        self.columnar: dict[str, ColumnarFile] = {}
        """The Parquet and Arrow files that can hold images."""
        self.damaged: dict[str, FileRejected] = {}
        """The Parquet and Arrow files that cannot be opened."""
        self.unopened: dict[str, str] = {}
        """Why each of the tar archives among `images` cannot be opened."""
        self.charts: list[str] = []
        self.own_files: list[str] = []
        """The binary files that facechain wrote."""
        self.texts: list[str] = []
        self.junk_files: list[str] = []
        self.not_checked: dict[str, str] = {}
        """Every other file, with a remark or ""."""
        self.tables = LabelTables(())

    def __len__(self) -> int:
        """The number of images, if each row of a table has one."""
        return len(self.images) + sum(file.rows for file in self.columnar.values())

    @property
    def hidden(self) -> tuple[str, ...]:
        """The hidden and system files and folders that hold no image."""
        with_images = {system_prefix_of(name) for name in (*self.hidden_images, *self.other_images)}
        return tuple(
            sorted({system_prefix_of(name) for name in (*self.names, *self._closed)} - with_images - {""})
        )

    def closed_folders(self) -> list[str]:
        """Return the hidden folders that cannot be read, except system folders such as `lost+found`."""
        return [name for name in self._closed if not is_junk_file(name)]

    def is_in_shard(self, name: str) -> bool:
        """Return whether a file is inside a tar archive."""
        return self._is_in_tar or _IN_TAR.search(name) is not None

    def read(self, name: str, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        """Return a file's bytes. Raise FileRejected if it cannot be read."""
        return self._source.read(self._prefix + name, max_bytes=max_bytes)

    def read_text(self, name: str, max_bytes: int) -> str | None:
        """Return the text of a file that an editor may have saved, or None if there is no such text."""
        with suppress(FileRejected, UnicodeDecodeError):
            return decode_marked_text(self.read(name, max_bytes)) if name in self.names else None
        return None

    def proof_files(self) -> list[str]:
        """Return the names of the visible proof files of batches, including Git LFS pointers to such files."""
        names = (name for name in self.names if name.endswith(".fcproof") and not is_system_file(name))
        heads = {name: self._head(name) for name in names if not self._is_attached(self._prefix + name)}
        return [
            name for name, head in heads.items() if is_batch_proof(head) or why_unreadable(head) == POINTER
        ]

    def _is_attached(self, proof: str) -> bool:
        return proof.startswith(self._listed) and proof.removesuffix(OWN_PROOF) not in self._listed

    def visible_names(self) -> Iterator[str]:
        """Yield the names of the files that are not hidden."""
        return (name for name in self.names if not is_system_file(name))

    def unchecked_files(self, further: Sequence[str]) -> tuple[str, ...]:
        """Return the names of the files to report as "not checked".

        These are the charts, and the files in `not_checked` and `further`. A hidden folder is listed once, in place
        of its files.
        """
        others = {system_prefix_of(name) or name for name in (*self.not_checked, *further)}
        return (*sorted(others), *self.charts)

    def cause_of(self, name: str, reason: object) -> str:
        """Return an error or a remark about a file, without the file's path at its start."""
        text = str(reason)
        rest = text.removeprefix(self.subject_prefix + name)
        return f"it{rest}" if rest.startswith(" ") else rest[2:] if rest.startswith(": ") else text

    def remarks(self) -> dict[str, str]:
        """Map each visible file in `not_checked` to the reason why it was skipped, if one is known."""
        known = ((name, remark) for name, remark in self.not_checked.items() if remark)
        return {name: self.cause_of(name, remark) for name, remark in known if not is_system_file(name)}

    def uncompared_files(self, tables: Collection[str], unchecked: Collection[str]) -> tuple[str, ...]:
        """Return the names of the files to report as "not compared".

        This excludes the images, the `tables` whose labels were compared, and the files reported as `unchecked`.
        """
        known = {
            *self.images,
            *self.hidden_images,
            *self.columnar,
            *self.damaged,
            *(self._sidecars if SIDECARS in tables else ()),
            *tables,
            *self.not_checked,
        }
        others = {system_prefix_of(name) or name for name in self.names if name not in known}
        return tuple(sorted(others.difference(unchecked)))

    def scan(self, around: Contents | None = None) -> None:
        """Classify each file, and read the tables of labels.

        `around` is the enclosing data set, already scanned. Its tables may also label these images.

        Raises:
            MissingPackageError: the images are in tables, and `pyarrow` is not installed.
        """
        if self.is_listed:
            return
        if not self._is_scanned:
            self._is_scanned = True
            self._read_tables(self._sort_files())
        if around is not None:
            self.tables.take_over(around.tables, self._prefix)

    def _sort_files(self) -> list[str]:
        """Put each file on its list, and return the Parquet and Arrow files."""
        columnar: list[str] = []
        self.not_checked |= dict.fromkeys(self.closed_folders(), "it cannot be read")
        lists = {
            FileKind.OTHER_IMAGE: self.other_images,
            FileKind.COLUMNAR: columnar,
            FileKind.TEXT: self.texts,
        }
        for name in self.names:
            kind = self._kind(name)
            if kind is FileKind.IMAGE:
                images = self.hidden_images if is_system_file(name) else self.images
                (self.charts if name in self._chart_names else images).append(name)
            elif kind in {FileKind.TEXT, FileKind.UNKNOWN} and (cause := why_unreadable(self._head(name))):
                self._add_unreadable(name, cause)
            elif (
                kind is FileKind.TEXT
                and name.lower().endswith(_COLUMNAR_SUFFIXES)
                and not is_system_file(name)
            ):
                columnar.append(name)  # such as the empty file of a download that failed
            elif kind is FileKind.TEXT and self._is_inner_card(name):
                self.not_checked[name] = "it tells a loader what to load from its subfolder"
            elif kind is not FileKind.UNKNOWN:
                lists.get(kind, self.junk_files).append(name)
            elif self._is_own(name):
                self.own_files.append(name)
            else:
                self.not_checked[name] = ""
        return columnar

    def _add_unreadable(self, name: str, cause: str) -> None:
        """Record an unreadable file as not checked, or as damaged if it is a Git LFS pointer to a shard."""
        is_shard = cause == POINTER and not is_system_file(name)
        if is_shard and name.lower().endswith(TAR_SUFFIXES):
            self.images.append(name)
            self.unopened[name] = cause
        elif is_shard and name.lower().endswith(_COLUMNAR_SUFFIXES):
            self.damaged[name] = FileRejected(f"{self.subject_prefix}{name}: {cause}")
        else:
            self.not_checked[name] = cause

    def _read_tables(self, columnar: Sequence[str]) -> None:
        self.tables = LabelTables(self.images, self.names, self.path, is_batch=self.location is not None)
        for name in columnar:
            self._open_columnar(name)
        if self.images:  # a table beside image files is not what holds the images
            self.not_checked |= {name: str(error) for name, error in self.damaged.items()}
            self.damaged.clear()
        for name in (*self.texts, *self.not_checked):
            if is_text_table(name) and not (is_system_file(name) or name.endswith(_OWN_TABLES)):
                try:
                    self.tables.add_text(name, self.read(name, TABLE_BYTES_MAX))
                except FileRejected as error:
                    self.tables.unusable[name] = error.message
                if self.not_checked.get(name) == POINTER:
                    self.tables.unusable[name] = f"{name}: {POINTER}"

    def _kind(self, name: str) -> FileKind:
        """Classify a file.

        A visible file counts as an image if it has an image's suffix or cannot be read, so that damage is reported.
        """
        is_visible = not is_system_file(name)
        if is_visible and posixpath.splitext(name)[1].lower() in IMAGE_SUFFIXES:
            return FileKind.IMAGE
        try:
            is_special = not self._source.head(self._prefix + name)
        except FileRejected as error:
            if name.lower().endswith(TAR_SUFFIXES):
                self.unopened[name] = str(error)
            return FileKind.IMAGE if is_visible else FileKind.UNKNOWN
        try:
            with self.open(name) as file:
                return kind_of(name, file)
        except FileRejected:
            # A link to a folder could lead to images. Pipes and broken links lead nowhere.
            may_hold_images = not is_special or (self.path / name).is_dir()
            return FileKind.IMAGE if is_visible and may_hold_images else FileKind.UNKNOWN

    def _is_inner_card(self, name: str) -> bool:
        folder, file = posixpath.split(name)
        if not folder or file not in layout.GUIDE_FILES:
            return False
        return (
            file != layout.CARD_FILE or _GUIDES.search(self.read_text(name, CARD_BYTES_MAX) or "") is not None
        )

    def _is_own(self, name: str) -> bool:
        if name.endswith(".fcproof"):
            return is_batch_proof(self._head(name))
        if self.location is None or not self.location.is_produced:
            return False
        if name in _RECORD_SIZES:
            with suppress(FileRejected), self.open(name) as file:
                return file.seek(0, os.SEEK_END) % _RECORD_SIZES[name] == 0
        return name == f"{layout.CLUSTERING_FOLDER}/{layout.CLUSTERS_FILE}" and self._head(name).startswith(
            b'{"', 8
        )

    def open(self, name: str) -> AbstractContextManager[IO[bytes]]:
        """Open a file as a seekable stream. Raise FileRejected if it cannot be read."""
        return self._source.open(self._prefix + name)

    def _head(self, name: str) -> bytes:
        with suppress(FileRejected):
            return self._source.head(self._prefix + name)
        return b""

    def _open_columnar(self, name: str) -> None:
        what = self.subject_prefix + name
        try:
            with self.open(name) as file:
                if (self.path / name).is_file() or self.path.name == name:
                    self._budget.add_outer(file.seek(0, os.SEEK_END))
                found = describe_columnar(file, what)
                if found.has_files:
                    self.columnar[name] = found
                    return
                self.tables.add(
                    LabelTable(name=name, has_structures=True),
                    ((row.labels, None) for row in read_rows(file, what, self._budget)),
                )
            if name in self.tables.unusable:
                self.not_checked[name] = self.tables.unusable[name]
        except MissingPackageError:
            if not self.images:
                raise
            self.not_checked[name] = "reading it requires the 'parquet' extra"
        except FileRejected as error:
            self.damaged[name] = error

    def entries(self) -> Iterator[Entry]:
        """Yield every image: the visible files, the rows of tables, and then the hidden files."""
        for name in self.images:
            yield Entry(name=name, read=partial(self.read, name), rows=self._rows_of(name))
        for name in self.other_images:
            yield Entry(
                name=name, read=partial(self.read, name), is_hidden=is_system_file(name), is_other_format=True
            )
        for name, error in self.damaged.items():
            yield Entry(name=name, read=partial(_refuse, error), is_row=True)
        for name in self.columnar:
            try:
                yield from self._entries_in(name)
            except FileRejected as error:
                yield Entry(name=name, read=partial(_refuse, error), is_row=True)
        for name in self.hidden_images:
            yield Entry(name=name, read=partial(self.read, name), is_hidden=True)

    def is_plain(self) -> bool:
        """Return whether scanned contents have only image files: no shards, and no labels that belong to them."""
        if self._is_one_file or self._is_in_tar or self.columnar or self.damaged:
            return False
        return not (self.tables or self.tables.undecodable or self.has_shards() or self._has_sidecars())

    def without_link(self, entry: Entry) -> Entry:
        """Return `entry`, changed so that reading it fails if its file is a symbolic link.

        `submit` refuses symbolic links too.
        """
        file = outer_file(entry.name)
        if not (self.is_whole_folder and (self.path / file).is_symlink()):
            return entry
        return replace(entry, read=partial(_refuse, link_error(self.subject_prefix + file, FileRejected)))

    def left_out(self) -> LeftOut:
        """Name the files of a scanned plain folder that are not among its images."""
        images = set(self.images) - self.unopened.keys()
        others = (name for name in self.visible_names() if name not in images)
        hidden = {system_prefix_of(name) for name in (*self.names, *self._closed)} - {""}
        return LeftOut(
            path=self.path,
            others=tuple(sorted(name for name in others if posixpath.basename(name) not in MARK_FILES)),
            junk_files=tuple(sorted(hidden)),
        )

    def _has_sidecars(self) -> bool:
        if not any(name.endswith(".json") for name in self.names):
            return False
        images = (
            name for name in self.visible_names() if posixpath.splitext(name)[1].lower() in IMAGE_SUFFIXES
        )
        return any(name in self.names for image in images for name in sidecar_names(image))

    def has_shards(self) -> bool:
        """Return whether any image is inside a tar archive."""
        names = (name for name in self.names if self.is_in_shard(name))
        return any(posixpath.splitext(name)[1].lower() in IMAGE_SUFFIXES for name in names)

    def _rows_of(self, image: str) -> Sequence[LabelRow]:
        rows = list(self.tables.rows_of(image))
        for name in filter(self.names.__contains__, sidecar_names(image)):
            try:
                rows.append(read_sidecar(name, self.read(name, SIDECAR_BYTES_MAX)))
                self._sidecars.add(name)
            except UndecodableText as error:
                self.tables.undecodable[name] = error
            except FileRejected as error:
                self.tables.unusable[name] = error.message
        return rows

    def _entries_in(self, name: str) -> Iterator[Entry]:
        table = LabelTable(name=name, holds_images=True, has_structures=True)
        with self.open(name) as file:
            for number, row in enumerate(read_rows(file, self.subject_prefix + name, self._budget), 1):
                table.columns.update(dict.fromkeys(row.labels))
                yield from self._entries_of_row(f"{name}/row {number}", table, row)

    def _entries_of_row(self, name: str, table: LabelTable, row: Row) -> Iterator[Entry]:
        if holds_image(repr(row.labels).encode(errors="replace")):
            self.not_checked[table.name] = "it contains images encoded as text"
        for number, (path, data) in enumerate(row.files, 1):
            if data is None:
                self.not_checked[table.name] = (
                    "it contains only the paths of the images; use `save_to_disk` or `push_to_hub` to include the files"
                )
                continue
            kind = kind_of("", io.BytesIO(data))
            if (
                kind in {FileKind.IMAGE, FileKind.OTHER_IMAGE}
                or posixpath.splitext(path)[1].lower() in IMAGE_SUFFIXES
            ):
                yield Entry(
                    name=name if len(row.files) == 1 else f"{name}, file {number}",
                    read=partial(bytes, data),
                    rows=[LabelRow(table, row.labels)],
                    is_row=True,
                    is_other_format=kind is FileKind.OTHER_IMAGE,
                )
            elif kind is not FileKind.TEXT:
                self.not_checked[table.name] = f"it contains {path:.80}, which is not an image"


class DataSet:
    """An open folder, archive or table. Open it with `open_data_set`."""

    def __init__(
        self, path: Path, source: StreamSource, budget: NestingBudget, over_limit: Sequence[FileRejected] = ()
    ) -> None:
        self.over_limit = over_limit
        """The errors of the inner archives that exceed a limit, and are therefore listed as files."""
        self.path = path
        self.source = source
        self.budget = budget
        self.is_tar = is_tar_file(path)
        self.subject_prefix = (
            str(path).removesuffix(path.name) if isinstance(source, _OneFile) else f"{path}/"
        )
        self.batches = find_audited_batches(source)
        """The batch folders. One that is inside another counts as files of that one."""

    def divide(self, batches: Sequence[BatchLocation]) -> tuple[list[Contents], Contents]:
        """Return the contents of each of these batch folders, which must be sorted by path, and all the rest."""
        prefixes, names = [batch.prefix for batch in batches], [list[str]() for _ in range(len(batches) + 1)]
        for name in self.source.names:
            at = bisect_right(prefixes, name) - 1
            names[at if at >= 0 and name.startswith(prefixes[at]) else -1].append(name)
        return [Contents(self, own, batch) for own, batch in zip(names, batches, strict=False)], Contents(
            self, names[-1], None
        )

    def only_batch(self) -> Contents:
        """Return the contents of this data set, treated as a single batch.

        If one batch folder contains all files, apart from operating system clutter, that folder is the batch.
        Otherwise the top level is.
        """
        first = self.batches[0] if self.batches else None
        if first is None or not all(
            name.startswith(first.prefix) or is_junk_file(name) for name in self.source.names
        ):
            first = BatchLocation(prefix="", is_produced=False)
        return self.divide([first])[0][0]


def open_one_shard(path: Path, *, error: type[FileRejected] = FileRejected) -> DataSet | None:
    """Open a shard inside a published folder as a data set, or return None if `path` is not one.

    The data set also includes the folder's `facechain.*` files.
    """
    if (folder := folder_of_shard(path)) is None:
        return None
    name = path.absolute().relative_to(folder.absolute()).as_posix()
    return DataSet(folder, _OneShard(folder, name, error), NestingBudget())


class _OneShard(FolderSource):
    """A view of a published folder that lists only one shard and the `facechain.*` files."""

    def __init__(self, folder: Path, shard: str, error: type[FileRejected]) -> None:
        self._shard = shard
        super().__init__(folder, follow_links=True, error=error)

    def _walk(self) -> Iterator[str]:
        return (name for name in (self._shard, *OWN_FILES) if (self._root / name).is_file())


@contextmanager
def open_data_set(path: Path, *, error: type[FileRejected] = FileRejected) -> Iterator[DataSet]:
    """Open a folder, an archive, a Parquet or Arrow file, or an image. Raise `error` if it is unreadable or too large."""
    budget = NestingBudget()
    if (cause := unreadable_form(path)) is not None:
        raise error(f"{path}: {cause}")
    if path.is_file() and not (is_folder_or_archive(path) or is_tar_file(path)):
        yield DataSet(path, _OneFile(path, error), budget)
        return
    over_limit: list[FileRejected] = []
    with open_everything(
        path, budget, is_image=pillow_decodes, on_over_limit=over_limit.append, error=error
    ) as source:
        yield DataSet(path, source, budget, over_limit)


class _OneFile:
    """A `StreamSource` with a single file."""

    junk_files: tuple[str, ...] = ()

    def __init__(self, path: Path, error: type[FileRejected]) -> None:
        self._path = path
        self._error = error
        self.names = (path.name,)

    def read(self, name: str, *, max_bytes: int = MAX_FILE_BYTES) -> bytes:
        return read_path(str(self._path), max_bytes, self._error)

    def head(self, name: str) -> bytes:
        with self.open(name) as file:
            return file.read(HEAD_BYTES)

    @contextmanager
    def open(self, name: str) -> Iterator[IO[bytes]]:
        try:
            with self._path.open("rb") as file:
                yield file
        except OSError as cause:
            raise unreadable(str(self._path), cause, self._error) from cause

    def describe(self, name: str) -> str:
        return str(self._path)


def _refuse(error: FileRejected) -> bytes:
    raise error
