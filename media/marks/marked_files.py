"""Writes marked copies of images into an output folder, and assigns their watermark numbers.

Several processes may write to one folder. They lock the folder to allocate numbers and to put a finished copy
in place.
"""

from __future__ import annotations

import fcntl
import os
import secrets
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

from ..errors import TargetExistsError
from ..files.finder import FoundImage, LeftOut, open_images
from ..files.formats import MAX_FILE_BYTES
from ..files.source import read_path
from ..files.writing import write_atomically
from ..watermark_code import NUMBERING_BYTES_MAX, NUMBERING_FILE, Numbering, watermark_code
from .marker import Marker
from .replaced_faces import RECORD_FILE, record_above, refusal

MARKED_GROWTH_MAX: Final = 2
"""A marked copy may be this many times `MAX_FILE_BYTES`, since it gains a manifest and may be re-encoded."""
MARKED: Final = "marked"
FOUND: Final = "found"


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkedFile:
    """An image and its marked copy."""

    source: str
    copy: Path
    result: str
    """`"marked"` if this run wrote the copy, or `"found"` if an earlier run did."""
    notes: tuple[str, ...] = ()
    """Notes on what the copy could not preserve. Empty if an earlier run wrote the copy."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedFile:
    """An image that could not be marked, with the reason."""

    source: str
    error: Exception


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkReport:
    """The result of `mark_files`: the images that have a marked copy, and those that failed."""

    files: tuple[MarkedFile, ...]
    failed: tuple[FailedFile, ...]


def mark_files(
    paths: Iterable[Path | str],
    out: Path | str,
    marker: Marker,
    *,
    watermark: bool = False,
    on_progress: Callable[[str, int, int], object] = lambda *_: None,
    on_left_out: Callable[[LeftOut], object] | None = None,
) -> MarkReport:
    """Write a marked copy of each image below `out`. An image that fails does not stop the others.

    No file is replaced, and a copy that an earlier call wrote is not signed again. Results of `anonymize` are
    refused.

    Args:
        paths: images, folders and zip archives. Links to files in a folder are followed.
        out: the folder for the copies, which keep their paths within a folder or archive.
        marker: signs the copies; see `open_marker`.
        watermark: also embed a watermark, of the kind that the marker was opened with.
        on_progress: called with the name of the step, the number of the image and the total.
        on_left_out: called for each folder or archive in which files were skipped.
    """
    files: list[MarkedFile] = []
    failed: list[FailedFile] = []
    others: dict[Path, frozenset[str]] = {}

    def keep(left_out: LeftOut) -> None:
        others[left_out.path] = frozenset(left_out.others)
        if on_left_out is not None:
            on_left_out(left_out)

    with open_images(map(Path, paths), skip=Path(out), follow_links=True, on_left_out=keep) as images:
        output = _Output(Path(out), marker, watermark=watermark)
        output.draw_numbers([image.output_name for image in images])
        for number, image in enumerate(images, 1):
            on_progress("mark", number, len(images))
            try:
                _check_not_anonymized(image, others.get(image.given, frozenset()))
                files.append(output.write(image))
            except Exception as error:
                if not callable(getattr(error, "diagnostics", None)):
                    raise
                failed.append(FailedFile(source=image.name, error=error))
    return MarkReport(files=tuple(files), failed=tuple(failed))


def _check_not_anonymized(image: FoundImage, others: frozenset[str]) -> None:
    """Refuse an image that is in a folder of anonymised photographs. `others` lists the non-image files beside it."""
    is_packed = bool(image.inside) and image.given.is_file()
    path = image.given if is_packed else image.given / image.inside
    records = (str(folder / RECORD_FILE) for folder in PurePosixPath(image.inside).parents)
    if (is_packed and not others.isdisjoint(records)) or record_above(path):
        raise refusal(f"{RECORD_FILE} in its folder shows that it is an anonymised photograph")


class _Output:
    """Writes the marked copies of one `mark_files` call into the output folder."""

    def __init__(self, folder: Path, marker: Marker, *, watermark: bool) -> None:
        self._folder = folder
        self._marker = marker
        self._has_watermarks = watermark
        self._numbers: dict[str, tuple[bytes, int]] = {}
        """The watermark seed and number reserved for each output name that is not yet written."""
        self._sources: dict[Path, str] = {}
        """The name of the input image behind each copy, for reporting name clashes."""

    def draw_numbers(self, names: Sequence[str]) -> None:
        """Reserve new watermark numbers for names without a copy. An old number may belong to a delivered image."""
        wanted = [name for name in names if self._has_watermarks and not os.path.lexists(self._folder / name)]
        if not wanted:
            return
        file = self._folder / NUMBERING_FILE
        with self._locked():
            known = (
                Numbering.decode(read_path(str(file), NUMBERING_BYTES_MAX))
                if file.exists()
                else Numbering(seed=secrets.token_bytes(32), numbers={})
            )
            numbering = known.renumbering(wanted)
            write_atomically(file, lambda path: path.write_bytes(numbering.encode()))
        self._numbers |= {name: (numbering.seed, numbering.numbers[name]) for name in wanted}

    def write(self, image: FoundImage) -> MarkedFile:
        """Write the marked copy of an image, unless an earlier run already did."""
        data, target = image.read(), self._folder / image.output_name
        notes = None if os.path.lexists(target) else self._create(image.output_name, data)
        if notes is None and not self._is_copy(target, data):
            other = self._sources.get(target)
            raise TargetExistsError(
                f"{target} already exists and is not the marked copy of this image"
                if other is None
                else f"{target} is already the copy of {other}",
                hint="choose another --out" if other is None else "rename one, or mark it with another --out",
            )
        self._sources.setdefault(target, image.name)
        return MarkedFile(
            source=image.name, copy=target, result=FOUND if notes is None else MARKED, notes=notes or ()
        )

    def _create(self, name: str, data: bytes) -> tuple[str, ...] | None:
        """Mark an image, write it and return its notes. Return None if another process wrote that name meanwhile."""
        if name not in self._numbers:
            self.draw_numbers([name])
        if self._has_watermarks and name not in self._numbers:
            return None
        seed, number = self._numbers.pop(name, (None, 0))
        marked = self._marker.mark(data, None if seed is None else watermark_code(seed, number), seed=seed)
        target = self._folder / name
        with self._locked():
            if os.path.lexists(target):
                return None
            try:
                write_atomically(target, lambda path: path.write_bytes(marked.data))
            except (FileExistsError, NotADirectoryError) as error:
                raise TargetExistsError(
                    f"{target} cannot be written, because a file has the name of its folder",
                    hint="choose another --out",
                ) from error
        return marked.notes

    def _is_copy(self, target: Path, data: bytes) -> bool:
        """Return whether `target` is a marked copy of the image `data`, whatever its watermark number is."""
        if not target.is_file():
            return False
        marked = read_path(str(target), MARKED_GROWTH_MAX * MAX_FILE_BYTES)
        code = self._marker.watermark_of(marked) if self._has_watermarks else None
        return (code is not None) == self._has_watermarks and self._marker.has_made(marked, data, code)

    @contextmanager
    def _locked(self) -> Iterator[None]:
        self._folder.mkdir(parents=True, exist_ok=True)
        descriptor = os.open(self._folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX)
            yield
        finally:
            os.close(descriptor)
