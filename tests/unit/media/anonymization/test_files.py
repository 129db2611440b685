"""The folder of results: names, refusals, the record and the contact sheet."""

import hashlib
import json
import re
import zipfile

import pytest

from facechain.media.anonymization import anonymize_files
from facechain.media.errors import FileRejected, TargetExistsError
from support import marking
from support.photographs import DETECTOR, file_of, scene

PHOTO = file_of(scene(240, 180, (90, 50, 60)))
FILES = {
    'trip/<b>"ü#.png': PHOTO,
    "view.jpg": file_of(scene(240, 180), "JPEG"),
    "cut.png": PHOTO[:400],
    "names.txt": b"Erika",
    "clip.mp4": b"\0\0\0\x18ftypmp42",
}
OWN = {"anonymization.json", "contact-sheet.html"}


def written(folder):
    return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def photos(tmp_path):
    (tmp_path / "photos" / "trip").mkdir(parents=True)
    for name, data in FILES.items():
        (tmp_path / "photos" / name).write_bytes(data)
    return tmp_path / "photos"


@pytest.mark.parametrize("is_packed", [False, True])
def test_results_keep_their_names_and_nothing_else_is_copied(photos, tmp_path, is_packed):
    with zipfile.ZipFile(tmp_path / "photos.zip", "w") as archive:
        for name, data in FILES.items():
            archive.writestr(name, data)
    out = tmp_path / "out"
    report = anonymize_files(tmp_path / "photos.zip" if is_packed else photos, out, DETECTOR)
    assert written(out).keys() == {'trip/<b>"ü#.png', "view.jpg"} | OWN
    assert [file.result for file in report.without_face] == [out / "view.jpg"]
    assert [item.source.endswith("cut.png") for item in report.failed] == [True]
    assert written(photos) == FILES
    sheet = report.contact_sheet.read_text()
    assert re.findall(r'src="([^"]*)"', sheet) == ["./view.jpg", "./trip/%3Cb%3E%22%C3%BC%23.png"]
    assert '<b>"' not in sheet
    assert sheet.count("<rect ") == 1
    assert hashlib.sha256(PHOTO).hexdigest() not in (out / "anonymization.json").read_text()


def test_originals_and_earlier_results_are_never_replaced(photos, tmp_path):
    for out in (photos, photos / "trip", tmp_path):
        with pytest.raises(TargetExistsError, match="contains other files"):
            anonymize_files(photos, out, DETECTOR)
    assert written(photos) == FILES
    out = photos / "out"
    anonymize_files(photos, out, DETECTOR)
    before = written(out)
    again = anonymize_files(photos, out, DETECTOR)
    assert (again.files, len(again.failed), written(out)) == ((), 3, before)
    with pytest.raises(TargetExistsError, match="other options"):
        anonymize_files(photos, out, DETECTOR, steer=False)


def test_a_later_run_adds_to_the_record_and_forgets_what_was_deleted(photos, tmp_path):
    out = tmp_path / "out"
    anonymize_files(photos, out, DETECTOR)
    (out / "view.jpg").unlink()
    for name in ("new.png", "contact-sheet.html"):
        (tmp_path / name).write_bytes(PHOTO)
    report = anonymize_files([tmp_path / "new.png", tmp_path / "contact-sheet.html"], out, DETECTOR)
    assert len(report.failed) == 1
    assert json.loads((out / "anonymization.json").read_text())["images"].keys() == {
        'trip/<b>"ü#.png',
        "new.png",
    }
    (out / "anonymization.json").write_text("[]")
    with pytest.raises(FileRejected, match="into a new folder"):
        anonymize_files(photos, out, DETECTOR)


def test_an_interrupted_run_records_its_results_and_keeps_others_out_until_then(photos, tmp_path):
    def interrupt(_step, number, total):
        with pytest.raises(TargetExistsError, match="another process"):
            anonymize_files(photos, tmp_path / "out", DETECTOR)
        assert (tmp_path / "out" / "anonymization.json").exists()  # also if the process is killed now
        if number == total:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        anonymize_files(photos, tmp_path / "out", DETECTOR, on_progress=interrupt)
    assert written(tmp_path / "out").keys() == {'trip/<b>"ü#.png'} | OWN


def test_a_run_without_a_result_leaves_no_file(photos, tmp_path):
    report = anonymize_files(photos / "cut.png", tmp_path / "out", DETECTOR)
    assert (report.contact_sheet, written(tmp_path / "out")) == (None, {})


def test_only_images_with_a_face_are_marked_and_one_that_cannot_be_is_not_written(photos, tmp_path):
    (photos / "old.bmp").write_bytes(file_of(scene(240, 180, (90, 50, 60)), "BMP"))
    with marking.marker() as marker:
        report = anonymize_files(photos, tmp_path / "out", DETECTOR, marker=marker)
    marked = {
        file.result.name: (file.is_marked, b"c2pa" in file.result.read_bytes()) for file in report.files
    }
    assert marked == {'<b>"ü#.png': (True, True), "view.jpg": (False, False)}
    assert not (tmp_path / "out" / "old.bmp").exists()
