import io
import zipfile
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from facechain.gan.base.errors import DatasetError
from facechain.gan.models.expression.classes import CLASSES
from facechain.gan.models.expression.dataset import UNLABELLED, open_faces, with_selection
from facechain.gan.models.expression.labels import class_number
from facechain.gan.real_faces.list_files import File
from support.expressions import expression_files, grey_png, table, unpacked, zipped

SIDE = 24
GREY = np.arange(SIDE * SIDE, dtype=np.uint64).reshape(SIDE, SIDE).astype(np.uint8)


def test_a_zip_and_a_folder_of_the_same_files_are_the_same_data(tmp_path: Path) -> None:
    files = expression_files(per_class=3, selection=1)
    packed = open_faces(zipped(files, tmp_path / "a.zip"), resolution=SIDE)
    loose = open_faces(unpacked(files, tmp_path / "a"), resolution=SIDE)
    assert packed.digest == loose.digest
    assert (packed.images == loose.images).all()
    assert packed.usage_counts() == {"PublicTest": 7, "Training": 14} == loose.usage_counts()
    assert packed.class_counts() == dict.fromkeys(CLASSES, 3)
    for name, label in zip(packed.names, packed.labels, strict=True):
        assert name.startswith(CLASSES[label] + "/")
    assert len(packed.of_usage("PublicTest")) == 7
    assert packed.of_usage("PublicTest").digest == packed.digest


def test_class_folders_alone_are_labels_in_any_case_and_other_words(tmp_path: Path) -> None:
    folders = ("Angry", "happiness", "6", "set/train/fear")
    files = {f"{folder}/x.png": grey_png(GREY) for folder in folders}
    faces = open_faces(unpacked(files, tmp_path), resolution=SIDE)
    found = dict(zip(faces.names, (CLASSES[label] for label in faces.labels), strict=True))
    assert [found[f"{folder}/x.png"] for folder in folders] == ["angry", "happy", "neutral", "fear"]
    assert dict(zip(faces.names, faces.usages, strict=True)) == dict.fromkeys(found, "") | {
        "set/train/fear/x.png": "Training"
    }


def test_a_table_labels_images_in_folders_that_are_no_class(tmp_path: Path) -> None:
    rows = [["file", "name", "usage"], ["pictures/a.png", "sad", "PrivateTest"]]
    faces = open_faces(
        unpacked({"pictures/a.png": grey_png(GREY), "labels.csv": table(rows)}, tmp_path), resolution=SIDE
    )
    assert (faces.labels.tolist(), faces.usages) == ([4], ("PrivateTest",))


def test_other_sizes_are_cut_to_the_central_square_and_resized(tmp_path: Path) -> None:
    wide = np.zeros((48, 96), dtype=np.uint8)
    wide[:, 24:72] = 200
    faces = open_faces(unpacked({"sad/a.png": grey_png(wide)}, tmp_path), resolution=SIDE)
    assert faces.images.shape == (1, SIDE, SIDE)
    assert (faces.images == 200).all()


def test_grey_passes_unchanged_and_colour_becomes_luma(tmp_path: Path) -> None:
    red = io.BytesIO()
    Image.new("RGB", (SIDE, SIDE), (255, 0, 0)).save(red, format="PNG")
    files = {"angry/grey.png": grey_png(GREY), "angry/red.png": red.getvalue()}
    faces = open_faces(unpacked(files, tmp_path), resolution=SIDE)
    assert (faces.images[0] == GREY).all()
    assert (faces.images[1] == 76).all()


def test_without_need_of_labels_none_are_looked_for(tmp_path: Path) -> None:
    files = {"x/a.png": grey_png(GREY), "labels.csv": b"file,identity\nx/a.png,somebody\n"}
    faces = open_faces(unpacked(files, tmp_path), resolution=SIDE, need_labels=False)
    assert faces.labels.tolist() == [UNLABELLED]


