"""Identities are read from the folder layouts and tables that common data sets use."""

import zipfile
from pathlib import Path

import numpy as np
import pytest

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.datasets import FaceSet, open_dataset, split_by_identity
from support.faces import made_faces, png


def opened(root: Path, files: dict[str, bytes | str]) -> FaceSet:
    """Write these files below `root`, and open them as a data set."""
    for name, content in files.items():
        path = root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
    return open_dataset(root, resolution=8)


def pictures(*names: str) -> dict[str, bytes | str]:
    images = made_faces(people=len(names), per_person=1, side=8).images
    return {name: png(image) for name, image in zip(names, images, strict=True)}


def people(faces: FaceSet) -> dict[str, str]:
    return dict(zip(faces.names, faces.identities, strict=True))


def test_folder_names_become_identities_with_a_remark(tmp_path: Path) -> None:
    faces = opened(
        tmp_path,
        pictures("lfw/Ann_Lee/Ann_Lee_0001.jpg", "lfw/Ann_Lee/Ann_Lee_0002.jpg", "lfw/Bo/Bo_0001.jpg"),
    )
    assert faces.identities == ("Ann_Lee", "Ann_Lee", "Bo")
    assert faces.census.remarks == ["2 people, one per folder (labels.csv would override this)"]


def test_folders_that_restart_file_numbers_are_identities(tmp_path: Path) -> None:
    faces = opened(tmp_path, pictures("n01/0001.png", "n01/0002.png", "n02/0001.png", "n02/0002.png"))
    assert faces.identities == ("n01", "n01", "n02", "n02")


@pytest.mark.parametrize(
    "names",
    [
        ("000/000001.png", "000/000002.png", "001/001001.png"),
        ("train/0.png", "test/0.png"),
        ("male/0.png", "female/0.png"),
        ("a/0.png", "0.png"),
    ],
)
def test_other_folder_layouts_give_no_identities_and_a_warning(
    names: tuple[str, ...], tmp_path: Path
) -> None:
    faces = opened(tmp_path, pictures(*names))
    assert set(faces.identities) == {""}
    assert (
        "no people are named, so photographs of the same person may end up in both" in faces.census.remarks[0]
    )


def test_identity_table_overrides_folder_names(tmp_path: Path) -> None:
    files = pictures("n01/0001.png", "n02/0001.png") | {"labels.csv": "file,identity\nn01/0001.png,Ann\n"}
    faces = opened(tmp_path, files)
    assert faces.identities == ("Ann", "")
    assert faces.census.remarks[0].startswith("1 of 2 images are not assigned")


@pytest.mark.parametrize("letters", ["labels.csv", "Labels.CSV"])
def test_rows_match_images_despite_differently_spelled_paths(letters: str, tmp_path: Path) -> None:
    faces = opened(
        tmp_path,
        pictures("a/Jose\u0301 1.png", "a/2.PNG", "b/3.webp", "b/4.png")
        | {letters: "file,identity\na\\José 1.png,Ann\na/2.png,Bo\nC:\\faces\\b\\3.png,Cy\n./b/4.png,Di\n"},
    )
    assert people(faces) == {"a/Jose\u0301 1.png": "Ann", "a/2.PNG": "Bo", "b/3.webp": "Cy", "b/4.png": "Di"}


def test_table_beside_images_applies_only_to_its_folder(tmp_path: Path) -> None:
    tables = {"a/labels.csv": "file,identity\n1.png,Ann\n2.png,Gone\n"}
    faces = opened(tmp_path, pictures("a/1.png", "b/2.png") | tables)
    assert people(faces) == {"a/1.png": "Ann", "b/2.png": ""}


def test_ambiguous_rows_leave_an_image_without_identity(tmp_path: Path) -> None:
    tables = {"lists/labels.csv": "file,identity\nx/1.png,Ann\ny/1.png,Bo\n"}
    assert opened(tmp_path, pictures("1.png") | tables).identities == ("",)


def test_table_without_an_identity_column_is_reported(tmp_path: Path) -> None:
    faces = opened(tmp_path, pictures("1.png") | {"labels.csv": "image;hair\n1.png;red\n"})
    assert faces.census.left_out == {"tables of other content": 1}
    assert "`file` and `identity` columns, but starts with 'image;hair'" in faces.census.remarks[0]


@pytest.mark.parametrize("is_packed", [False, True])
def test_celeba_identity_list_is_found_in_another_folder_or_archive(is_packed: bool, tmp_path: Path) -> None:
    """The layout of its Google Drive: `Anno` with the list, `Img` with the photographs in an archive."""
    listed = "000001.jpg 77\r\n000002.jpg 78\r\n"
    (tmp_path / "CelebA/Img").mkdir(parents=True)
    (tmp_path / "CelebA/Anno").mkdir()
    with zipfile.ZipFile(tmp_path / "CelebA/Img/img_align_celeba.zip", "w") as archive:
        for name, data in pictures("img_align_celeba/000001.jpg", "img_align_celeba/000002.jpg").items():
            archive.writestr(name, data)
    if is_packed:
        with zipfile.ZipFile(tmp_path / "CelebA/Anno/lists.zip", "w") as archive:
            archive.writestr("Anno/identity_CelebA.txt", listed)
    else:
        (tmp_path / "CelebA/Anno/identity_CelebA.txt").write_text(listed)
    assert open_dataset(tmp_path, resolution=8).identities == ("celeba_77", "celeba_78")


