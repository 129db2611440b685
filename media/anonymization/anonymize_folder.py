"""Anonymises image files, folders and zip archives, and writes the results into an output folder.

An image that fails is not written. Running again on the same folder skips the finished photographs, and adds
the others. Only a correction or a new mark replaces a file. The module `anonymize_review_and_mark` does the work on one
photograph, `parallel` spreads it over processes, and `output_listings` maintains the list of results and the
contact sheet. Every run ends by comparing the whole output folder with that list.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.consensus.base.hashing import sha256
from facechain.consensus.base.short_repr import short_repr
from facechain.media.anonymization.conversion.output_options import OutputOptions, without_suffix
from facechain.media.anonymization.parallel.s3_results import S3Results
from facechain.media.anonymization.parallel.scheduling import Drawn, Workers, draw_all
from facechain.media.anonymization.review.apply_decisions import recorded_faces
from facechain.media.anonymization.review.decisions import PhotographDecisions
from facechain.media.anonymization.review.folder_check import FolderCheck, RealFacesError
from facechain.media.anonymization.review.review_folder import ReviewFolder
from facechain.media.errors import OutOfMemoryError, TargetExistsError
from facechain.media.faces.alignment import Box
from facechain.media.files.image_finder import FoundImage, LeftOut, open_images
from facechain.media.pixels.limits import ImageRejected
from facechain.media.privacy.facts import Row
from facechain.media.privacy.known_images import KnownImages, NotRecordedError
from facechain.system.errors import ConfigError, ExplainedError
from facechain.system.files.file_names import NAS_FOLDER_NAMES
from facechain.system.files.s3_folders import S3Path, location_of
from facechain.system.workers.worker_pool import WorkerDiedError

from .anonymization_json import SHEET_FILE, ResultEntry
from .anonymize_review_and_mark import (
    Anonymizer,
    FinishedPhotograph,
    PhotographJob,
    draw_photograph,
    mark_photograph,
)
from .face_covers import Cover
from .output_listings import RecordedFolder
from .painter import shipped_painter
from .real_face_search import RealFaceSearch
from .replacement import CoveredFace

if TYPE_CHECKING:
    from facechain.media.anonymization.stand_ins.portraits import StandIns
    from facechain.media.faces.detection import Detector
    from facechain.media.marks.marker import Marker

    from .painter import FacePainter

UNSAVED_ROWS_MAX = 500
"""The facts about a hundred photographs."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AnonymizedFile:
    """A photograph and the anonymised file that was made from it."""

    source: str
    result: Path | S3Path
    faces: tuple[CoveredFace, ...]
    is_marked: bool
    notes: tuple[str, ...]
    is_from_earlier_run: bool = False
    """True if an earlier run had already written the anonymised file.

    `notes` is then empty, because messages to the user are not saved between runs.
    """
    is_rewritten: bool = False
    """True if this run corrected or marked the file that an earlier run had written."""
    boxes: tuple[Box, ...] = ()
    """The rectangles that were covered at a reviewer's request, such as over a name tag."""
    kept: tuple[Box, ...] = ()
    """The boxes of the real faces that were left visible at a reviewer's request."""
    is_checked: bool = False
    """Whether a person has inspected the anonymised image and confirmed it."""
    warnings: tuple[str, ...] = ()
    """Warnings that a real face may still be visible in the anonymised image, one sentence each."""
    other_options: tuple[str, ...] = ()
    """The names of the options that had other values in the earlier run which wrote this file.

    Only `replace`, `cover`, `keep_credit`, `max_size` and `quality` are compared.
    """
    dropped: tuple[Box, ...] = ()
    """The boxes of the detections that stay visible because a reviewer declared them to be no face, or for a reason that is not recorded."""
    is_changed: bool = False
    """True if another program has changed the file. If that has brought hidden faces back, `faces` is empty."""
    suggestions: int | None = field(default=None, compare=False)
    """The number of detections that were too doubtful to be covered, and stay visible unless a review covers them.

    None for a result of an earlier run, if no review folder remembers them.
    """


@dataclass(frozen=True, slots=True, kw_only=True)
class RefusedFile:
    """An image that could not be anonymised, or a file in the output folder that may show real faces, with the reason."""

    source: str
    error: ExplainedError | ImageRejected


