"""Says what facechain knows about where some files came from, for every way of publishing them.

There are three origins that an author must not publish unawares:

    real faces               the output of `facechain crop`, and marked copies or batches that were made from it
    anonymised photographs   the output of `facechain anonymize`
    a sheet of real faces    which `cluster`, the privacy report and the anonymiser's training draw for the operator

The first two are known by a *record*, a file that the command left in its output folder. An image's own hash is not
checked, because a person may have edited it since. Their files also have a label, which `marks.origin_label` reads.
A sheet is known by its content. `submit`, the Python client,
`produce --images` and `mark` all ask here, and each decides what follows from the answer.

Source: ``docs/formats.md``, section "Origin of files".
"""

import io
import json
import os
import posixpath
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from functools import cache, partial
from pathlib import Path, PurePosixPath
from typing import Final

from facechain.system.errors import FileRejected
from facechain.system.files.file_names import BATCH_FILE, ORIGIN_FILE
from facechain.system.files.file_sources import Source

from .image_finder import FoundImage

CROPS_FILE: Final = "crops.jsonl"
CROPS_FORMAT: Final = "facechain-crops-1"
ANONYMIZATION_FILE: Final = "anonymization.json"
_ANONYMIZATION_PREFIX: Final = "facechain-anonymization-"
ANONYMIZATION_FORMAT_1: Final = f"{_ANONYMIZATION_PREFIX}1"
ANONYMIZATION_FORMAT: Final = f"{_ANONYMIZATION_PREFIX}2"
ORIGIN_FIELD: Final = "origin"
REAL_FACES: Final = "real-faces"
"""The value of `ORIGIN_FIELD`, in a batch's `batch.json` and in `ORIGIN_FILE`."""
RANDOM_SEED_FIELD: Final = "random_seed"
"""It is false in a record of images whose seed was typed and does not look random."""

REAL_FACES_KEYWORD: Final = "facechain-real-faces-1"
"""The keyword of the text chunk that marks a PNG file as a sheet with real faces."""
WARNING_RED: Final = (180, 0, 0)
SHEET: Final = "a sheet of real faces"

START_BYTES: Final = 2**13
"""How much of a file's start the checks need."""
_RECORD_BYTES_MAX: Final = 2**23
"""Of a larger record in an archive, only the first few bytes are read. They name the format."""
_SAYS_REAL_FACES: Final = re.compile(rb'"%b":\s*"%b"' % (ORIGIN_FIELD.encode(), REAL_FACES.encode()))
_RECORDS: Final = {
    ANONYMIZATION_FILE: re.compile(_ANONYMIZATION_PREFIX.encode()),
    CROPS_FILE: re.compile(CROPS_FORMAT.encode()),
    BATCH_FILE: _SAYS_REAL_FACES,
    ORIGIN_FILE: _SAYS_REAL_FACES,
}
"""The name of each record, with what its start must contain. Another program's file of the same name lacks that."""
RECORD_NAMES: Final = frozenset(_RECORDS)
_CROP_FOLDERS: Final = frozenset({"single", "group"})

_PNG_START: Final = b"\x89PNG\r\n\x1a\n"
_PAIRS_WIDTH: Final = 840
_PAIRS_HEIGHTS: Final = range(64 + 124, 4_096, 124)
_WARNING_BOX: Final = (0, 0, _PAIRS_WIDTH, 26)
_WARNING_COLUMNS_MIN: Final = 300
SAMPLES_HEIGHT: Final = 512
_SAMPLES_WIDTH: Final = 1_536
SAMPLES_FILE: Final = "samples.png"


