"""Anonymises files, folders and zip archives into a folder of results, with its record and its contact sheet.

No file is replaced, and an image that fails is not written.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from ...consensus.base.hashing import sha256
from ..errors import ExplainedError, TargetExistsError
from ..files.file_names import is_litter
from ..files.finder import FoundImage, LeftOut, open_images
from ..files.source import read_path
from ..files.writing import Durability, write_file
from ..pixels.limits import ImageRejected
from .contact_sheet import contact_sheet
from .photograph import AnonymizedImage, anonymize_image, shipped_painter
from .record import RECORD_BYTES_MAX, RECORD_FILE, SHEET_FILE, Entry, Method, Record

if TYPE_CHECKING:
    from ..marks.marker import Marker
    from .detection import Detector
    from .painter import FacePainter
    from .replacement import CoveredFace


@dataclass(frozen=True, slots=True, kw_only=True)
class AnonymizedFile:
    """An image and its result."""

    source: str
    result: Path
    faces: tuple[CoveredFace, ...]
    is_marked: bool
    notes: tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class RefusedFile:
    """An image of which nothing was written."""

    source: str
    error: ExplainedError | ImageRejected


@dataclass(frozen=True, slots=True, kw_only=True)
class AnonymizationReport:
    """What `anonymize_files` did with each file."""

    files: tuple[AnonymizedFile, ...]
    failed: tuple[RefusedFile, ...]
    contact_sheet: Path | None
    """None when the folder has no result."""

    @property
    def without_face(self) -> tuple[AnonymizedFile, ...]:
        """The images in which no face was found. They were written without metadata, and a person should check them."""
        return tuple(file for file in self.files if not file.faces)


def anonymize_files(
    paths: Iterable[Path | str] | Path | str,
    out: Path | str,
    detector: Detector,
    *,
    steer: bool = True,
    marker: Marker | None = None,
    painter: FacePainter | None = None,
    on_progress: Callable[[str, int, int], object] = lambda *_: None,
    on_left_out: Callable[[LeftOut], object] | None = None,
) -> AnonymizationReport:
    """Write each image below `out` with its faces replaced. An image that fails does not stop the others.

    Args:
        paths: images, folders and zip archives. Links to files in a folder are followed.
        out: a new or empty folder, or one with earlier results of the same method. Results keep their relative names.
        detector: from `open_detector`, or `ALIGNED`.
        steer: as in `anonymize_image`.
        marker: signs each result that has a face as a composite; see `facechain.media.marks.open_marker`.
        painter: as in `anonymize_image`.
        on_progress: called with the step, the number of the image and the count of all.
        on_left_out: called for each folder or archive that has other files as well. Those are never copied.

    Raises:
        TargetExistsError: `out` holds other files, or another process is writing to it.
    """
    folder, painter = Path(out), painter or shipped_painter()
    given = [Path(paths)] if isinstance(paths, Path | str) else list(map(Path, paths))
    method = Method(weights=bytes.fromhex(painter.digest), detector=detector.name, is_steered=steer)
    signer = None if marker is None else marker.for_replaced_faces(method.model)
    files: list[AnonymizedFile] = []
    failed: list[RefusedFile] = []
    with (
        _results_in(folder, method) as entries,
        open_images(given, skip=folder, follow_links=True, on_left_out=on_left_out) as images,
    ):
        for number, image in enumerate(images, 1):
            on_progress("anonymize", number, len(images))
            try:
                data = image.read()
                _check_free(folder, image.output_name)
                done = anonymize_image(data, detector, steer=steer, painter=painter)
                files.append(_write(folder, image, done, signer if done.faces else None, entries))
            except (ExplainedError, ImageRejected) as error:
                failed.append(RefusedFile(source=image.name, error=error.with_traceback(None)))
    sheet = folder / SHEET_FILE if entries else None
    return AnonymizationReport(files=tuple(files), failed=tuple(failed), contact_sheet=sheet)


def check_empty(folder: Path) -> None:
    """Refuse a folder that has files: originals among the results would be published with them."""
    if folder.exists() and not all(is_litter(item.name) for item in folder.iterdir()):
        raise TargetExistsError(
            f"{folder} contains other files, which must not be mixed with the results",
            hint="choose a new or empty folder for --out",
        )


@contextmanager
def _results_in(folder: Path, method: Method) -> Iterator[dict[str, Entry]]:
    """Lock a folder and yield the entries of its results. However the block ends, record and sheet are brought up to date."""
    folder.mkdir(parents=True, exist_ok=True)
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise TargetExistsError(
                f"another process is writing to {folder}", hint="wait for it, or choose another --out"
            ) from None
        entries, file = _earlier_entries(folder, method), folder / RECORD_FILE
        if (
            is_new := not file.exists()
        ):  # after a kill, it keeps `submit` from taking results for generated images
            write_file(file, Record(method=method, images={}).encode())
        try:
            yield entries
        finally:
            if entries:
                write_file(file, Record(method=method, images=entries).encode())
                write_file(folder / SHEET_FILE, contact_sheet(entries))
            elif is_new:
                file.unlink()
    finally:
        os.close(descriptor)


def _earlier_entries(folder: Path, method: Method) -> dict[str, Entry]:
    file = folder / RECORD_FILE
    if not file.exists():
        check_empty(folder)
        return {}
    record = Record.decode(read_path(str(file), RECORD_BYTES_MAX), str(file))
    if record.method != method:
        raise TargetExistsError(
            f"{folder} contains results that were made with other options or another model",
            hint="choose another --out",
        )
    return {name: entry for name, entry in record.images.items() if os.path.lexists(folder / name)}


def _check_free(folder: Path, name: str) -> None:
    if os.path.lexists(folder / name) or name.partition("/")[0] in {RECORD_FILE, SHEET_FILE}:
        raise TargetExistsError(
            f"{folder / name} already exists and will not be replaced",
            hint="rename the image, or choose another --out",
        )


def _write(
    folder: Path, image: FoundImage, done: AnonymizedImage, marker: Marker | None, entries: dict[str, Entry]
) -> AnonymizedFile:
    if marker is not None:
        marked = marker.mark(done.data)
        done = replace(done, data=marked.data, notes=(*done.notes, *marked.notes))
    target = folder / image.output_name
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        write_file(target, done.data, durability=Durability.NONE, replace=False)
    except (FileExistsError, NotADirectoryError) as error:
        raise TargetExistsError(
            f"{target} cannot be written, because a file is in its way", hint="choose another --out"
        ) from error
    entries[image.output_name] = Entry(
        file_hash=sha256(done.data),
        width=done.width,
        height=done.height,
        replaced=tuple(face.box for face in done.faces if face.is_replaced),
        filled=tuple(face.box for face in done.faces if not face.is_replaced),
    )
    return AnonymizedFile(
        source=image.name, result=target, faces=done.faces, is_marked=marker is not None, notes=done.notes
    )
