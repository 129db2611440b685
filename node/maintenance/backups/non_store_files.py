"""Backs up and restores the files of a node's data directory, apart from the chain database (the store).

Only files with known names are copied, since any other file may be a passphrase or show a real face. Seeds and keys
without a passphrase are copied only on request. The names of the files left out are reported.
"""

import os
import shutil
import sqlite3
from collections.abc import Callable, Collection, Container, Iterator
from contextlib import ExitStack, closing, nullcontext, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import PIECE_BYTES
from facechain.media.privacy.known_images import KnownImages, saved_at
from facechain.node.image_store.storage.attached_files import FOLDER as ATTACHED_FOLDER
from facechain.node.image_store.storage.attached_files import has_hash
from facechain.node.image_store.storage.combined_store import FETCHED
from facechain.node.image_store.storage.damaged_uploads import DamagedUploads
from facechain.node.keys.node_key import NODE_KEY_FILE
from facechain.node.maintenance.open_store import check_mounted
from facechain.node.mining import recent_peers
from facechain.node.settings.run_as_data_dir_owner import Access
from facechain.node.wire.tls import CERTIFICATE_FILE
from facechain.system.data_dir import PRIVATE_MODE, DataDir
from facechain.system.file_access import unless_refused
from facechain.system.files.atomic_write import Durability, staged, sync_folder, write_file
from facechain.system.files.cut_short import is_cut_short
from facechain.system.files.synced import sync_files, sync_tree
from facechain.system.files.temporary import is_temporary, temporary_folder


@dataclass(frozen=True, slots=True, kw_only=True)
class BackupItem:
    """A file or folder of the data directory that backups include."""

    name: str
    saved_as: str = ""
    """The name under which this file or folder is saved in a backup. If empty, it keeps its original `name`."""
    is_merged: bool = False
    """Whether a restore adds this folder's missing files even if the folder already exists.

    Otherwise an existing item is left alone, because it is newer than the backup. For example, a revoked API
    token must not come back, and an administrator's record of checkpoint votes must not lose one.
    """
    is_optional: bool = False
    """Whether a backup goes on without this file if it cannot be copied, because a node can make it again."""
    is_private: bool = False
    """Whether copies get owner-only permissions, whatever the original has. A node refuses secrets that are open."""
    is_appended: bool = False
    """Whether this folder's files only grow. A restore then also completes those that are the start of its copy."""
    has_moving_folders: bool = False
    """Whether a running command may move or delete this item's subfolders during a backup.

    A partial copy of such a subfolder is useless.
    """


UPLOADS: Final = BackupItem(name="objects", is_merged=True)

ITEMS: Final = (
    BackupItem(name="hidden", is_merged=True),
    BackupItem(name="uploads.sqlite", is_optional=True),
    UPLOADS,
    BackupItem(name="references", is_merged=True),
    BackupItem(name="erasures"),
    BackupItem(name="images", is_merged=True),
    # Saved under another name, because a node started on the backup must not use it.
    BackupItem(name="config.toml", saved_as="saved-config.toml"),
    BackupItem(name="mirror.toml"),
    BackupItem(name="bucket.toml"),
    BackupItem(name="api-token", is_private=True),
    BackupItem(name="admin-token", is_private=True),
    BackupItem(name="tokens", is_private=True),
    BackupItem(name="outbox", has_moving_folders=True),
    BackupItem(name="votes", is_appended=True),
    BackupItem(name="audits"),
    BackupItem(name="fetched"),
    BackupItem(name=recent_peers.FILE_NAME),
)

SECRET_ITEMS: Final = (
    BackupItem(name="keys", is_merged=True, is_private=True),
    BackupItem(name="seeds", is_merged=True, is_private=True),
    BackupItem(name="names", is_merged=True, is_private=True),
    BackupItem(name="reviews", is_merged=True, is_private=True),
    BackupItem(name="certificate", is_private=True),
    BackupItem(name=NODE_KEY_FILE, is_private=True),
    BackupItem(name=CERTIFICATE_FILE, is_private=True),
)
"""What only a backup with keys includes."""

KNOWN_IMAGES: Final = DataDir(root=Path()).known_images.name
"""A backup with keys also includes this file, with all that the data directory and the default one know about images."""

