"""Does whatever one photograph still needs: anonymising it, applying a reviewer's new decisions, or marking the result.

`finish_photograph` reads and writes no file. Its first step, `draw_photograph`, needs no signing key, and its
arguments and return value can be pickled, so it can run in another process.

Only the decisions that a run is given can uncover anything. An existing result stays as the output folder
has it, and one that is made again gets only the earlier decisions that hide.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

import numpy as np

from facechain.consensus.base.hashing import sha256
from facechain.media.anonymization.conversion.output_options import OutputOptions, Size, converted, scaled_box
from facechain.media.anonymization.review.apply_decisions import (
    Area,
    AreaKind,
    areas_of,
    decided_areas,
    entry_with,
    fitted,
    recovered_areas,
    with_unlisted_faces,
)
from facechain.media.anonymization.review.decisions import Decision, PhotographDecisions
from facechain.media.anonymization.review.earlier_covers import (
    removed_covers,
    uncovers_nothing,
    with_defaults_recorded,
    with_earlier_covers,
)
from facechain.media.anonymization.review.redraw import before_encoding, redraw
from facechain.media.anonymization.review.result_state import ResultState
from facechain.media.errors import TargetExistsError
from facechain.media.faces.alignment import Array, Box
from facechain.media.faces.cover_reasons import FillReason
from facechain.media.faces.detection import Detector, FaceSearch, Findings
from facechain.media.formats.identification import JPEG
from facechain.media.marks.manifest_parser import find_store
from facechain.media.metadata.exif import has_position
from facechain.media.pixels.embedded_images import embedded_images
from facechain.media.pixels.frames import decoding, open_checked
from facechain.media.privacy.facts import Fact, Row, rows_of
from facechain.media.privacy.image_hashes import hashes_of

from .anonymization_json import AnonymizationMethod, ResultEntry
from .anonymize_one_image import face_in_box, find_faces, label_for, replace_faces
from .face_covers import Cover
from .match_result_to_original import (
    has_recorded_pixels,
    hash_pixels,
    is_result_of,
    read_original,
    shows_hidden,
)
from .painter import FacePainter, shipped_painter
from .remember_photographs import photograph_rows
from .replacement import Action, CoveredFace, Treatment, apply_treatments
from .strip_metadata import BareImage, read_bare

if TYPE_CHECKING:
    from facechain.media.anonymization.stand_ins.portraits import StandIns
    from facechain.media.marks.marker import Marker

OTHER_ORIGINAL: Final = "The decisions were made for a different file with the same name. Their covers were applied, but no face was kept."
HIDDEN_AGAIN: Final = (
    "Faces that were kept or dropped in an earlier result are now hidden again. Review those faces once more."
)
OTHER_FORMAT: Final = (
    "A reviewed result has the same name but a different extension. Any covers from that review were applied."
)
METADATA_SIGNED: Final = "It was signed along with metadata that another program added. Check that this metadata does not identify anyone."
EDITS_KEPT: Final = (
    "Another program had edited it. Anything that those edits covered stays covered, "
    "even a face that is listed as visible."
)
MARK_LOST: Final = "The correction removed its C2PA manifest. Run the command again with --mark."


@dataclass(frozen=True, slots=True, kw_only=True)
class Anonymizer:
    """The models and options that are the same for all photographs. See `anonymize_files` for their meaning."""

    detector: Detector
    painter: FacePainter = field(default_factory=shipped_painter)
    stand_ins: StandIns | None = None
    marker: Marker | None = None
    steer: bool = True
    cover: Cover = Cover.FILL
    replace: bool = True
    keep_credit: bool = False
    output: OutputOptions = field(default_factory=OutputOptions)

    @property
    def method(self) -> AnonymizationMethod:
        """The model and options as `anonymization.json` records them, without the stand-ins."""
        weights = bytes.fromhex(self.painter.digest)
        return AnonymizationMethod(weights=weights, detector=self.detector.name, is_steered=self.steer)

    def draw(self, rgb: Array, treatments: Sequence[Treatment]) -> tuple[Sequence[CoveredFace | None], Array]:
        """Replace, cover or keep faces and rectangles of an RGB image in place. Return the result of `apply_treatments`."""
        search = self.detector
        return apply_treatments(
            rgb,
            treatments,
            self.painter,
            steer=self.steer,
            rng=np.random.default_rng(),
            network=search.network if isinstance(search, FaceSearch) and search.checks_results else None,
            stand_ins=self.stand_ins,
            cover=Cover(self.cover),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class PhotographJob:
    """The input for anonymising one photograph: its file, any earlier result, and a reviewer's corrections."""

    photograph: bytes
    earlier: tuple[bytes, ResultEntry] | None = None
    """The result of an earlier run: the bytes of its file and its entry in `anonymization.json`. None if there is none."""
    states: tuple[ResultState, ...] = ()
    """How the latest versions of the result were made, newest first, as far as that is known."""
    decisions: PhotographDecisions | None = None
    """The decisions that this run was given, in a file or on the review page."""
    saved: PhotographDecisions | None = None
    """The decisions that the private folder remembers. They count only if there is no earlier result."""
    deleted: ResultEntry | None = None
    """The entry of an earlier result whose file is gone."""
    other_formats: tuple[tuple[PhotographDecisions | None, ResultEntry | None], ...] = ()
    """The saved decisions and the entry of each result whose name differs only in its suffix. A new result gets their covers."""
    needs_mark: bool = False
    """Whether the result is to be signed with a C2PA manifest."""
    may_rewrite: bool = False
    """Whether an earlier result may be rewritten to add a C2PA manifest."""
    needs_state: bool = False
    """Whether to detect the photograph's faces again if no details of its earlier result were saved. A review needs them."""
    accepts_edits: bool = False
    """Whether a person who sees the result makes the decisions. If it was edited, all its faces are drawn again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FinishedPhotograph:
    """The up-to-date result of a `PhotographJob`."""

    entry: ResultEntry
    state: ResultState | None
    data: bytes | None
    """The bytes of the anonymised file to write; None if the file from an earlier run stays as it is."""
    is_marked: bool
    notes: tuple[str, ...] = ()
    other_options: tuple[str, ...] = ()
    """The options, as in `AnonymizedFile`, that had another value when an earlier result was made."""
    is_changed: bool = False
    """Whether another program has changed the earlier result, which stays as it is."""
    shows_hidden: bool = False
    """Whether that change has brought back a face or a box that was hidden."""
    rows: tuple[Row, ...] = ()
    """What `KnownImages` must learn about the photograph and its result. A worker computes this, which takes decoding both."""


def finish_photograph(job: PhotographJob, anonymizer: Anonymizer) -> FinishedPhotograph | None:
    """Anonymise a photograph or correct its earlier result, and sign it if requested. No file is written.

    Return None if a file has the result's name but cannot be used, such as the result of another photograph.

    Raises:
        ImageRejected: the photograph cannot be read.
        ExplainedError: the decisions do not fit the photograph, or the result cannot be marked.
    """
    return mark_photograph(job, draw_photograph(job, anonymizer), anonymizer.marker)


def draw_photograph(job: PhotographJob, anonymizer: Anonymizer) -> FinishedPhotograph | None:
    """Anonymise a photograph or correct its earlier result as `finish_photograph` does, but do not sign it."""
    done = _draw(job, anonymizer)
    if done is None or not (done.entry.has_faces or done.entry.kept):
        return done
    result = done.data or (job.earlier and job.earlier[0])
    is_anonymized = done.entry.has_faces and not done.is_changed
    return replace(done, rows=tuple(photograph_rows(job.photograph, result if is_anonymized else None)))


def _draw(job: PhotographJob, anonymizer: Anonymizer) -> FinishedPhotograph | None:
    earlier, notes = job.earlier and job.earlier[0], tuple[str, ...]()
    if job.earlier is None:
        data, state, notes = _first_result(job.photograph, anonymizer)
        areas = _inherited(job, state, anonymizer)
        notes += () if job.decisions else _inheritance_notes(job, state)
        notes += (OTHER_FORMAT,) if job.other_formats else ()
    elif isinstance(known := _earlier_state(job, *job.earlier, anonymizer), ResultState):
        data, state, areas = job.earlier[0], known, list(known.areas)
    else:
        return known and _with_changes(known, job)
    decided = [area.face.box for area in areas if area.decision and area.kind is AreaKind.FACE]
    if (decisions := job.decisions) is not None:
        if not _is_for_photograph(decisions, state, job.states):
            decisions, notes = decisions.only_hiding(), (*notes, OTHER_ORIGINAL)
        areas, state = _decided(job, areas, state, decisions)
    if not job.accepts_edits:
        areas = with_defaults_recorded(areas, [*decided, *_once_visible(job, state)], anonymizer.cover)
    data, state = _corrected(job, data, state, areas, anonymizer)
    notes += _edit_notes(job, state.entry)
    is_checked = state.entry.is_checked
    if decisions is not None:
        seen = {None, state.unmarked_hash, state.entry.file_hash.hex()}
        is_checked = decisions.is_checked and decisions.result_hash in seen
        is_checked &= job.accepts_edits or decisions.digest != state.entry.uncovered_by
    entry = _completed(replace(state.entry, is_checked=is_checked), data)
    if entry.is_checked:
        entry = replace(entry, uncovered=(), uncovered_by="")
    is_marked = find_store(data) is not None
    if earlier and entry.has_faces and not (is_marked or job.needs_mark) and find_store(earlier) is not None:
        notes += (MARK_LOST,)
    done = FinishedPhotograph(
        entry=entry,
        state=replace(state, entry=entry),
        data=None if data == earlier else data,
        is_marked=is_marked,
        notes=notes,
        other_options=_other_options(entry, state, anonymizer) if earlier else (),
    )
    return _with_changes(done, job)


def mark_photograph(
    job: PhotographJob, done: FinishedPhotograph | None, marker: Marker | None
) -> FinishedPhotograph | None:
    """Add a signed C2PA manifest to the result `done`, if it has replaced or covered areas and no manifest yet.

    Return None if `done` is None. A result to which another program has added only metadata, such as a caption,
    is signed with it. That also renews a manifest which the change has made invalid.

    Raises:
        TargetExistsError: another program has changed an unsigned result in any other way.
    """
    if done is None or marker is None or not done.entry.has_faces:
        return done
    data, entry = done.data or (job.earlier[0] if job.earlier else b""), done.entry
    obstacle = _obstacle_to_signing(data, entry) if done.is_changed else None
    if done.is_marked and (obstacle or not (done.is_changed and job.may_rewrite)):
        return done
    if obstacle:
        raise TargetExistsError(
            f"its result cannot be signed, because another program has {obstacle}",
            advice="delete the result so that it is recreated, or check it using --review without --mark, which keeps "
            "the changed pixels and removes the added metadata",
        )
    if entry.replaced:
        marked = marker.for_replaced_faces(entry.method.model, entry.method.stand_ins).mark(data)
    else:
        marked = marker.for_covered_faces().mark(data)
    entry = replace(entry, file_hash=sha256(marked.data))
    return FinishedPhotograph(
        entry=entry,
        state=done.state and replace(done.state, entry=entry),
        data=marked.data,
        is_marked=True,
        notes=(*done.notes, *marked.notes, *((METADATA_SIGNED,) if done.is_changed else ())),
        rows=(*done.rows, *rows_of(Fact.ANONYMIZED, hashes_of(marked.data))),
    )


def _obstacle_to_signing(result: bytes, entry: ResultEntry) -> str | None:
    """Return what another program has done to a result, if it is more than to add harmless metadata."""
    if any(embedded_images(result)):
        return "added a thumbnail or preview"
    if has_position(result):
        return "added a GPS position"
    if entry.pixel_hash is None:
        return "changed the file, and the release that wrote it did not record a pixel hash"
    return None if has_recorded_pixels(result, entry) else "changed its pixels"


def _completed(entry: ResultEntry, result: bytes) -> ResultEntry:
    """Return `entry` as it is to be recorded for the file `result`. A changed file is not checked."""
    entry = replace(entry, is_unedited=bool(entry.is_unedited))
    if sha256(result) != entry.file_hash:
        return replace(entry, is_checked=False)
    return replace(entry, pixel_hash=(entry.pixel_hash or hash_pixels(result)) if entry.has_faces else None)


def _other_options(entry: ResultEntry, state: ResultState | None, anonymizer: Anonymizer) -> tuple[str, ...]:
    """Return the names of the options of `anonymizer` that had another value when an earlier result was made.

    Faces that a review decided about do not count. Without `state`, the cover and the credit cannot be checked.
    """
    longest, output = max(entry.width, entry.height), anonymizer.output
    differs = {
        "max_size": longest != output.max_size
        if entry.is_reduced
        else longest > (output.max_size or longest),
        "quality": entry.quality != output.quality,
    }
    if state is None:
        differs["replace"] = not anonymizer.replace and not set(entry.replaced) <= dict(entry.chosen).keys()
        return tuple(name for name, is_other in differs.items() if is_other)
    faces = [area.outcome for area in state.areas if area.outcome and not area.decision]
    differs |= {
        "replace": any(
            face.fill_reason == FillReason.REQUESTED if anonymizer.replace else face.is_replaced
            for face in faces
        ),
        "cover": any(face.cover not in {None, anonymizer.cover} for face in faces),
        "keep_credit": state.keeps_credit != anonymizer.keep_credit,
    }
    return tuple(name for name, is_other in differs.items() if is_other)


def _first_result(photograph: bytes, anonymizer: Anonymizer) -> tuple[bytes, ResultState, tuple[str, ...]]:
    done = replace_faces(
        photograph,
        anonymizer.detector,
        anonymizer.output,
        steer=anonymizer.steer,
        painter=anonymizer.painter,
        stand_ins=anonymizer.stand_ins,
        cover=anonymizer.cover,
        replace=anonymizer.replace,
        keep_credit=anonymizer.keep_credit,
    )
    areas = areas_of(done)
    entry = ResultEntry(
        file_hash=sha256(done.data),
        width=done.width,
        height=done.height,
        method=_method(anonymizer, areas),
        replaced=(),
        filled=(),
        warnings=done.warnings,
        is_reduced=anonymizer.output.max_size is not None
        and max(_stored_size(photograph)) > max(done.width, done.height),
        quality=anonymizer.output.quality,
        is_unedited=True,
    )
    return done.data, _state(photograph, entry_with(entry, areas), areas, anonymizer), done.notes


def _stored_size(photograph: bytes) -> Size:
    with decoding():
        return open_checked(photograph).size


def _fitted(decisions: PhotographDecisions, state: ResultState, photograph: bytes) -> PhotographDecisions:
    """Return `decisions` in pixels of the result that `state` describes."""
    size = full = state.entry.width, state.entry.height
    if state.entry.is_reduced:  # the header's sides may be swapped by the orientation
        short, long = sorted(_stored_size(photograph))
        full = (long, short) if size[0] > size[1] else (short, long)
    return fitted(decisions, state.areas, full, size)


def _inherited(job: PhotographJob, state: ResultState, anonymizer: Anonymizer) -> list[Area]:
    """Return the areas of a new result, with what earlier decisions had hidden."""
    areas, size = list(state.areas), (state.entry.width, state.entry.height)
    for saved, entry in ((job.saved, job.deleted), *job.other_formats):
        scaled = saved and _fitted(saved, state, job.photograph)
        areas = with_earlier_covers(areas, size, scaled, entry, anonymizer.cover)
    return [
        replace(area, decision=Decision(box=area.face.box, action=anonymizer.cover))
        if area.action is Action.REPLACE and not anonymizer.replace
        else area
        for area in areas
    ]


def _once_visible(job: PhotographJob, state: ResultState) -> list[Box]:
    """Return the faces that were kept or dropped in the predecessors of a new result, in its pixels."""
    boxes, size = list[Box](), (state.entry.width, state.entry.height)
    for saved, entry in ((job.saved, job.deleted), *job.other_formats):
        if saved:
            boxes += (item.box for item in _fitted(saved, state, job.photograph).faces if not item.hides)
        if entry:
            boxes += (
                scaled_box(box, (entry.width, entry.height), size) for box in entry.kept + entry.dropped
            )
    return boxes


def _inheritance_notes(job: PhotographJob, state: ResultState) -> tuple[str, ...]:
    if job.saved and job.saved.photograph_hash not in {None, state.photograph_hash}:
        return (OTHER_ORIGINAL,)
    return (HIDDEN_AGAIN,) if _once_visible(job, state) else ()


def _edit_notes(job: PhotographJob, entry: ResultEntry) -> tuple[str, ...]:
    """Return a note if this correction took over another program's changes, which may cover a kept face."""
    if job.earlier is None or entry.is_unedited or not (entry.kept or entry.dropped):
        return ()
    is_corrected = entry.file_hash != job.earlier[1].file_hash
    return (EDITS_KEPT,) if is_corrected and not has_recorded_pixels(*job.earlier) else ()