@pytest.mark.parametrize(
    "files, told",
    [
        ({"bored/a.png": grey_png(GREY)}, "bored/a.png has no known class"),
        ({"a.png": grey_png(GREY)}, "one of the folders angry, disgust"),
        ({"happy/a.png": b"no image"}, "happy/a.png cannot be decoded"),
        ({"readme.txt": b"no faces"}, "no images found"),
        (
            {"happy/a.png": grey_png(GREY), "labels.csv": b"file,name\nhappy/a.png,sad\n"},
            "happy according to its folder, and sad in labels.csv",
        ),
        (
            {"happy/a.png": grey_png(GREY), "labels.csv": b"file,name\nhappy/a.png,bored\n"},
            "labels.csv line 2: the class 'bored' is not one of angry",
        ),
        (
            {"x/a.png": grey_png(GREY), "labels.csv": b"file,label,name\nx/a.png,3,sad\n"},
            "the class 'sad and 3'",
        ),
        (
            {"happy/a.png": grey_png(GREY), "labels.csv": b"file,identity\nhappy/a.png,x\n"},
            "not a table of expressions: it starts with 'file,identity'; the table needs a `file` column",
        ),
        (
            {"happy/a.png": grey_png(GREY), "labels.csv": b"file,name\n\xff\xfe,sad\n"},
            "line 2 cannot be read as",
        ),
        (
            {"happy/a.png": grey_png(GREY), "labels.csv": b'file,name\n"happy/a.png,sad\n'},
            "line 2 has a quotation mark that is not closed",
        ),
    ],
)
def test_what_is_wrong_is_named(files: dict[str, bytes], told: str, tmp_path: Path) -> None:
    for path in (unpacked(files, tmp_path / "folder"), zipped(files, tmp_path / "packed.zip")):
        with pytest.raises(DatasetError) as caught:
            open_faces(path, resolution=SIDE)
        assert told in str(caught.value)


def test_a_damaged_archive_is_refused(tmp_path: Path) -> None:
    path = zipped({"happy/a.png": grey_png(GREY)}, tmp_path / "a.zip")
    data = bytearray(path.read_bytes())
    data[60] ^= 0xFF
    path.write_bytes(bytes(data))
    with pytest.raises(DatasetError, match=r"damaged|cannot be decoded"):
        open_faces(path, resolution=SIDE)
    path.write_bytes(bytes(data[:80]))
    with pytest.raises(DatasetError, match="truncated"):
        open_faces(path, resolution=SIDE)
    with pytest.raises(DatasetError, match="data set not found"):
        open_faces(tmp_path / "nothing", resolution=SIDE)


