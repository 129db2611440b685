"""Only a face that is surely a child's gets a child's face. One in doubt is covered and flagged for review."""

import json

import aiohttp
import numpy as np
import pytest

from facechain.media.anonymization import ALIGNED, age_checks, anonymize_image
from facechain.media.anonymization.painter import FacePainter, shipped_painter
from facechain.media.anonymization.replacement import AGES, Action, Treatment, apply_treatments
from facechain.media.anonymization.stand_ins.portraits import StandIn
from facechain.media.faces.crop_geometry_and_attributes import AGE, MASK, padded
from support.photographs import file_of, scene
from support.review import reviewing
from support.stand_ins import TYPICAL, Frontal, made_stand_ins

PAINTER = shipped_painter()


def face_of(older, seed=0):
    values = np.float32([list((TYPICAL | {"older": older}).values())])
    return PAINTER.synthesize(values, rng=np.random.default_rng(seed))[0]


BABY, ADULT = face_of(-1.5), face_of(0.5)
IN_DOUBT = {"child": face_of(-0.5), "teenager": face_of(-0.5, seed=6)}
"""Faces whose age is in doubt, by the age group to which their estimate is rounded."""


def age_of(crop):
    return PAINTER.describe(crop[None])[0, AGE]


def replaced(crop, painter=PAINTER, *, seed=0, age=None, steer=True):
    crop, wanted = crop.copy(), Treatment(target=ALIGNED.find(crop)[0], action=Action.REPLACE, age=age)
    (outcome,), _ = apply_treatments(crop, [wanted], painter, steer=steer, rng=np.random.default_rng(seed))
    return crop, outcome.fill_reason


def test_a_sure_child_gets_a_childs_face():
    result, reason = replaced(BABY)
    assert reason is None
    assert age_of(result) <= AGES["child"]


@pytest.mark.parametrize("group", IN_DOUBT)
def test_a_face_in_doubt_is_covered_unless_its_age_is_chosen(group):
    face = IN_DOUBT[group]
    assert age_of(face) == AGES[group]
    assert replaced(face)[1] == "uncertain-age"
    assert age_of(replaced(face, age="child")[0]) <= AGES["child"]
    assert replaced(face, age="adult")[1] is None


def test_a_child_that_is_guessed_from_the_surroundings_is_covered():
    assert replaced(BABY, Frontal(older=-1.5), steer=False)[1] == "uncertain-age"


@pytest.mark.parametrize("group", ["teenager", "young-adult"])
def test_a_new_face_that_looks_like_a_childs_is_painted_again(group, monkeypatch):
    def youngest():
        results = [replaced(ADULT, Frontal(older=AGES[group]), seed=seed) for seed in range(42, 48)]
        assert not any(reason for _, reason in results)
        return min(PAINTER.model.estimate_ages(crop).mean() for crop, _ in results)

    checked = youngest()
    monkeypatch.setattr(age_checks, "CHILDLIKE_BELOW", -np.inf)
    assert youngest() < AGES["teenager"] < checked


def test_an_adult_is_covered_if_a_model_paints_only_children():
    painter = FacePainter()
    painter.model.paint = lambda *_: padded(BABY[None])[0]
    assert replaced(ADULT, painter)[1] == "uncertain-age"


def test_each_attempt_asks_for_an_older_face_and_leaves_earlier_requests_unchanged():
    painter, requests = FacePainter(), []
    painter.model.paint = lambda crop, values, rng: requests.append(values) or padded(BABY[None])[0]
    replaced(ADULT, painter, age="adult")
    wanted = [AGES["adult"] + added for added in age_checks.AGE_RAISES]
    assert [values[AGE] for values in requests[: len(wanted)]] == wanted


@pytest.mark.parametrize("fitted, is_used", [(ADULT, True), (BABY, False)])
def test_an_adult_gets_no_stand_in_that_looks_like_a_child(fitted, is_used, monkeypatch):
    monkeypatch.setattr(StandIn, "fit", lambda *_: padded(fitted[None])[0])
    done = anonymize_image(file_of(scene(256, 256)), ALIGNED, painter=Frontal(), stand_ins=made_stand_ins())
    assert [(face.is_replaced, face.has_stand_in) for face in done.faces] == [(True, is_used)]


async def test_the_review_flags_a_face_in_doubt_until_its_age_is_chosen(tmp_path):
    (tmp_path / "photos").mkdir()
    (tmp_path / "photos" / "a.png").write_bytes(file_of(ADULT))
    (tmp_path / "photos" / "b.png").write_bytes(file_of(IN_DOUBT["child"]))
    async with reviewing(tmp_path, ALIGNED) as server, aiohttp.ClientSession(server.url) as client:
        record = json.loads((tmp_path / "out" / "anonymization.json").read_text())
        assert record["images"]["b.png"]["fill_reasons"] == ["uncertain-age"]
        view = await (await client.get("photographs/0")).json()
        for choice in ({}, {"age": "adult"}):
            (area,) = view["areas"]
            assert (view["name"], area["status"], area["is_doubtful"]) == ("b.png", "covered", True)
            assert "a child or an adult" in area["reason"]
            decisions = {"faces": [{"box": area["box"], "action": "replace", **choice}]}
            answer = await client.put("photographs/0", json=decisions, headers={"If-Match": view["version"]})
            view = await answer.json()
        assert [(area["status"], area["is_doubtful"]) for area in view["areas"]] == [("replaced", False)]


def test_the_fallback_cover_hides_the_face_of_a_close_crop_but_not_the_whole_image():
    face = IN_DOUBT["child"]
    result, _ = replaced(face)
    assert not np.ptp(result[MASK], axis=1).any()
    assert np.array_equal(result[:10], face[:10])
    assert np.array_equal(result[:, :5], face[:, :5])
