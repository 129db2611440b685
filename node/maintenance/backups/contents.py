"""Writes a backup's list of contents, and checks a backup against it.

The list has one JSON object per line. The first line names the format, the data directory, and the S3 bucket,
whose files the backup does not include. Each further line has the `path`, `bytes` and `sha256` of one file,
and `lost_by_node` if that file was taken from an earlier backup. The hash of the list itself is in the
backup's marker (`store.backup_marker`), which is written last. Paths are relative, and times and permissions
are not compared, so a backup can be moved or copied.

Some backups have neither the list nor the marker. In those, only the images can be checked,
because each image is named by its hash.
"""

import errno
import hashlib
import json
import re
from collections.abc import Callable, Container, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from pathlib import Path
from typing import Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.media.files.image_finder import join_names
from facechain.node.maintenance.errors import StoreDamage
from facechain.node.maintenance.progress import Progress, silent, with_progress
from facechain.node.store.backup_marker import (
    FORMAT,
    MARKER_NAME,
    BackupMarker,
    BackupState,
    read_marker,
    write_marker,
)
from facechain.node.store.errors import INTACT
from facechain.node.store.lmdb_file_check import DATA_NAME
from facechain.system.data_dir import DataDir
from facechain.system.files.atomic_write import staged

from .non_store_files import CONTENTS_NAME, ITEMS, KNOWN_IMAGES, SECRET_ITEMS, files_in

SAVED_NAMES: Final = ("genesis.json", *(item.saved_as or item.name for item in ITEMS))
"""The files and folders that a backup's list covers, besides the store's data file."""
SECRET_NAMES: Final = (*(item.name for item in SECRET_ITEMS), KNOWN_IMAGES)
"""Those that it also covers in a backup with keys."""

_DATA_FILE: Final = f"store/{DATA_NAME}"
_IMAGE: Final = re.compile(r"objects/(?:.+/)?([0-9a-f]{64})")
_NAMED_MAX: Final = 3
_READ_BYTES: Final = 1 << 20


class BackupDamage(StoreDamage):
    """A backup is unfinished, or its files are not those that were saved."""

    code = "backup-damage"

    def __init__(self, root: Path, faults: str, *, has_store: bool = True) -> None:
        """Describe the `faults` of the backup in `root`. Without an intact store, nothing can be restored from it."""
        super().__init__(f"the backup {root}", expected=INTACT, got=faults)
        rest = ", or add --allow-damaged to `db restore` to restore only the intact files"
        self.advice = f"use another backup{rest if has_store else ''}"


@dataclass(slots=True, kw_only=True)
class Inspection:
    """The result of checking the files of a backup."""

    root: Path
    is_unfinished: bool = False
    faults: dict[str, str] = field(default_factory=dict)
    """What is wrong with each missing or damaged file, by its path in the backup."""
    files: int = 0
    """Number of files that were checked."""
    size_bytes: int = 0
    not_checked: list[str] = field(default_factory=list)
    origins: tuple[str, ...] = ()
    """The paths of the data directory that was backed up, with and without links. Some backups record none."""
    secrets_left_out: list[str] | None = None
    """The paths of the data directory's secrets that the backup lacks, if it records them."""
    lost_by_node: list[str] = field(default_factory=list)
    """The paths of the uploads that the node had lost, and that were taken from an earlier backup."""
    saved_damaged: list[str] = field(default_factory=list)
    """The paths of the images and attached files that were already damaged when they were copied."""

    @property
    def is_whole(self) -> bool:
        """Whether nothing was found to be wrong."""
        return not self.is_unfinished and not self.faults

    def describe_faults(self) -> str:
        """Return a clause that says what is wrong, and names the first few files."""
        if self.is_unfinished:
            return "it is unfinished ('db backup' was interrupted, or is still running)"
        named = ", ".join(f"{name} {fault}" for name, fault in islice(self.faults.items(), _NAMED_MAX))
        count = len(self.faults)
        return (
            named if count <= _NAMED_MAX else f"{count:,} files are missing or damaged; for example, {named}"
        )

    def require_whole(self) -> None:
        """Raise BackupDamage if anything is wrong."""
        if not self.is_whole:
            raise BackupDamage(self.root, self.describe_faults(), has_store=_DATA_FILE not in self.faults)


def finish_backup(
    root: Path,
    image_store: str | None,
    progress: Progress = silent,
    *,
    origin: Path | None = None,
    with_keys: bool = False,
    secrets_left_out: Sequence[str] = (),
    taken: Container[str] = (),
    replace_damaged: Callable[[str], bool] = lambda _path: False,
) -> list[str]:
    """Write the list of contents for the backup in `root`, and mark the backup as complete.

    The backup's files must already be on disk. `taken` has the paths of the files that came from an earlier
    backup. `replace_damaged` is called with the path of each image whose content does not match the hash in
    its name. It returns whether it has put an intact file there.

    Returns the paths of the images that remain damaged.
    """
    names, damaged = list(_saved_files(root)), []
    with staged(root / CONTENTS_NAME) as temporary:
        temporary.touch(mode=0o600)
        with temporary.open("w", encoding="ascii", newline="\n") as lines:
            places = (
                [] if origin is None else list(dict.fromkeys(map(str, (origin.absolute(), origin.resolve()))))
            )
            heading = {"format": FORMAT, "image_store": image_store, "data_dirs": places}
            print(json.dumps(heading | {"secrets_left_out": list(secrets_left_out)}), file=lines)
            for name in with_progress(names, progress, "list", len(names)):
                digest, is_taken = _sha256(root / name), name in taken
                if _is_misnamed(name, digest) and replace_damaged(name):
                    digest, is_taken = _sha256(root / name), True
                entry = {"path": name, "bytes": (root / name).stat().st_size, "sha256": digest}
                print(json.dumps(entry | {"lost_by_node": True} if is_taken else entry), file=lines)
                if _is_misnamed(name, digest):
                    damaged.append(name)
    marker = BackupMarker(
        state=BackupState.COMPLETE, contents_sha256=_sha256(root / CONTENTS_NAME), with_keys=with_keys
    )
    write_marker(DataDir(root=root).store, marker)
    return damaged


