"""After any sequence of runs and changes to its files, the output folder is what `facechain anonymize` says."""

import json
import shutil
from pathlib import Path

import numpy as np
import pytest
from PIL import ImageOps

from facechain.cli.main import run
from facechain.media import anonymization
from support.output_folder import (
    COVER_TAG,
    FACES,
    TAG,
    add_caption,
    add_exif,
    exif_with_thumbnail,
    photograph,
    shows,
    write_decisions,
    write_photograph,
)
from support.photographs import DETECTOR, file_of, opened

PHOTO = photograph()
RESULT = Path("public/a.png")
KEEP, DROP, FILL = ({"faces": [{"box": FACES[0], "action": action}]} for action in ("keep", "drop", "fill"))


@pytest.fixture
def anonymize(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(anonymization, "open_detector", lambda *_, **__: DETECTOR, raising=False)
    write_photograph(Path("photos/a.png"), PHOTO)
    write_photograph(Path("more/b.png"), photograph(1))

    def command(*options, decided=None, name="a.png", source="photos", out="public", user="first", code=0):
        if decided is not None:
            options += ("--decisions", str(write_decisions(Path("decisions.json"), name, decided)))
        assert run(["anonymize", source, "--out", out, "--data-dir", user, *options]) == code
        printed = capsys.readouterr()
        return json.loads(printed.out) if "--json" in options else printed.out + printed.err

    return command


def sheet():
    return Path("public/contact-sheet.html").read_text()


def test_a_dropped_detection_is_named_in_every_run_and_hidden_in_a_new_folder(anonymize):
    assert "1 detection dropped" in anonymize(decided=DROP)
    assert "public/a.png: 1 detection dropped" in anonymize(source="more")
    assert "1 detection dropped" in sheet()
    shutil.rmtree("public")
    assert "hidden again" in anonymize("--no-replace")
    assert not shows(RESULT, FACES[0], PHOTO)


@pytest.mark.parametrize("source", ["photos", "more"])
def test_an_original_over_its_result_is_an_error(anonymize, source):
    anonymize(decided={"checked": True})
    shutil.copy("photos/a.png", RESULT)
    text = anonymize(source=source, code=3)
    assert "public/a.png: it was changed" in text
    assert "already finished" not in text
    found = anonymize("--json", code=3)
    assert (found["folder"]["changed"], found["folder"]["checked"]) == (["a.png"], 0)
    assert (found["images"][0]["faces"], found["images"][0]["changed"], found["without_face"]) == (
        [],
        True,
        [],
    )
    first = sheet().split("<h2>")[1]
    assert (first.startswith("Changed after"), "a.png" in first, "<rect" in first) == (True, True, False)


def test_an_original_that_is_exported_over_its_result_with_other_tones_is_an_error(anonymize):
    Path("photos/c.jpg").write_bytes(file_of(PHOTO, "JPEG", quality=95))
    anonymize()
    Path("public/c.jpg").write_bytes(file_of(np.maximum(PHOTO, 5) - 5, "JPEG", quality=70))
    assert "public/c.jpg: it was changed and now shows" in anonymize(code=3)


def test_an_edit_that_brings_nothing_back_is_named_but_is_no_error(anonymize):
    anonymize(decided=COVER_TAG)
    edited = opened(RESULT.read_bytes())
    edited.paste(0, (0, 70, 20, 100))
    edited.save(RESULT)
    assert "warning: public/a.png was changed" in anonymize()


def test_every_other_file_is_named_and_an_original_among_them_is_an_error(anonymize):
    anonymize()
    others = [".hidden.png", "clip.mp4"]
    for name in others:
        Path("public", name).write_bytes(b"other")
    text = anonymize(decided={"checked": True})
    assert all(f"public/{name} is not a result" in text and name in sheet() for name in others)
    assert anonymize("--json")["folder"]["other_files"] == others
    shutil.copy("photos/a.png", "public/late.png")
    assert "public/late.png: it is an original" in anonymize(code=3)


def test_checked_counts_the_whole_folder(anonymize):
    anonymize()
    text = anonymize(source="more", name="b.png", decided={"checked": True})
    assert "checked 1 of 2 images" in text
    assert "Look for missed faces" in text


def test_covers_survive_a_move_a_deletion_and_runs_of_other_photographs(anonymize):
    anonymize(decided=COVER_TAG | FILL)
    Path("public").rename("moved")
    assert "warning" not in anonymize(out="moved")
    Path("moved/a.png").unlink()
    anonymize(out="moved", source="more")
    Path("moved").rename("final")
    (image,) = anonymize("--json", out="final", user="second")["images"]
    assert ([face["replaced"] for face in image["faces"]], image["boxes"]) == ([False, True], [TAG])
    assert not shows(Path("final/a.png"), TAG, PHOTO)


def test_a_saved_decision_does_not_uncover_what_a_colleague_has_hidden(anonymize):
    anonymize("--no-replace")
    anonymize("--no-replace", decided=KEEP)
    RESULT.unlink()
    anonymize("--no-replace", user="second")
    assert "kept" not in anonymize("--no-replace")
    assert not shows(RESULT, FACES[0], PHOTO)


@pytest.mark.parametrize("user", ["first", "second"])
def test_an_older_file_names_the_covers_that_it_removes_and_no_longer_checks(anonymize, user):
    older = KEEP | {"checked": True}
    anonymize(decided=older)
    anonymize(decided=COVER_TAG | FILL, user=user)
    for _ in range(2):
        (image,) = anonymize("--json", decided=older)["images"]
        assert (image["checked"], str(TAG) in image["warnings"][0]) == (False, True)
    assert "warning: public/a.png: A decisions file uncovered" in anonymize()
    digest = json.loads(Path("public/anonymization.json").read_text())["images"]["a.png"]["sha256"]
    (image,) = anonymize("--json", decided=older | {"result_sha256": digest})["images"]
    assert (image["checked"], image["warnings"]) == (True, [])


def test_files_for_the_web_are_continued_and_corrected_in_either_size(anonymize):
    web = ("--max-size", "70", "--format", "JPEG", "--quality", "40")
    (image,) = anonymize("--json", *web)["images"]
    result = opened(Path(image["result"]).read_bytes())
    assert (image["result"], result.format, result.size) == ("public/a.jpg", "JPEG", (70, 50))
    assert "1 image already finished" in anonymize(*web, user="second")
    assert "a different --max-size" in anonymize(*web[2:])
    printed = {"faces": [{"box": image["faces"][0]["box"], "action": "keep"}]}
    for decided, boxes in ((KEEP | COVER_TAG, [[20, 40, 50, 48]]), (printed, [])):
        (image,) = anonymize("--json", *web, name="a.jpg", decided=decided)["images"]
        assert (len(image["kept"]), image["kept"][0][2] < 35, image["boxes"]) == (1, True, boxes)


@pytest.mark.parametrize("visible, is_deleted", [(KEEP, True), (DROP, True), (KEEP, False)])
def test_an_older_file_names_a_face_that_was_hidden_again_and_no_longer_checks(
    anonymize, visible, is_deleted
):
    older = visible | {"checked": True}
    anonymize(decided=older)
    if is_deleted:
        RESULT.unlink()
        anonymize(source="more")
        anonymize(user="second")
    for _ in range(2):
        anonymize(decided={"checked": True})
    assert not shows(RESULT, FACES[0], PHOTO)
    (image,) = anonymize("--json", decided=older)["images"]
    assert (image["checked"], "A decisions file uncovered" in image["warnings"][0]) == (False, True)


def test_a_result_that_is_made_again_with_its_own_file_stays_checked(anonymize):
    for _ in range(2):
        (image,) = anonymize("--json", decided=KEEP | {"checked": True})["images"]
        assert (image["checked"], image["warnings"]) == (True, [])
        RESULT.unlink()


@pytest.mark.parametrize("is_deleted", [True, False])
def test_covers_reach_a_result_in_another_format(anonymize, is_deleted):
    anonymize(decided=COVER_TAG | KEEP)
    if is_deleted:
        RESULT.unlink()
    web = ("--format", "jpeg", "--max-size", "70")
    assert "different extension" in anonymize(*web, user="second")
    (image,) = anonymize("--json", *web)["images"]
    assert (image["boxes"], image["kept"], len(image["faces"])) == ([[20, 40, 50, 48]], [], 2)


def test_two_photographs_with_one_stem_share_no_covers(anonymize):
    anonymize(decided=COVER_TAG)
    Path("photos/a.jpg").write_bytes(file_of(photograph(1), "JPEG", quality=95))
    assert {image["result"]: image["boxes"] for image in anonymize("--json")["images"]} == {
        "public/a.png": [TAG],
        "public/a.jpg": [],
    }


@pytest.mark.parametrize("cover", ["fill", "blur", "mosaic"])
def test_part_of_a_hidden_area_is_an_error_but_a_new_encoding_is_not(anonymize, cover):
    image = np.full((160, 240, 3), 90, np.uint8)
    image[40:120, 40:120] = np.random.default_rng(0).integers(0, 256, (20, 20, 1)).repeat(4, 0).repeat(4, 1)
    image[136:148, 154:206:4] = 96  # so faint that its cover has the same shading
    Path("photos/c.jpg").write_bytes(file_of(image, "JPEG", quality=95))
    boxes = [{"box": box, "action": cover} for box in ([40, 40, 200, 120], [150, 132, 210, 152])]
    anonymize(name="c.jpg", decided={"boxes": boxes})
    result = Path("public/c.jpg")
    covered = np.array(opened(result.read_bytes()))
    result.write_bytes(file_of(covered, "JPEG", quality=60))
    assert "warning: public/c.jpg was changed" in anonymize()
    for part in (np.s_[40:80, 40:200], np.s_[80:120, 40:120]):
        edited = covered.copy()
        edited[part] = image[part]
        result.write_bytes(file_of(edited, "JPEG", quality=85))
        assert "public/c.jpg: it was changed and now shows" in anonymize(code=3)


def test_a_result_that_lacks_the_cover_of_its_other_format_is_an_error_until_it_is_made_again(anonymize):
    web = ("--format", "webp", "--max-size", "99")
    anonymize()
    assert "hides" not in anonymize(*web, "--no-replace")
    message = "public/a.png: it shows areas that a.webp hides"
    assert message in anonymize(*web, name="a.webp", decided=COVER_TAG, code=3)
    assert message in anonymize(source="more", user="second", code=3)
    RESULT.unlink()
    assert "hides" not in anonymize()
    assert not shows(RESULT, TAG, PHOTO)


def test_a_face_that_is_kept_in_only_one_format_gets_a_warning(anonymize):
    anonymize(decided=KEEP)
    assert "warning: public/a.png shows areas that a.jpg hides" in anonymize(
        "--format", "jpeg", name="a.jpg", decided=FILL
    )


def test_different_photographs_with_one_stem_are_not_compared(anonymize):
    anonymize()
    Path("more/a.jpg").write_bytes(file_of(np.roll(PHOTO, 35, axis=0), "JPEG"))
    assert "hides" not in anonymize(source="more/a.jpg", name="a.jpg", decided=COVER_TAG)


@pytest.mark.parametrize("bar", [0, 8])
def test_a_thumbnail_of_the_original_is_an_error_and_one_of_the_result_is_not(anonymize, bar):
    anonymize("--no-replace")
    data = RESULT.read_bytes()

    def add_thumbnail(source):
        RESULT.write_bytes(data)
        add_exif(RESULT, exif_with_thumbnail(ImageOps.expand(opened(source).reduce(2), (0, bar))))

    add_thumbnail(data)
    assert "warning: public/a.png was changed" in anonymize()
    add_thumbnail(file_of(PHOTO))
    for source in ("photos", "more"):
        assert "public/a.png: its metadata has a thumbnail" in anonymize(source=source, code=3)
    RESULT.rename("public/copy.png")
    assert "public/copy.png: a thumbnail or preview in it shows real faces" in anonymize(
        "--no-replace", code=3
    )


@pytest.mark.parametrize("size, angle", [((140, 100), 0), ((84, 60), 90), ((200, 200), 0)])
def test_a_resized_original_is_an_error_and_a_resized_result_is_not(anonymize, size, angle):
    def copy(file):
        opened(file.read_bytes()).resize(size).rotate(angle, expand=True).save("public/copy.jpg", quality=85)

    write_photograph(Path("more/b.png"), np.roll(PHOTO, 35, axis=0))
    anonymize("--no-replace")
    copy(RESULT)
    for source in ("photos", "more"):
        assert "warning: public/copy.jpg is not a result" in anonymize(source=source)
    copy(Path("photos/a.png"))
    assert "public/copy.jpg: it shows real faces or areas that a.png hides" in anonymize(code=3)
    assert "public/copy.jpg: it looks like a.png except" in anonymize(source="more", user="second", code=3)


def test_a_renamed_original_is_an_error_after_its_result_is_deleted(anonymize):
    anonymize()
    RESULT.unlink()
    shutil.copy("photos/a.png", "public/a (1).png")
    assert "public/a (1).png: it is an original" in anonymize(source="more", code=3)


def test_a_caption_is_no_error_in_a_run_of_other_photographs(anonymize):
    anonymize()
    add_caption(RESULT)
    assert "warning: public/a.png was changed" in anonymize(source="more", user="second")


@pytest.mark.parametrize("box, code", [([35, 77, 96, 99], 0), ([5, 77, 135, 99], 3)])
def test_a_cover_drawn_by_hand_in_both_formats_is_an_error_only_if_much_is_missing(anonymize, box, code):
    anonymize("--no-replace", decided=COVER_TAG)
    decided = {"boxes": [{"box": box, "action": "fill"}]}
    text = anonymize("--no-replace", "--format", "jpeg", name="a.jpg", decided=decided, code=code)
    assert "shows areas that a.jpg hides" in text


def test_a_result_without_faces_is_searched_for_other_photographs(anonymize):
    empty, result = np.tile(np.arange(140, dtype=np.uint8)[:, None], (100, 1, 3)), Path("public/c.png")
    write_photograph(Path("photos/c.png"), empty)
    anonymize("--no-replace")
    add_exif(result, exif_with_thumbnail(empty))
    assert "warning: public/c.png was changed" in anonymize()
    add_exif(result, exif_with_thumbnail(PHOTO))
    assert "public/c.png: a thumbnail or preview in it shows real faces" in anonymize(code=3)
    shutil.copy("photos/a.png", result)
    assert "public/c.png: it is an original" in anonymize(source="more", code=3)