PRIVATE_FILE_MODE: Final = 0o600
PASSES_MAX: Final = 5
"""Maximum number of times that a backup searches for folders that have moved.

Without a limit, a busy producer could keep the backup running for ever.
"""

_DATABASE: Final = ".sqlite"
_DATABASE_PARTS: Final = (".sqlite-wal", ".sqlite-shm")

CONTENTS_NAME: Final = "backup-contents.jsonl"
"""Name of the file in which a backup lists its other files."""

OF_THE_VOLUME: Final = frozenset(
    {"lost+found", ".snapshot", ".zfs", ".fseventsd", ".Spotlight-V100", ".Trashes"}
)
"""Folders that a file system keeps at the top of a volume. They are neither copied nor deleted."""

_NOT_LISTED: Final = OF_THE_VOLUME | {
    "store",
    "final-block.json",
    "genesis.json",
    "last-restore",
    "last-start.json",
    "links",
    "node.json",
    "ports.toml",
    CONTENTS_NAME,
    *(f"{name}{end}" for name in ("batch-index", "known-images") for end in (".lock", ".hosts.lock")),
    "batch-index.sqlite",
}
"""Files and folders about which a backup does not warn that it skipped them.

They are copied in a separate step, recreated by the node, or not the node's.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Copied:
    """The number of files and bytes that a backup or restore copied for one file or folder of the data directory."""

    name: str
    files: int
    size_bytes: int


def items_of(*, with_keys: bool) -> tuple[BackupItem, ...]:
    """Return what a backup includes. With keys, all of it is private."""
    return tuple(replace(item, is_private=True) for item in (*ITEMS, *SECRET_ITEMS)) if with_keys else ITEMS


def size_of_files(root: Path, *, with_keys: bool = False) -> int:
    """Return the total size in bytes of the files that a backup copies besides the store."""
    total = 0
    for item in items_of(with_keys=with_keys):
        for file in files_in(root / item.name):
            with suppress(FileNotFoundError):
                total += file.stat().st_size
    known = KnownImages(root).files() if with_keys else ()
    return total + sum(file.path.stat().st_size for file in known)


def check_links(root: Path, *, with_keys: bool = False) -> list[str]:
    """Return the paths, among those that a backup copies, of the links whose target is missing.

    Raises MaintenanceRefused if a whole folder of images or keys is such a link, as when its disk is not mounted.
    """
    items = items_of(with_keys=with_keys)
    for folder in (root / item.name for item in items if item.is_merged):
        check_mounted(folder)
    tops = (DataDir(root=root).genesis_file, *(root / item.name for item in items))
    paths = (path for top in tops for path in (files_in(top) if top.is_dir() else (top,)))
    return [path.relative_to(root).as_posix() for path in paths if _is_broken_link(path)]


def _is_broken_link(path: Path) -> bool:
    return path.is_symlink() and not path.exists()


def save_files(
    root: Path, backup: Path, *, reading: Access = nullcontext, with_keys: bool = False
) -> tuple[Copied, ...]:
    """Copy the files other than the store from a data directory into a backup. The node may be running.

    `reading` gives the rights with which the data directory is read.
    """
    copied = []
    for item in (item for item in items_of(with_keys=with_keys) if (root / item.name).exists()):
        target = backup / (item.saved_as or item.name)
        try:
            if item.has_moving_folders:
                copied.append(_copy_moving(item, root / item.name, target, reading))
            else:
                copied.append(_copy(item, root / item.name, target, reading, in_use=True))
        except OSError:
            if not item.is_optional:
                raise
            target.unlink(missing_ok=True)
    if with_keys:
        copied += _save_known_images(root, backup / KNOWN_IMAGES, reading)
    return tuple(copied)


def _save_known_images(root: Path, copy: Path, reading: Access) -> list[Copied]:
    with reading():
        memory = KnownImages(root)
    try:
        memory.save(copy, reading)
    except OSError:  # some mounts can write a file only from its start to its end
        saved_at(copy).delete()
        with temporary_folder() as scratch:
            memory.save(scratch / copy.name, reading)
            copy.touch(mode=PRIVATE_FILE_MODE)
            shutil.copyfile(scratch / copy.name, copy)
    if not copy.exists():
        return []
    sync_files([copy])
    return [Copied(name=copy.name, files=1, size_bytes=copy.stat().st_size)]


def save_secrets(root: Path, backup: Path, files: Collection[Path], *, reading: Access) -> tuple[Copied, ...]:
    """Copy only these `files` from the data directory's folders of secrets into a backup."""
    items = (item for item in SECRET_ITEMS if any(file.parent == root / item.name for file in files))
    return tuple(_copy(item, root / item.name, backup / item.name, reading, only=files) for item in items)