def test_a_zip_that_claims_a_huge_image_is_refused_unread(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path = tmp_path / "bomb.zip"
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("happy/a.png", bytes(2**20))
    monkeypatch.setattr(File.read, "__defaults__", (2**20 - 1,))
    with pytest.raises(DatasetError, match=r"happy/a\.png is too large"):
        open_faces(path, resolution=SIDE)


@pytest.mark.parametrize("word", ["7", "٣", "-1", "", "99999999999999999999", "joy"])
def test_words_that_are_no_class(word: str) -> None:
    assert class_number(word) is None


@pytest.mark.parametrize("word", ["3", "3.0", "3E+00", "３", "Happy", "happy.", "HAPPINESS", " happy "])
def test_words_and_numbers_of_a_class(word: str) -> None:
    assert class_number(word) == CLASSES.index("happy")


FER = [["emotion", "Usage", "pixels"]] + [
    [str(number % 7), usage, " ".join(str((5 * number + level) % 256) for level in range(SIDE * SIDE))]
    for number, usage in enumerate(["Training"] * 4 + ["PublicTest"] * 2 + ["PrivateTest"] * 2)
]
"""FER2013's own form: a row of numbers for each face."""


@pytest.mark.parametrize("name", ["fer2013.csv", "icml_face_data.csv"])
@pytest.mark.parametrize("form", ["plain", "packed", "folder"])
def test_fer2013s_own_tables_are_data_sets(name: str, form: str, tmp_path: Path) -> None:
    files = {f"fer2013/{name}": table(FER).replace(b",", b", ")}
    unpacked(files, tmp_path)
    paths = {
        "plain": tmp_path / "fer2013" / name,
        "packed": zipped(files, tmp_path / "a.zip"),
        "folder": tmp_path / "fer2013",
    }
    faces = open_faces(paths[form], resolution=SIDE)
    assert faces.usage_counts() == {"PrivateTest": 2, "PublicTest": 2, "Training": 4}
    assert faces.labels.tolist() == [0, 1, 2, 3, 4, 5, 6, 0]
    assert faces.images[3].reshape(-1).tolist() == [int(level) for level in FER[4][2].split()]


def test_kaggles_challenge_counts_each_face_once(tmp_path: Path) -> None:
    """Its archive holds the same rows again as `train.csv` and `test.csv`, without uses or classes."""
    files = {
        "icml_face_data.csv": table(FER),
        "train.csv": table([[row[0], row[2]] for row in FER[:5]]),
        "test.csv": table([[row[2]] for row in (FER[0], *FER[5:])]),
        "example_submission.csv": b"emotion\n0\n",
    }
    faces = open_faces(zipped(files, tmp_path / "a.zip"), resolution=SIDE)
    assert len(faces) == 8
    assert faces.census.left_out == {
        ".csv files": 1,
        "copies of other pictures": 4,
        "rows without a class": 4,
    }
    alone = open_faces(unpacked(files, tmp_path / "b") / "train.csv", resolution=SIDE)
    assert alone.usage_counts() == {"Training": 4}


VOTES = b"""Usage,Image name,neutral,happiness,surprise,sadness,anger,disgust,fear,contempt,unknown,NF
Training,fer0000000.png,4,0,0,1,3,2,0,0,0,0
Training,fer0000001.png,0,10,0,0,0,0,0,0,0,0
Training,fer0000002.png,5,0,0,0,5,0,0,0,0,0
Training,fer0000003.png,0,0,0,0,0,0,1,9,0,0
PublicTest,fer0000004.png,0,0,0,0,9,1,0,0,0,0
PublicTest,fer0000005.png,0,0,8,0,0,0,2,0,0,0
PrivateTest,fer0000006.png,0,0,0,6,4,0,0,0,0,0
PrivateTest,,0,0,0,0,0,0,0,0,0,10
"""


def test_ferplus_votes_decide_about_the_faces_beside_them(tmp_path: Path) -> None:
    files = {"fer2013.csv": table(FER), "fer2013new.csv": VOTES}
    faces = open_faces(unpacked(files, tmp_path), resolution=SIDE)
    assert [CLASSES[label] for label in faces.labels] == ["neutral", "happy", "angry", "surprise", "sad"]
    assert faces.names == tuple(f"fer2013.csv/00000{number}" for number in (0, 1, 4, 5, 6))
    assert faces.census.left_out == {"faces without one expression of the seven": 3}
    (tmp_path / "fer2013.csv").write_bytes(table(FER[:5]))
    with pytest.raises(DatasetError, match="there are 8 votes for 4 rows"):
        open_faces(tmp_path, resolution=SIDE)


def test_ferplus_votes_find_the_images_of_its_folders(tmp_path: Path) -> None:
    images = {
        f"images/FER2013{part}/fer000000{n}.png": grey_png(GREY + n)
        for n, part in ((1, "Train"), (5, "Valid"))
    }
    faces = open_faces(unpacked(images | {"fer2013new.csv": VOTES}, tmp_path), resolution=SIDE)
    assert [CLASSES[label] for label in faces.labels] == ["happy", "surprise"]
    assert faces.usages == ("Training", "PublicTest")


@pytest.mark.parametrize(
    "words",
    [
        ("training", "publictest"),
        ("TRAINING", "PublicTest"),
        ("Train", "validation"),
        ("Training set", "Validation set"),
        ("training.", "Public_Test"),
    ],
)
def test_uses_are_known_in_any_letters(words: tuple[str, str], tmp_path: Path) -> None:
    rows = [["File", "Name", "Usage"], ["0.png", "sad", words[0]], ["1.png", "Happy", words[1]]]
    files = {"0.png": grey_png(GREY), "1.png": grey_png(GREY[::-1]), "Labels.csv": table(rows)}
    assert open_faces(unpacked(files, tmp_path), resolution=SIDE).usages == ("Training", "PublicTest")


def test_kaggles_folders_keep_training_images_apart_and_lend_some_for_selection(tmp_path: Path) -> None:
    draw = np.random.default_rng(4)
    files = {f"train/happy/{n}.png": grey_png(draw.integers(0, 256, (8, 8), np.uint8)) for n in range(99)}
    files["test/sad/0.png"] = files["train/happy/0.png"]
    faces = open_faces(unpacked(files, tmp_path), resolution=8)
    assert faces.usage_counts() == {"Test": 1, "Training": 99}
    counts = with_selection(faces).usage_counts()
    assert counts["Test"] == 1
    assert 0 < counts["PublicTest"] < 30
    assert counts["PublicTest"] + counts["Training"] == 99


def test_an_archive_beside_its_unpacked_folder_counts_once(tmp_path: Path) -> None:
    files = expression_files(per_class=2, selection=1)
    files["sad/copy.png"] = files["sad/0000_4.png"]
    unpacked(files, tmp_path / "fer")
    alone = open_faces(tmp_path, resolution=SIDE)
    zipped(files, tmp_path / "fer.zip")
    both = open_faces(tmp_path, resolution=SIDE)
    assert len(alone) == 15
    assert (both.names, both.digest, both.usages) == (alone.names, alone.digest, alone.usages)


@pytest.mark.parametrize(
    "training, test",
    [
        ("train", "test"),
        ("Training", "Public Test"),
        ("training_set", "Test-Images"),
        ("fer_train (1)", "val2013"),
    ],
)
@pytest.mark.parametrize("form", ["folders", "archives", "tables"])
def test_names_tell_what_is_for_training_and_a_face_on_both_sides_stays_known(training, test, form, tmp_path):
    for name, numbers in ((training, (1, 2, 3)), (test, (3, 4))):
        files = {f"happy/{number}.png": grey_png(GREY + number) for number in numbers}
        if form == "folders":
            unpacked(files, tmp_path / name)
        elif form == "archives":
            zipped(files, tmp_path / f"{name}.zip")
        else:
            (tmp_path / f"{name}.csv").write_bytes(table([FER[number][::2] for number in (0, *numbers)]))
    faces = open_faces(tmp_path, resolution=SIDE)
    learned, tested = faces.of_usage("Training"), faces.of_usage("Test", "PublicTest")
    assert len(learned) == 3
    assert tested.copies_of(learned).tolist() == [True, False]


@pytest.mark.parametrize(
    "names, rows",
    [
        (["sad/Training_1.png", "sad/PublicTest_2.png"], []),
        (["sad/train/1.png", "sad/val/2.png"], []),
        (["train_test/sad/train1.png", "train_test/sad/val1.png"], []),
        (
            ["1.png", "2.png"],
            [["Filename", "Label", "Split"], ["1.png", "4", "train"], ["2.png", "4", "val"]],
        ),
    ],
)
def test_other_places_that_tell_what_is_for_training(names, rows, tmp_path):
    files = {name: grey_png(GREY + number) for number, name in enumerate(names)}
    faces = open_faces(
        unpacked(files | ({"labels.csv": table(rows)} if rows else {}), tmp_path), resolution=SIDE
    )
    assert dict(zip(faces.names, faces.usages, strict=True)) == {names[0]: "Training", names[1]: "PublicTest"}
    assert faces.class_counts()["sad"] == 2


def test_ferplus_votes_bring_the_table_beside_them_or_ask_for_it(tmp_path):
    votes = unpacked({"fer2013new.csv": VOTES}, tmp_path) / "fer2013new.csv"
    with pytest.raises(DatasetError, match=r"votes but no faces; put fer2013\.csv"):
        open_faces(votes, resolution=SIDE)
    (tmp_path / "fer2013.csv").write_bytes(table(FER))
    faces = open_faces(votes, resolution=SIDE)
    assert [CLASSES[label] for label in faces.labels] == ["neutral", "happy", "angry", "surprise", "sad"]


def test_images_that_ferplus_wrote_from_the_table_count_once(tmp_path):
    files = {"fer2013.csv": table(FER), "fer2013new.csv": VOTES}
    for number, part in ((1, "Train"), (5, "Valid")):
        face = np.array(FER[1 + number][2].split(), np.uint8).reshape(SIDE, SIDE)
        files[f"data/FER2013{part}/fer000000{number}.png"] = grey_png(face)
    faces = open_faces(unpacked(files, tmp_path), resolution=SIDE)
    assert faces.usage_counts() == {"PrivateTest": 1, "PublicTest": 2, "Training": 2}
    assert faces.census.left_out["copies of other pictures"] == 2


@pytest.mark.parametrize(
    "name, rows, is_remarked",
    [
        ("3/a.png", None, True),
        ("3/train/a.png", None, True),
        ("happy/a.png", None, False),
        ("a.png", [["file", "label"], ["a.png", "3.0"]], True),
        ("a.png", [["file", "label", "name"], ["a.png", "3", "happy"]], False),
        ("happy/a.png", [["file", "label"], ["happy/a.png", "3"]], False),
    ],
)
def test_the_order_of_the_classes_is_stated_if_only_numbers_give_them(tmp_path, name, rows, is_remarked):
    files = {name: grey_png(GREY)} | ({"labels.csv": table(rows)} if rows else {})
    remarks = open_faces(unpacked(files, tmp_path), resolution=SIDE).census.remarks
    assert any("FER2013" in line and "3 happy" in line for line in remarks) == is_remarked