def _is_misnamed(path: str, sha256: str) -> bool:
    image = _IMAGE.fullmatch(path)
    return image is not None and image[1] != sha256


def is_backup(layout: DataDir) -> bool:
    """Return whether a folder is a backup of any release, and not a data directory that a node has used."""
    marker = read_marker(layout.store)
    if marker is not None:
        return marker.state is not BackupState.IN_USE
    # Every data directory has a folder for keys, and no backup without a list of contents has.
    return (layout.root / CONTENTS_NAME).exists() or not layout.keys.exists()


def is_backup_of(folder: Path, layout: DataDir) -> bool:
    """Return whether a folder is a finished backup of a data directory. Its files are not checked."""
    marker = read_marker(DataDir(root=folder).store)
    if marker is None or marker.state is not BackupState.COMPLETE:
        return False
    with (folder / CONTENTS_NAME).open("rb") as lines:
        heading = parse_json(lines.readline())
    return isinstance(heading, dict) and str(layout.root.resolve()) in heading.get("data_dirs", ())


def has_keys(layout: DataDir) -> bool:
    """Return whether the keys in a folder, if any, belong to a backup. Raises BackupUnusable."""
    marker = read_marker(layout.store)
    return (layout.root / CONTENTS_NAME).exists() if marker is None else marker.with_keys


def inspect_backup(root: Path, *, hashes: bool = True, progress: Progress = silent) -> Inspection:
    """Check the files of the backup in `root`. Without `hashes`, only their sizes are compared.

    Raises BackupUnusable if its marker cannot be read, and OSError if this user may not read a file.
    """
    found, contents = Inspection(root=root), root / CONTENTS_NAME
    marker = read_marker(DataDir(root=root).store)
    if marker is None:
        if contents.exists():
            found.faults[f"store/{MARKER_NAME}"] = "is missing"
    elif marker.state is BackupState.UNFINISHED:
        found.is_unfinished = True
    elif marker.state is BackupState.COMPLETE:
        if fault := _fault_of(contents, sha256=marker.contents_sha256 or ""):
            found.faults[CONTENTS_NAME] = fault
        else:
            _compare_with_list(found, hashes=hashes, progress=progress)
            return found
    found.not_checked.append("whether files are missing, because the folder has no valid list of contents")
    names = list(_saved_files(root)) if hashes else []
    for name in with_progress(names, progress, "files", len(names)):
        if image := _IMAGE.fullmatch(name):
            _check_file(found, name, sha256=image[1])
    return found


def _compare_with_list(found: Inspection, *, hashes: bool, progress: Progress) -> None:
    unlisted = set(_saved_files(found.root))
    with (found.root / CONTENTS_NAME).open("rb") as lines:
        heading = parse_json(next(lines))
        image_store, found.origins = heading["image_store"], tuple(heading.get("data_dirs", ()))
        found.secrets_left_out = heading.get("secrets_left_out")
        for entry in with_progress(map(json.loads, lines), progress, "files", len(unlisted)):
            unlisted.discard(entry["path"])
            if entry.get("lost_by_node"):
                found.lost_by_node.append(entry["path"])
            if _is_misnamed(entry["path"], entry["sha256"]):
                found.saved_damaged.append(entry["path"])
            sha256 = entry["sha256"] if hashes else None
            _check_file(found, entry["path"], size_bytes=entry["bytes"], sha256=sha256)
    if unlisted:
        found.not_checked.append(f"files that were added to the backup: {join_names(sorted(unlisted))}")
    if image_store:
        found.not_checked.append(f"the uploaded images in {image_store}, which are not part of the backup")


def _check_file(found: Inspection, name: str, *, sha256: str | None, size_bytes: int | None = None) -> None:
    path = found.root / name
    if fault := _fault_of(path, sha256=sha256, size_bytes=size_bytes):
        found.faults[name] = fault
    else:
        found.files += 1
        found.size_bytes += path.stat().st_size if size_bytes is None else size_bytes


def _fault_of(path: Path, *, sha256: str | None, size_bytes: int | None = None) -> str | None:
    """Say how a file differs from the size and hash that are given, or return None if it does not."""
    try:
        if size_bytes is not None and (size := path.stat().st_size) != size_bytes:
            return f"is {size:,} bytes long instead of {size_bytes:,}"
        return None if sha256 is None or _sha256(path) == sha256 else "has changed"
    except FileNotFoundError, NotADirectoryError, IsADirectoryError:
        return "is missing"
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return "cannot be read from the disk"


def _saved_files(root: Path) -> Iterator[str]:
    for name in (_DATA_FILE, *SAVED_NAMES, *SECRET_NAMES):
        yield from (path.relative_to(root).as_posix() for path in files_in(root / name))


def _sha256(path: Path) -> str:
    digest = hashlib.sha256()
    with path.open("rb", buffering=0) as file:
        while chunk := file.read(_READ_BYTES):
            digest.update(chunk)
    return digest.hexdigest()
