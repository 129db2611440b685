"""Decisions correct single faces and boxes of a result, on the first day and on later ones."""

import hashlib
import json
import pickle
import shutil
from functools import partial

import numpy as np
import pytest
from PIL import Image

from facechain.media.anonymization import anonymize_files, output_listings
from facechain.media.anonymization.anonymize_folder import open_run
from facechain.media.anonymization.anonymize_review_and_mark import (
    HIDDEN_AGAIN,
    OTHER_ORIGINAL,
    Anonymizer,
    finish_photograph,
)
from facechain.media.anonymization.painter import shipped_painter
from facechain.media.anonymization.review.decisions import FORMAT, decode_decisions
from facechain.media.anonymization.review.review_folder import ReviewFolder
from facechain.media.faces.crop_geometry_and_attributes import AGE, MALE
from facechain.media.faces.detection import FaceSearch
from facechain.media.marks.c2pa_reader import open_context, read_store
from facechain.system.errors import ConfigError, FileRejected
from support import marking
from support.output_folder import add_caption, add_exif, exif_with_thumbnail
from support.photographs import DETECTOR, SKIN, drawn_faces, file_of, opened, scene


def freckled(image):
    """Give the drawn faces a pattern that no new face or cover repeats."""
    skin = (image == SKIN).all(axis=2)
    image[skin] ^= np.random.default_rng(0).integers(0, 32, (skin.sum(), 3), np.uint8)
    return image


SCENE = freckled(scene(320, 180, (30, 40, 48), (130, 40, 48), (230, 40, 48)))
PAIR = freckled(scene(200, 130, (30, 40, 48), (72, 40, 48)))
FIRST, SECOND, THIRD = ([left, 40, left + 36, 88] for left in (30, 130, 230))
PLATE = [100, 140, 180, 170]
SCENE[145:165:2, 105:175] = 255
KEEP_AND_COVER = {"faces": [{"box": THIRD, "action": "keep"}], "boxes": [{"box": PLATE, "action": "fill"}]}


class Folders:
    """A photograph, the folder of its result, and the private files of its review."""

    def __init__(self, root, name="party.png", data=None):
        self.source, self.out, self.private = root / "photos" / name, root / "out", root / "private"
        self.result, self.file = self.out / name, root / "decisions.json"
        self.source.parent.mkdir(exist_ok=True)
        self.source.write_bytes(data or file_of(SCENE))

    def report(self, decisions=None, detector=DETECTOR, **options):
        if isinstance(decisions, dict):
            self.file.write_text(json.dumps({"format": FORMAT, "photographs": {self.source.name: decisions}}))
            decisions = self.file
        options["decisions"] = decisions
        return anonymize_files(self.source.parent, self.out, detector, review_folder=self.private, **options)

    def run(self, *arguments, **options):
        report = self.report(*arguments, **options)
        assert report.failed == ()
        return report.files[0]

    def pixels(self):
        return np.array(opened(self.result.read_bytes()))

    def entry(self):
        return json.loads((self.out / "anonymization.json").read_text())["images"][self.source.name]

    def is_recorded(self):
        return self.entry()["sha256"] == hashlib.sha256(self.result.read_bytes()).hexdigest()


@pytest.fixture
def folders(tmp_path):
    return Folders(tmp_path)


def part(image, box):
    return image[box[1] : box[3], box[0] : box[2]]


def is_real(image, box):
    return np.array_equal(part(image, box), part(SCENE, box))


def has_real_pixel(image, box, original=SCENE):
    is_same = part(image == original, box)[14:-8, 8:-8].all(axis=2)
    return (is_same[1:] & is_same[:-1]).any()  # a single pixel can match by chance


