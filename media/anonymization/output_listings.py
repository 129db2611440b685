"""Keeps the two listings of a folder of anonymised images complete, even if the command is killed.

The *record* is the file anonymization.json. The *contact sheet* is an HTML page that shows the images.

Each image is appended to both listings before the image itself is written. So even after `kill -9`, no image
is missing from them; at worst they list one that was never written. Both are rewritten in full only before a
run's first image and at its end, which keeps the cost linear in the number of images.

The record is synced before each image, and the images together at the end. A power cut can therefore leave a listed
image incomplete, which the next run makes again.

`RecordedFolder.check` compares the whole folder with the record, whatever the run has worked on.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from facechain.consensus.base.hashing import sha256
from facechain.media.anonymization.review.folder_check import FolderCheck, VisibleFaces
from facechain.media.errors import TargetExistsError
from facechain.media.files.image_finder import FoundImage, is_image
from facechain.media.files.result_folder import RESULT_GROWTH_MAX, ResultFolder
from facechain.media.pixels.frames import read_frames
from facechain.media.pixels.limits import ImageRejected
from facechain.system.errors import FileRejected
from facechain.system.file_access import sync_descriptor
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.bounded_read import MAX_FILE_BYTES
from facechain.system.files.file_names import is_system_file
from facechain.system.files.file_sources import FolderSource, Source, read_path
from facechain.system.files.short_files import may_be_short

from .anonymization_json import (
    RECORD_BYTES_MAX,
    RECORD_END,
    RECORD_FILE,
    SHEET_FILE,
    AnonymizationMethod,
    AnonymizationRecord,
    ResultEntry,
)
from .contact_sheet import UNFINISHED_RUN, contact_sheet, figure

LISTINGS: Final = (RECORD_FILE, SHEET_FILE)


def check_empty(folder: Path) -> None:
    """Raise TargetExistsError if the output folder for anonymised images already has files.

    Those might be original photographs, which would then be published along with the anonymised ones.
    """
    if folder.exists() and not all(is_system_file(item.name) for item in folder.iterdir()):
        raise not_empty_error(folder)


def not_empty_error(folder: object) -> TargetExistsError:
    """Return the error for an output folder that has files, but no list of anonymised images."""
    return TargetExistsError(
        f"{folder} contains other files, which must not be mixed with the results",
        advice="choose a new or empty folder for --out",
    )


class RecordedFolder(ResultFolder):
    """An output folder that lists each anonymised image in anonymization.json and on an HTML overview page."""

    def __init__(self, path: Path | str, method: AnonymizationMethod) -> None:
        super().__init__(path)
        self.method = method
        self.entries: dict[str, ResultEntry] = {}
        self.stand_in_sets: dict[str, tuple[bytes, ...]] = {}
        self.deleted: dict[str, ResultEntry] = {}
        """The entries of the results whose files are gone."""
        self.warnings: list[str] = []
        """What the user must know about the folder's storage."""
        self.read_errors: dict[str, str] = {}
        """Why `file_hash` could not read a file at its last attempt."""
        self._hashes: dict[str, tuple[object, bytes]] = {}
        self._is_appending = False

    @contextmanager
    def opened(self) -> Iterator[None]:
        """Lock the folder during a `with` block, and load its list of the images that were anonymised earlier.

        When the block ends, anonymization.json is rewritten and the HTML overview page is sorted.
        """
        with self.locked(wait=False):
            self._load()
            try:
                yield
            finally:
                self._forget_missing()
                if self.has_listings():
                    self._rewrite()
                else:
                    for name in (SHEET_FILE, RECORD_FILE):
                        (self.path / name).unlink(missing_ok=True)

    def has(self, name: str) -> bool:
        """Return whether a file name is in use, or is reserved for anonymization.json or the HTML overview page."""
        return name.partition("/")[0] in LISTINGS or super().has(name)

    def add(self, image: FoundImage, data: bytes, entry: ResultEntry) -> None:
        """List an anonymised image in anonymization.json and on the HTML overview page, and then write its file.

        The folder must not have a file of that name yet.
        """
        name = image.output_name
        if not self._is_appending:
            self._rewrite(UNFINISHED_RUN)
            self._is_appending = True
        with (self.path / RECORD_FILE).open("r+b") as record:
            record.seek(-len(RECORD_END), os.SEEK_END)
            record.write(entry.line(name, is_first=not self.entries) + RECORD_END)
            record.flush()
            sync_descriptor(record.fileno())
        self.entries[name] = entry
        with (self.path / SHEET_FILE).open("ab") as sheet:
            sheet.write(figure(name, entry))
        if not self.create(image, data, Durability.NONE):
            del self.entries[name]
            self._is_appending = False  # rewrite the record without it
            raise TargetExistsError(
                f"another program has just created {self.path / name}", advice="choose another --out"
            )

    def _discard_if_short(self, name: str) -> None:
        """Delete a recorded output file if a power cut has emptied or truncated it.

        A file that the user has edited is kept. It is recognised by the fact that it still decodes.
        """
        path = self.path / name
        if not path.is_file() or not may_be_short(path.stat().st_size):
            return
        if self.file_hash(name) in {None, self.entries[name].file_hash}:
            return
        try:
            next(read_frames(self._read(name)))
        except ImageRejected as error:
            if error.code == "image-damaged" or not path.stat().st_size:
                path.unlink()
                self.warnings.append(
                    f"{path} was truncated; it will be recreated if its photograph is among the inputs"
                )

    def update(self, image: FoundImage, data: bytes | None, entry: ResultEntry) -> None:
        """Overwrite an anonymised image's file with `data` (unless None), and replace its entry in memory.

        `save_listings` writes that entry to anonymization.json.
        """
        if data is not None:
            write_file(self.path / image.output_name, data)
        self.entries[image.output_name] = entry
        self.assign(image)

    def save_listings(self) -> None:
        """Rewrite anonymization.json and the HTML overview page now, instead of when the folder is closed."""
        self._rewrite()
        self._is_appending = False

    def flush(self) -> None:
        """Upload any images that are still waiting, if the folder is in S3. For a local folder, do nothing."""

    def _load(self) -> None:
        file = self.path / RECORD_FILE
        if not file.exists():
            check_empty(self.path)
            return
        record = AnonymizationRecord.decode(
            read_path(str(file), RECORD_BYTES_MAX), str(self.location / RECORD_FILE)
        )
        earlier = record.method
        if (earlier.detector, earlier.is_steered) != (self.method.detector, self.method.is_steered):
            raise TargetExistsError(
                f"{self.location} contains results that were made with different options "
                f"(detector: {earlier.detector}; steering: {'on' if earlier.is_steered else 'off'})",
                advice="to anonymise the photographs again with the new options, choose another --out; to add to "
                "this folder, or to cover a missed face in it with --review, use the earlier options",
            )
        self.entries, self.deleted = dict(record.images), dict(record.deleted)
        self.stand_in_sets |= record.stand_in_sets
        for name in self.entries.keys() & set(FolderSource(self.path).names):
            self._discard_if_short(name)
        self._forget_missing()

    def has_listings(self) -> bool:
        """Return whether there is anything for the record and the contact sheet to list."""
        return bool(self.entries or self._deleted_after_review() or self._unrecorded_images(self._files()))

    def check(self) -> FolderCheck:
        """Compare every file in the folder with the record. A result that has changed is no longer checked."""
        return self._compared(self._files())

    def file_hash(self, name: str) -> bytes | None:
        """Return the SHA-256 of a file in the folder, or None if it cannot be read. It is read again if it changes."""
        try:
            version = self._version(name)
            if name not in self._hashes or self._hashes[name][0] != version:
                self._hashes[name] = version, sha256(self._read(name))
        except ConnectionError:
            raise
        except (FileRejected, OSError) as error:
            self.read_errors[name] = error.message if isinstance(error, FileRejected) else str(error)
            return None
        self.read_errors.pop(name, None)
        return self._hashes[name][1]

    def content(self, name: str) -> bytes:
        """Return the bytes of a file in the folder, or none if it cannot be read."""
        try:
            return self._read(name)
        except ConnectionError:
            raise
        except FileRejected, OSError:
            return b""

    def _files(self) -> Source:
        return FolderSource(self.path, follow_links=True)

    def _version(self, name: str) -> object:
        """Return a value that changes when a file does."""
        status = (self.path / name).stat()
        return status.st_ino, status.st_size, status.st_ctime_ns, status.st_mtime_ns

    def _read(self, name: str) -> bytes:
        if not (self.path / name).is_file():  # a pipe might never end
            raise FileNotFoundError(name)
        return read_path(str(self.path / name), RESULT_GROWTH_MAX * MAX_FILE_BYTES)

    def _compared(self, files: Source) -> FolderCheck:
        self._forget_missing()
        changed = sorted(
            name for name, entry in self.entries.items() if self.file_hash(name) != entry.file_hash
        )
        unreadable = [name for name in changed if name in self.read_errors]
        # An unreadable result may be intact, for example in an archive, so the record keeps its review.
        edited = (name for name in changed if name not in self.read_errors)
        self.entries |= {name: replace(self.entries[name], is_checked=False) for name in edited}
        others = (name for name in (*files.names, *files.junk_files) if name not in self.entries)
        return FolderCheck(
            results=len(self.entries),
            checked=sum(
                entry.is_checked and name not in self.read_errors for name, entry in self.entries.items()
            ),
            changed=tuple(changed),
            unreadable=tuple(unreadable),
            other_files=tuple(sorted(name for name in others if name not in LISTINGS)),
            visible=tuple(
                VisibleFaces(
                    name=name,
                    kept=len(entry.kept),
                    dropped=len(entry.dropped),
                    undecided=len(entry.undecided),
                )
                for name, entry in self.entries.items()
                if entry.kept or entry.dropped
            ),
        )

    def _forget_missing(self) -> None:
        for name in [name for name in self.entries if not self.has(name)]:
            self.deleted[name] = self.entries.pop(name)

    def _deleted_after_review(self) -> dict[str, ResultEntry]:
        gone = ((name, entry) for name, entry in self.deleted.items() if name not in self.entries)
        return {name: entry for name, entry in gone if entry.is_reviewed}

    def _unrecorded_images(self, files: Source) -> list[str]:
        unknown = (name for name in files.names if name not in self.entries and name not in LISTINGS)
        return [name for name in unknown if is_image(files, name)]

    def _rewrite(self, sheet_end: bytes = b"") -> None:
        self.sync()
        files = self._files()
        check = self._compared(files)
        record = AnonymizationRecord(
            method=self.method,
            images=self.entries,
            stand_in_sets=self.stand_in_sets,
            deleted=self._deleted_after_review(),
        )
        write_file(self.path / RECORD_FILE, record.encode())
        sheet = contact_sheet(self.entries, self._unrecorded_images(files), check)
        write_file(self.path / SHEET_FILE, sheet + sheet_end)
