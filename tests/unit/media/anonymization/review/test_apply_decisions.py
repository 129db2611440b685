"""Each decision of a review reaches the face or box that it means, and in doubt something is hidden."""

from dataclasses import replace

import pytest

from facechain.media.anonymization.anonymization_json import ResultEntry
from facechain.media.anonymization.anonymize_one_image import AnonymizedImage
from facechain.media.anonymization.face_covers import Cover
from facechain.media.anonymization.replacement import Action, CoveredFace, Treatment
from facechain.media.anonymization.review.apply_decisions import (
    Area,
    AreaKind,
    areas_of,
    decided_areas,
    entry_with,
    fitted,
    matching_areas,
    recovered_areas,
)
from facechain.media.anonymization.review.decisions import Decision, PhotographDecisions
from facechain.media.faces.detection import Face, Findings
from facechain.system.errors import ConfigError

SIZE = (200, 100)
BOXES = tuple((left, 20, left + 10, 40) for left in range(10, 190, 20))
FIRST, SECOND, THIRD = BOXES[:3]


def face(box):
    return Face(box=box, placement=None, confidence=0.9)


def detected(*boxes):
    return [Area(kind=AreaKind.FACE, face=face(box), default=Action.REPLACE) for box in boxes]


def decisions(faces=(), boxes=(), **fields):
    faces, boxes = (tuple(Decision(box=box, action=what) for box, what in items) for items in (faces, boxes))
    return PhotographDecisions(faces=faces, boxes=boxes, **fields)


def actions(areas):
    return [(area.kind, area.face.box, area.action) for area in areas]


@pytest.mark.parametrize("order", [("fill", "keep"), ("keep", "fill"), ("fill", "drop"), ("drop", "fill")])
def test_a_cover_wins_over_another_decision_about_the_same_box(order):
    areas = decided_areas([], decisions(boxes=[(FIRST, action) for action in order]), SIZE)
    assert actions(areas) == [("box", FIRST, "fill")]


def test_new_decisions_take_the_place_of_all_earlier_ones():
    earlier = decisions(faces=[(FIRST, "keep")], boxes=[(THIRD, "fill"), (BOXES[3], "fill")])
    areas = decided_areas(detected(FIRST, SECOND), earlier, SIZE)
    assert [area.action for area in areas] == ["keep", "replace", "fill", "fill"]
    later = decisions(faces=[((31, 21, 41, 41), "blur")], boxes=[(BOXES[3], "mosaic"), (BOXES[4], "drop")])
    areas = decided_areas(areas, later, SIZE)
    assert actions(areas) == [
        ("face", FIRST, "replace"),
        ("face", SECOND, "blur"),
        ("box", THIRD, None),
        ("box", BOXES[3], "mosaic"),
    ]
    assert [area.decision for area in areas[1:3]] == list(
        decisions([(SECOND, "blur"), (THIRD, "drop")]).faces
    )


def test_a_face_that_was_not_detected_is_covered_but_kept_only_in_the_named_photograph():
    assert actions(decided_areas([], decisions([(FIRST, "blur")]), SIZE)) == [("box", FIRST, "blur")]
    with pytest.raises(ConfigError, match=r"keep a face at \[10, 20, 20, 40\], but no face was detected"):
        decided_areas([], decisions([(FIRST, "keep")]), SIZE)
    named = decisions([(FIRST, "keep")], photograph_hash="00" * 32)
    assert actions(decided_areas([], named, SIZE)) == [("box", FIRST, "keep")]


def test_a_box_is_clipped_to_the_photograph_and_refused_outside_it():
    (area,) = decided_areas([], decisions(boxes=[((-5, -5, 300, 300), "fill")]), SIZE)
    assert area.face.box == (0, 0, *SIZE)
    for box in ((200, 0, 210, 10), (0, 100, 10, 110)):
        with pytest.raises(ConfigError, match=rf"box \[{box[0]}, .* outside .* 200 x 100"):
            decided_areas([], decisions(boxes=[(box, "fill")]), SIZE)


@pytest.mark.parametrize(
    "boxes, detections, pairs",
    [
        ([(10, 20, 20, 28)], [FIRST], {0: 0}),  # an overlap of 0.4
        ([(10, 20, 20, 27)], [FIRST], {}),
        ([(30, 60, 40, 80)], [FIRST], {}),  # apart in both directions
        ([(0, 0, 1, 1)], [(5, 5, 6, 6)], {}),
        ([(12, 20, 22, 40), FIRST], [FIRST], {1: 0}),
        ([FIRST], [(12, 20, 22, 40), FIRST], {0: 1}),
        ([SECOND, FIRST], [FIRST, SECOND], {0: 1, 1: 0}),
    ],
)
def test_boxes_and_detections_are_paired_one_to_one_by_their_overlap(boxes, detections, pairs):
    assert matching_areas(boxes, detected(*detections)) == pairs


