"""Applies a reviewer's decisions, such as "keep this face" or "cover this box", to the areas of a photograph.

An *area* is a face that the detector found, a doubtful detection (a suggestion), or a box that someone drew.
No function here reads or changes pixels.
"""

import secrets
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Final

import numpy as np

from facechain.media.anonymization.anonymization_json import ResultEntry
from facechain.media.anonymization.anonymize_one_image import SEEDS, AnonymizedImage
from facechain.media.anonymization.conversion.output_options import Size
from facechain.media.anonymization.face_covers import Cover
from facechain.media.anonymization.replacement import Action, CoveredFace, Treatment
from facechain.media.faces.alignment import Array, Box
from facechain.media.faces.detection import Face, Findings
from facechain.system.errors import ConfigError

from .decisions import DROP, Decision, PhotographDecisions

OVERLAP_MIN: Final = 0.4
"""Two boxes mean the same face if their intersection is at least this fraction of their union."""


class AreaKind(StrEnum):
    """How an area of a photograph was found: as a face, as a doubtful detection, or drawn by a reviewer."""

    FACE = "face"
    SUGGESTION = "suggestion"
    BOX = "box"


@dataclass(frozen=True, slots=True, kw_only=True)
class Area:
    """A detected face, a doubtful detection or a drawn box, with what was decided and done about it."""

    kind: AreaKind
    face: Face
    """Where this area lies in the photograph.

    For a box that a reviewer drew, `face.placement` is None until a face was found and aligned inside the
    box.
    """
    default: Action | None = None
    """What to do with the area if a review decides nothing; None to leave its pixels as they are."""
    seed: int = field(default_factory=lambda: secrets.randbelow(SEEDS))
    is_repeatable: bool = True
    """False if the synthetic face or blur in this area cannot be drawn again identically, as when its seed is lost."""
    decision: Decision | None = None
    outcome: CoveredFace | None = None
    """The synthetic face or cover that now hides this area; None if the original pixels are visible."""

    @property
    def action(self) -> Action | None:
        """What is to be done with the area; None if it is to be ignored."""
        if self.decision is None:
            return self.default
        return None if self.decision.action == DROP else Action(self.decision.action)

    @property
    def is_hidden(self) -> bool:
        """Whether the area is to get a new face or a cover."""
        return self.action not in {None, Action.KEEP}

    @property
    def is_open_suggestion(self) -> bool:
        """Whether this is a doubtful detection that stays visible because nobody has decided about it."""
        return self.kind is AreaKind.SUGGESTION and self.decision is None

    @property
    def treatment(self) -> Treatment | None:
        """The instruction to replace, cover or keep this area of the photograph; None if the area is to be ignored."""
        if self.action is None:
            return None
        is_replaced = self.action is Action.REPLACE
        can_be_aligned = self.face.placement or self.face.profile_placement
        is_face = self.kind is not AreaKind.BOX or (is_replaced and can_be_aligned)
        seed = self.seed + (self.decision.draw if self.decision else 0) if is_replaced else None
        age, sex = (self.decision.age, self.decision.sex) if self.decision else (None, None)
        target = self.face if is_face else self.face.box
        return Treatment(
            target=target,
            action=self.action,
            seed=seed,
            age=age,
            sex=sex,
            is_decided=self.decision is not None,
        )

    @property
    def frame(self) -> Box:
        """The bounding box of the synthetic face or cover in this area, or of the area itself if nothing hides it."""
        return self.outcome.box if self.outcome else self.face.box


def areas_of(image: AnonymizedImage) -> tuple[Area, ...]:
    """Return the faces and the doubtful detections of a photograph that was just anonymised, for a review."""
    faces = (
        Area(kind=AreaKind.FACE, face=item.target, default=item.action, seed=item.seed or 0, outcome=outcome)
        for item, outcome in zip(image.treatments, image.outcomes, strict=True)
        if isinstance(item.target, Face)
    )
    return (*faces, *(Area(kind=AreaKind.SUGGESTION, face=face) for face in image.suggestions))


def recorded_faces(entry: ResultEntry) -> tuple[CoveredFace, ...]:
    """Return the replaced and the covered faces of an entry of `anonymization.json`, sorted by their boxes."""
    faces = [
        CoveredFace(box=box, is_replaced=True, has_stand_in=box in entry.from_stand_ins)
        for box in entry.replaced
    ]
    faces += [CoveredFace(box=box, is_replaced=False, fill_reason=reason) for box, reason in entry.fills]
    return tuple(sorted(faces, key=lambda face: face.box))