def test_celebas_list_is_read_in_its_encoding_or_refused(tmp_path: Path) -> None:
    listed = "0.png 77\né.png 78\n"
    files = pictures("0.png", "é.png")
    assert opened(tmp_path, files | {"identity_CelebA.txt": listed.encode("utf-16")}).identities == (
        "celeba_77",
        "celeba_78",
    )
    with pytest.raises(DatasetError, match=r"line 2 cannot be read as UTF-8.*'text UTF-8'"):
        opened(tmp_path, {"identity_CelebA.txt": listed.encode("cp1252")})


def test_two_spellings_of_a_name_are_one_person(tmp_path: Path) -> None:
    table = "file,identity\n0.png,Ann Lee\n1.png,ANN  lee\n2.png,Bo\n"
    faces = opened(tmp_path, pictures("0.png", "1.png", "2.png") | {"labels.csv": table})
    assert faces.identities == ("Ann Lee", "Ann Lee", "Bo")


def test_split_keeps_identities_apart_with_a_semicolon_table(tmp_path: Path) -> None:
    names = [f"{number:02d}.png" for number in range(40)]
    images = np.random.default_rng(1).integers(0, 256, (40, 8, 8, 3), np.uint8)
    files: dict[str, bytes | str] = {name: png(image) for name, image in zip(names, images, strict=True)}
    rows = "".join(f"{name};person {number // 2}\n" for number, name in enumerate(names))
    training, held_out = split_by_identity(
        opened(tmp_path, files | {"labels.csv": f"\ufeffFile;Identity\n{rows}"}), holdout_share=0.3
    )
    assert len(set(training.identities) | set(held_out.identities)) == 20
    assert not set(training.identities) & set(held_out.identities)
    assert len(held_out) > 0


@pytest.mark.parametrize("copy", ["a/Bo_1 - Copy.png", "Best/holiday.png"])
@pytest.mark.parametrize("has_table", [True, False])
def test_duplicate_that_is_read_first_inherits_the_identity(copy, has_table, tmp_path):
    files = pictures("lfw/Ann/Ann_1.png", "lfw/Bo/Bo_1.png")
    files[copy] = files["lfw/Bo/Bo_1.png"]
    if has_table:
        files["labels.csv"] = "file,identity\nlfw/Ann/Ann_1.png,Ann\nlfw/Bo/Bo_1.png,Bo\n"
    assert people(opened(tmp_path, files)) == {copy: "Bo", "lfw/Ann/Ann_1.png": "Ann"}


def test_folder_and_its_backup_are_not_identities(tmp_path):
    files = pictures("backup/1.png", "backup/2.png", "originals/3.png")
    files["originals/1.png"] = files["backup/1.png"]
    assert opened(tmp_path, files).identities == ("", "", "")


def test_stray_image_does_not_affect_other_identities(tmp_path):
    faces = opened(tmp_path, pictures("Ann/Ann_1.png", "Ann/scan.png", "Bo/Bo_1.png", "cover.png"))
    assert faces.identities == ("Ann", "Ann", "Bo", "")
    assert faces.census.remarks[0].startswith("2 people")
    assert faces.census.remarks[1].startswith("1 of 4 images are not assigned")


def test_folders_below_a_person_are_not_taken_for_people(tmp_path):
    faces = opened(tmp_path, pictures("Ann/summer/1.png", "Ann/winter/1.png", "Bo/summer/1.png"))
    assert faces.identities == ("", "", "")
    assert faces.census.remarks[0].startswith("no people are named")


def test_identities_are_found_inside_train_and_test_folders(tmp_path):
    faces = opened(tmp_path, pictures("vgg/vgg_test/n01/1.png", "vgg/vgg_train/n02/1.png"))
    assert faces.identities == ("n01", "n02")


@pytest.mark.parametrize(
    "name, text",
    [
        ("labels.tsv", "file\tidentity\n1.png\tceleba_7\n"),
        ("Labels.txt", "file\tidentity\r\n1.png\tceleba_7\r\n".encode("utf-16")),
        ("labels.csv.csv", "file,identity\n1.png,celeba_7\n"),
        ("labels.csv", "File Name,Person\n1.png,celeba_7\n"),
        ("labels.csv", "image,person,file,identity\nx,y,1.png,celeba_7\n"),
        ("identity_CelebA.csv", "image_id,identity\n1.png,7\n"),
    ],
)
def test_tables_and_columns_under_other_names(name, text, tmp_path):
    assert opened(tmp_path, pictures("1.png") | {name: text}).identities == ("celeba_7",)


def test_labels_csv_overrides_labels_txt(tmp_path):
    tables = {"labels.csv": "file,identity\n1.png,Ann\n", "labels.txt": "file,identity\n1.png,Bo\n"}
    assert opened(tmp_path, pictures("1.png") | tables).identities == ("Ann",)


def test_integer_and_decimal_ids_are_the_same_identity(tmp_path):
    table = "file,identity\n0.png,7\n1.png,7.0\n2.png,70\n"
    faces = opened(tmp_path, pictures("0.png", "1.png", "2.png") | {"labels.csv": table})
    assert faces.identities == ("7", "7", "70")


def test_conflicting_identities_for_one_image_are_reported(tmp_path):
    table = "file,identity\n0.png,Ann\n0.png,ANN\n0.png,Bo\n"
    faces = opened(tmp_path, pictures("0.png") | {"labels.csv": table})
    assert faces.identities == ("Bo",)
    assert "1 of its rows, starting at line 4, labels.csv lists an image again" in faces.census.remarks[0]
