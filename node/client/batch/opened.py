"""The source of a batch: a folder, a zip archive, or one image."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from ....media.files.containers import open_container
from ....media.files.finder import holds_many
from ....media.files.formats import describe_bytes, format_of
from ....media.files.source import HEAD_BYTES, Source
from .listed import ListedImages
from .source import BatchRejected

EXPECTED: Final = "a folder, a zip archive or an image"


@contextmanager
def open_source(path: Path, *, keep_broken: bool = False) -> Iterator[Source]:
    """Open a folder, a zip archive or an image for reading; BatchRejected when it is none of them.

    With `keep_broken`, an archive inside that does not open is a file that cannot be read.
    """
    if holds_many(path):
        with open_container(path, keep_broken=keep_broken, error=BatchRejected) as source:
            yield source
        return
    if not path.is_file():
        raise BatchRejected(str(path), expected=EXPECTED, got="nothing there")
    with path.open("rb") as file:
        head = file.read(HEAD_BYTES)
    if format_of(head) is None:
        raise BatchRejected(str(path), expected=EXPECTED, got=describe_bytes(head))
    yield ListedImages([path])