@dataclass(frozen=True, slots=True, kw_only=True)
class FileOrigin:
    """What the records say about some files. Both fields are empty if nothing is known."""

    real_faces: tuple[str, ...] = ()
    """The folders with real faces that the files belong to."""
    anonymized: tuple[str, ...] = ()
    """The records which show that files are anonymised photographs."""

    @classmethod
    def of_all(cls, origins: Iterable[FileOrigin]) -> FileOrigin:
        """Combine what is known about several files."""
        distinct = dict.fromkeys(origins)
        return cls(
            real_faces=tuple(dict.fromkeys(name for origin in distinct for name in origin.real_faces)),
            anonymized=tuple(dict.fromkeys(name for origin in distinct for name in origin.anonymized)),
        )


def origin_record(earlier: bytes, *, has_real_faces: bool, is_seed_guessable: bool) -> bytes:
    """Return the content of an `ORIGIN_FILE` that says this, and also whatever its `earlier` content said."""
    content: dict[str, object] = {"format": "facechain-origin-1"}
    if has_real_faces or _SAYS_REAL_FACES.search(earlier):
        content[ORIGIN_FIELD] = REAL_FACES
    if is_seed_guessable or has_guessable_seed(earlier):
        content[RANDOM_SEED_FIELD] = False
    return json.dumps(content).encode() + b"\n"


def has_guessable_seed(record: bytes) -> bool:
    """Return whether the content of an `ORIGIN_FILE` says that the images' seed can be guessed."""
    return re.search(rb'"%b":\s*false' % RANDOM_SEED_FIELD.encode(), record) is not None


def origin_of_record(path: str, read: Callable[[], bytes]) -> FileOrigin:
    """Return what the file `path` says about the images in its folder. `read` returns at least its start.

    A file that does not have the name of a record is not read.
    """
    record = Path(path)
    if record.name not in _RECORDS or not _RECORDS[record.name].search(read()[:START_BYTES]):
        return FileOrigin()
    if record.name == ANONYMIZATION_FILE:
        return FileOrigin(anonymized=(path,))
    return FileOrigin(real_faces=(str(record.parent),))


def origin_of_paths(paths: Iterable[Path]) -> FileOrigin:
    """Return what the folders above these files, folders or archives say about them."""
    return FileOrigin.of_all(map(_RecordsAbove().of_path, paths))


def origin_of_source(source: Source, paths: Iterable[Path]) -> FileOrigin:
    """Return what is known about the files of `source`, from the records among them and above `paths`.

    `paths` are where the source was opened: one folder or archive, or the files of a list.
    """
    return FileOrigin.of_all([*_records_in(source).values(), origin_of_paths(paths)])


def origin_of_each(images: Iterable[FoundImage]) -> list[FileOrigin]:
    """Return what is known about each image, where one folder or archive may mix several origins."""
    above = _RecordsAbove()
    in_source: dict[int, dict[str, FileOrigin]] = {}

    def origin_of(image: FoundImage) -> FileOrigin:
        is_packed = bool(image.inside) and image.given.is_file()
        on_disk = above.of_path(image.given if is_packed else image.given / image.inside)
        if image.source is None:
            return on_disk
        folders = PurePosixPath(image.inside).parents
        records = [folders[0] / ORIGIN_FILE]
        records += (folder / name for folder in folders for name in _RECORDS if name != ORIGIN_FILE)
        if (known := in_source.get(id(image.source))) is None:
            known = in_source[id(image.source)] = _records_in(image.source)
        inside = FileOrigin.of_all(known[name] for name in map(str, records) if name in known)
        return FileOrigin(
            real_faces=inside.real_faces or on_disk.real_faces,
            anonymized=inside.anonymized or on_disk.anonymized,
        )

    return [origin_of(image) for image in images]


def anonymization_record_above(path: Path) -> Path | None:
    """Return the record that `facechain anonymize` left in the closest parent folder of `path`, or None."""
    return next(map(Path, origin_of_paths([path]).anonymized), None)


def both_ends(path: Path) -> list[Path]:
    """Return the absolute path with its links resolved, and also as it was given if that differs."""
    return list(dict.fromkeys((Path(os.path.realpath(path)), Path(os.path.abspath(path)))))  # noqa: PTH100 - follows no link


