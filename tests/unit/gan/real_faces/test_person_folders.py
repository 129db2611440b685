"""A guarantee that counts people refuses folders that are not people, and warns if it rests on a guess."""

import json

import numpy as np
import pytest
from click.testing import CliRunner

from facechain.cli.anonymize.anonymize import anonymize
from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.aligned_crops import open_people
from facechain.gan.real_faces.person_folders import guess_warning
from facechain.media.anonymization import ALIGNED
from support.faces import made_faces, png


def write(root, folders, file="IMG_0001.png"):
    for folder, image in zip(folders, made_faces(people=len(folders), per_person=1).images, strict=True):
        (root / folder).mkdir(parents=True)
        (root / folder / file).write_bytes(png(image))
    return root


def release(*arguments):
    return CliRunner().invoke(anonymize, [*map(str, arguments), "--aligned", "--k", "2", "--json"])


@pytest.mark.parametrize("is_declared", [False, True])
@pytest.mark.parametrize(
    "folders",
    [
        ("2026-05-01", "2026-05-02"),
        ("2026_05_01 Beach", "2026_06_11 Party"),
        ("1.5.2026", "12.5.2026"),
        ("05-01-26", "05-02-26"),
        ("2026-05", "2026-06"),
        ("2026-05-01", "Ann", "Bo"),
        ("May 2026", "June 2026"),
        ("2026 May", "2026 June"),
        ("May 2026", "3 June 2026"),
        ("May 1, 2026", "May 2, 2026"),
        ("100CANON", "101CANON"),
        ("Day 1", "day_2"),
        ("Ann 2026-05-01", "Ann 2026-05-02", "Bo"),
        ("Ann_20260501", "Ann_20260502", "Bo"),
        ("Ann", "Ann (2)", "Bo"),
        ("Ann", "Ann - Copy", "Bo"),
    ],
)
def test_folders_of_dates_occasions_and_copies_are_refused(folders, is_declared, tmp_path):
    with pytest.raises(DatasetError, match="one folder per person") as refusal:
        open_people(write(tmp_path, folders), folders_are_people=is_declared)
    assert "labels.csv" in refusal.value.diagnostics()


@pytest.mark.parametrize(
    "folders",
    [
        ("2019", "2020"),
        ("20260501", "20260502"),
        ("April", "June", "Bo"),
        ("2019-4411", "2019-4412"),
        ("2019-11", "2019-44"),
        ("2019-01", "2019-02", "2019-03"),
        ("2019-03-17", "2019-03-58"),
        ("12-34-56", "10-11-12"),
        ("Jan_1990", "May_1985", "Ann_1991"),
    ],
)
def test_names_that_may_be_dates_are_warned_of_unless_declared(folders, tmp_path):
    guessed = open_people(write(tmp_path, folders))
    assert set(guessed.identities) == set(folders)
    assert "could be named after dates" in guess_warning(guessed)
    assert guess_warning(open_people(tmp_path, folders_are_people=True)) is None


@pytest.mark.parametrize("folders", [("train", "test"), ("Ann/summer", "Ann/winter", "Bo/spring")])
def test_a_declaration_does_not_make_parts_of_the_data_people(folders, tmp_path):
    with pytest.raises(DatasetError, match="one folder per person"):
        open_people(write(tmp_path, folders), folders_are_people=True)


@pytest.mark.parametrize(
    "folders",
    [
        ("n000001", "n000002"),
        ("17", "2019", "5230"),
        ("May", "Ann", "Bo"),
        ("Ann_1990-05-01", "Bo_1985-11-30"),
        ("100Alice", "101Berta"),
        ("subject_01", "subject_02"),
        ("P-2019-01", "P-2019-02"),
        ("ID_20190501", "ID_20190502"),
    ],
)
def test_names_and_numbers_of_people_are_accepted(folders, tmp_path):
    assert set(open_people(write(tmp_path, folders)).identities) == set(folders)


def test_a_table_decides_over_dated_folders_and_over_the_declaration(tmp_path):
    write(tmp_path, ("2026-05-01", "2026-05-02"))
    (tmp_path / "labels.csv").write_text(
        "file,identity\n2026-05-01/IMG_0001.png,ann\n2026-05-02/IMG_0001.png,ann\n"
    )
    assert open_people(tmp_path, folders_are_people=True).identities == ("ann", "ann")


def test_a_k_anonymous_release_warns_of_a_guess_unless_folders_are_declared(tmp_path):
    crops = write(tmp_path / "crops", ("Ann", "Bo"))
    guessed = release(crops, "--out", tmp_path / "guessed")
    (warning,) = json.loads(guessed.stdout)["warnings"]
    assert "guessed from folder names" in warning
    assert warning in guessed.stderr
    assert warning in (tmp_path / "guessed" / "warning.txt").read_text()
    declared = release(crops, "--out", tmp_path / "declared", "--folders-are-people")
    assert json.loads(declared.stdout)["warnings"] == []
    assert not (tmp_path / "declared" / "warning.txt").exists()


def test_dated_folders_are_not_released_as_a_group(tmp_path):
    result = release(write(tmp_path / "ann", ("2026-05-01", "2026-05-02")), "--out", tmp_path / "out")
    assert isinstance(result.exception, DatasetError)
    assert not (tmp_path / "out").exists()


def test_a_k_anonymous_release_cuts_celebas_images_as_the_anonymizer_does(tmp_path):
    image = np.random.default_rng(0).integers(0, 256, (218, 178, 3), np.uint8)
    (tmp_path / "000001.png").write_bytes(png(image))
    assert np.array_equal(open_people(tmp_path).images[0], ALIGNED.find(image)[0].placement.cut(image, 64))