@pytest.mark.parametrize("day", ["first", "second", "second, with the private files lost"])
def test_one_face_is_kept_and_a_rectangle_covered_and_the_rest_stays(folders, day):
    if day != "first":
        folders.run()
        before = folders.pixels()
    if "lost" in day:
        shutil.rmtree(folders.private)
    file = folders.run(KEEP_AND_COVER | {"checked": True})
    after = folders.pixels()
    assert is_real(after, THIRD)
    assert not any(has_real_pixel(after, box) for box in (FIRST, SECOND))
    assert part(after, PLATE).max() < 255
    assert day == "first" or np.array_equal(after[:130, :200], before[:130, :200])
    assert (len(file.faces), len(file.kept), file.boxes, file.is_checked) == (2, 1, (tuple(PLATE),), True)
    assert (folders.entry()["faces_kept"], folders.entry()["checked"], folders.is_recorded()) == (
        1,
        True,
        True,
    )
    assert {path.name for path in folders.out.iterdir()} == {
        "party.png",
        "anonymization.json",
        "contact-sheet.html",
    }
    assert hashlib.sha256(file_of(SCENE)).hexdigest() not in (folders.out / "anonymization.json").read_text()
    for decisions in (KEEP_AND_COVER | {"checked": True}, None):
        again = folders.run(decisions)
        assert (again.is_from_earlier_run, again.is_checked, again.kept) == (True, True, file.kept)


@pytest.mark.parametrize("action", ["keep", "drop", "blur", "mosaic", "fill", "replace"])
def test_a_change_spares_a_close_neighbour_and_taking_it_back_restores_the_result(tmp_path, action):
    folders = Folders(tmp_path, data=file_of(PAIR))
    box = folders.run().faces[0].box
    before = folders.pixels()
    file = folders.run({"faces": [{"box": box, "action": action, "draw": 1}]})
    after = folders.pixels()
    assert not np.array_equal(part(after, FIRST), part(before, FIRST))
    assert has_real_pixel(after, FIRST, PAIR) == (action in {"keep", "drop"})
    assert len(file.kept) == (action == "keep")
    assert not has_real_pixel(after, [72, 40, 108, 88], PAIR)
    assert np.array_equal(after[:, 90:], before[:, 90:])
    folders.run({})
    assert np.array_equal(folders.pixels(), before)


def test_a_box_gets_a_new_face_if_one_can_be_aligned_in_it_and_else_a_cover(folders):
    class Blind(FaceSearch):
        def search(self, image):
            return super().search(np.zeros_like(image[:64, :64]))

    boxes = [{"box": box, "action": "replace"} for box in (FIRST, PLATE)]
    file = folders.run({"boxes": boxes}, Blind(DETECTOR.network, name="blind"))
    assert ([face.is_replaced for face in file.faces], file.boxes) == ([True], (tuple(PLATE),))
    assert not has_real_pixel(folders.pixels(), FIRST)


def test_boxes_are_in_pixels_of_the_upright_photograph(tmp_path):
    exif = Image.Exif()
    exif[0x0112] = 6
    folders = Folders(tmp_path, data=file_of(np.rot90(SCENE).copy(), exif=exif))
    folders.run()
    folders.run(KEEP_AND_COVER)
    assert is_real(folders.pixels(), THIRD)
    assert part(folders.pixels(), PLATE).max() < 255


def test_a_photograph_whose_faces_are_all_kept_is_not_marked(folders):
    with marking.marker() as marker:
        folders.run(marker=marker)
        file = folders.run(
            {"faces": [{"box": box, "action": "keep"} for box in (FIRST, SECOND, THIRD)]}, marker=marker
        )
    assert (file.is_marked, file.notes, np.array_equal(folders.pixels(), SCENE)) == (False, (), True)
    assert "3 real faces kept" in (folders.out / "contact-sheet.html").read_text()


def test_a_check_survives_marking_and_a_correction_says_that_the_mark_is_gone(folders):
    folders.run(KEEP_AND_COVER | {"checked": True})
    before = folders.pixels()
    with marking.marker() as marker:
        file = folders.run(marker=marker)
        assert (file.is_marked, file.is_checked, np.array_equal(folders.pixels(), before)) == (
            True,
            True,
            True,
        )
        assert folders.run(marker=marker).is_checked
        assert folders.run({}, marker=marker).is_marked
    file = folders.run(KEEP_AND_COVER)
    assert (file.is_marked, "--mark" in file.notes[0], folders.is_recorded()) == (False, True, True)


def test_a_deleted_result_is_made_again_with_its_covers_but_keeps_no_face_and_is_not_checked(folders):
    folders.run(KEEP_AND_COVER | {"checked": True})
    folders.result.unlink()
    file = folders.run()
    assert (file.kept, len(file.boxes), file.is_checked, file.notes) == ((), 1, False, (HIDDEN_AGAIN,))


