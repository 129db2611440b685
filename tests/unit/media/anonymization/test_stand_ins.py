"""Which portraits become stand-ins, which one a face gets, and how it is fitted."""

import hashlib
import shutil
from types import SimpleNamespace

import cv2
import numpy as np
import pytest

from facechain.media.anonymization import ALIGNED, anonymize_files, anonymize_image, open_stand_ins
from facechain.media.anonymization.anonymization_json import AnonymizationRecord
from facechain.media.anonymization.stand_ins import portraits
from facechain.media.faces.alignment import Placement
from facechain.media.faces.crop_geometry_and_attributes import VALUES
from facechain.media.faces.detection import Face
from facechain.system.errors import ConfigError, MissingPackageError
from support.photographs import file_of, opened
from support.stand_ins import TYPICAL, Frontal, frontal_portraits, made_stand_ins, portrait, write_portraits

PHOTO = file_of(np.full((256, 256, 3), 128, np.uint8))


@pytest.fixture(autouse=True)
def _frontal():
    with frontal_portraits():
        yield


def draw(painter=None, seed=0, **wanted):
    values = np.float32(list((TYPICAL | wanted).values()))
    painter = painter or Frontal()
    painter.digest = str(painter.values)
    return list(made_stand_ins().draw(values, painter, np.random.default_rng(seed)))


def test_a_zip_archive_gives_the_same_set_as_its_folder(tmp_path):
    folder = write_portraits(tmp_path / "portraits")
    stand_ins = open_stand_ins(shutil.make_archive(str(folder), "zip", folder), ALIGNED)
    hashes = sorted(hashlib.sha256(file.read_bytes()).digest() for file in folder.iterdir())
    assert (len(stand_ins), stand_ins.skipped, stand_ins.warnings) == (20, {}, ())
    assert stand_ins.digest == made_stand_ins().digest == hashlib.sha256(b"".join(hashes)).hexdigest()


def test_copies_and_unusable_portraits_do_not_count_towards_twenty(tmp_path):
    folder = write_portraits(tmp_path / "portraits", 19)
    others = {
        "mirrored.png": portrait(0)[:, ::-1],
        "darker.png": portrait(1) // 3 * 2,
        "resized.png": portrait(2, 300),
        "small.png": portrait(30, 128),
        "hair.png": cv2.line(portrait(31), (100, 70), (140, 125), (30, 20, 15), 6),
        "jewel.png": cv2.circle(portrait(32), (127, 105), 5, (200, 0, 20), -1),
    }
    for name, image in others.items():
        (folder / name).write_bytes(file_of(image))
    (folder / "damaged.png").write_bytes(PHOTO[:100])
    with pytest.raises(ConfigError, match=r"at least 20 different faces.* has 19 usable") as caught:
        open_stand_ins(folder, ALIGNED)
    for count in ("near-duplicate: 3", "face too small: 1", "over the face: 2", "unreadable: 1"):
        assert count in str(caught.value)


def test_tightly_cropped_portraits_are_used_with_a_warning(tmp_path):
    folder = write_portraits(tmp_path / "portraits", 18)
    for number in (18, 19):
        (folder / f"{number}.png").write_bytes(file_of(portrait(number)[80:, 40:216]))
    tight = Face(box=(0, 0, 176, 176), placement=Placement(origin=-38.5 - 78.5j, step=4))
    detector = SimpleNamespace(find=lambda image: [tight] if len(image) == 176 else ALIGNED.find(image))
    stand_ins = open_stand_ins(folder, detector)
    (warning,) = stand_ins.warnings
    assert len(stand_ins) == 20
    assert warning.startswith(f"2 stand-ins, such as {folder / '18.png'}, are cropped too tightly")


@pytest.mark.parametrize("degrees", [-8, 10])
def test_a_tilted_portrait_is_turned_upright(degrees):
    turn = cv2.getRotationMatrix2D((127, 169), degrees, 1)
    tilted = cv2.warpAffine(portrait(0), turn, (256, 256), borderMode=cv2.BORDER_REPLICATE)
    stored = np.asarray(opened(portraits._read_portrait(tilted, ALIGNED).jpeg))[24:-24, 24:-24]
    assert np.abs(stored - portrait(0).astype(int)).mean() < 3 < np.abs(stored - tilted.astype(int)).mean()


def test_too_many_images_are_refused(tmp_path, monkeypatch):
    monkeypatch.setattr(portraits, "STAND_INS_MAX", 2)
    with pytest.raises(ConfigError, match="has 3 images, but at most 2"):
        open_stand_ins(write_portraits(tmp_path / "portraits", 3), ALIGNED)