def _records_in(source: Source) -> dict[str, FileOrigin]:
    """Return by name what each record among the files of `source` says."""

    def read(name: str) -> bytes:
        with suppress(FileRejected):
            return source.read(name, max_bytes=_RECORD_BYTES_MAX)
        with suppress(FileRejected):
            return source.head(name)
        return b""

    names = (name for name in source.names if posixpath.basename(name) in _RECORDS)
    return {name: origin_of_record(source.describe(name), partial(read, name)) for name in names}


class _RecordsAbove:
    """Finds the records in the folders above a path on disk. Each folder is searched once."""

    def __init__(self) -> None:
        self._of_folder = cache(self._search)
        self._of_record = cache(lambda file: origin_of_record(str(file), partial(_read_start, file)))

    def of_path(self, path: Path) -> FileOrigin:
        """Return what is known about `path`, closest folder first. A link is searched from both of its ends."""
        is_folder = os.path.isdir(path)  # noqa: PTH112 - it never raises
        return FileOrigin.of_all(
            self._of_folder(place if is_folder else place.parent, is_own=not is_folder)
            for place in both_ends(path)
        )

    def _search(self, start: Path, *, is_own: bool) -> FileOrigin:
        """Search `start` and its parents. Unless `is_own`, the records directly in `start` are left to the caller."""
        records = [start / ORIGIN_FILE] if is_own else []
        for folder in (start, *start.parents):
            if is_own or folder != start:
                records += (folder / ANONYMIZATION_FILE, folder / BATCH_FILE)
            # Only these subfolders count, since a run or an honest batch may be kept beside the crops.
            if folder.name in _CROP_FOLDERS:
                records.append(folder.with_name(CROPS_FILE))
        return FileOrigin.of_all(map(self._of_record, records))


def _read_start(file: Path) -> bytes:
    with suppress(OSError):
        if file.is_file():  # opening a pipe could block
            with file.open("rb") as opened:
                return opened.read(START_BYTES)
    return b""


def may_be_sheet(name: str, width: int, height: int) -> bool:
    """Return whether an image needs `is_sheet`, so that the others need not be read again."""
    if height == SAMPLES_HEIGHT:
        return width == _SAMPLES_WIDTH or posixpath.basename(name) == SAMPLES_FILE
    return _has_size_of_pairs(width, height)


def is_sheet(start: bytes, read_all: Callable[[], bytes]) -> bool:
    """Return whether the file that begins with `start` is a sheet of real faces."""
    if not start.startswith(_PNG_START):
        return False
    return has_sheet_keyword(start) or (_has_size_of_pairs(*png_size(start)) and _has_warning(read_all()))


def has_sheet_keyword(start: bytes) -> bool:
    """Return whether the file that begins with `start` says itself that it is a sheet of real faces."""
    return start.startswith(_PNG_START) and b"tEXt" + REAL_FACES_KEYWORD.encode() in start[:START_BYTES]


def png_size(start: bytes) -> tuple[int, int]:
    return int.from_bytes(start[16:20], "big"), int.from_bytes(start[20:24], "big")


def _has_size_of_pairs(width: int, height: int) -> bool:
    return width == _PAIRS_WIDTH and height in _PAIRS_HEIGHTS


def _has_warning(data: bytes) -> bool:
    """Return whether an image begins with a long line of `WARNING_RED` text on white, in whatever font."""
    import numpy as np
    from PIL import Image

    with suppress(OSError, SyntaxError, ValueError), Image.open(io.BytesIO(data), formats=["PNG"]) as image:
        ink = 255 - np.asarray(image.crop(_WARNING_BOX).convert("RGB"), float)
        expected = ink[..., 1:2] * (255 - np.array(WARNING_RED)) / 255
        is_text = not ink[0].any() and ink.any(axis=(0, 2)).sum() >= _WARNING_COLUMNS_MIN
        return bool(is_text and np.allclose(ink, expected, atol=3))
    return False
