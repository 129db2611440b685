"""Does whatever one photograph still needs: anonymising it, applying a reviewer's new decisions, or marking the result.

`finish_photograph` reads and writes no file. Its first step, `draw_photograph`, needs no signing key, and its
arguments and return value can be pickled, so it can run in another process.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Final

import numpy as np

from ...consensus.base.hashing import sha256
from ..marks.manifest_parser import find_store
from .alignment import Array
from .anonymization_json import AnonymizationMethod, ResultEntry
from .anonymize_one_image import anonymize_image, face_in_box, find_faces
from .cover_reasons import FillReason
from .detection import Detector, FaceSearch
from .face_covers import Cover
from .match_result_to_original import is_result_of
from .painter import FacePainter, shipped_painter
from .replacement import Action, CoveredFace, Treatment, apply_treatments
from .review.apply_decisions import Area, AreaKind, areas_of, decided_areas, entry_with, recovered_areas
from .review.decisions import PhotographDecisions
from .review.redraw import redraw
from .review.result_state import ResultState
from .strip_metadata import BareImage, read_bare

if TYPE_CHECKING:
    from ..marks.marker import Marker
    from .stand_ins.portraits import StandIns

OTHER_ORIGINAL: Final = (
    "The decisions were made for another file of this name. Their covers were applied, but no face was kept."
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
    needs_mark: bool = False
    """Whether the result is to be signed with a C2PA manifest."""
    may_rewrite: bool = False
    """Whether an earlier result may be rewritten to add a C2PA manifest."""
    needs_state: bool = False
    """Whether to detect the photograph's faces again if no details of its earlier result were saved. A review needs them."""
    accepts_edits: bool = False
    """Whether an earlier result that another program has edited is accepted. All its faces are then drawn again."""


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
    """The options, among `replace`, `cover` and `keep_credit`, that had another value when an earlier result was made."""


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
    decisions, earlier, notes = job.decisions, job.earlier and job.earlier[0], tuple[str, ...]()
    if job.earlier is None:
        data, state, notes = _first_result(job.photograph, anonymizer)
    elif isinstance(known := _earlier_state(job, *job.earlier, anonymizer), ResultState):
        data, state = job.earlier[0], known
    else:
        return known
    if decisions is not None:
        # Editing a photograph's metadata changes its hash, so accept every hash that this result was made
        # from.
        originals = {None, state.photograph_hash, *(item.photograph_hash for item in job.states)}
        if decisions.photograph_hash not in originals:
            decisions, notes = decisions.only_hiding(), (*notes, OTHER_ORIGINAL)
        data, state = _corrected(job, data, state, decisions, anonymizer)
    is_recorded = sha256(data) == state.entry.file_hash
    is_checked = state.entry.is_checked
    if decisions is not None:
        seen = {None, state.unmarked_hash, state.entry.file_hash.hex()}
        is_checked = decisions.is_checked and decisions.result_hash in seen
    entry = replace(state.entry, is_checked=is_checked and is_recorded)
    is_marked = find_store(data) is not None
    if earlier and entry.has_faces and not (is_marked or job.needs_mark) and find_store(earlier) is not None:
        notes += (MARK_LOST,)
    return FinishedPhotograph(
        entry=entry,
        state=replace(state, entry=entry),
        data=None if data == earlier else data,
        is_marked=is_marked,
        notes=notes,
        other_options=_other_options(entry, state, anonymizer) if earlier else (),
    )


def mark_photograph(
    job: PhotographJob, done: FinishedPhotograph | None, marker: Marker | None
) -> FinishedPhotograph | None:
    """Add a signed C2PA manifest to the result `done`, if it has replaced or covered areas and no manifest yet.

    Return None if `done` is None, or if another program has edited the file.
    """
    if done is None or marker is None or done.is_marked or not done.entry.has_faces:
        return done
    data, entry = done.data or (job.earlier and job.earlier[0]), done.entry
    if not data or sha256(data) != entry.file_hash:
        return None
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
        notes=(*done.notes, *marked.notes),
    )


def _other_options(entry: ResultEntry, state: ResultState | None, anonymizer: Anonymizer) -> tuple[str, ...]:
    """Return the names of the options of `anonymizer` that had another value when an earlier result was made.

    Faces that a review decided about do not count. Without `state`, only `replace` can be checked.
    """
    if state is None:
        return ("replace",) if entry.replaced and not anonymizer.replace else ()
    faces = [area.outcome for area in state.areas if area.outcome and not area.decision]
    differs = {
        "replace": any(
            face.fill_reason == FillReason.REQUESTED if anonymizer.replace else face.is_replaced
            for face in faces
        ),
        "cover": any(face.cover not in {None, anonymizer.cover} for face in faces),
        "keep_credit": state.keeps_credit != anonymizer.keep_credit,
    }
    return tuple(name for name, is_other in differs.items() if is_other)


