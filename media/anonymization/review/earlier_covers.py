"""Keeps what a person has hidden from being uncovered by accident.

A result that is made again gets the covers of its predecessor, but no decision that uncovers. A decisions file
may remove covers, and they are then named.
"""

from collections.abc import Sequence
from dataclasses import replace

from facechain.media.anonymization.anonymization_json import ResultEntry
from facechain.media.anonymization.conversion.output_options import Size, scaled_box
from facechain.media.anonymization.replacement import Action
from facechain.media.faces.alignment import Box

from .apply_decisions import Area, AreaKind, decided_areas, has_middle_in, matching_areas
from .decisions import Decision, PhotographDecisions


def with_earlier_covers(
    areas: Sequence[Area],
    size: Size,
    saved: PhotographDecisions | None,
    deleted: ResultEntry | None,
    cover: str,
) -> list[Area]:
    """Add to the areas of a new result, of `size`, the covers that an earlier result of that name had.

    `saved` are the decisions in the private folder, in pixels of the new result. `deleted` is the earlier result's
    entry in the record. Either may be missing. A suggestion gets `cover` if the entry shows that it was hidden.
    If a person had checked the result, so does each hidden place in which nothing is detected any more.
    """
    result = list(areas) if saved is None else _with_covers(areas, saved, size)
    # An entry that is not certainly unedited may have a review's covers without recording them as such.
    if deleted is None or (deleted.is_unedited and not deleted.is_reviewed):
        return result
    actions, earlier_size = dict(deleted.chosen), (deleted.width, deleted.height)
    recorded = PhotographDecisions(
        faces=tuple(
            Decision(box=box, action=action) for box, action in deleted.chosen if box not in deleted.boxes
        ),
        boxes=tuple(Decision(box=box, action=actions.get(box, "fill")) for box in deleted.boxes),
    )
    result = _with_covers(result, recorded.scaled(earlier_size, size), size)
    hidden = [scaled_box(box, earlier_size, size) for box in (*deleted.replaced, *deleted.filled)]
    matches = matching_areas(hidden, result)
    for at in matches.values():
        if result[at].is_open_suggestion:
            result[at] = replace(result[at], decision=Decision(box=result[at].face.box, action=cover))
    if deleted.is_checked:
        taken = [area.face.box for area in result if area.is_hidden]
        lost = (
            box
            for number, box in enumerate(hidden)
            if number not in matches and not has_middle_in(box, taken)
        )
        boxes = tuple(Decision(box=box, action=cover) for box in lost)
        result = _with_covers(result, PhotographDecisions(boxes=boxes), size)
    return result


def with_defaults_recorded(areas: Sequence[Area], decided: Sequence[Box], cover: str) -> list[Area]:
    """Give a decision to each face that is hidden by default, but had one before. `decided` are their boxes.

    The record then shows that a face which was once kept or dropped is hidden again, and `removed_covers`
    names it if an older file uncovers it.
    """
    result = list(areas)
    for at in matching_areas(decided, areas).values():
        area = areas[at]
        if area.decision is None and area.default and area.is_hidden:
            would_paint_doubt = area.default is Action.REPLACE and area.face.is_doubtful
            action = cover if would_paint_doubt else area.default.value
            result[at] = replace(area, decision=Decision(box=area.face.box, action=action))
    return result


def removed_covers(before: Sequence[Area], after: Sequence[Area]) -> tuple[Box, ...]:
    """Return the boxes that a decision hides in `before`, and that `after`, which has the same order, leaves visible."""
    hiding = [area.face.box for area in after if area.is_hidden]
    return tuple(
        old.face.box
        for old, new in zip(before, after, strict=False)
        if old.decision and old.is_hidden and not new.is_hidden
        if not any(contains(box, old.face.box) for box in hiding)
    )


def uncovers_nothing(earlier: ResultEntry, later: ResultEntry) -> bool:
    """Return whether a later version of a result hides all that the earlier one hides."""
    return (
        set(earlier.boxes) <= set(later.boxes)
        and len(earlier.hidden) <= len(later.hidden)
        and {*later.kept, *later.dropped} <= {*earlier.kept, *earlier.dropped}
    )


def _with_covers(areas: Sequence[Area], decisions: PhotographDecisions, size: Size) -> list[Area]:
    """Apply those of `decisions` that hide something, except to areas that already have a decision."""
    faces, boxes = (
        tuple(item for item in items if item.hides and item.box[0] < size[0] and item.box[1] < size[1])
        for items in (decisions.faces, decisions.boxes)
    )
    decided = decided_areas(areas, PhotographDecisions(faces=faces, boxes=boxes), size)
    taken = [area.face.box for area in areas if area.kind is AreaKind.BOX]
    added = (area for area in decided[len(areas) :] if not any(contains(box, area.face.box) for box in taken))
    return [*(old if old.decision else new for old, new in zip(areas, decided, strict=False)), *added]


def contains(outer: Box, inner: Box) -> bool:
    """Return whether the box `inner` lies wholly in `outer`."""
    return outer[0] <= inner[0] and outer[1] <= inner[1] and outer[2] >= inner[2] and outer[3] >= inner[3]