def files_left_out(root: Path, backup: Path, *, with_keys: bool = False) -> tuple[str, ...]:
    """Return the names in a data directory that a backup does not hold: private keys, logs and unknown files."""
    known = _NOT_LISTED | {
        item.name
        for item in items_of(with_keys=with_keys)
        if not item.is_optional or (backup / item.name).exists()
    }
    known |= {item.name for item in SECRET_ITEMS if (backup / item.name).exists()}
    if with_keys:
        known |= {KNOWN_IMAGES, DataDir(root=root).former_image_index.name}
    others = (path for path in root.iterdir() if path.name not in known and path.exists())
    others = (path for path in others if not path.samefile(backup))
    lists = (DataDir(root=root).bucket_index.name, f"{DataDir(root=root).upload_list.name}-")
    others = (path for path in others if not path.name.startswith(lists) and not path.match("signing-*.lock"))
    return tuple(sorted(path.name for path in others if has_files(path)))


def image_store_of(layout: DataDir) -> str | None:
    """Return the URL of the S3 bucket in which the node keeps uploaded images, or None if it uses none.

    The URL is read from the node's local list of the bucket's files. If that list is unreadable, the result
    is the text "the bucket of the setting image_store", for use in messages.
    """
    if not layout.bucket_index.exists():
        return None
    try:
        with closing(
            sqlite3.connect(f"{layout.bucket_index.absolute().as_uri()}?mode=ro", uri=True)
        ) as index:
            row = index.execute("SELECT url FROM bucket").fetchone()
    except sqlite3.Error:
        row = None
    return str(row[0]) if row else "the image_store bucket"


def restore_files(
    backup: Path,
    root: Path,
    *,
    reading: Access = nullcontext,
    skip: Container[Path] = (),
    with_keys: bool = False,
    adapt: Callable[[Path], object] = lambda _: None,
) -> tuple[tuple[Copied, ...], tuple[str, ...]]:
    """Copy a backup's files into the data directory `root`.

    Existing files are overwritten only if they are damaged, or are an older record of votes, and what is known about
    images is merged. The backup is
    read with the permissions that `reading` gives, and its files in `skip` are not copied. An item that is
    not merged is first copied to a temporary folder. `adapt` may change that copy before it is moved into
    `root`.

    Return what was copied, and the names of the files and folders that were skipped because they exist.
    """
    copied, kept = [], []
    for item in items_of(with_keys=with_keys):
        source, target = backup / (item.saved_as or item.name), root / item.name
        with reading():
            if not source.exists() or source in skip:
                continue
        if item.is_merged:
            copied.append(_copy(item, source, target, reading, skip=skip))
        elif item.is_appended and target.exists():
            if (added := _copy(item, source, target, reading, skip=skip)).files:
                copied.append(added)
            else:
                kept.append(item.name)
        elif target.exists():
            kept.append(item.name)
        else:  # restore atomically, or a second attempt would keep a partial copy
            with temporary_folder(root) as scratch:
                copied.append(_copy(item, source, scratch / item.name, reading, skip=skip))
                adapt(scratch / item.name)
                (scratch / item.name).rename(target)
    with reading():
        saved = saved_at(backup / KNOWN_IMAGES)
        size_bytes = saved.path.stat().st_size if saved.exists() and saved.path not in skip else 0
    if with_keys and size_bytes:
        KnownImages(root).merge(saved, reading)
        copied.append(Copied(name=KNOWN_IMAGES, files=1, size_bytes=size_bytes))
    sync_folder(root)
    return tuple(copied), tuple(kept)


def files_in(path: Path) -> Iterator[Path]:
    """Yield the files at or below `path`. Raises OSError for a folder that cannot be read."""
    if path.is_file():
        yield path
    for folder, names in _walk(path):
        yield from (Path(folder, name) for name in names)


