"""Copies uploads that the node has lost from earlier backups into a new backup.

The earlier backups are the folders `latest` and `previous` beside the new one, which the nightly timer is
about to replace. They are found by name, so this also works with timers that are already installed.

A file is copied only if its content matches the hash in its name. It therefore does not matter whether an
earlier backup is complete, or which node it belongs to.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Self

from facechain.node.image_store.storage.attached_files import FOLDER as ATTACHED_FOLDER
from facechain.node.image_store.storage.attached_files import has_hash
from facechain.node.index.erasure_requests import ErasureIndex
from facechain.node.settings.run_as_data_dir_owner import access_to
from facechain.system.data_dir import DataDir
from facechain.system.files.synced import sync_files, sync_tree

from .loss_plan import TIMER_BACKUPS
from .non_store_files import copy_upload, files_in
from .uploads import (
    UnreadableListError,
    Upload,
    UploadRules,
    absent_uploads,
    is_list_replaced,
    uploads_in_bucket,
)


class EarlierBackups:
    """Copies uploads from earlier backups into `copy`, the backup that is being made."""

    def __init__(self, copy: DataDir, rules: UploadRules) -> None:
        self._copy, self._rules = copy, rules
        self._sources = [DataDir(root=folder) for folder in _folders_beside(copy.root)]
        self._shared: dict[str, Path] = {}
        self.taken: set[str] = set()
        """The paths of the files that were taken."""

    @classmethod
    @contextmanager
    def beside(cls, copy: DataDir) -> Iterator[Self]:
        """Open the earlier backups that lie in the same folder as the new backup `copy`, to take files from them.

        The store and the node's files must already have been copied into `copy`.
        """
        erasures = ErasureIndex()
        if copy.erasures.exists():  # it also has the requests of blocks that a restore has removed
            erasures.keep_in(copy.erasures)
        with UploadRules.of(copy, erasures) as rules:
            yield cls(copy, rules)

    def take_lost(self, *, has_list: bool) -> None:
        """Copy the uploads that the new backup lacks from the earlier backups.

        `has_list` says whether the node has a list of uploads. An operator accepts the loss of images by
        deleting that list, and the loss of attached files by setting a marker.
        """
        if not self._sources:
            return
        for upload in {*self._listed_but_absent(has_list=has_list), *self._absent_in(ATTACHED_FOLDER)}:
            self._take(upload)
        if self.taken:
            sync_tree(self._copy.objects)

    def replace_damaged(self, path: str) -> bool:
        """Replace the damaged file at `path` in the new backup with an intact file from an earlier backup.

        Return whether an intact file was found.
        """
        upload = Upload.at(path)
        return upload is not None and self._take(upload, syncs=True)

    def _listed_but_absent(self, *, has_list: bool) -> set[Upload]:
        """Return the uploads that are in the new backup's list of uploads, but not among its files.

        If the node's list is damaged, or has replaced a damaged list, every upload in an earlier backup is
        treated as listed.
        """
        if self._copy.upload_list.exists() or not has_list:
            with suppress(UnreadableListError):
                absent = absent_uploads(self._copy)
                if is_list_replaced(self._copy):
                    absent |= set(self._absent_in(".")) - uploads_in_bucket(self._copy)
                return absent
        return set(self._absent_in("."))

    def _absent_in(self, folder: str) -> Iterator[Upload]:
        """Yield the uploads that an earlier backup has and the new backup lacks.

        Only the subfolder `folder` of the uploads is searched.
        """
        for source in self._sources:
            with access_to(source.root)():
                paths = [
                    file.relative_to(source.root).as_posix() for file in files_in(source.objects / folder)
                ]
            uploads = filter(None, map(Upload.at, paths))
            yield from (upload for upload in uploads if not upload.is_in(self._copy))

    def _take(self, upload: Upload, *, syncs: bool = False) -> bool:
        if not self._sources or not self._rules.is_worth_keeping(upload):
            return False
        for source in self._sources:
            file, reading = source.root / upload.path, access_to(source.root)
            with reading():
                is_intact = has_hash(file, upload.digest)
            if is_intact:
                copy_upload(file, self._copy.root / upload.path, reading, self._shared)
                if syncs:
                    sync_files([self._copy.root / upload.path])
                self.taken.add(upload.path)
                return True
        return False


def _folders_beside(out: Path) -> list[Path]:
    folders = []
    for folder in (out.absolute().parent / name for name in TIMER_BACKUPS):
        with access_to(folder)(), suppress(OSError):  # it is missing, or belongs to another user
            os.scandir(folder / "objects").close()
            if not folder.samefile(out):
                folders.append(folder)
    return folders