def test_no_face_is_kept_in_another_photograph_of_the_same_name(folders):
    decisions = KEEP_AND_COVER | {"sha256": hashlib.sha256(file_of(SCENE)).hexdigest(), "checked": True}
    folders.run(decisions)
    other = SCENE.copy()
    other[:20] = 0
    folders.source.write_bytes(file_of(other))
    assert "not made from this image" in str(folders.report().failed[0].error)
    folders.result.unlink()
    for given in (None, decisions, decisions):
        file = folders.run(given)
        assert (file.kept, len(file.boxes), file.is_checked, file.notes) == ((), 1, False, (OTHER_ORIGINAL,))


def test_decisions_stay_when_the_folders_move_or_only_the_metadata_changes(folders, tmp_path):
    folders.run(KEEP_AND_COVER | {"checked": True})
    folders.source.write_bytes(file_of(SCENE, dpi=(300, 300)))
    assert folders.run().is_checked
    moved = [path.rename(tmp_path / f"moved-{path.name}") for path in (folders.source.parent, folders.out)]
    (file,) = anonymize_files(*moved, DETECTOR, review_folder=tmp_path / "new").files
    assert (file.is_from_earlier_run, len(file.kept), file.is_checked) == (True, 1, True)


def test_older_decisions_do_not_undo_a_correction_that_was_made_elsewhere(folders, tmp_path):
    folders.run({})
    own, folders.private = folders.private, tmp_path / "elsewhere"
    folders.run(KEEP_AND_COVER)
    folders.private = own
    file = folders.run()
    assert (file.is_from_earlier_run, len(file.boxes)) == (True, 1)


def test_an_edited_result_is_not_checked_and_a_correction_hides_its_faces_again(folders):
    folders.run({"checked": True})
    edited = SCENE.copy()
    edited[150:, :60] = edited[50:70, 22:26] = 0
    folders.result.write_bytes(file_of(edited))
    report = folders.report()
    assert (report.files[0].is_checked, len(report.failed), folders.is_recorded()) == (False, 1, False)
    folders.run(KEEP_AND_COVER)
    assert not any(has_real_pixel(folders.pixels(), box) for box in (FIRST, SECOND))
    assert folders.pixels()[50:70, 22:26].max() == 0
    assert (folders.pixels()[150:, :60].max(), folders.is_recorded()) == (0, True)


@pytest.mark.parametrize("is_written, keeps", [(False, True), (True, False), (True, True)])
def test_an_interrupted_rewrite_is_accepted_unless_it_uncovers(folders, monkeypatch, is_written, keeps):
    def die(path, content, write=output_listings.write_file):
        if is_written and path == folders.result:
            write(path, content)
        raise SystemExit

    folders.run()
    before = folders.pixels()
    with monkeypatch.context() as patch:
        patch.setattr(output_listings, "write_file", die)
        with pytest.raises(SystemExit):
            folders.run(KEEP_AND_COVER if keeps else {"boxes": KEEP_AND_COVER["boxes"]})
    assert folders.is_recorded() != is_written
    report = folders.report()
    assert bool(report.failed) == (is_written and keeps) != folders.is_recorded()
    assert len(report.files[0].boxes) == (not keeps)
    folders.run(KEEP_AND_COVER)
    assert np.array_equal(folders.pixels()[:130, :200], before[:130, :200])


@pytest.mark.parametrize(
    "decisions, message",
    [
        ({"faces": [{"box": PLATE, "action": "keep"}]}, "no face was detected there"),
        (
            {"boxes": [{"box": [320, 0, 400, 9], "action": "blur"}]},
            "outside the photograph, which is 320 x 180",
        ),
    ],
)
def test_decisions_that_do_not_fit_write_nothing_and_are_not_remembered(folders, decisions, message):
    assert message in str(folders.report(decisions).failed[0].error)
    assert not folders.result.exists()
    assert len(folders.run().faces) == 3


def test_decisions_about_an_unknown_name_or_in_the_published_folder_are_errors(folders):
    folders.file.write_text(json.dumps({"format": FORMAT, "photographs": {"Party.png": {}}}), "utf-16")
    assert [item.source for item in folders.report(decisions=folders.file).failed] == ["Party.png"]
    with pytest.raises(ConfigError, match="would be published"):
        folders.report(decisions=folders.file.rename(folders.out / "decisions.json"))


