"""The folder of results: names, refusals, the record and the contact sheet."""

import hashlib
import json
import re
import signal
import subprocess
import sys
import zipfile
from dataclasses import replace
from urllib.parse import unquote

import numpy as np
import pytest

from facechain.media.anonymization import ALIGNED, anonymize_files, output_listings
from facechain.media.anonymization.anonymization_json import AnonymizationRecord
from facechain.media.errors import TargetExistsError
from facechain.system.errors import FileRejected
from support import marking
from support.photographs import DETECTOR, file_of, opened, scene
from support.sync_log import SyncLog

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


def listed(folder):
    """Return the names in the record and those on the contact sheet."""
    sheet = re.findall(r'src="\./([^"]*)"', (folder / "contact-sheet.html").read_text())
    return set(json.loads((folder / "anonymization.json").read_text())["images"]), set(map(unquote, sheet))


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
    assert re.findall("<h2>(.*)</h2>", sheet) == ["No face found (1 image)", "Faces replaced (1 image)"]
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
    assert (len(again.files), len(again.failed), written(out)) == (2, 1, before)
    with pytest.raises(TargetExistsError, match="different options"):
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
        if number == total:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        anonymize_files(photos, tmp_path / "out", DETECTOR, on_progress=interrupt)
    names = {'trip/<b>"ü#.png'}
    assert written(tmp_path / "out").keys() == names | OWN
    assert listed(tmp_path / "out") == (names, names)


KILLED_AFTER_THREE_RESULTS = """
import os, signal, sys
from facechain.media.anonymization import ALIGNED, anonymize_files
from facechain.media.files import result_folder

def write_and_die(path, *arguments, write=result_folder.write_file, **options):
    write(path, *arguments, **options)
    if path.name == "2.png":
        os.kill(os.getpid(), signal.SIGKILL)

result_folder.write_file = write_and_die
anonymize_files(sys.argv[1], sys.argv[2], ALIGNED)
"""


def test_a_killed_run_has_listed_every_result_and_the_next_run_finishes_it(tmp_path):
    crops, out = tmp_path / "crops", tmp_path / "out"
    crops.mkdir()
    for number in range(5):
        (crops / f"{number}.png").write_bytes(file_of(scene(64, 64) + 5 * number))
    killed = subprocess.run([sys.executable, "-c", KILLED_AFTER_THREE_RESULTS, crops, out], check=False)
    assert killed.returncode == -signal.SIGKILL
    before, names = written(out), {"0.png", "1.png", "2.png"}
    assert before.keys() == names | OWN
    assert listed(out) == (names, names)

    report = anonymize_files(crops, out, ALIGNED)
    assert ([file.is_from_earlier_run for file in report.files], report.failed) == (
        3 * [True] + 2 * [False],
        (),
    )
    assert all((out / name).read_bytes() == before[name] for name in names)
    assert listed(out) == 2 * (names | {"3.png", "4.png"},)


def test_a_run_rewrites_record_and_sheet_twice_however_many_images_it_has(tmp_path, monkeypatch):
    rewritten, write = [], output_listings.write_file
    monkeypatch.setattr(output_listings, "write_file", lambda *given: rewritten.append(write(*given)))
    for number in range(6):
        (tmp_path / f"{number}.png").write_bytes(FILES["view.jpg"])
    assert len(anonymize_files(tmp_path, tmp_path / "out", DETECTOR).files) == 6
    assert len(rewritten) == 4


def test_a_record_whose_last_append_was_cut_anywhere_keeps_its_earlier_entries(photos, tmp_path):
    anonymize_files(photos, tmp_path / "out", DETECTOR)
    data = (tmp_path / "out" / "anonymization.json").read_bytes()
    record = AnonymizationRecord.decode(data, "record")
    appended = record.images["view.jpg"].line("new.jpg", is_first=False) + data[-3:]
    for size in range(len(appended)):
        torn = data[:-3] + appended[:size] + data[-3:][size:]
        assert AnonymizationRecord.decode(torn, "record").images.keys() - {"new.jpg"} == record.images.keys()


@pytest.mark.parametrize("form", ["PNG", "JPEG", "WEBP", "GIF", "TIFF"])
def test_the_same_photograph_is_finished_and_a_changed_one_of_its_name_is_an_error(tmp_path, form):
    image, source, out = scene(320, 240, (90, 50, 60)), tmp_path / "party", tmp_path / "out"
    image[160:] += np.random.default_rng(0).integers(0, 60, image[160:].shape, np.uint8)
    source.write_bytes(file_of(image, form))
    (first,) = anonymize_files(source, out, DETECTOR).files
    before = written(out)
    assert anonymize_files(source, out, DETECTOR).files == (replace(first, is_from_earlier_run=True),)
    image[20:40, 260:280] = 0
    source.write_bytes(file_of(image, form))
    (failure,) = anonymize_files(source, out, DETECTOR).failed
    assert "already exists" in str(failure.error)
    assert written(out) == before


