"""`facechain crop`, on photographs with drawn faces. Each seed draws other features."""

import csv
import shutil
import zipfile
from contextlib import nullcontext
from dataclasses import replace
from functools import partial

import cv2
import numpy as np
import pytest
from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.cropping.crop_photographs import crop_photographs
from facechain.gan.real_faces.cropping.face_crops import ZOOM, CropOptions, crop_faces
from facechain.gan.real_faces.cropping.missing_photographs import (
    Answer,
    MissingPhotographsError,
    check_consent,
)
from facechain.gan.real_faces.datasets import open_dataset
from facechain.media.errors import TargetExistsError
from facechain.media.faces.detection import Face, FaceSearch, Findings, yunet
from facechain.media.privacy.known_images import KnownImages
from support.commands import output
from support.photographs import BOX, DETECTOR, drawn_faces, file_of, scene
from support.sync_log import SyncLog

OPTIONS = CropOptions()


def photograph(seed, *faces, blur=0):
    """Return an image with faces, each given as left, top and height."""
    faces = faces or [(60, 45, 60)]
    image, draw = scene(160, 140, *faces), np.random.default_rng(seed)
    image[:6] = draw.integers(90, 150, (1, 16, 1)).repeat(10, axis=1)
    for left, top, size in faces:
        face = image[top + size // 5 : top + size, left : left + size * 3 // 4]
        features = draw.integers(0, 110, (16, 15), np.uint8)
        features = cv2.resize(features, face.shape[1::-1], interpolation=cv2.INTER_NEAREST)
        face[..., 1] = cv2.GaussianBlur(features, (0, 0), blur) if blur else features
    return image


def pair(seed):
    return photograph(seed, (20, 45, 60), (95, 45, 60))


def save(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content if isinstance(content, bytes) else file_of(content))
    return folder


def people_in(folder):
    """Return who is in each crop, as training reads it."""
    faces = open_dataset(folder, resolution=32)
    return dict(zip(faces.names, faces.identities, strict=True))


def contents(folder):
    return {path.relative_to(folder): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def photos(tmp_path):
    return tmp_path / "photos"


@pytest.fixture
def out(tmp_path):
    return tmp_path / "faces"


@pytest.fixture
def crop(photos, out):
    return partial(crop_photographs, photos, out, DETECTOR, OPTIONS)


@pytest.mark.parametrize("height, quarters, size", [(50, 0, 64), (80, 1, 64), (60, 2, 128)])
def test_faces_of_any_size_and_angle_get_the_same_framing(height, quarters, size):
    image = np.ascontiguousarray(np.rot90(photograph(1, (50, 35, height)), quarters))
    (face,) = crop_faces(image, DETECTOR, CropOptions(size=size)).crops
    assert face.pixels.shape == (size, size, 3)
    (row,) = drawn_faces(face.pixels)
    assert row[2:4] * 64 / size == pytest.approx(BOX[2:] * ZOOM, abs=2)
    assert row[:2] * 64 / size == pytest.approx(BOX[:2] - 1, abs=1.5)


def test_unusable_faces_and_copies_are_dropped(photos, out, crop):
    first = photograph(1)
    save(
        photos,
        {
            "a.png": first,
            "b.jpg": file_of(Image.fromarray(first).resize((210, 184)), "JPEG", quality=90, subsampling=0),
            "c.png": first[10:, 20:],
            "blurred.png": photograph(2, blur=3),
            "small.png": photograph(3, (60, 45, 30)),
            "same place.png": photograph(4),
            "empty.png": scene(160, 140),
        },
    )
    report = crop()
    assert list(people_in(out)) == ["single/a.png-1.png", "single/same place.png-1.png"]
    assert report.dropped == {"duplicate": 2, "blurred": 1, "too-small": 1}
    assert (report.without_face, report.warnings) == (("empty.png",), ())


def test_a_doubtful_face_is_dropped():
    doubting = FaceSearch(partial(drawn_faces, confidence=0.75), name="doubting")
    assert crop_faces(photograph(1, (60, 45, 36)), doubting, CropOptions(min_face=0)).dropped == (
        "uncertain",
    )


@pytest.mark.parametrize("height, is_group", [(40, True), (20, False)])
def test_a_doubtful_second_face_makes_a_group_unless_it_is_much_smaller(height, is_group):
    class DoubtsTheSecond(FaceSearch):
        def search(self, image):
            first, second = sorted(super().search(image).faces, key=lambda face: face.box)
            return Findings(faces=(first,), suggestions=(second,))

    image = photograph(1, (20, 45, 60), (110, 45, height))
    found = crop_faces(image, DoubtsTheSecond(drawn_faces, name="doubting"), OPTIONS)
    assert (len(found.crops), found.is_group) == (1, is_group)


@pytest.mark.parametrize(
    "box", [(5, 5, 50, 60), (40, 20, 130, 130), (60, 70, 110, 130)], ids=["beside", "around", "on the chin"]
)
def test_a_suggestion_that_is_no_second_face_leaves_the_name(box):
    class Suggests(FaceSearch):
        def search(self, image):
            return replace(
                super().search(image), suggestions=(Face(box=box, placement=None, confidence=0.45),)
            )

    found = crop_faces(photograph(1), Suggests(drawn_faces, name="suggesting"), OPTIONS)
    assert (len(found.crops), found.is_group) == (1, False)


def test_a_tiny_weak_detection_that_anonymize_would_cover_leaves_the_name():
    def network(image):
        rows = drawn_faces(image)
        return (
            np.vstack((rows, [30, 30, 12, 16, 33, 36, 39, 36, 36, 39, 34, 42, 38, 42, 0.35]))
            if image.shape[:2] == (168, 188)
            else rows
        )

    detector = FaceSearch(network, name="")
    assert len(detector.find(photograph(1))) == 2
    found = crop_faces(photograph(1), detector, OPTIONS)
    assert (len(found.crops), found.dropped, found.is_group) == (1, (), False)


def test_deleted_photographs_are_skipped_and_a_list_without_a_match_is_named(photos, crop):
    save(photos, {"a.png": photograph(1), "@Recycle/b.png": photograph(2), "identity_CelebA.txt": b"b.png 7"})
    report = crop()
    assert report.photographs == 1
    assert [line.split()[0] for line in report.statistics.remarks] == ["identity_CelebA.txt"]


def test_names_are_carried_over_only_from_photographs_of_one_face(photos, out, crop):
    table = "File;Person\nann.png;Änn\npair.png;Bob\nbystander.png;Cy\nsum.png;=1+1\nx.png;Di\ny.png;Ed\nz2.png;Flo\n"
    images = {"ann": photograph(1), "pair": pair(2), "bystander": photograph(3, (20, 45, 60), (110, 45, 20))}
    images |= {
        "sum": photograph(4),
        "x": photograph(5),
        "y": photograph(5),
        "z1": photograph(6),
        "z2": photograph(6),
    }
    save(
        photos,
        {"labels.csv": table.encode("utf-16")} | {f"{name}.png": image for name, image in images.items()},
    )
    crop()
    assert people_in(out) == {
        "group/bystander.png-1.png": "",
        "group/pair.png-1.png": "",
        "group/pair.png-2.png": "",
        "single/ann.png-1.png": "Änn",
        "single/sum.png-1.png": "'=1+1",
        "single/x.png-1.png": "",
        "single/z1.png-1.png": "Flo",
    }


def test_folders_name_people_only_if_that_is_declared(photos, out, crop):
    save(photos, {"Ann/Ann_1.png": photograph(1), "Ann/Ann_2.png": pair(2), "Bob/Bob_1.png": photograph(3)})
    assert "--folders-are-people" in crop().warnings[0]
    assert not any(people_in(out).values())
    assert crop(folders_are_people=True).from_earlier_run == 3
    assert list(people_in(out).values()) == ["", "", "ann", "bob"]
    save(photos, {"2026-05-01/1.png": photograph(4)})
    with pytest.raises(DatasetError, match="named after a date"):
        crop(folders_are_people=True)


def test_the_crops_of_a_photograph_do_not_depend_on_unrelated_photographs(photos, out, crop, tmp_path):
    save(photos, {"b.png": pair(1), "c.png": photograph(2)})
    crop()
    crop_photographs(save(photos, {"a.png": pair(3)}), tmp_path / "more", DETECTOR, OPTIONS)
    crops = {name: data for name, data in contents(out).items() if name.suffix == ".png"}
    assert len(crops) == 3
    assert crops.items() < contents(tmp_path / "more").items()


def test_a_stopped_or_killed_run_ends_like_an_uninterrupted_one(photos, out, crop, tmp_path):
    save(photos, {"a.png": photograph(1), "b.png": pair(2), "c.png": photograph(1), "d.png": photograph(3)})
    crop_photographs(photos, tmp_path / "whole", DETECTOR, OPTIONS)

    def stop(_step, number, _total):
        if number == 3:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        crop(on_progress=stop)
    assert (out / "labels.csv").read_text().count(".png,") == 3
    record = out / "crops.jsonl"
    record.write_bytes(record.read_bytes()[:-40])  # killed after b's crops, while its line was written
    assert crop().from_earlier_run == 1
    assert contents(out) == contents(tmp_path / "whole")


def test_a_second_run_keeps_what_was_corrected_by_hand(photos, out, crop):
    save(photos, {"a.png": pair(1), "b.png": photograph(2), "labels.csv": b"file,identity\nb.png,Bob\n"})
    crop()
    (out / "group/a.png-2.png").unlink()
    (out / "labels.csv").write_text(
        "file;identity;carried_over;note\ngroup/a.png-1.png;Ann;;left\nsingle/b.png-1.png;Rob;Bob;\n"
    )
    save(photos, {"<c>.png": photograph(3)})
    crop()
    assert people_in(out) == {
        "group/a.png-1.png": "Ann",
        "single/<c>.png-1.png": "",
        "single/b.png-1.png": "Rob",
    }
    assert next(csv.DictReader((out / "labels.csv").read_text().splitlines()))["note"] == "left"
    sheet = (out / "contact-sheet.html").read_text()
    assert (sheet.count("<img"), "<c>" in sheet, "<br>Rob" in sheet) == (3, False, True)


def test_changed_and_removed_photographs_are_reported(photos, out, crop):
    save(photos, {"a.png": photograph(1), "b.png": photograph(2)})
    crop()
    (photos / "b.png").unlink()
    save(photos, {"a.png": photograph(1)[:, 4:]})
    report = crop()
    assert "different photograph" in str(report.failed[0].error)
    assert "single/b.png-1.png" in report.unanswered.message
    (out / "single/a.png-1.png").unlink()
    report = crop()
    assert list(report.people) == ["single/a.png-1.png", "single/b.png-1.png"]
    assert not report.warnings


@pytest.mark.parametrize("trimmed", [4, 15])
def test_a_deleted_crop_does_not_come_back_when_its_photograph_is_trimmed(photos, out, crop, trimmed):
    save(photos, {"a.png": pair(1), "b.png": photograph(2)})
    crop()
    for name in ("group/a.png-2.png", "single/b.png-1.png"):
        (out / name).unlink()
    save(photos, {"a.png": pair(1)[trimmed:, 4:], "b.png": photograph(2)[trimmed:, 4:]})
    report = crop()
    assert ".set-aside/single/b.png-1.png" in report.warnings[0]
    assert "group/a.png-1.png" in str(report.failed[0].error)
    (out / "group/a.png-1.png").unlink()
    assert list(crop().people) == list(crop().people) == list(people_in(out)) == ["group/a.png-1.png"]
    (out / ".set-aside/single/b.png-1.png").rename(out / "single/b.png-1.png")
    assert "single/b.png-1.png" in crop().people


def check_training(folder):
    check_consent(open_dataset(folder, resolution=32), folder, KnownImages())


@pytest.mark.parametrize("answer, left", [(Answer.SET_ASIDE, 1), (Answer.KEEP, 2)])
def test_the_crops_of_a_deleted_photograph_wait_for_an_answer_which_lasts(photos, out, crop, answer, left):
    save(photos, {"a.png": photograph(1), "b.png": photograph(2)})
    crop()
    check_training(out)
    (photos / "b.png").unlink()
    for folder in (out, out / "single", out.parent):
        with pytest.raises(MissingPhotographsError, match=r"b\.png-1\.png"):
            check_training(folder)
    assert crop().unanswered.steps[0].command.endswith("--missing set-aside")
    copy = shutil.copytree(out / "single", out.with_name("copy"))
    with pytest.raises(MissingPhotographsError, match="copies of crops"):
        check_training(copy)
    assert len(crop(ask=lambda _: answer).people) == left
    assert crop().unanswered is None
    check_training(out)
    assert len(people_in(out)) == left
    with pytest.raises(MissingPhotographsError) if answer is Answer.SET_ASIDE else nullcontext():
        check_training(copy)


def test_moved_and_further_folders_of_photographs_raise_no_question(photos, out, crop):
    save(photos, {"a.png": photograph(1)})
    crop()
    moved = photos.rename(photos.with_name("moved"))
    check_training(out)
    assert crop_photographs(moved, out, DETECTOR, OPTIONS).unanswered is None
    save(photos, {"b.png": photograph(2)})
    assert crop().unanswered is None
    check_training(out)


def with_metadata(image, change):
    exif = Image.Exif()
    exif[0x010E if change == "description" else 0x0112] = "holiday" if change == "description" else change
    return file_of(Image.fromarray(image), "PNG", exif=exif)


@pytest.mark.parametrize("change", ["description", 2, 3, 6])
def test_new_metadata_or_orientation_brings_no_deleted_crop_back_and_is_no_error(photos, out, crop, change):
    images = {"a.png": photograph(1), "b.png": photograph(2), "pair.png": pair(3)}
    save(photos, images)
    crop()
    for name in ("single/a.png-1.png", "group/pair.png-2.png"):
        (out / name).unlink()
    save(photos, {name: with_metadata(image, change) for name, image in images.items()})
    for report in (crop(), crop()):
        assert list(report.people) == ["group/pair.png-1.png", "single/b.png-1.png"]
        assert (report.failed, report.warnings, report.from_earlier_run) == ((), (), 3)


@pytest.mark.parametrize("copy", ["a copy.png", "z copy.png"])
def test_a_replaced_photograph_does_not_take_the_name_of_its_former_copy(photos, out, crop, copy):
    save(photos, {"img.png": photograph(1)})
    crop()
    save(photos, {copy: photograph(1), "labels.csv": f"file,identity\n{copy},Ann\n".encode()})
    assert crop().people == {"single/img.png-1.png": "Ann"}
    save(photos, {"img.png": photograph(2)})
    assert crop().failed
    (out / "single/img.png-1.png").unlink()
    report = crop()
    assert report.people == {"single/img.png-1.png": "", f"single/{copy}-1.png": "Ann"} == crop().people


def test_a_wrong_name_in_a_folder_of_an_earlier_release_is_corrected(photos, out, crop):
    save(
        photos, {"a.png": photograph(1), "b.png": photograph(1), "labels.csv": b"file,identity\nb.png,Ann\n"}
    )
    crop()
    save(photos, {"a.png": photograph(2)})
    assert crop().failed
    (out / "single/a.png-1.png").unlink()
    crop()
    header, old, copy, _, new, *_ = (out / "crops.jsonl").read_text().splitlines(keepends=True)
    (out / "crops.jsonl").write_text(header + old + copy + new)
    (out / "labels.csv").write_text("file,identity,carried_over\nsingle/a.png-1.png,Ann,Ann\n")
    (out / "single/b.png-1.png").unlink()
    assert crop().people == {"single/a.png-1.png": "", "single/b.png-1.png": "Ann"}


def test_a_name_that_was_set_by_hand_stays_only_with_its_face(photos, out, crop):
    save(photos, {"a.png": photograph(1), "b.png": photograph(2)})
    crop()
    (out / "labels.csv").write_text("file,identity\nsingle/a.png-1.png,Ann\nsingle/b.png-1.png,Bob\n")
    save(photos, {"a.png": photograph(3), "b.png": photograph(2)[:, 4:]})
    assert crop().failed
    shutil.rmtree(out / "single")
    assert crop().people == {"single/a.png-1.png": "", "single/b.png-1.png": "Bob"}


def test_an_old_crop_does_not_get_the_name_of_the_photograph_that_replaced_it(photos, crop):
    save(photos, {"a.png": photograph(1), "labels.csv": b"file,identity\na.png,Ann\n"})
    crop()
    save(photos, {"a.png": photograph(2), "labels.csv": b"file,identity\na.png,Bob\n"})
    report = crop()
    assert (len(report.failed), report.people) == (1, {"single/a.png-1.png": "Ann"})


def test_a_group_gets_the_face_that_it_shared_with_a_replaced_photograph(photos, out, crop):
    group = pair(1)
    alone = group.copy()
    alone[:, 85:] = scene(160, 140)[:, 85:]
    save(photos, {"a.png": alone, "pair.png": group})
    assert list(crop().people) == ["group/pair.png-2.png", "single/a.png-1.png"]
    save(photos, {"a.png": photograph(2)})
    assert crop().failed
    (out / "single/a.png-1.png").unlink()
    report = crop()
    assert list(report.people) == ["group/pair.png-1.png", "group/pair.png-2.png", "single/a.png-1.png"]
    assert (report.failed, report.dropped) == ((), {})


def test_an_unquoted_comma_in_a_corrected_name_is_refused(photos, out, crop):
    save(photos, {"a.png": photograph(1), "b.png": photograph(2)})
    crop()
    table = out / "labels.csv"
    table.write_text(table.read_text().replace("b.png-1.png,,", "b.png-1.png,Lee, Ann,"))
    with pytest.raises(TargetExistsError, match="line 3 has more cells"):
        crop()


def test_a_photograph_that_is_moved_to_its_person_keeps_its_crop_and_names_it(photos, crop):
    save(photos, {"a.png": photograph(1)})
    crop()
    (photos / "Ann").mkdir()
    (photos / "a.png").rename(photos / "Ann/a.png")
    report = crop(folders_are_people=True)
    assert (report.people, report.warnings) == ({"single/a.png-1.png": "ann"}, ())


def test_other_files_and_other_options_are_refused(photos, out, crop, tmp_path):
    save(photos, {"a.png": photograph(1)})
    crop()
    for target, options, reason in (
        (out, CropOptions(size=128), "size 64"),
        (save(tmp_path / "used", {"notes.txt": b"mine"}), OPTIONS, "other files"),
        (photos, OPTIONS, "inside the output folder"),
    ):
        with pytest.raises(TargetExistsError, match=reason):
            crop_photographs(photos, target, DETECTOR, options)


def test_an_output_folder_among_the_photographs_is_not_read(photos):
    save(photos, {"a.png": photograph(1)})
    for _ in range(2):
        assert crop_photographs(photos, photos / "faces", DETECTOR, OPTIONS).photographs == 1


def test_a_tight_photograph_is_padded_with_a_warning(photos, crop):
    save(photos, {"a.png": photograph(1)[42:108, 56:109]})
    assert "outside the photograph" in crop().warnings[0]


def test_the_command_reads_an_archive_and_goes_on_after_a_damaged_file(out, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr(yunet, "open_detector", lambda _: DETECTOR)
    archive = tmp_path / "photos.zip"
    with zipfile.ZipFile(archive, "w") as packed:
        packed.writestr("Ann/a.png", file_of(photograph(1))[:200])
        packed.writestr("Ann/b;\tc.png", file_of(photograph(2)))
        packed.writestr("Bob/d.png", file_of(pair(3)))
    result = output(capsys, "crop", str(archive), "--out", str(out), "--folders-are-people", code=3)
    assert (result["photographs"], result["crops"], result["named_crops"], result["people"]) == (2, 3, 1, 1)
    assert [item["image"] for item in result["failed"]] == [f"{archive}/Ann/a.png"]
    shutil.rmtree(out / "group")
    assert people_in(out) == {"single/Ann/b__c.png-1.png": "ann"}


def test_crops_are_on_disk_when_the_run_ends(photos, out, crop, tmp_path, monkeypatch):
    save(photos, {"trip/a.png": photograph(1)})
    log = SyncLog(tmp_path, monkeypatch)
    crop()
    assert log.at_risk(out) == []
