"""Reads shards: the zip, tar, Parquet and Arrow files in which a large data set keeps its images.

A file list names an image by the path of its shard and its name inside. This module gives those names, both to the
author who writes a list and to the reader who checks it.

Source: ``docs/formats.md``, section "File list".
"""

import io
import os
import posixpath
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, suppress
from enum import Enum, auto
from pathlib import Path
from typing import IO
from urllib.parse import quote

from facechain.media.files.image_finder import is_image
from facechain.media.files.nested_archives import archive_opener, starts_as_tar
from facechain.media.formats.identification import IMAGE_SUFFIXES, format_of
from facechain.system.errors import FileRejected
from facechain.system.files.file_names import is_system_file
from facechain.system.files.file_sources import HEAD_BYTES
from facechain.system.files.tar_archive import TAR_SUFFIXES
from facechain.system.files.zip_archive import ARCHIVE_STARTS, is_archive_name
from facechain.system.files.zip_bomb_limits import NestingBudget

from .columnar_files import describe_columnar, read_rows
from .forms import is_columnar, is_opaque

type OpenFile = Callable[[], AbstractContextManager[IO[bytes]]]


class ShardForm(Enum):
    """The kinds of file that can be a shard."""

    ARCHIVE = auto()
    COLUMNAR = auto()
    OPAQUE = auto()
    """RecordIO or LMDB, which facechain does not look into."""


def shard_form(name: str, file: IO[bytes]) -> ShardForm | None:
    """Return the form of a file that was just opened, or None if it cannot be a shard."""
    head = file.read(HEAD_BYTES)
    if format_of(head) is not None:
        return None
    if is_columnar(name, head):
        return ShardForm.COLUMNAR
    if is_archive_name(name) and head.startswith(ARCHIVE_STARTS):
        return ShardForm.ARCHIVE
    file.seek(0)
    if name.lower().endswith(TAR_SUFFIXES) and starts_as_tar(file):
        return ShardForm.ARCHIVE
    return ShardForm.OPAQUE if is_opaque(name, head) else None


def files_in_table(what: str, open_file: OpenFile) -> Iterator[tuple[str, bytes]]:
    """Yield each binary value of a Parquet or Arrow file with its name, such as `image/17.png`.

    Raises:
        FileRejected: the file is damaged, or exceeds a limit.
        MissingPackageError: `pyarrow` is not installed.
    """
    with open_file() as file:
        budget = NestingBudget()
        budget.add_outer(file.seek(0, io.SEEK_END))
        if not describe_columnar(file, what).has_files:
            return
        for number, row in enumerate(read_rows(file, what, budget), 1):
            seen = Counter[str]()
            for column, (path, data) in zip(row.file_columns, row.files, strict=True):
                seen[column] += 1
                if data is not None:
                    place = f"{number}" if seen[column] == 1 else f"{number}-{seen[column]}"
                    yield f"{quote(column, safe='')}/{place}{_suffix(path, data)}", data


def _suffix(path: str, data: bytes) -> str:
    """Return the suffix for a binary value in a table: that of its image format, or "" for other data.

    If the format is not recognised but `path` has an image suffix, that suffix is returned, so that a damaged
    image is reported.
    """
    if (found := format_of(data)) is not None:
        return f".{found.media_type.partition('/')[2]}"
    suffix = posixpath.splitext(path)[1].lower()
    return suffix if suffix in IMAGE_SUFFIXES else ""


def images_in_shard(what: str, form: ShardForm, open_file: OpenFile) -> Iterator[tuple[str, bytes]]:
    """Yield the name and bytes of each image in a shard, with the errors of `files_in_table`.

    An image of an archive that cannot be read has no bytes, so that it does not hide the others.
    """
    if form is ShardForm.COLUMNAR:
        yield from (
            (name, data) for name, data in files_in_table(what, open_file) if posixpath.splitext(name)[1]
        )
    elif form is ShardForm.ARCHIVE:
        with archive_opener(Path(what), error=FileRejected) as open_archive:
            archive = open_archive(Path(what), open_file())
            for name in archive.names:
                data = b""
                if is_image(archive, name):
                    with suppress(FileRejected):
                        data = archive.read(name)
                    if format_of(data) is not None or not is_system_file(name):
                        yield name, data


def read_shard(what: str, open_file: OpenFile) -> Iterator[tuple[str, bytes]]:
    """Yield the `images_in_shard` of a file of any form. A file that is no shard has none."""
    with open_file() as file:
        form = shard_form(what, file)
    if form is not None:
        yield from images_in_shard(what, form, open_file)


def shard_around(path: Path) -> Path | None:
    """Return the shard that a path such as `train.parquet/mask` names or reaches into, or None."""
    shard = next((item for item in (path, *path.parents) if os.path.isfile(item)), None)  # noqa: PTH113 - never raises
    if shard is not None:
        with suppress(OSError), shard.open("rb") as file:
            return shard if shard_form(shard.name, file) in {ShardForm.ARCHIVE, ShardForm.COLUMNAR} else None
    return None