@short_repr("files", "failed", "without_face", "warnings")
@dataclass(frozen=True, slots=True, kw_only=True)
class AnonymizationReport:
    """The result of `anonymize_files`: the photographs that are finished, and those that failed."""

    files: tuple[AnonymizedFile, ...]
    failed: tuple[RefusedFile, ...]
    contact_sheet: Path | S3Path | None
    """Path of the HTML page that shows the anonymised images for checking; None if the output folder has none."""
    folder: FolderCheck = field(default_factory=FolderCheck)
    """How the whole output folder compares with its record, at the end of the run."""
    warnings: tuple[str, ...] = ()
    """Warnings about the output folder as a whole, such as old versions in S3."""
    without_photograph: tuple[str, ...] = ()
    """The names of the earlier results whose photographs were not among this run's, perhaps because they were deleted."""

    @property
    def without_face(self) -> tuple[AnonymizedFile, ...]:
        """The images in which no face was found. Only their metadata was removed, so a person should check them."""
        return tuple(
            file
            for file in self.files
            if not (file.faces or file.boxes or file.kept or file.dropped or file.is_changed)
        )


def anonymize_files(
    paths: Iterable[Path | str] | Path | str,
    out: Path | str,
    detector: Detector,
    *,
    steer: bool = True,
    marker: Marker | None = None,
    painter: FacePainter | None = None,
    stand_ins: StandIns | None = None,
    cover: Cover = Cover.FILL,
    replace: bool = True,
    keep_credit: bool = False,
    max_size: int | None = None,
    file_format: str | None = None,
    quality: int | None = None,
    decisions: Path | str | None = None,
    review_folder: Path | str | None = None,
    workers: int | None = None,
    engine: str = "local",
    ray_address: str | None = None,
    on_progress: Callable[[str, int, int], object] = lambda *_: None,
    on_left_out: Callable[[LeftOut], object] | None = None,
) -> AnonymizationReport:
    """Replace the faces in photographs, and save the results in the folder `out`.

    Each result keeps its relative path. If one photograph fails, the others are still processed. Results that
    are already in `out` count as finished, so you can repeat a call to resume it. The photographs with a face
    are remembered as real and their results as private, so that neither is published by mistake.

    Args:
        paths: one or more images, folders, zip archives and `s3://` URLs. Links to files are followed.
        out: a folder or `s3://` URL that is new, empty, or holds earlier results made with the same
            `detector` and `steer`.
        detector: finds the faces. Get one from `open_detector`, or pass `ALIGNED` for aligned face crops.
        steer: as in `anonymize_image`.
        marker: adds a signed manifest saying that the faces were replaced or covered; see
            `facechain.media.marks.open_marker`.
        painter: as in `anonymize_image`.
        stand_ins: as in `anonymize_image`.
        cover: as in `anonymize_image`.
        replace: as in `anonymize_image`.
        keep_credit: as in `anonymize_image`.
        max_size: as in `anonymize_image`.
        file_format: as in `anonymize_image`. The results are given the matching file extension.
        quality: as in `anonymize_image`.
        decisions: a decisions file with corrections for individual photographs. Earlier results are rewritten
            to match.
        review_folder: a private folder that records the decisions and how each result was made, which also
            lets `marker` sign earlier results. If you pass `decisions`, this defaults to a folder next to
            that file. Otherwise, there is no review folder by default.
        workers: the number of worker processes. By default, all cores are used, unless you supply your own
            `detector`.
        engine: `"local"` runs the workers on this machine, and `"ray"` runs them on a Ray cluster.
        ray_address: the Ray cluster to join. Defaults to `RAY_ADDRESS` or, if that is not set, to a new
            cluster on this machine.
        on_progress: called with the name of the step, the number of the image and the total.
        on_left_out: called for each folder or archive that contains non-image files, which are never copied.

    Raises:
        TargetExistsError: `out` contains unrelated files or results made with different options, or is in use
            by another process.
    """
    output = OutputOptions(max_size=max_size, file_format=file_format, quality=quality)
    with_models = partial(Anonymizer, detector=detector, painter=painter or shipped_painter(), marker=marker)
    anonymizer = with_models(
        stand_ins=stand_ins, steer=steer, cover=cover, replace=replace, keep_credit=keep_credit, output=output
    )
    with open_run(paths, out, anonymizer, _review(review_folder, decisions), on_left_out) as run:
        return run.finish_all(on_progress, Workers(count=workers, engine=engine, ray_address=ray_address))


