"""Writes marked copies of files and folders, and numbers their watermarks."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from ..errors import MarkError, TargetExistsError
from ..files.formats import SUFFIXES
from ..files.writing import write_atomically
from ..pixels.image import MAX_FILE_BYTES
from ..watermark_code import NUMBERING_BYTES_MAX, NUMBERING_FILE, Numbering
from .marker import Marker

MARKED_GROWTH_MAX: Final = 2
"""A copy has a manifest more than its image, and is re-encoded if it has a watermark."""
MARKED: Final = "marked"
FOUND: Final = "found"


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkedFile:
    """An image and its marked copy."""

    source: str
    copy: Path
    result: str
    """`MARKED`, or `FOUND` where an earlier run wrote the copy."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedFile:
    """An image that was not marked."""

    source: str
    error: Exception


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkReport:
    """What `mark_files` did with each file."""

    files: tuple[MarkedFile, ...]
    failed: tuple[FailedFile, ...]
    left_out: tuple[str, ...]
    """Files in the folders that are not images."""


def mark_files(
    paths: Sequence[Path],
    out: Path,
    marker: Marker,
    *,
    watermark: bool = False,
    on_progress: Callable[[str, int, int], object] = lambda *_: None,
) -> MarkReport:
    """Write a marked copy of each image below `out`. An image that fails does not stop the others."""
    files: list[MarkedFile] = []
    failed: list[FailedFile] = []
    left_out: list[str] = []
    wanted = list(_each(paths, out, left_out))
    numbering = _number(out, [name.as_posix() for _, name in wanted]) if watermark and wanted else None
    for number, (source, name) in enumerate(wanted, 1):
        on_progress("mark", number, len(wanted))
        try:
            code = None if numbering is None else numbering.code_of(name.as_posix())
            result = _mark_file(marker, source, out / name, code)
        except Exception as error:
            if not callable(getattr(error, "diagnostics", None)):
                raise
            failed.append(FailedFile(source=str(source), error=error))
            continue
        files.append(MarkedFile(source=str(source), copy=out / name, result=result))
    return MarkReport(files=tuple(files), failed=tuple(failed), left_out=tuple(left_out))


def _number(out: Path, names: Sequence[str]) -> Numbering:
    """Give images the numbers that their watermarks say, and leave them where `submit` finds them."""
    file = out / NUMBERING_FILE
    known = (
        Numbering.decode(_read(file, NUMBERING_BYTES_MAX))
        if file.exists()
        else Numbering(seed=secrets.token_bytes(32), numbers={})
    )
    numbering = known.including(names)
    write_atomically(file, lambda path: path.write_bytes(numbering.encode()))
    return numbering


def _read(path: Path, max_bytes: int) -> bytes:
    size = path.stat().st_size
    if size > max_bytes:
        raise MarkError(f"size of {path.name}", expected=f"at most {max_bytes} bytes", got=str(size))
    return path.read_bytes()


def _mark_file(marker: Marker, source: Path, target: Path, watermark: bytes | None) -> str:
    data = _read(source, MAX_FILE_BYTES)
    if target.exists():
        if marker.has_made(_read(target, MARKED_GROWTH_MAX * MAX_FILE_BYTES), data, watermark):
            return FOUND
        raise TargetExistsError(
            str(target),
            expected="no file, or this mark of the same picture",
            got="another file",
            hint="choose another --out",
        )
    marked = marker(data, watermark)
    write_atomically(target, lambda path: path.write_bytes(marked))
    return MARKED


def _each(paths: Sequence[Path], out: Path, others: list[str]) -> Iterator[tuple[Path, Path]]:
    """Yield each image and its name below `out`; add the other files of folders to `others`."""
    made = out.resolve()
    for given in paths:
        if not given.is_dir():
            yield given, Path(given.name)
            continue
        for folder, below, names in os.walk(given):
            below[:] = sorted(
                name for name in below if name[0] != "." and (Path(folder) / name).resolve() != made
            )
            for path in (Path(folder) / name for name in sorted(names) if name[0] != "."):
                if path.suffix.lower() in SUFFIXES:
                    yield path, path.relative_to(given)
                else:
                    others.append(str(path))
