"""Cells of `labels.csv` that must not count as people."""

import pytest

from facechain.gan.real_faces.datasets import open_dataset
from facechain.gan.real_faces.placeholder_names import is_placeholder
from support.faces import made_faces
from support.photographs import file_of

PLACEHOLDERS = "unknown|UNKNOWN|Unknown person|(unknown)|#N/A|N/A|n.a.|NA|nan|<NA>|NULL|None|\\N|?|？|-|'-|–|-1|#REF!|#NV"


@pytest.mark.parametrize("cell", PLACEHOLDERS.split("|"))
def test_placeholders_are_recognised(cell):
    assert is_placeholder(cell)


@pytest.mark.parametrize(
    "cell", ["Na", "Nan", "Nat", "Ann Null", "0", "#12", "n000012", "unknown_17", "李", "X"]
)
def test_names_and_numbers_are_people(cell):
    assert not is_placeholder(cell)


@pytest.mark.parametrize(
    "header, cells, people, remark",
    [
        ("identity", ["Ann Lee", "unknown", "#N/A", "?"], ["Ann Lee", "", "", ""], "3 of its rows, starting with 'unknown' on line 3"),
        ("identity", ['"Lee, Ann"', "Bob", "Lee, Ann", "Lee,Bob"], ["Lee, Ann", "Bob", "", ""], "2 of its rows, starting at line 4"),
        ("identity,", ["Bob,", "Lee, Ann", "Cy,", "Di,"], ["Bob", "", "Cy", "Di"], "starting at line 3"),
        ("identity,note", ["Bob,", "Lee, Ann,", "Cy,dark", "Lee, Ann,dark"], ["Bob", "", "Cy", ""], "starting at line 3"),
        ("identity", ["Ann,", "Bob,,", "Cy", "Di, "], ["Ann", "Bob", "Cy", "Di"], None),
        ("identity,age", ["Ann,30,", "Bob,40", "Cy,50,", "Di,60"], ["Ann", "Bob", "Cy", "Di"], None),
        ("identity", ["Ann,0.98", "Bob,1", "Cy,0.5", "Di,2e-3"], ["Ann", "Bob", "Cy", "Di"], None),
        ("identity", ["Lee, Ann,0.98", "Bob,1", "Cy,0.5", "Di,0"], ["", "Bob", "Cy", "Di"], "starting at line 2"),
    ],
)  # fmt: skip
def test_a_doubtful_row_names_nobody_and_is_reported(tmp_path, header, cells, people, remark):
    for number, image in enumerate(made_faces(people=4, per_person=1).images):
        (tmp_path / f"{number}.png").write_bytes(file_of(image))
    rows = "".join(f"{number}.png,{cell}\n" for number, cell in enumerate(cells))
    (tmp_path / "labels.csv").write_text(f"file,{header}\n{rows}")
    faces = open_dataset(tmp_path, resolution=None)
    assert list(faces.identities) == people == [file.person for file in faces.files]
    assert remark in faces.census.remarks[0] if remark else not faces.census.remarks
