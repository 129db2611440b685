"""A cover applies to the results of all photographs that have the same bytes."""

import json

import pytest

from facechain.media.anonymization.anonymize_folder import anonymize_files
from facechain.media.anonymization.review.decisions import FORMAT, PhotographDecisions
from support.photographs import DETECTOR, file_of, scene
from support.review import reviewing

BOX = (10, 10, 50, 40)
COVER = {"boxes": [{"box": list(BOX), "action": "fill"}]}


@pytest.fixture
def photos(tmp_path):
    (tmp_path / "photos").mkdir()
    for name, width in (("a.png", 120), ("b.png", 120), ("other.png", 121)):
        (tmp_path / "photos" / name).write_bytes(file_of(scene(width, 80)))
    return tmp_path / "photos"


def test_cover_in_a_decisions_file_reaches_copies_in_every_run(photos, tmp_path):
    decisions = {"format": FORMAT, "photographs": {"b.png": COVER, "a.png": {"checked": True}}}
    (file := tmp_path / "decisions.json").write_text(json.dumps(decisions))
    for covered in (["a.png", "b.png"], ["a.png", "b.png", "later.png"]):
        report = anonymize_files(photos, tmp_path / "out", DETECTOR, decisions=file)
        assert report.failed == ()
        assert [item.result.name for item in report.files if item.boxes == (BOX,)] == covered
        assert not any(item.is_checked or item.warnings for item in report.files)
        (photos / "later.png").write_bytes((photos / "a.png").read_bytes())


async def test_cover_on_the_page_reaches_a_checked_copy_and_removes_its_mark(photos, tmp_path):
    async with reviewing(tmp_path) as server:
        session = server.session
        session.decide(1, session.view(1)["version"], PhotographDecisions(is_checked=True))
        view = session.decide(0, session.view(0)["version"], PhotographDecisions.from_json(COVER))
        assert [(copy["name"], copy["checked"]) for copy in view["copies"]] == [("b.png", False)]
        assert [area["box"] for area in session.view(1)["areas"]] == [BOX]
        assert session.view(2)["areas"] == []