def test_another_aligned_jpeg_of_the_same_name_is_not_finished(tmp_path):
    source, out = tmp_path / "0.jpg", tmp_path / "out"
    source.write_bytes(file_of(scene(64, 64), "JPEG"))
    assert [anonymize_files(source, out, ALIGNED).failed for _ in range(2)] == [(), ()]
    source.write_bytes(file_of(scene(64, 64) // 2, "JPEG"))
    (failure,) = anonymize_files(source, out, ALIGNED).failed
    assert "already exists" in str(failure.error)


def test_two_photographs_of_one_name_are_an_error_in_every_run(tmp_path):
    for folder in "ab":
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "party.png").write_bytes(PHOTO)
    for _ in range(2):
        (failure,) = anonymize_files([tmp_path / "a", tmp_path / "b"], tmp_path / "out", DETECTOR).failed
        assert f"already the copy of {tmp_path / 'a' / 'party.png'}" in str(failure.error)


def test_a_result_in_which_a_person_covered_a_face_is_finished(photos, tmp_path):
    source = photos / 'trip/<b>"ü#.png'
    (file,) = anonymize_files(source, tmp_path / "out", DETECTOR).files
    edited = np.array(opened(file.result.read_bytes()))
    edited[10:50, 190:230] = 0
    file.result.write_bytes(file_of(edited))
    assert anonymize_files(source, tmp_path / "out", DETECTOR).failed == ()


def test_an_unmarked_result_is_not_finished_when_a_mark_is_asked_for(photos, tmp_path):
    anonymize_files(photos, tmp_path / "out", DETECTOR)
    with marking.marker() as marker:
        report = anonymize_files(photos / "trip", tmp_path / "marked", DETECTOR, marker=marker)
        assert anonymize_files(photos / "trip", tmp_path / "marked", DETECTOR, marker=marker).failed == ()
        assert len(anonymize_files(photos, tmp_path / "out", DETECTOR, marker=marker).failed) == 2
    assert report.files[0].is_marked


def test_an_image_that_the_record_lacks_is_on_the_sheet(photos, tmp_path):
    out = tmp_path / "out"
    anonymize_files(photos / "view.jpg", out, DETECTOR)
    (out / "stray.png").write_bytes(PHOTO)
    anonymize_files(photos / "view.jpg", out, DETECTOR)
    assert listed(out) == ({"view.jpg"}, {"view.jpg", "stray.png"})


def test_a_record_keeps_stand_ins_and_the_reasons_for_fills(photos, tmp_path):
    anonymize_files(photos / "view.jpg", tmp_path / "out", DETECTOR)
    record = AnonymizationRecord.decode((tmp_path / "out" / "anonymization.json").read_bytes(), "record")
    method = replace(record.method, stand_ins="ab" * 32)
    entry = replace(
        record.images["view.jpg"], method=method, filled=((1, 2, 3, 4),), fill_reasons=("profile",)
    )
    record = replace(record, images={"view.jpg": entry})
    assert AnonymizationRecord.decode(record.encode(), "record") == record
    assert ("stand_ins", "ab" * 32) in record.details(frozenset({entry.file_hash}))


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


def test_results_are_on_disk_when_the_run_ends(photos, tmp_path, monkeypatch):
    log = SyncLog(tmp_path, monkeypatch)
    anonymize_files(photos, tmp_path / "new/out", DETECTOR)
    assert log.at_risk(tmp_path / "new") == []


@pytest.mark.slow
@pytest.mark.parametrize("size", [0, 1_024])
def test_results_that_a_power_cut_shortened_are_made_again(photos, tmp_path, size):
    out = tmp_path / "out"
    results = [file.result for file in anonymize_files(photos, out, DETECTOR).files]
    for path in results:
        path.write_bytes(path.read_bytes()[:size])
    assert [file.result for file in anonymize_files(photos, out, DETECTOR).files] == results
    assert [opened(path.read_bytes()).size for path in results] == [(240, 180)] * 2


def test_edited_result_of_a_round_size_is_kept(photos, tmp_path):
    anonymize_files(photos, tmp_path / "out", DETECTOR)
    edited = file_of(scene(64, 64), "JPEG").ljust(2**14, b"\0")
    (tmp_path / "out/view.jpg").write_bytes(edited)
    anonymize_files(photos, tmp_path / "out", DETECTOR)
    assert (tmp_path / "out/view.jpg").read_bytes() == edited


def test_deleted_photographs_on_a_network_drive_are_left_out(tmp_path):
    for name in ("kept.png", "@Recycle/old.png", "2026/#snapshot/monday/old.png"):
        (tmp_path / "in" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "in" / name).write_bytes(file_of(scene(60, 60)))
    left_out = []
    report = anonymize_files(tmp_path / "in", tmp_path / "out", DETECTOR, on_left_out=left_out.append)
    assert [file.result.name for file in report.files] == ["kept.png"]
    assert left_out[0].junk_files == ("2026/#snapshot", "@Recycle")
