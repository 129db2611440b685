"""Answers the requests of the review page: lists the photographs, shows one, and applies decisions to it.

It knows nothing of HTTP. Its methods block, and may be called from several threads.
"""

import json
import threading
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from PIL import Image

from facechain.consensus.base.hashing import sha256
from facechain.media.anonymization.conversion.output_options import Size, converted, without_suffix
from facechain.media.anonymization.review.apply_decisions import Area, AreaKind
from facechain.media.anonymization.review.decisions import PhotographDecisions
from facechain.media.anonymization.review.earlier_covers import contains
from facechain.media.faces.cover_reasons import FillReason, explain_fill
from facechain.media.formats.identification import JPEG, PNG, format_of
from facechain.media.reencoding.edit_helpers import encoded
from facechain.system.errors import ExplainedError, FileRejected

from .anonymize_folder import RefusedFile, merged_files
from .anonymize_review_and_mark import finish_photograph
from .replacement import Action
from .strip_metadata import read_bare

if TYPE_CHECKING:
    from facechain.media.anonymization.review.result_state import ResultState
    from facechain.media.faces.alignment import Box
    from facechain.media.files.image_finder import FoundImage
    from facechain.system.files.s3_folders import S3Path

    from .anonymization_json import ResultEntry
    from .anonymize_folder import AnonymizationReport, AnonymizedFile, FolderRun

EDITED: Final = (
    "Another program has changed this result, so its frames may be wrong and it cannot be registered. "
    "Your next decision will redraw all its faces and keep the other changes."
)
SHOWN_QUALITY: Final = 92


class OutdatedViewError(ExplainedError):
    """The review page sent a request about a photograph that has changed since the page loaded it."""