def _review(folder: Path | str | None, decisions: Path | str | None) -> ReviewFolder | None:
    folder = folder or (decisions and f"{decisions}.review")
    return None if folder is None else ReviewFolder(folder, decisions)


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderRun:
    """The state of one anonymisation run: its input photographs, and its locked output folder.

    Create it with `open_run`.
    """

    images: list[FoundImage]
    folder: RecordedFolder
    anonymizer: Anonymizer
    review: ReviewFolder | None
    real_faces: RealFaceSearch
    memory: KnownImages
    _corrected: dict[str, list[str]] = field(default_factory=dict)
    """The names of the reviewed results, present or deleted, that this run does not write, by their `without_suffix`."""
    _photograph_hashes: dict[str, bytes] = field(default_factory=dict)
    _copies: dict[bytes, dict[str, FoundImage]] = field(default_factory=dict)
    """The finished photographs that have each hash, by the names of their results."""
    _unsaved_rows: list[Row] = field(default_factory=list)
    """What `memory` has yet to be told. A synced write takes longer than anonymising a crop, so many share one."""

    def __post_init__(self) -> None:
        entries, saved = self.folder.deleted | self.folder.entries, self.review.saved if self.review else {}
        names = {
            name
            for name, entry in entries.items()
            if entry.is_corrected or (entry.is_checked and entry.has_faces)
        }
        names |= {name for name, decisions in saved.items() if decisions.faces or decisions.boxes}
        for name in sorted(names - {image.output_name for image in self.images}):
            self._corrected.setdefault(without_suffix(name), []).append(name)

    def finish_all(
        self, on_progress: Callable[[str, int, int], object], workers: Workers | None = None
    ) -> AnonymizationReport:
        """Anonymise or correct each photograph that needs it, and save it. One failure does not stop the rest."""
        results: dict[int, AnonymizedFile | RefusedFile] = {}
        with draw_all(self.images, self.job, self.anonymizer, workers or Workers()) as outcomes:
            for number in range(1, len(self.images) + 1):
                on_progress("anonymize", number, len(self.images))
                at, outcome = next(outcomes)
                results[at] = self._finish(self.images[at], outcome)
                if len(self._unsaved_rows) >= UNSAVED_ROWS_MAX:
                    self.remember()
        places = {image.name: at for at, image in enumerate(self.images)}
        for name in list(self._photograph_hashes):
            for copy, file in self.cover_copies(name):
                match results[places[copy.name]], file:
                    case AnonymizedFile() as before, AnonymizedFile() as after:
                        results[places[copy.name]] = merged_files(before, after)
                    case _:
                        results[places[copy.name]] = file
        self.remember()
        self.folder.flush()
        ordered = [*self._unknown_names(), *(results[at] for at in sorted(results))]
        return self.report(
            (item for item in ordered if isinstance(item, AnonymizedFile)),
            (item for item in ordered if isinstance(item, RefusedFile)),
        )

    def remember(self) -> None:
        """Tell `memory` about the photographs so far. After a kill, the next run learns the last ones as it skips them."""
        self.memory.add(self._unsaved_rows)
        self._unsaved_rows.clear()

    def cover_copies(self, name: str) -> Iterator[tuple[FoundImage, AnonymizedFile | RefusedFile]]:
        """Hide what decisions hide in the result `name` in the results of byte-identical photographs too.

        Yield each photograph whose decisions have changed, with its new result.
        """
        review, copies = self.review, self._copies.get(self._photograph_hashes.get(name, b""), {})
        if review is None or (covers := review.saved.get(name)) is None:
            return
        source = self.folder.entries[name]
        for other, image in list(copies.items()):
            if other == name or (entry := self.folder.entries.get(other)) is None:
                continue
            theirs = covers.scaled((source.width, source.height), (entry.width, entry.height))
            own = review.saved.get(other) or PhotographDecisions()
            if own.with_covers_of(theirs) != own:
                yield image, self._finish(image, partial(self._with_covers, image, theirs))
                if other in review.given and other in review.saved:
                    review.given[other] = review.saved[other]

    def _with_covers(self, image: FoundImage, covers: PhotographDecisions) -> Drawn:
        job = dataclasses.replace(self.job(image), decisions=None, needs_state=True)
        if (present := draw_photograph(job, self.anonymizer)) is None or present.state is None:
            return job, None
        job = dataclasses.replace(job, decisions=present.state.decisions.with_covers_of(covers))
        return job, draw_photograph(job, self.anonymizer)

    def report(self, files: Iterable[AnonymizedFile], failed: Iterable[RefusedFile]) -> AnonymizationReport:
        """Compare the whole output folder with its record, and report that together with `files` and `failed`."""
        check, location = self.folder.check(), self.folder.location
        changed = {location / name for name in check.changed}
        others = (item for item in failed if not isinstance(item.error, RealFacesError))
        errors, warnings = dict(self.real_faces.errors(check)), list(self.folder.warnings)
        written = {image.output_name for image in self.images}
        for twin in self.real_faces.twins():
            has_own_photograph = {twin.name, twin.twin} <= written
            if twin.is_against_decision and not has_own_photograph:
                advice = (
                    "delete it, or run the command again with its --format and cover the same areas in it"
                )
                errors.setdefault(twin.name, RealFacesError(f"it {twin.problem}", advice=advice))
            else:
                warnings.append(f"{location / twin.name} {twin.problem}")
        real_faces = (RefusedFile(source=str(location / name), error=error) for name, error in errors.items())
        return AnonymizationReport(
            files=tuple(
                dataclasses.replace(file, is_changed=True, is_checked=False)
                if file.result in changed
                else file
                for file in files
            ),
            failed=(*others, *real_faces),
            contact_sheet=location / SHEET_FILE if self.folder.has_listings() else None,
            folder=check,
            warnings=tuple(warnings),
            without_photograph=tuple(sorted(self.folder.entries.keys() - written)),
        )

    def _finish(self, image: FoundImage, outcome: Callable[[], Drawn]) -> AnonymizedFile | RefusedFile:
        """Sign and save one anonymised photograph. If calling `outcome` to get it fails, return the error instead."""
        try:
            job, done = outcome()
            if done and done.is_changed:  # signing it may fail
                self.real_faces.learn(image, job, done)
                self._unsaved_rows.extend(done.rows)
            if done and not self.anonymizer.replace and "replace" in done.other_options:
                self.real_faces.learn(image, job, done)
                self._unsaved_rows.extend(done.rows)
                return RefusedFile(source=image.name, error=self._has_replaced_faces(image))
            return self.store(image, job, mark_photograph(job, done, self.anonymizer.marker))
        except NotRecordedError:
            raise
        except (ExplainedError, ImageRejected) as error:
            error.__cause__ = error.__context__ = None  # their tracebacks would keep the photograph in memory
            return RefusedFile(source=image.name, error=error.with_traceback(None))
        except (MemoryError, WorkerDiedError) as error:
            return RefusedFile(source=image.name, error=_explained(error))

    def _has_replaced_faces(self, image: FoundImage) -> TargetExistsError:
        return TargetExistsError(
            f"its earlier result {self.folder.location / image.output_name} has replaced faces, not covered ones",
            advice="delete that result and run the command again, or choose another output folder",
        )

    def job(self, image: FoundImage) -> PhotographJob:
        """Gather the inputs for anonymising one photograph: its bytes, any earlier output, and any manual corrections.

        Raise TargetExistsError if an unrelated file already has the output's name.
        """
        name, photograph, earlier = image.output_name, image.read(), None
        if self.folder.has(name):
            if name not in self.folder.entries or self.folder.is_taken_by_another(image):
                raise self.folder.taken_error(image)
            earlier = self.folder.read_result(image), self.folder.entries[name]
        saved = self.review.saved if self.review else {}
        job = PhotographJob(
            photograph=photograph,
            earlier=earlier,
            deleted=None if earlier else self._deleted_entry(name, photograph),
            other_formats=tuple(
                (saved.get(other), self.folder.entries.get(other) or self.folder.deleted.get(other))
                for other in (() if earlier else self._corrected.get(without_suffix(name), ()))
            ),
            needs_mark=self.anonymizer.marker is not None,
        )
        if self.review is None:
            return job
        return dataclasses.replace(
            job,
            states=self.review.states(name) if earlier else (),
            decisions=self.review.given.get(name),
            saved=None if earlier else saved.get(name),
            may_rewrite=True,
        )

    def _deleted_entry(self, name: str, photograph: bytes) -> ResultEntry | None:
        """Return the entry of a result whose file is gone. If the record is gone too, the review may remember a check."""
        if name in self.folder.deleted or self.review is None:
            return self.folder.deleted.get(name)
        for state in self.review.states(name)[:1]:
            if state.entry.is_checked and state.photograph_hash == sha256(photograph).hex():
                return state.entry
        return None

    def store(self, image: FoundImage, job: PhotographJob, done: FinishedPhotograph | None) -> AnonymizedFile:
        """Write the anonymised photograph `done` to the output folder, and return a report on that file.

        `done` is None if the existing output file was made from another photograph. TargetExistsError is then
        raised.

        The private review folder first records how both the new and the present file were made. Whichever of
        them a crash leaves, the next run can then correct its entry in `anonymization.json`.
        """
        name = image.output_name
        if done is None:
            raise self.folder.taken_error(image)
        self._unsaved_rows.extend(done.rows)
        if self.review and done.state and job.states[:1] != (done.state,):
            present = job.earlier and sha256(job.earlier[0])
            earlier = [state for state in job.states if state.entry.file_hash == present] or job.states
            self.review.save_states(name, (done.state, *earlier[:1]))
        if job.earlier is None and done.data is not None:
            self.folder.add(image, done.data, done.entry)
        else:
            self.folder.update(image, done.data, done.entry)
        is_decided = done.state and any(area.decision for area in done.state.areas)
        if self.review and done.state and (is_decided or job.decisions or name in self.review.saved):
            self.review.saved[name] = done.state.decisions
        if self.review:
            self._photograph_hashes[name] = sha256(job.photograph)
            self._copies.setdefault(self._photograph_hashes[name], {})[name] = image
        self.real_faces.learn(image, job, done)
        return AnonymizedFile(
            source=image.name,
            result=self.folder.location / name,
            faces=() if done.shows_hidden else recorded_faces(done.entry),
            is_marked=done.is_marked,
            notes=done.notes,
            is_from_earlier_run=done.data is None,
            is_rewritten=job.earlier is not None and done.data is not None,
            boxes=() if done.shows_hidden else done.entry.boxes,
            kept=done.entry.kept,
            is_checked=done.entry.is_checked,
            warnings=done.entry.all_warnings,
            dropped=done.entry.dropped,
            is_changed=done.is_changed,
            other_options=done.other_options,
            suggestions=sum(area.is_open_suggestion for area in done.state.areas) if done.state else None,
        )

    def _unknown_names(self) -> Iterator[RefusedFile]:
        """Yield an error for each name in the user's file of corrections that matches no input photograph."""
        if self.review is not None:
            for name in sorted(self.review.given.keys() - {image.output_name for image in self.images}):
                error = ConfigError(
                    f"{self.review.given_file} contains decisions for this file, but it is not among the photographs",
                    advice="refer to each photograph by the name of its result in the output folder",
                )
                yield RefusedFile(source=name, error=error)