def _is_for_photograph(
    decisions: PhotographDecisions, state: ResultState, versions: Sequence[ResultState]
) -> bool:
    """Return whether decisions were made for this photograph, whose hash changes if its metadata is edited."""
    if all(item.entry.file_hash != state.entry.file_hash for item in versions):
        versions = ()  # they may be of another photograph
    return decisions.photograph_hash in {None, *(item.photograph_hash for item in (state, *versions))}


def _decided(
    job: PhotographJob, areas: Sequence[Area], state: ResultState, decisions: PhotographDecisions
) -> tuple[list[Area], ResultState]:
    """Apply `decisions` to `areas` in place of all earlier ones. The state notes the covers that a file removes."""
    entry = state.entry
    decided = decided_areas(areas, _fitted(decisions, state, job.photograph), (entry.width, entry.height))
    if job.accepts_edits or decisions.digest != entry.uncovered_by:
        entry = replace(entry, uncovered=(), uncovered_by="")
    if decisions.is_checked or not job.accepts_edits:  # the page sends back drops that nobody has looked at
        entry = replace(entry, undecided=())
    if not job.accepts_edits and (removed := removed_covers(areas, decided)):
        entry = replace(entry, uncovered=removed, uncovered_by=decisions.digest)
    return decided, replace(state, entry=entry)