@pytest.mark.parametrize(
    "entry, message",
    [
        ('{"box": []}', 'for a.jpg, .* found "box"'),
        ('{"boxes": [{"box": [9, 9, 5, 5], "action": "blur"}]}', r"\[left, top, right, bottom\]"),
        ('{"boxes": [{"box": [0, 0, NaN, 5], "action": "blur"}]}', "a box must be"),
        ('{"faces": [{"box": [0, 0, 5, 5], "action": "hide"}]}', 'not "hide"'),
        (
            '{"faces": [{"box": [0, 0, 5, 5], "action": "replace", "age": 7}]}',
            "age must be one of baby, child",
        ),
        ('{"faces": [{"box": [0, 0, 5, 5], "action": "blur", "sex": "male"}]}', "the replace action"),
        ('{"size": [0, 5]}', "size must be"),
        ('{"checked": "no"}', "true or false"),
        ('{}, "a.jpg": {}', "appears twice"),
    ],
)
def test_an_invalid_decisions_file_is_refused_with_the_cause(entry, message):
    with pytest.raises(FileRejected, match=message):
        decode_decisions(f'{{"format": "{FORMAT}", "photographs": {{"a.jpg": {entry}}}}}'.encode(), "file")


def test_the_work_on_one_photograph_can_go_to_another_process(folders):
    folders.run(KEEP_AND_COVER)
    anonymizer = Anonymizer(detector=DETECTOR)
    with open_run(folders.source, folders.out, anonymizer, ReviewFolder(folders.private)) as run:
        job = run.job(run.images[0])
    done = finish_photograph(pickle.loads(pickle.dumps(job)), anonymizer)
    assert pickle.loads(pickle.dumps(done)).state == job.states[0]


@pytest.mark.parametrize("steer", [True, False])
def test_a_decision_corrects_the_age_and_sex_of_one_new_face(folders, monkeypatch, steer):
    model, painted = shipped_painter().model, []
    paint = model.paint
    monkeypatch.setattr(
        model, "paint", lambda crop, values, rng: painted.append(values) or paint(crop, values, rng)
    )
    folders.run(steer=steer)
    for age, sex, wanted in (("child", "male", [-1, 1]), ("senior", "female", [1.5, 0])):
        painted.clear()
        folders.run({"faces": [{"box": FIRST, "action": "replace", "age": age, "sex": sex}]}, steer=steer)
        assert painted[0][[AGE, MALE]].tolist() == wanted


def test_a_doubtful_face_is_painted_only_if_a_decision_asks_for_it(folders):
    detector = FaceSearch(partial(drawn_faces, confidence=0.75), name="unsure")
    assert not any(face.is_replaced for face in folders.run(None, detector).faces)
    file = folders.run({"faces": [{"box": FIRST, "action": "replace"}]}, detector)
    assert [face.is_replaced for face in file.faces] == [True, False, False]


def corner_boxes(count):
    return {"boxes": [{"box": [10 * at, 0, 10 * at + 8, 8], "action": "fill"} for at in range(count)]}


@pytest.mark.parametrize("form, is_old", [("WEBP", False), ("WEBP", True), ("AVIF", False)])
def test_corrections_of_a_lossy_result_leave_no_trace_when_taken_back(tmp_path, form, is_old):
    folders = Folders(tmp_path, "party", file_of(PAIR, form, quality=95))
    folders.run(quality=60)
    first, record = folders.result.read_bytes(), folders.out / "anonymization.json"
    if is_old:
        record.write_text(record.read_text().replace('"unedited": true, ', ""))
    for count in (1, 2, 0):
        folders.run(corner_boxes(count))
    assert folders.result.read_bytes() == first


def test_faces_whose_seeds_are_lost_stay_and_keep_their_colour(tmp_path):
    folders = Folders(tmp_path, "party.avif", file_of(PAIR, "AVIF", quality=95))
    folders.run(quality=60, replace=False)
    before = folders.pixels().astype(int)
    shutil.rmtree(folders.private)
    for count in range(1, 7):
        folders.run(corner_boxes(count))
    assert np.abs(part(folders.pixels() - before, FIRST).mean(axis=(0, 1))).max() < 3


