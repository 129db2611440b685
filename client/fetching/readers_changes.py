"""Saves the files that a reader has changed in a fetched folder, before `fetch` restores the registered ones.

The copies go into a folder beside the fetched one, because an audit would call them foreign inside it.
"""

import logging
import os
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import count
from pathlib import Path

from facechain.media.dataset.layout import IMAGES, METADATA_FILE
from facechain.media.dataset.table import FILE_NAME, encode_rows, image_stem
from facechain.media.files.image_finder import join_names
from facechain.system.files.atomic_write import write_file
from facechain.system.files.cut_short import is_cut_short
from facechain.system.files.synced import make_folders

Row = Mapping[str, object]

_log = logging.getLogger(__name__)


class ReadersChanges:
    """The folder `NAME-changes` beside the fetched folder `NAME`. It is created for the first copy."""

    def __init__(self, fetched: Path) -> None:
        self._fetched = fetched
        whole = fetched if fetched.name not in {"", ".."} else fetched.resolve()
        self.folder = whole.with_name(f"{whole.name}-changes")
        self._saved: dict[Path, None] = {}
        self.about_texts: list[str] = []
        """The warnings about the card and the other texts, whose copies are saved inside the fetched folder."""

    def save(self, name: str, registered: bytes = b"") -> None:
        """Copy the file `name` of the fetched folder, unless it is missing or is only a damaged start of `registered`."""
        if not (path := self._fetched / name).is_file():
            return
        data = path.read_bytes()
        if data == registered or not data.strip(b"\0") or is_cut_short(data, registered):
            return
        self._keep(name, data)

    def save_table(self, rows: Collection[Row], removed: Collection[str]) -> None:
        """Copy the table, which has these `rows`, without those of the `removed` images."""
        kept = [row for row in rows if image_stem(row) not in removed]
        if len(kept) == len(rows):
            self.save(METADATA_FILE)
        elif kept:
            self._keep(METADATA_FILE, b"".join(encode_rows(kept)))

    def _keep(self, name: str, data: bytes) -> None:
        first = self.folder / name
        copies = (first.with_stem(f"{first.stem}-{number}") if number > 1 else first for number in count(1))
        copy = next(item for item in copies if not os.path.lexists(item) or _has(item, data))
        if not copy.exists():
            make_folders(copy.parent)
            write_file(copy, data, replace=False)
        self._saved[copy] = None

    @contextmanager
    def logged_on_failure(self) -> Iterator[None]:
        """Log where the copies are if the block fails or is interrupted, since no result will then say so."""
        try:
            yield
        except BaseException:
            for warning in self.warnings(gone=()):
                _log.warning(warning)
            raise

    def warnings(self, gone: Collection[str]) -> Iterator[str]:
        """Say where this run's copies are, and name the earlier copies of the `gone` images."""
        yield from self.about_texts
        if self._saved:
            yield f"your versions of the files that you changed are saved as {_names(self._saved)}"
        if copies := [
            path for path in self.folder.glob(f"{IMAGES}/*") if path.stem.partition("-")[0] in gone
        ]:
            yield f"you should delete your versions of images that were withdrawn or erased: {_names(copies)}"


def loses_labels(
    earlier: Collection[Row], later: Iterable[Row], removed: Collection[str], present: Collection[str]
) -> bool:
    """Return whether a new table undoes a reader's changes to the earlier one.

    It does if it changes a cell, drops a row that is not about a `removed` image, or adds a row for one of the images
    that were already `present`.
    """
    by_name = {_name_of(row): row for row in later}
    if any(name in present for name in by_name.keys() - set(map(_name_of, earlier))):
        return True
    for row in earlier:
        if (new := by_name.get(_name_of(row))) is None:
            if image_stem(row) not in removed:
                return True
        elif any(new.get(name) != value for name, value in row.items() if name != FILE_NAME):
            return True
    return False


def _name_of(row: Row) -> str:
    return image_stem(row) or str(row[FILE_NAME])


def _has(path: Path, data: bytes) -> bool:
    return path.is_file() and path.read_bytes() == data


def _names(paths: Iterable[Path]) -> str:
    return join_names(sorted(map(str, paths)))