def with_unlisted_faces(entry: ResultEntry, found: Findings) -> ResultEntry:
    """Add to `entry` the faces in `found` that it does not list. A stored entry may lack those that were dropped."""
    listed = (*entry.replaced, *entry.filled, *entry.kept, *entry.dropped)
    matches = _pairs(_overlaps(listed, [face.box for face in (*found.faces, *found.suggestions)]))
    unmatched = [box for at, box in enumerate(listed) if at not in matches]  # such as a very large cover
    unlisted = (face.box for at, face in enumerate(found.faces) if at not in matches.values())
    undecided = tuple(sorted(box for box in unlisted if not has_middle_in(box, unmatched)))
    return replace(entry, dropped=tuple(sorted(entry.dropped + undecided)), undecided=undecided)


def has_middle_in(box: Box, others: Sequence[Box]) -> bool:
    """Return whether the middle of `box` lies in any of `others`."""
    x, y = (box[0] + box[2]) / 2, (box[1] + box[3]) / 2
    return any(left <= x <= right and top <= y <= bottom for left, top, right, bottom in others)


def recovered_areas(entry: ResultEntry, found: Findings, default: Action) -> tuple[Area, ...]:
    """Rebuild the list of faces and boxes of an anonymised image, from its record `entry` and a new face search.

    A face in `found` that the entry does not list was left unchanged, so it is offered to the reviewer as a
    suggestion. `default` is the action for a face about which the reviewer decides nothing.
    """
    detections, outcomes = (*found.faces, *found.suggestions), recorded_faces(entry)
    visible = {**dict.fromkeys(entry.kept, Action.KEEP.value), **dict.fromkeys(entry.dropped, DROP)}
    boxes, chosen = [*(face.box for face in outcomes), *visible], dict(entry.chosen)
    matches = _pairs(_overlaps(boxes, [face.box for face in detections]))
    areas = []
    for at, box in enumerate(boxes):
        face = detections[matches[at]] if at in matches else Face(box=box, placement=None)
        outcome, action = (outcomes[at], chosen.get(box)) if at < len(outcomes) else (None, visible[box])
        if outcome and action not in {None, Action.REPLACE}:
            outcome = replace(outcome, cover=Cover(action))
        decision = None if action is None else Decision(box=face.box, action=action)
        area = Area(kind=AreaKind.FACE, face=face, default=default, is_repeatable=False)
        areas.append(replace(area, decision=decision, outcome=outcome))
    for box in entry.boxes:
        area = _drawn(Decision(box=box, action=chosen.get(box, Action.FILL)))
        areas.append(replace(area, is_repeatable=False, outcome=CoveredFace(box=box, is_replaced=False)))
    listed = set(matches.values())
    untreated = (face for at, face in enumerate(detections) if at not in listed)
    return (*areas, *(Area(kind=AreaKind.SUGGESTION, face=face) for face in untreated))


def decided_areas(areas: Sequence[Area], decisions: PhotographDecisions, size: Size) -> list[Area]:
    """Apply a review's `decisions` to the areas of a photograph, in place of all earlier decisions.

    Nothing is drawn, so the `outcome` of each area stays. The earlier areas keep their positions in the list,
    and a box that is no longer wanted gets the action `drop`. `size` is the photograph's width and height.

    Raises:
        ConfigError: a box lies outside the photograph, or a face that is to be kept was not detected. The
            latter is no error if the decisions name the photograph's hash, since another search may have
            found it.
    """
    matches = matching_areas([item.box for item in decisions.faces], areas)
    chosen = {at: decisions.faces[number] for number, at in matches.items()}
    unmatched = [item for number, item in enumerate(decisions.faces) if number not in matches]
    for item in unmatched:
        if item.action == Action.KEEP and decisions.photograph_hash is None:
            raise ConfigError(
                f"the decisions keep a face at {list(item.box)}, but no face was detected there",
                advice='use the box that --json prints, or list a missed face under "boxes"',
            )
    drawn = (_clipped(item, size) for item in (*unmatched, *decisions.boxes) if item.action != DROP)
    boxes = {item.box: item for item in sorted(drawn, key=lambda item: item.hides)}
    result = []
    for at, area in enumerate(areas):
        box = area.face.box
        is_box = area.kind is AreaKind.BOX
        decision = boxes.pop(box, Decision(box=box, action=DROP)) if is_box else chosen.get(at)
        result.append(replace(area, decision=decision and replace(decision, box=box)))
    return result + list(map(_drawn, boxes.values()))