def test_a_box_may_name_what_hides_a_face_but_no_drawn_box():
    first, second = detected(FIRST, SECOND)
    covered = replace(first, outcome=CoveredFace(box=SECOND, is_replaced=True))
    assert matching_areas([SECOND], [covered]) == {0: 0}
    assert matching_areas([SECOND], [covered, second]) == {0: 1}
    assert matching_areas([FIRST], [replace(first, kind=AreaKind.BOX)]) == {}


@pytest.mark.parametrize(
    "box, stated, expected",
    [
        ((20, 40, 40, 80), None, FIRST),
        (FIRST, None, FIRST),
        (FIRST, (400, 200), (5, 10, 10, 20)),
        ((10, 20, 20, 24), None, (5, 10, 10, 12)),  # neither fits, so it is in pixels of the photograph
    ],
)
def test_boxes_are_scaled_to_a_reduced_result_unless_they_fit_it_better(box, stated, expected):
    given = decisions([(box, "blur")], size=stated)
    assert fitted(given, detected(FIRST, THIRD), (400, 200), SIZE).faces[0].box == expected
    assert fitted(given, [], (400, 200), SIZE) == given.scaled((400, 200), SIZE)


def test_the_scale_is_chosen_by_all_faces_that_overlap_enough():
    roughly = [((left, top, right, bottom - 12), "blur") for left, top, right, bottom in BOXES[:3]]
    given = decisions([*roughly, ((300, 40, 320, 80), "blur")])  # the last fits exactly at the other scale
    assert fitted(given, detected(*BOXES[:3], BOXES[7]), (400, 200), SIZE).faces == given.faces


def test_a_new_result_offers_its_faces_with_their_seeds_and_its_doubtful_detections():
    outcome = CoveredFace(box=FIRST, is_replaced=True)
    treatments = (
        Treatment(target=face(FIRST), action=Action.REPLACE, seed=7),
        Treatment(target=SECOND, action=Action.FILL),
    )
    image = AnonymizedImage(data=b"", width=200, height=100, faces=(), notes=(), suggestions=(face(THIRD),))
    areas = areas_of(replace(image, treatments=treatments, outcomes=(outcome, None)))
    assert actions(areas) == [("face", FIRST, "replace"), ("suggestion", THIRD, None)]
    assert (areas[0].treatment, areas[0].outcome) == (treatments[0], outcome)


def test_the_areas_that_are_recovered_from_a_record_give_that_record_again():
    stand_in, blurred, replaced, filled, kept, dropped, drawn, unchosen, missed = BOXES
    empty = ResultEntry(file_hash=b"", width=200, height=100, method=None, replaced=(), filled=())
    entry = replace(
        empty,
        replaced=(stand_in, replaced),
        from_stand_ins=(stand_in,),
        filled=(blurred, filled),
        fill_reasons=("", "cut-off"),
        kept=(kept,),
        dropped=(dropped,),
        boxes=(drawn, unchosen),
        chosen=((blurred, "blur"), (replaced, "replace"), (drawn, "mosaic")),
    )
    found = Findings(faces=(face(kept), face(stand_in)), suggestions=(face(missed),))
    areas = recovered_areas(entry, found, Action.REPLACE)
    assert actions(areas) == [
        ("face", stand_in, "replace"),
        ("face", blurred, "blur"),
        ("face", replaced, "replace"),
        ("face", filled, "replace"),
        ("face", kept, "keep"),
        ("face", dropped, None),
        ("box", drawn, "mosaic"),
        ("box", unchosen, "fill"),
        ("suggestion", missed, None),
    ]
    assert [area.face for area in areas if area.face.confidence < 1] == list(
        map(face, (stand_in, kept, missed))
    )
    assert all(area.decision.box == area.face.box for area in areas if area.decision)
    assert [area.is_repeatable for area in areas] == [False] * 8 + [True]
    assert [area.outcome.cover for area in areas[:4]] == [None, Cover.BLUR, None, None]
    assert entry_with(empty, areas[::-1]) == replace(entry, chosen=(*entry.chosen, (unchosen, "fill")))