def _with_changes(done: FinishedPhotograph, job: PhotographJob) -> FinishedPhotograph:
    """Note whether the earlier result, if it stays, was changed by another program, and with what effect."""
    if job.earlier is None or done.data is not None or sha256(job.earlier[0]) == done.entry.file_hash:
        return done
    result, entry = job.earlier[0], done.entry
    is_back = not has_recorded_pixels(result, entry) and shows_hidden(result, entry, job.photograph)
    return replace(done, is_changed=True, shows_hidden=is_back)


def _state(
    photograph: bytes, entry: ResultEntry, areas: Sequence[Area], anonymizer: Anonymizer
) -> ResultState:
    return ResultState(
        entry=entry,
        areas=tuple(areas),
        photograph_hash=sha256(photograph).hex(),
        unmarked_hash=entry.file_hash.hex(),
        keeps_credit=anonymizer.keep_credit,
    )


def _earlier_state(
    job: PhotographJob, result: bytes, entry: ResultEntry, anonymizer: Anonymizer
) -> ResultState | FinishedPhotograph | None:
    """Find out how the earlier anonymised file `result` was made, so that it can be corrected or signed.

    Return a `FinishedPhotograph` instead if the file needs neither and has no saved state, and None if it
    cannot be used. A saved state counts only if it agrees with the record's `entry`. The exception is a rewrite
    that was interrupted before it was recorded, provided that it uncovered nothing.
    """
    file_hash, photograph_hash = sha256(result), sha256(job.photograph).hex()
    newest = job.states[0].entry if job.states else entry
    if entry.file_hash != file_hash == newest.file_hash and uncovers_nothing(entry, newest):
        entry = newest
    state = next((item for item in job.states if item.agrees_with(entry)), None)
    is_known = state and state.photograph_hash == photograph_hash and has_recorded_pixels(result, entry)
    if not is_known and not is_result_of(result, entry, job.photograph):
        return None
    is_marked = find_store(result) is not None
    lacks_mark = job.needs_mark and entry.has_faces and not is_marked
    if lacks_mark and not job.may_rewrite:
        raise TargetExistsError(
            "its result already exists but is not signed",
            advice="pass a `review_folder` to sign earlier results, or delete the result",
        )
    if state is not None:
        return replace(state, entry=entry_with(entry, state.areas), photograph_hash=photograph_hash)
    found = None
    if entry.is_unedited is None:
        found = _search_again(job.photograph, result, entry, anonymizer.detector)
        entry = with_unlisted_faces(entry, found)
    if job.decisions is None and not job.needs_state and not lacks_mark:
        entry = _completed(entry, result)
        other = _other_options(entry, None, anonymizer)
        return FinishedPhotograph(
            entry=entry, state=None, data=None, is_marked=is_marked, other_options=other
        )
    found = found or _search_again(job.photograph, result, entry, anonymizer.detector)
    default = Action.REPLACE if anonymizer.replace else Action(anonymizer.cover)
    return _state(job.photograph, entry, recovered_areas(entry, found, default), anonymizer)


