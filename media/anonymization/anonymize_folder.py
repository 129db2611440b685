"""Anonymises image files, folders and zip archives, and writes the results into an output folder.

No file is replaced, and an image that fails is not written. Running again on the same folder skips the
finished photographs and adds the others. The module `recorded_folder` maintains the folder's list of results,
and an HTML page for checking them (the contact sheet).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING

from ...consensus.base.hashing import sha256
from ..errors import ExplainedError
from ..files.image_finder import FoundImage, LeftOut, open_images
from ..marks.manifest_parser import find_store
from ..pixels.limits import ImageRejected
from .painter import shipped_painter
from .photograph import AnonymizedImage, anonymize_image
from .record import SHEET_FILE, AnonymizationMethod, ResultEntry
from .recorded_folder import RecordedFolder
from .recorded_folder import check_empty as check_empty  # noqa: PLC0414 - released under this path
from .replacement import CoveredFace
from .same_photograph import is_result_of

if TYPE_CHECKING:
    from ..marks.marker import Marker
    from .detection import Detector
    from .painter import FacePainter
    from .stand_ins.portraits import StandIns


@dataclass(frozen=True, slots=True, kw_only=True)
class AnonymizedFile:
    """A photograph and the anonymised file that was made from it."""

    source: str
    result: Path
    faces: tuple[CoveredFace, ...]
    is_marked: bool
    notes: tuple[str, ...]
    is_from_earlier_run: bool = False
    """True if an earlier run had already written the anonymised file.

    `notes` is then empty, because messages to the user are not saved between runs.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class RefusedFile:
    """An image that could not be anonymised, with the reason. Nothing was written for it."""

    source: str
    error: ExplainedError | ImageRejected


@dataclass(frozen=True, slots=True, kw_only=True)
class AnonymizationReport:
    """The result of `anonymize_files`: the photographs that are finished, and those that failed."""

    files: tuple[AnonymizedFile, ...]
    failed: tuple[RefusedFile, ...]
    contact_sheet: Path | None
    """Path of the HTML page that shows the anonymised images for checking; None if the output folder has none."""

    @property
    def without_face(self) -> tuple[AnonymizedFile, ...]:
        """The images in which no face was found. Only their metadata was removed, so a person should check them."""
        return tuple(file for file in self.files if not file.faces)


def anonymize_files(
    paths: Iterable[Path | str] | Path | str,
    out: Path | str,
    detector: Detector,
    *,
    steer: bool = True,
    marker: Marker | None = None,
    painter: FacePainter | None = None,
    stand_ins: StandIns | None = None,
    on_progress: Callable[[str, int, int], object] = lambda *_: None,
    on_left_out: Callable[[LeftOut], object] | None = None,
) -> AnonymizationReport:
    """Replace the faces in photographs, and save the results in the folder `out`. One failure does not stop the rest.

    A photograph whose result is already in `out` counts as finished, so an interrupted call can be repeated.

    Args:
        paths: one or several images, folders and zip archives. Links to files in a folder are followed.
        out: a new or empty folder, or one with earlier results of the same `detector` and `steer`. Results
            keep their relative names.
        detector: finds the faces. Get one from `open_detector`, or pass `ALIGNED` for aligned face crops.
        steer: as in `anonymize_image`.
        marker: signs each result with a face as partly generated; see `facechain.media.marks.open_marker`.
        painter: as in `anonymize_image`.
        stand_ins: as in `anonymize_image`.
        on_progress: called with the name of the step, the number of the image and the total.
        on_left_out: called for each folder or archive that also has non-image files. Those are never copied.

    Raises:
        TargetExistsError: `out` has other files or results of other options, or is in use by another process.
    """
    painter = painter or shipped_painter()
    method = AnonymizationMethod(
        weights=bytes.fromhex(painter.digest), detector=detector.name, is_steered=steer
    )
    folder = RecordedFolder(out, method)
    if stand_ins is not None:
        folder.stand_in_sets[stand_ins.digest] = stand_ins.file_hashes
    files: list[AnonymizedFile] = []
    failed: list[RefusedFile] = []
    with (
        folder.opened(),
        open_images(paths, skip=folder.path, follow_links=True, on_left_out=on_left_out) as images,
    ):
        for number, image in enumerate(images, 1):
            on_progress("anonymize", number, len(images))
            try:
                data = image.read()
                if folder.has(image.output_name):
                    files.append(_finished_earlier(folder, image, data, needs_mark=marker is not None))
                else:
                    done = anonymize_image(data, detector, steer=steer, painter=painter, stand_ins=stand_ins)
                    files.append(_write(folder, image, done, marker if done.faces else None, stand_ins))
            except (ExplainedError, ImageRejected) as error:
                failed.append(RefusedFile(source=image.name, error=error.with_traceback(None)))
    sheet = folder.path / SHEET_FILE
    return AnonymizationReport(
        files=tuple(files), failed=tuple(failed), contact_sheet=sheet if sheet.exists() else None
    )


def _finished_earlier(
    folder: RecordedFolder, image: FoundImage, photograph: bytes, *, needs_mark: bool
) -> AnonymizedFile:
    """Describe the anonymised file that an earlier run wrote for this photograph.

    Raise TargetExistsError if the existing file of that name is not such a result.
    """
    name = image.output_name

    def is_result(data: bytes) -> bool:
        entry = folder.entries.get(name)
        if entry is None or folder.is_taken_by_another(image):
            return False
        lacks_mark = needs_mark and entry.has_faces and find_store(data) is None
        return not lacks_mark and is_result_of(data, entry, photograph)

    result, entry = folder.read_existing(image, is_result), folder.entries[name]
    faces = [
        CoveredFace(box=box, is_replaced=True, has_stand_in=box in entry.from_stand_ins)
        for box in entry.replaced
    ]
    faces += [CoveredFace(box=box, is_replaced=False, fill_reason=reason) for box, reason in entry.fills]
    return AnonymizedFile(
        source=image.name,
        result=folder.path / name,
        faces=tuple(sorted(faces, key=lambda face: face.box)),
        is_marked=find_store(result) is not None,
        notes=(),
        is_from_earlier_run=True,
    )


def _write(
    folder: RecordedFolder,
    image: FoundImage,
    done: AnonymizedImage,
    marker: Marker | None,
    stand_ins: StandIns | None,
) -> AnonymizedFile:
    from_stand_ins = tuple(face.box for face in done.faces if face.has_stand_in)
    method = replace(folder.method, stand_ins=stand_ins.digest if stand_ins and from_stand_ins else None)
    if marker is not None:
        marked = marker.for_replaced_faces(method.model, method.stand_ins).mark(done.data)
        done = replace(done, data=marked.data, notes=(*done.notes, *marked.notes))
    entry = ResultEntry(
        file_hash=sha256(done.data),
        width=done.width,
        height=done.height,
        method=method,
        from_stand_ins=from_stand_ins,
        replaced=tuple(face.box for face in done.faces if face.is_replaced),
        filled=tuple(face.box for face in done.faces if not face.is_replaced),
        fill_reasons=tuple(face.fill_reason or "" for face in done.faces if not face.is_replaced),
    )
    folder.add(image, done.data, entry)
    target = folder.path / image.output_name
    return AnonymizedFile(
        source=image.name, result=target, faces=done.faces, is_marked=marker is not None, notes=done.notes
    )