def test_every_fitting_portrait_and_its_mirror_image_is_drawn_in_random_order():
    assert len(draw(yaw=1, smile=1 / 3, older=0.5)) == 40
    assert len({id(draw(seed=seed)[0].portrait) for seed in range(10)}) > 4
    turned = draw(Frontal(yaw=3), yaw=-4)
    assert [(item.is_mirrored, item.values[VALUES.index("yaw")]) for item in turned] == 20 * [(True, -3)]


@pytest.mark.parametrize(
    "wanted",
    [
        {"yaw": 5},
        {"male": 1},
        {"glasses": 1},
        {"smile": 1},
        {"older": 1},
        {"older": -0.5},
        {"red": 40, "green": 30},
    ],
    ids=str,
)
def test_a_portrait_that_does_not_fit_is_never_drawn(wanted):
    assert draw(**wanted) == []


def test_a_child_gets_the_portrait_of_a_younger_child_but_not_that_of_a_teenager():
    assert len(draw(Frontal(older=-1.5), older=-1)) == 40
    assert draw(Frontal(older=-0.5), older=-1) == []


def test_the_face_gets_the_wanted_tone_and_light_a_sharp_jaw_and_none_of_the_portraits_background():
    painter = Frontal()
    values = np.float32(list((TYPICAL | {"red": 170, "green": 110, "blue": 80, "light": 0.1}).values()))
    crop = draw()[0].fit(np.full((456, 456, 3), 255, np.uint8), values, painter.model.mask).astype(int)
    left, right = crop[285, 168], crop[285, 288]
    assert (left + right) / 2 == pytest.approx((170, 110, 80), abs=10)
    assert right.sum() > 1.1 * left.sum()
    assert (crop[..., 1] <= crop[..., 0] + 3).all()
    across_jaw = crop[330, :170, 2]
    assert ((across_jaw > 120) & (across_jaw < 235)).sum() <= 4


def test_a_portrait_fades_into_painted_skin_and_leaves_the_rim_to_the_painted_face():
    painted, mask = np.full((456, 456, 3), (210, 155, 125), np.uint8), Frontal().model.mask
    crop = draw()[0].fit(painted, np.float32(list(TYPICAL.values())), mask).astype(int)
    assert np.abs(np.diff(crop[330, :170], axis=0)).max() <= 2
    assert (crop == painted)[~mask.repeat(6, axis=0).repeat(6, axis=1)].all()
    assert np.abs(crop - painted).max() > 50


def test_small_faces_and_those_that_no_portrait_fits_are_painted():
    def face(photo, painter):
        (found,) = anonymize_image(photo, ALIGNED, painter=painter, stand_ins=made_stand_ins()).faces
        return found.is_replaced, found.has_stand_in

    assert face(PHOTO, Frontal()) == (True, True)
    assert face(file_of(portrait(0, 128)), Frontal()) == (True, False)
    profile = Frontal()
    face(PHOTO, profile)  # the portraits are described once for each model
    profile.values["yaw"] = 9
    assert face(PHOTO, profile) == (True, False)


def test_a_black_and_white_photograph_gets_a_grey_stand_in():
    done = anonymize_image(PHOTO, ALIGNED, painter=Frontal(), stand_ins=made_stand_ins())
    assert not np.ptp(np.asarray(opened(done.data)), axis=2).any()


def test_the_record_names_the_set_only_for_images_that_have_a_stand_in(tmp_path):
    photos, out, stand_ins = tmp_path / "photos", tmp_path / "out", made_stand_ins()
    photos.mkdir()
    (photos / "large.png").write_bytes(PHOTO)
    (photos / "small.png").write_bytes(file_of(portrait(0, 64)))
    first = anonymize_files(photos, out, ALIGNED, painter=Frontal(), stand_ins=stand_ins)
    again = anonymize_files(photos, out, ALIGNED)
    assert [file.faces for file in again.files] == [file.faces for file in first.files]
    record = AnonymizationRecord.decode((out / "anonymization.json").read_bytes(), "record")
    assert [entry.method.stand_ins for entry in record.images.values()] == [stand_ins.digest, None]
    assert record.stand_in_sets == {stand_ins.digest: stand_ins.file_hashes}


def test_a_photograph_that_is_one_of_the_stand_ins_is_refused(tmp_path):
    photos = write_portraits(tmp_path / "photos", 1)
    report = anonymize_files(photos, tmp_path / "out", ALIGNED, painter=Frontal(), stand_ins=made_stand_ins())
    (failure,) = report.failed
    assert "also one of the stand-ins" in str(failure.error)
    assert not any((tmp_path / "out").iterdir())


def test_a_missing_package_is_not_blamed_on_the_portraits(tmp_path, monkeypatch):
    def fail(*_):
        raise MissingPackageError("ONNX Runtime is not installed")

    folder = write_portraits(tmp_path / "portraits")
    monkeypatch.setattr(portraits, "_read_portrait", fail)
    with pytest.raises(MissingPackageError):
        open_stand_ins(folder, ALIGNED)