def _search_again(photograph: bytes, result: bytes, entry: ResultEntry, detector: Detector) -> Findings:
    return find_faces(
        read_original(photograph, read_bare(result), entry), detector, (entry.width, entry.height)
    )


def _corrected(
    job: PhotographJob,
    result: bytes,
    state: ResultState,
    areas: Sequence[Area],
    anonymizer: Anonymizer,
) -> tuple[bytes, ResultState]:
    """Make a result show `areas`, and return its new file and state. The file is the same if no pixel changes."""
    entry, before = state.entry, dict(enumerate(map(_drawing, state.areas)))
    changed = {at for at, area in enumerate(areas) if _drawing(area) != before.get(at)}
    changed |= {
        at
        for at, (old, new) in enumerate(zip(state.areas, areas, strict=False))
        if _needs_aligning(new) and not old.decision
    }
    if changed or (job.accepts_edits and sha256(result) != entry.file_hash):
        is_edited = not has_recorded_pixels(result, entry)
        # Draw unchanged areas again too if another program edited the file, since it may have put real faces
        # back. Do the same with new faces if the model has changed, since an entry names only one model.
        is_other_model = _method(anonymizer, areas, entry.method.stand_ins) != entry.method
        refreshed = {
            at
            for at, area in enumerate(areas)
            if area.outcome and (is_edited or (is_other_model and area.outcome.is_replaced))
        }
        shown = read_bare(result)
        original = converted(
            read_original(job.photograph, shown, entry), shown.size, shown.format, entry.quality
        )
        shown, is_unedited = (shown, False) if is_edited else _restored(original, shown, state, anonymizer)
        areas = [
            _aligned(area, original, anonymizer) if at in changed else area for at, area in enumerate(areas)
        ]
        image, areas = redraw(
            original,
            shown,
            areas,
            changed=changed,
            refreshed=refreshed,
            draw=anonymizer.draw,
            trusts_seeds=is_unedited,
        )
        result = image.encode(
            keep_credit=state.keeps_credit or anonymizer.keep_credit,
            label=label_for(area.outcome for area in areas),
        )
        entry = replace(
            entry,
            file_hash=sha256(result),
            pixel_hash=None,
            is_unedited=is_unedited,
            method=_method(anonymizer, areas, entry.method.stand_ins),
        )
        state = replace(state, unmarked_hash=entry.file_hash.hex())
    areas = [area for area in areas if area.kind is not AreaKind.BOX or area.action]
    return result, replace(state, entry=entry_with(entry, areas), areas=tuple(areas))


