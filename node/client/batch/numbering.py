"""The seed and the numbers of pictures that `facechain mark` gave watermarks, so that these lead to the registration.

Owns where the file with them is looked for: in the batch, or in a folder around it.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import count
from pathlib import Path

from ....consensus.base.errors import DecodeError
from ....media.files.source import Source
from ....media.watermark_code import NUMBERING_BYTES_MAX, NUMBERING_FILE, Numbering
from .listed import ListedImages
from .source import BatchRejected


def numbered(path: Path, source: Source, names: Sequence[str]) -> tuple[bytes, list[int]] | None:
    """Return the seed of a batch and the number of each picture; None when none of them has a watermark of a numbering.

    Pictures without a number get others.

    Raises:
        BatchRejected: the file is damaged, or there are several: a batch has one seed.
    """
    inside = [name for name in source.names if name.rpartition("/")[2] == NUMBERING_FILE]
    if inside:
        _check_single(path, inside)
        folder = inside[0].removesuffix(NUMBERING_FILE)
        content = source.read(inside[0], max_bytes=NUMBERING_BYTES_MAX)
        below = [name.removeprefix(folder) for name in names]
        return _apply(_decode(content, source.describe(inside[0])), below)
    around = {found for found in map(_numbering_above, _folders(path, source, names)) if found is not None}
    if not around:
        return None
    _check_single(path, [str(file) for file in around])
    (file,) = around
    if file.stat().st_size > NUMBERING_BYTES_MAX:
        raise BatchRejected(str(file), expected=f"at most {NUMBERING_BYTES_MAX} bytes", got="more")
    below = [_below(file.parent, place) for place in _places(path, source, names)]
    return _apply(_decode(file.read_bytes(), str(file)), below)


def _below(folder: Path, place: Path | None) -> str:
    """Return the path of a picture as a numbering in that folder has it; none of them is empty."""
    if place is None or not place.is_relative_to(folder):
        return ""
    return place.relative_to(folder).as_posix()


def _folders(path: Path, source: Source, names: Sequence[str]) -> set[Path]:
    """Return the folders in which pictures lie."""
    if isinstance(source, ListedImages):
        return {place.parent for place in _places(path, source, names) if place is not None}
    below = {name.rpartition("/")[0] for name in names}
    return {path.absolute() / folder for folder in below} if path.is_dir() else set()


def _places(path: Path, source: Source, names: Sequence[str]) -> list[Path | None]:
    """Return where each picture lies; None for those that are in memory or in an archive."""
    if isinstance(source, ListedImages):
        return [image.absolute() if isinstance(image, Path) else None for image in map(source.image, names)]
    return [path.absolute() / name for name in names] if path.is_dir() else []


def _numbering_above(folder: Path) -> Path | None:
    """Return the nearest numbering in a folder or around it."""
    files = (each / NUMBERING_FILE for each in (folder, *folder.parents))
    return next((file for file in files if file.is_file()), None)


def _check_single(path: Path, files: Sequence[str]) -> None:
    if len(files) > 1:
        raise BatchRejected(
            str(path),
            expected="pictures that were marked into one folder",
            got=f"several: {', '.join(sorted(files)[:3])}",
            advice="submit each folder by itself, so that the watermarks lead to the registrations",
        )


def _decode(content: bytes, what: str) -> Numbering:
    try:
        return Numbering.decode(content)
    except DecodeError as error:
        raise BatchRejected(what, expected=str(error.expected), got=str(error.got)) from error


def _apply(numbering: Numbering, names: Sequence[str]) -> tuple[bytes, list[int]] | None:
    numbers = numbering.numbers
    if not any(name in numbers for name in names):
        return None
    others = count(max(numbers.values()) + 1)
    return numbering.seed, [numbers[name] if name in numbers else next(others) for name in names]
