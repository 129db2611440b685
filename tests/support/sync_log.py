"""Follows this process's syncs, to tell which files a power cut could take on the strictest file system."""

import os
from pathlib import Path

from facechain.system import file_access


class SyncLog:
    """Remembers what each sync below `root` covered. What is there at the start counts as synced."""

    def __init__(self, root, monkeypatch):
        self.root, self.calls = root, 0
        self._contents, self._names = {}, {}
        self._note_all()
        fsync = os.fsync

        def noting_fsync(descriptor):
            fsync(descriptor)
            self.calls += 1
            self._note(Path(f"/proc/self/fd/{descriptor}"))

        def noting_syncfs(_descriptor):
            self.calls += 1
            self._note_all()

        monkeypatch.setattr(os, "fsync", noting_fsync)
        monkeypatch.setattr(file_access, "_syncfs", noting_syncfs)

    def at_risk(self, folder):
        """Return the files in a folder whose content or path is not synced. The folder must have files."""
        files = [path for path in folder.rglob("*") if path.is_file()]
        assert files
        return sorted(path for path in files if not self._is_safe(path))

    def _is_safe(self, file):
        steps = [path for path in (file, *file.parents) if self.root in path.parents]
        return self._contents.get(file.stat().st_ino) == file.read_bytes() and all(
            (path.name, path.stat().st_ino) in self._names.get(path.parent.stat().st_ino, ())
            for path in steps
        )

    def _note(self, path):
        if path.is_dir():
            self._names[path.stat().st_ino] = {(item.name, item.stat().st_ino) for item in path.iterdir()}
        else:
            self._contents[path.stat().st_ino] = path.read_bytes()

    def _note_all(self):
        for path in (self.root, *self.root.rglob("*")):
            self._note(path)