@pytest.mark.parametrize("form", ["JPEG", "WEBP"])
def test_what_a_person_painted_over_stays_through_later_corrections(tmp_path, form):
    folders = Folders(tmp_path, "party", file_of(SCENE, form, quality=95))
    folders.run(replace=False)
    edited = folders.pixels()
    part(edited, PLATE)[:] = 0
    folders.result.write_bytes(file_of(edited, form, quality=95))
    for count in (1, 2):
        folders.run(corner_boxes(count))
        assert part(folders.pixels(), PLATE).mean() < 10


@pytest.mark.parametrize("form, was_marked", [("JPEG", False), ("PNG", False), ("JPEG", True)])
def test_a_result_with_a_new_caption_is_signed_with_it(tmp_path, form, was_marked):
    folders = Folders(tmp_path, "party", file_of(PAIR, form))
    with marking.marker() as marker:
        folders.run(replace=False, marker=marker if was_marked else None)
        add_caption(folders.result)
        file = folders.run(marker=marker)
    data = folders.result.read_bytes()
    assert (file.is_changed, folders.is_recorded(), b"Sports day" in data) == (False, True, True)
    assert read_store(data, open_context()).state != "invalid"


@pytest.mark.parametrize(
    "change, reason",
    [
        (partial(add_caption, has_position=True), "added a GPS position"),
        (lambda file: add_exif(file, exif_with_thumbnail(opened(file.read_bytes()))), "added a thumbnail"),
        (
            lambda file: file.write_bytes(file_of(np.array(opened(file.read_bytes())) | 1)),
            "changed its pixels",
        ),
    ],
)
def test_a_result_with_other_changes_is_not_signed_and_the_error_says_why(folders, change, reason):
    folders.run(replace=False)
    change(folders.result)
    with marking.marker() as marker:
        (failure,) = folders.report(marker=marker).failed
    assert (reason in str(failure.error), folders.is_recorded()) == (True, False)


def test_a_captioned_result_takes_no_pixels_from_a_similar_photograph(tmp_path):
    folders = Folders(tmp_path, "party.jpg", file_of(SCENE, "JPEG"))
    folders.run(replace=False)
    add_caption(folders.result)
    other = SCENE.copy()
    other[120:168, 30:66] = part(SCENE, FIRST)
    folders.source.write_bytes(file_of(other, "JPEG"))
    assert "not made from this image" in str(folders.report(corner_boxes(1)).failed[0].error)


def test_no_pixel_hash_is_recorded_if_it_would_be_the_originals(folders):
    folders.run(replace=False)
    assert "pixels_sha256" in folders.entry()
    folders.run({"faces": [{"box": box, "action": "keep"} for box in (FIRST, SECOND, THIRD)]})
    assert "pixels_sha256" not in folders.entry()


def sure_of(confidence):
    """Return a detector under the same name, as another release may have it."""
    return FaceSearch(partial(drawn_faces, confidence=confidence), name="changing")


@pytest.mark.parametrize("lost", ["result", "folder", "result, and a run without it"])
@pytest.mark.parametrize("is_checked", [True, False])
def test_only_a_checked_result_keeps_covers_that_the_detector_no_longer_asks_for(folders, lost, is_checked):
    assert len(folders.run({"checked": is_checked}, sure_of(0.55)).faces) == 3
    if lost == "folder":
        shutil.rmtree(folders.out)
    else:
        folders.result.unlink()
    if lost == "result, and a run without it":
        anonymize_files([], folders.out, sure_of(0.4))
        shutil.rmtree(folders.private)
    file = folders.run(None, sure_of(0.4))
    assert (len(file.faces), file.suggestions) == ((3, 0) if is_checked else (0, 3))


def test_a_checked_result_keeps_covers_where_nothing_is_detected_any_more(folders):
    folders.run({"checked": True}, sure_of(0.55))
    folders.result.unlink()
    assert len(folders.run(None, FaceSearch(lambda _: np.empty((0, 15)), name="changing")).boxes) == 3


def test_a_doubtful_cover_names_the_doubt_unless_a_reviewer_chose_it(folders):
    file = folders.run({"faces": [{"box": FIRST, "action": "blur"}]}, sure_of(0.55), replace=False)
    assert [face.fill_reason for face in file.faces] == ["requested", "uncertain", "uncertain"]