class ReviewSession:
    """A person's review of a folder of anonymised photographs, which the methods address by index in `names`."""

    def __init__(self, run: FolderRun) -> None:
        """Begin to review the photographs of a finished anonymisation run, which must have a review folder."""
        if run.review is None:
            raise ValueError("a review requires a review folder")
        self._run, self.folder, self._lock = run, run.review, threading.Lock()
        self._images: dict[str, FoundImage] = {}
        for image in run.images:
            if not run.folder.is_taken_by_another(image):
                self._images.setdefault(image.output_name, image)
        stems = set(map(without_suffix, self._images))
        self._doubts = {
            name: self._doubts_about(name, entry)
            for name, entry in run.folder.entries.items()
            if name in self._images
            or without_suffix(name) not in stems  # another format needs a run of its own
        }
        self.names = sorted(self._doubts, key=self._urgency)
        """The output files' names, in the order in which a person should review them.

        Unchecked images come first. Among those, images in which no face was found lead, followed by those
        with the most doubtful detections.
        """
        self._files: dict[Path | S3Path, AnonymizedFile] = {}

    def updated(self, report: AnonymizationReport) -> AnonymizationReport:
        """Return the report of an anonymisation run, updated with the files that the reviewer has corrected since."""
        files = (merged_files(file, self._files.get(file.result)) for file in report.files)
        return self._run.report(files, report.failed)

    def folder_problems(self) -> list[str]:
        """Return a sentence for each file in the output folder that is no result, has changed or lacks a cover."""
        with self._lock:
            problems = list(self._run.folder.check().problems())
            problems += ((twin.name, twin.problem) for twin in self._run.real_faces.twins())
            return [f"{name} {problem}." for name, problem in problems]

    def overview(self) -> list[dict[str, Any]]:
        """Return the name of each photograph, whether it is checked, and why it needs attention, as JSON values."""
        return [self._summary(name) for name in self.names]

    def view(self, number: int) -> dict[str, Any]:
        """Return what the page shows of a photograph, as JSON values.

        Raises:
            ExplainedError: the original or the result is missing, or one of them was replaced.
            ImageRejected: the original cannot be read.
        """
        return self._finish(self.names[number])

    def decide(self, number: int, version: str, decisions: PhotographDecisions) -> dict[str, Any]:
        """Apply a reviewer's corrections to a photograph, in place of earlier ones, and rewrite its anonymised file.

        Return the same JSON as `view`, and raise the same errors. `version` is the value that `view` last
        returned; if it is out of date, raise OutdatedViewError.
        """
        return self._finish(self.names[number], version, decisions)

    def original(self, number: int) -> tuple[bytes, str]:
        """Return (bytes, media type) of an original photograph, converted to upright sRGB for a browser."""
        name = self.names[number]
        entry = self._entry(name)
        return _for_browser(self._image(name).read(), (entry.width, entry.height))

    def result(self, number: int, file_hash: str) -> tuple[bytes, str]:
        """Return (bytes, media type) of an anonymised image, in a format that browsers show.

        Raise OutdatedViewError if the file's SHA-256 is no longer `file_hash`.
        """
        name = self.names[number]
        data = self._run.folder.read_result(self._image(name))
        if sha256(data).hex() != file_hash:
            raise _outdated(name)
        found = format_of(data)
        if found in {JPEG, PNG} and self._entry(name).file_hash.hex() == file_hash:
            return data, found.media_type
        return _for_browser(data)

    def _finish(
        self, name: str, version: str = "", decisions: PhotographDecisions | None = None
    ) -> dict[str, Any]:
        run, image = self._run, self._image(name)
        with self._lock:
            job = replace(run.job(image), needs_state=True)
            if job.earlier is None:
                raise FileRejected(
                    f"{run.folder.location / name} was deleted",
                    advice="run the command again to recreate it",
                )
            file_hash, entry = sha256(job.earlier[0]).hex(), job.earlier[1]
            if decisions is not None:
                if version != _version(file_hash, self.folder.decisions(name), job.photograph):
                    raise _outdated(name)
                decisions = replace(
                    decisions, photograph_hash=None, result_hash=file_hash, size=(entry.width, entry.height)
                )
                job = replace(job, decisions=decisions, accepts_edits=True)
            done = finish_photograph(job, run.anonymizer)
            if done is None or done.state is None:
                raise run.folder.taken_error(image)
            before = self.folder.decisions(name) or PhotographDecisions()
            if decisions is not None:
                self.folder.decide(name, done.state.decisions)
            file = run.store(image, job, done)
            run.remember()
            self._files[file.result] = merged_files(self._files.get(file.result, file), file)
            if done.entry != entry:
                run.folder.save_listings()
            if done.data is not None:
                file_hash = sha256(done.data).hex()
            self._doubts[name] = _doubts(done.state)
            version = _version(file_hash, self.folder.decisions(name), job.photograph)
            has_new_covers = decisions is not None and before.with_covers_of(done.state.decisions) != before
            copies = self._cover_copies(name) if has_new_covers else []
            return self._view(name, done.state, file_hash) | {"version": version, "copies": copies}

    def _cover_copies(self, name: str) -> list[dict[str, Any]]:
        """Give byte-identical photographs the covers of `name`, and return the summaries of those that have changed."""
        summaries = []
        for image, file in list(self._run.cover_copies(name)):
            copy = image.output_name
            if isinstance(file, RefusedFile):
                raise FileRejected(f"{name} was covered, but its copy {copy} was not: {file.error}")
            self._files[file.result] = merged_files(self._files.get(file.result, file), file)
            self.folder.decide(copy, self.folder.saved[copy])
            self._doubts[copy] = self._doubts_about(copy, self._entry(copy))
            summaries.append(self._summary(copy) | {"number": self.names.index(copy)})
        if summaries:
            self._run.folder.save_listings()
        return summaries

    def _view(self, name: str, state: ResultState, file_hash: str) -> dict[str, Any]:
        entry = state.entry
        edited = () if entry.file_hash.hex() == file_hash else (EDITED,)
        return self._summary(name) | {
            "width": entry.width,
            "height": entry.height,
            "result": file_hash,
            "cover": self._run.anonymizer.cover,
            "areas": [_area_json(area, entry) for area in state.areas],
            "notes": [*edited, *entry.all_warnings, *self._files[self._run.folder.location / name].notes],
        }

    def _image(self, name: str) -> FoundImage:
        if name not in self._images:
            raise FileRejected(
                f"the original of {name} is not among the photographs",
                advice="run the command again with that file, or the folder that contains it",
            )
        return self._images[name]

    def _entry(self, name: str) -> ResultEntry:
        folder = self._run.folder
        return folder.entries.get(name) or replace(folder.deleted[name], is_checked=False)

    def _summary(self, name: str) -> dict[str, Any]:
        entry = self._entry(name)
        return {
            "name": name,
            "checked": entry.is_checked,
            "has_no_face": entry.has_no_face,
            "doubts": self._doubts[name],
            "kept": sum(not _is_under_a_box(box, entry) for box in entry.kept),
            "dropped": len(entry.dropped),
        }

    def _doubts_about(self, name: str, entry: ResultEntry) -> int:
        states = self.folder.states(name)
        if states:
            return _doubts(states[0])
        doubtful = (FillReason.UNCERTAIN, FillReason.UNCERTAIN_AGE)
        return sum(reason in doubtful for reason in entry.fill_reasons) + len(entry.all_warnings)

    def _urgency(self, name: str) -> tuple[bool, bool, int, str]:
        summary = self._summary(name)
        return summary["checked"], not summary["has_no_face"], -summary["doubts"], name