def _first_result(photograph: bytes, anonymizer: Anonymizer) -> tuple[bytes, ResultState, tuple[str, ...]]:
    done = anonymize_image(
        photograph,
        anonymizer.detector,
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
    )
    return done.data, _state(photograph, entry_with(entry, areas), areas, anonymizer), done.notes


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
    cannot be used. A state that was saved for the file wins over `entry`, which is older if a rewrite was
    interrupted.
    """
    file_hash, photograph_hash = sha256(result), sha256(job.photograph).hex()
    by_hash = {state.entry.file_hash: state for state in reversed(job.states)}
    state = by_hash.get(file_hash) or by_hash.get(entry.file_hash)
    is_known = state and (state.entry.file_hash, state.photograph_hash) == (file_hash, photograph_hash)
    if not is_known and not is_result_of(result, state.entry if state else entry, job.photograph):
        return None
    is_marked = find_store(result) is not None
    lacks_mark = job.needs_mark and entry.has_faces and not is_marked
    if lacks_mark and not job.may_rewrite:
        return None
    if state is not None:
        return replace(state, photograph_hash=photograph_hash)
    if job.decisions is None and not job.needs_state and not lacks_mark:
        entry = replace(entry, is_checked=entry.is_checked and entry.file_hash == file_hash)
        other = _other_options(entry, None, anonymizer)
        return FinishedPhotograph(
            entry=entry, state=None, data=None, is_marked=is_marked, other_options=other
        )
    found = find_faces(read_bare(job.photograph), anonymizer.detector)
    default = Action.REPLACE if anonymizer.replace else Action(anonymizer.cover)
    return _state(job.photograph, entry, recovered_areas(entry, found, default), anonymizer)


def _corrected(
    job: PhotographJob,
    result: bytes,
    state: ResultState,
    decisions: PhotographDecisions,
    anonymizer: Anonymizer,
) -> tuple[bytes, ResultState]:
    """Apply decisions to a result, and return its new file and state. The file is the same if no pixel changes."""
    entry = state.entry
    areas = decided_areas(state.areas, decisions, (entry.width, entry.height))
    before = dict(enumerate(map(_drawing, state.areas)))
    changed = {at for at, area in enumerate(areas) if _drawing(area) != before.get(at)}
    is_edited = sha256(result) != entry.file_hash
    if changed or (is_edited and job.accepts_edits):
        # Draw unchanged areas again too if another program edited the file, since it may have put real faces
        # back. Do the same with new faces if the model has changed, since an entry names only one model.
        is_other_model = _method(anonymizer, areas, entry.method.stand_ins) != entry.method
        refreshed = {
            at
            for at, area in enumerate(areas)
            if area.outcome and (is_edited or (is_other_model and area.outcome.is_replaced))
        }
        original = read_bare(job.photograph)
        areas = [
            _aligned(area, original, anonymizer) if at in changed else area for at, area in enumerate(areas)
        ]
        image, areas = redraw(
            original, read_bare(result), areas, changed=changed, refreshed=refreshed, draw=anonymizer.draw
        )
        result = image.encode(keep_credit=state.keeps_credit or anonymizer.keep_credit)
        entry = replace(
            entry, file_hash=sha256(result), method=_method(anonymizer, areas, entry.method.stand_ins)
        )
        state = replace(state, unmarked_hash=entry.file_hash.hex())
    areas = [area for area in areas if area.kind is not AreaKind.BOX or area.action]
    return result, replace(state, entry=entry_with(entry, areas), areas=tuple(areas))


def _drawing(area: Area) -> Treatment | None:
    """Return what is drawn for an area; None if it shows the original pixels."""
    return None if area.action is Action.KEEP else area.treatment


def _aligned(area: Area, original: BareImage, anonymizer: Anonymizer) -> Area:
    """If a drawn box or a doubtful detection is to get a new face, try to align the real face in it first."""
    if area.kind is AreaKind.FACE or area.action is not Action.REPLACE or area.face.placement:
        return area
    face = face_in_box(original, area.face.box, anonymizer.detector)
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