def _restored(
    original: BareImage, result: BareImage, state: ResultState, anonymizer: Anonymizer
) -> tuple[BareImage, bool]:
    """Return a recorded result without the losses of its encoding, and whether it is certainly unedited.

    Otherwise it stays as it is, because the original would bring back what a person has painted over. A result
    whose entry does not say so is proven unedited if it can be made again byte for byte.
    """
    is_unedited = bool(state.entry.is_unedited)
    if not result.is_lossy:
        return result, is_unedited
    if result.format is JPEG:  # its blocks hardly change when encoded again, so no face need be painted anew
        return before_encoding(original, result, state.areas, None) if is_unedited else result, is_unedited
    image = before_encoding(original, result, state.areas, anonymizer.draw)
    labels = (label_for(area.outcome for area in state.areas), None)  # a stored result may have no label
    files = (image.encode(keep_credit=state.keeps_credit, label=label) for label in labels)
    if is_unedited or any(sha256(file).hex() == state.unmarked_hash for file in files):
        return image, True
    return result, False


def _drawing(area: Area) -> Treatment | None:
    """Return what is drawn for an area; None if it shows the original pixels."""
    return None if area.action is Action.KEEP else area.treatment


def _needs_aligning(area: Area) -> bool:
    """Return whether a decision asks for a new face in a drawn box or a doubtful detection that is not aligned."""
    is_sure = area.kind is AreaKind.FACE and not area.face.is_doubtful
    return bool(area.decision and area.action is Action.REPLACE and not (is_sure or area.face.placement))


def _aligned(area: Area, original: BareImage, anonymizer: Anonymizer) -> Area:
    """If a drawn box or a doubtful detection is to get a new face, try to align the real face in it first."""
    if not _needs_aligning(area):
        return area
    face = face_in_box(original, area.face.box, anonymizer.detector)
    if area.face.is_doubtful and not (face.placement or face.profile_placement):
        return area
    return replace(
        area, face=replace(face, confidence=area.face.confidence, is_distorted=area.face.is_distorted)
    )


def _method(
    anonymizer: Anonymizer, areas: Sequence[Area], earlier_stand_ins: str | None = None
) -> AnonymizationMethod:
    """Return the model and options to record for a result.

    If the result has faces from stand-in portraits but `anonymizer` has no stand-ins, `earlier_stand_ins` is
    recorded.
    """
    is_used = any(area.outcome and area.outcome.has_stand_in for area in areas)
    stand_ins = earlier_stand_ins if anonymizer.stand_ins is None else anonymizer.stand_ins.digest
    return replace(anonymizer.method, stand_ins=stand_ins if is_used else None)