def _doubts(state: ResultState) -> int:
    """Count the points that still need a reviewer's attention in an image: warnings, and undecided doubtful faces."""
    return len(state.entry.all_warnings) + sum(map(_is_doubtful, state.areas))


def _is_doubtful(area: Area) -> bool:
    reason = area.outcome and area.outcome.fill_reason
    if reason == FillReason.UNCERTAIN_AGE:  # also after a decision for a new face that names no age
        return True
    return area.decision is None and (
        area.kind is AreaKind.SUGGESTION or reason == FillReason.UNCERTAIN or area.face.is_doubtful
    )


def _is_under_a_box(face: Box, entry: ResultEntry) -> bool:
    return any(contains(box, face) for box in entry.boxes)


def _area_json(area: Area, entry: ResultEntry) -> dict[str, Any]:
    outcome, reason = area.outcome, ""
    if outcome is not None:
        status = "replaced" if outcome.is_replaced else "covered"
        if not outcome.is_replaced and area.action is Action.REPLACE:
            is_box = outcome.fill_reason == FillReason.REQUESTED
            reason = "no face could be aligned in the box" if is_box else explain_fill(outcome.fill_reason)
    elif area.action is Action.KEEP and _is_under_a_box(area.face.box, entry):
        status, reason = "covered", "it is kept, but lies under a box"
    else:
        status = "kept" if area.action is Action.KEEP else "dropped" if area.decision else "suggested"
    return {
        "kind": area.kind,
        "box": area.face.box,
        "frame": area.frame,
        "status": status,
        "cover": outcome and outcome.cover,
        "reason": reason,
        "is_doubtful": _is_doubtful(area),
        "confidence": round(area.face.confidence, 2),
        "decision": area.decision and area.decision.to_json(),
    }


def _version(file_hash: str, decisions: PhotographDecisions | None, photograph: bytes) -> str:
    """Return a hash that changes whenever a photograph, its anonymised file or the reviewer's corrections change."""
    content = [file_hash, decisions and decisions.to_json(), sha256(photograph).hex()]
    return sha256(json.dumps(content).encode()).hex()


def _outdated(name: str) -> OutdatedViewError:
    return OutdatedViewError(f"{name} has changed since it was shown", advice="review it again")


def _for_browser(data: bytes, size: Size | None = None) -> tuple[bytes, str]:
    bare = read_bare(data)
    bare = converted(bare, size or bare.size, bare.format, None)
    image = Image.fromarray(bare.rgb)
    if bare.alpha is None:
        return encoded(image, "JPEG", quality=SHOWN_QUALITY), JPEG.media_type
    image.putalpha(Image.fromarray(bare.alpha))
    return encoded(image, "PNG", compress_level=1), PNG.media_type