def _walk(path: Path) -> Iterator[tuple[str, list[str]]]:
    """Yield each folder at or below `path` with the names of its files. Links to folders are followed."""

    def on_error(error: OSError) -> None:
        # A running node may remove a folder meanwhile, and `path` may be a file.
        if not isinstance(error, FileNotFoundError | NotADirectoryError):
            raise error

    for folder, below, names in os.walk(path, onerror=on_error, followlinks=True):
        below[:] = [
            name for name in below if name not in OF_THE_VOLUME and not _leads_back(Path(folder, name))
        ]
        yield folder, names


def _leads_back(folder: Path) -> bool:
    """Return whether `folder` is a link to a folder above it, which could be followed without end."""
    return folder.is_symlink() and any(
        item.resolve().is_relative_to(folder.resolve()) for item in folder.parents
    )


def has_files(path: Path) -> bool:
    """Return whether there is a file at or below `path`. An unreadable folder may have some."""
    try:
        return next(files_in(path), None) is not None
    except OSError:
        return True


def _copy(
    item: BackupItem,
    source: Path,
    target: Path,
    reading: Access,
    *,
    in_use: bool = False,
    skip: Container[Path] = (),
    only: Container[Path] | None = None,
) -> Copied:
    """Copy the files in `source` that `target` lacks or has damaged, with their permissions and modification times.

    All of `target` is then synced. `in_use` means that a node may be writing to the files, so SQLite databases are
    copied with the backup API.
    """
    files = size_bytes = 0
    shared: dict[str, Path] = {}
    with reading():
        folders, paths = [folder for folder, _ in _walk(source)], list(map(str, files_in(source)))
    for folder in folders:
        (target / Path(folder).relative_to(source)).mkdir(mode=PRIVATE_MODE, exist_ok=True)
    for file in map(Path, paths):
        copy = target / file.relative_to(source)
        if file in skip or is_temporary(str(file.relative_to(source))):
            continue
        if only is not None and file not in only:
            continue
        if copy.exists() and not _repairs(file, copy, reading):
            continue
        if in_use and file.suffix in _DATABASE_PARTS:
            continue
        if in_use and file.suffix == _DATABASE:
            size_bytes += _copy_database(file, copy, reading)
            files += 1
            continue
        try:
            size_bytes += _copy_file(item, file, copy, reading, shared)
        except FileNotFoundError as error:
            if error.filename != str(file):
                raise
            continue  # a running node removed it meanwhile
        files += 1
    _sync(target, [target / Path(folder).relative_to(source) for folder in folders])
    return Copied(name=item.name, files=files, size_bytes=size_bytes)


def _copy_moving(item: BackupItem, source: Path, target: Path, reading: Access) -> Copied:
    """Copy a folder whose subfolders may be moved during the copy.

    A subfolder that was moved appears in the copy only at its new location.
    """
    for _ in range(PASSES_MAX):
        done = {source / file.relative_to(target) for file in files_in(target)}
        _copy(item, source, target, reading, in_use=True, skip=done)
        with reading():
            present = _subfolders(source)
        copied = _subfolders(target)
        for gone in copied - present:
            shutil.rmtree(target / gone, ignore_errors=True)
        if copied == present:
            break
    else:  # what moved during the last pass is not at its new place yet
        done = {source / file.relative_to(target) for file in files_in(target)}
        _copy(item, source, target, reading, in_use=True, skip=done)
        sync_tree(target)
    sizes = [file.stat().st_size for file in files_in(target)]
    return Copied(name=item.name, files=len(sizes), size_bytes=sum(sizes))


def _subfolders(top: Path) -> set[Path]:
    return {Path(folder).relative_to(top) for folder, _ in _walk(top)}