def matching_areas(boxes: Sequence[Box], areas: Sequence[Area]) -> dict[int, int]:
    """Pair boxes with the detections among `areas` that they mean. Return a dict from box to area, by position."""
    return _pairs(_detection_overlaps(boxes, areas))


def fitted(
    decisions: PhotographDecisions, areas: Sequence[Area], full: Size, size: Size
) -> PhotographDecisions:
    """Return `decisions` in pixels of a result of `size`, whose photograph has the size `full`.

    Decisions that state no size are in pixels of the photograph. But `--json` prints pixels of the result, so
    those are assumed if the faces then fit the detections better.
    """
    choices = [
        decisions.scaled(given, size) for given in ([decisions.size] if decisions.size else [full, size])
    ]

    def fit(choice: PhotographDecisions) -> float:
        best = _detection_overlaps([item.box for item in choice.faces], areas).max(axis=1, initial=0)
        return float(best[best >= OVERLAP_MIN].sum())

    return max(choices, key=fit)


def entry_with(entry: ResultEntry, areas: Sequence[Area]) -> ResultEntry:
    """Return a copy of an image's entry in `anonymization.json` that lists the faces and boxes in `areas`."""
    hidden = sorted(((area.outcome, area.kind) for area in areas if area.outcome), key=lambda x: x[0].box)
    covers = [(face, kind is AreaKind.BOX) for face, kind in hidden if not face.is_replaced]
    dropped = sorted(area.face.box for area in areas if area.kind is AreaKind.FACE and not area.action)
    return replace(
        entry,
        replaced=tuple(face.box for face, _ in hidden if face.is_replaced),
        from_stand_ins=tuple(face.box for face, _ in hidden if face.has_stand_in),
        filled=tuple(face.box for face, is_box in covers if not is_box),
        fill_reasons=tuple(face.fill_reason or "" for face, is_box in covers if not is_box),
        boxes=tuple(face.box for face, is_box in covers if is_box),
        kept=tuple(sorted(area.face.box for area in areas if area.action is Action.KEEP)),
        dropped=tuple(dropped),
        undecided=tuple(box for box in dropped if has_middle_in(box, entry.undecided)),
        chosen=tuple(
            sorted((area.frame, area.decision.action) for area in areas if area.decision and area.outcome)
        ),
    )


def _drawn(decision: Decision) -> Area:
    return Area(kind=AreaKind.BOX, face=Face(box=decision.box, placement=None), decision=decision)


def _clipped(decision: Decision, size: Size) -> Decision:
    left, top, right, bottom = np.clip(decision.box, 0, 2 * size).tolist()
    if left == right or top == bottom:
        raise ConfigError(
            f"the box {list(decision.box)} lies outside the photograph, which is {size[0]} x {size[1]} pixels",
            advice="specify boxes in pixels, measured with the photograph upright",
        )
    return replace(decision, box=(left, top, right, bottom))


def _detection_overlaps(boxes: Sequence[Box], areas: Sequence[Area]) -> Array:
    overlaps = np.maximum(
        _overlaps(boxes, [area.face.box for area in areas]),
        0.99 * _overlaps(boxes, [area.frame for area in areas]),  # as --json prints it
    )
    return np.asarray(overlaps * [area.kind is not AreaKind.BOX for area in areas])


def _overlaps(rows: Sequence[Box], columns: Sequence[Box]) -> Array:
    """Return, for each pair of boxes, the area of their intersection as a fraction of that of their union."""
    one, two = np.array(rows, np.float32).reshape(-1, 1, 4), np.array(columns, np.float32).reshape(1, -1, 4)
    shared = (np.minimum(one, two)[..., 2:] - np.maximum(one, two)[..., :2]).clip(0).prod(axis=2)
    first, second = ((boxes[..., 2:] - boxes[..., :2]).prod(axis=2) for boxes in (one, two))
    return np.asarray(shared / np.maximum(first + second - shared, 1))


def _pairs(overlaps: Array) -> dict[int, int]:
    """Pair boxes one to one, given a matrix of their overlaps. Return a dict from row to column.

    The best overlaps are paired first, and those below `OVERLAP_MIN` not at all.
    """
    pairs: dict[int, int] = {}
    taken = set()
    for row, column in sorted(np.argwhere(overlaps >= OVERLAP_MIN).tolist(), key=lambda at: -overlaps[*at]):
        if row not in pairs and column not in taken:
            pairs[row] = column
            taken.add(column)
    return pairs