def merged_files(earlier: AnonymizedFile, later: AnonymizedFile | None) -> AnonymizedFile:
    """Combine two reports on the same anonymised file from one run, such as before and after a correction."""
    if later is None:
        return earlier
    return dataclasses.replace(
        later,
        notes=tuple(dict.fromkeys((*earlier.notes, *later.notes))),
        is_from_earlier_run=earlier.is_from_earlier_run and later.is_from_earlier_run,
        is_rewritten=earlier.is_rewritten or (earlier.is_from_earlier_run and later.is_rewritten),
    )


def _explained(cause: MemoryError | WorkerDiedError) -> ExplainedError:
    """Return the error to report for an image on which the memory ran out or the worker process ended."""
    if isinstance(cause, WorkerDiedError) and cause.crash_signal:
        return OutOfMemoryError(  # native code also crashes when it cannot allocate memory
            f"the worker process crashed on this image ({cause.crash_signal})",
            advice="run the command again as `facechain --debug ...` to see the worker's error message",
        )
    died = "the worker process died on this image, probably because it ran out of memory"
    return OutOfMemoryError(
        "there is not enough memory for this image" if isinstance(cause, MemoryError) else died,
        advice="shrink the image or free some memory, and run the command again",
    )


@contextmanager
def open_run(
    paths: Iterable[Path | S3Path | str] | Path | str,
    out: Path | S3Path | str,
    anonymizer: Anonymizer,
    review: ReviewFolder | None = None,
    on_left_out: Callable[[LeftOut], object] | None = None,
    *,
    data_dir: Path | None = None,
) -> Iterator[FolderRun]:
    """Find the photographs in `paths`, and keep the output folder `out` locked during a `with` block."""
    target, method = location_of(out), anonymizer.method
    folder = S3Results(target, method) if isinstance(target, S3Path) else RecordedFolder(target, method)
    sources = list(map(location_of, [paths] if isinstance(paths, Path | str) else paths))
    if anonymizer.stand_ins is not None:
        folder.stand_in_sets[anonymizer.stand_ins.digest] = anonymizer.stand_ins.file_hashes
    if review is not None:
        review.check_outside(target)
    (memory := KnownImages(data_dir)).check_writable()
    with (
        folder.opened(),
        nullcontext() if review is None else review.opened(),
        open_images(
            sources, skip=target, skip_folders=NAS_FOLDER_NAMES, follow_links=True, on_left_out=on_left_out
        ) as images,
    ):
        renamed = list(map(anonymizer.output.renamed, images))
        if review is not None:
            review.match_names(image.output_name for image in renamed)
        run = FolderRun(
            images=renamed,
            folder=folder,
            anonymizer=anonymizer,
            review=review,
            real_faces=RealFaceSearch(folder, review),
            memory=memory,
        )
        try:
            yield run
        finally:
            run.remember()