def _copy_file(item: BackupItem, file: Path, copy: Path, reading: Access, shared: dict[str, Path]) -> int:
    """Copy a file of any size, and return its size in bytes.

    `shared` records the first copy of each attachment that several batches have, so that later copies can be
    hard links to it.
    """
    with reading():
        stream = file.open("rb")
    with stream:
        state = os.fstat(stream.fileno())
        copy.parent.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
        if state.st_nlink > 1 and _is_attached(file):
            with suppress(OSError):  # this is the first copy, or the disk has no hard links
                copy.hardlink_to(shared.setdefault(f"{state.st_ino} {file.name}", copy))
                return state.st_size
        mode, time_s = PRIVATE_FILE_MODE if item.is_private else state.st_mode & 0o777, int(state.st_mtime)
        if state.st_size > PIECE_BYTES and _is_attached(file):
            with staged(copy) as temporary:
                temporary.touch(mode | 0o200)
                with temporary.open("wb") as written:
                    shutil.copyfileobj(stream, written)
                with unless_refused():
                    os.utime(temporary, (time_s, time_s))
            return state.st_size
        content = stream.read()
    # Longer votes replace shorter ones, which a power cut must not take along.
    durability = Durability.CONTENT if item.is_appended else Durability.NONE
    write_file(copy, content, mode=mode, durability=durability, modified_s=time_s)
    return len(content)


def copy_upload(file: Path, copy: Path, reading: Access, shared: dict[str, Path]) -> None:
    """Copy one uploaded file to `copy`, replacing any file there, without syncing it.

    See `_copy_file` for `shared`.
    """
    for folder in reversed(copy.parents[:3]):
        folder.mkdir(mode=PRIVATE_MODE, exist_ok=True)
    copy.unlink(missing_ok=True)
    _copy_file(replace(UPLOADS, is_private=True), file, copy, reading, shared)


def restore_uploads(backup: Path, root: Path, *, reading: Access, skip: set[Path]) -> Copied:
    """Copy uploads from a backup into the data directory `root`, if they are missing or damaged there.

    The files in `skip` are not copied.
    """
    source = backup / UPLOADS.name
    with reading():
        others = {*files_in(source / FETCHED), *files_in(DamagedUploads(source).folder)}
    return _copy(UPLOADS, source, root / UPLOADS.name, reading, skip=skip | others)


def _is_attached(file: Path) -> bool:
    return file.parts[-4:-2] == ("objects", ATTACHED_FOLDER)


def _sync(target: Path, folders: list[Path]) -> None:
    """Sync the copied file or folder `target` to disk.

    Any of its `folders` that is a symbolic link is synced separately, because it may be on another disk.
    """
    if not folders:
        sync_files([target])
    for folder in folders:
        if folder == target or folder.is_symlink():
            sync_tree(folder)


def _repairs(file: Path, copy: Path, reading: Access) -> bool:
    """Return whether the existing `copy` is damaged, and should be replaced with `file`.

    That is the case if `copy` is a truncated version of `file`. It is also the case if the files are named by
    a hash, and only `file` matches that hash.
    """
    if not copy.is_file():
        return False
    if _is_attached(file):  # it may be too large for the memory
        try:
            digest = bytes.fromhex(file.name)
        except ValueError:  # an unfinished upload
            return False
        if has_hash(copy, digest):
            return False
        with reading():
            return has_hash(file, digest)
    found = copy.read_bytes()
    if sha256(found).hex() == copy.name:
        return False
    with reading():
        content = file.read_bytes()
    return is_cut_short(found, content) or sha256(content).hex() == file.name


def _back_up_database(source: sqlite3.Connection, copy: Path) -> None:
    with closing(sqlite3.connect(copy)) as target:
        source.backup(target)


def _copy_database(file: Path, copy: Path, reading: Access) -> int:
    """Copy an SQLite database consistently with its backup API, and return the copy's size in bytes."""
    copy.parent.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
    copy.touch(mode=0o600)
    try:
        with ExitStack() as stack:
            with reading():
                uri = f"{file.absolute().as_uri()}?mode=ro"
                source = stack.enter_context(closing(sqlite3.connect(uri, uri=True)))
                source.execute("PRAGMA schema_version")  # opens the write-ahead log too
            try:
                _back_up_database(source, copy)
            except sqlite3.OperationalError:  # some mounts can write a file only from its start to its end
                for part in (
                    copy,
                    *(copy.with_name(f"{copy.name}-{end}") for end in ("journal", "wal", "shm")),
                ):
                    part.unlink(missing_ok=True)
                local = stack.enter_context(temporary_folder()) / copy.name
                _back_up_database(source, local)
                copy.touch(mode=0o600)
                shutil.copyfile(local, copy)
    except sqlite3.Error as error:
        raise OSError(f"{file} could not be copied: {error}") from error
    return copy.stat().st_size
