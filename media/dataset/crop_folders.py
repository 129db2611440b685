"""Recognises the output of `facechain crop`, whose images show real people, by its record."""

from __future__ import annotations

import posixpath
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.media.errors import FileRejected
from facechain.media.files.file_sources import HEAD_BYTES, Source

FORMAT: Final = "facechain-crops-1"
RECORD_FILE: Final = "crops.jsonl"
_FACE_FOLDERS: Final = frozenset({"single", "group"})


def crop_folders(path: Path, source: Source) -> Iterator[str]:
    """Yield each folder of crops that lies in the folder or archive `path`, or in which `path` lies."""
    for name in source.names:
        with suppress(FileRejected):
            if posixpath.basename(name) == RECORD_FILE and FORMAT.encode() in source.head(name):
                yield str(Path(source.describe(name)).parent)
    for folder in (path.resolve(), *path.resolve().parents):
        if folder.name in _FACE_FOLDERS:
            with suppress(OSError), folder.with_name(RECORD_FILE).open("rb") as record:
                if FORMAT.encode() in record.read(HEAD_BYTES):
                    yield str(folder.parent)
