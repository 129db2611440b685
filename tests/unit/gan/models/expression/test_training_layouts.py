"""`expression train` takes the layouts that the manual offers, and says what it leaves out and what it has learned."""

import numpy as np
import pytest

from facechain.cli.main import run
from facechain.gan.base.errors import DatasetError
from facechain.gan.models.expression.classes import CLASSES
from facechain.gan.models.expression.dataset import SELECTION, TRAINING, open_faces, with_selection
from facechain.gan.research.expression import training_run
from support.cluster_charts import skip_charts
from support.commands import output
from support.expressions import grey_png, made_expression, table, unpacked
from support.faces import made_faces, write_folder

DRAW = np.random.default_rng(0)
IMAGES = {f"{number}.png": grey_png(made_expression(number % 7, DRAW)) for number in range(21)}
ROWS = [[name, CLASSES[number % 7]] for number, name in enumerate(IMAGES)]


def read(files, folder):
    return with_selection(open_faces(unpacked(files, folder), resolution=24))


@pytest.mark.parametrize(
    "files",
    [
        {f"{label}/{name}": IMAGES[name] for name, label in ROWS},
        {**IMAGES, "labels.csv": table([["file", "label"], *ROWS])},
        {f"{label}/{name}": IMAGES[name] for name, label in ROWS[:3]},
    ],
    ids=["folders", "table", "three images"],
)
def test_a_set_without_usages_is_split_for_training_and_selection(files, tmp_path):
    assert set(read(files, tmp_path).usages) == {TRAINING, SELECTION}


def test_unknown_and_empty_usages_are_named_and_not_counted_as_used(tmp_path):
    usages = ["train"] * 12 + ["val"] * 4 + ["trainig"] * 3 + [""] * 2
    rows = [[*row, usage] for row, usage in zip(ROWS, usages, strict=True)]
    summary, warning = read(
        {**IMAGES, "labels.csv": table([["file", "label", "usage"], *rows])}, tmp_path
    ).census.lines()
    assert "16 images used" in summary
    assert "'trainig' (3), empty (2)" in warning


@pytest.mark.parametrize("again, is_disputed", [("sad", True), ("anger", False)])
def test_an_image_that_is_listed_with_two_classes_is_reported(tmp_path, again, is_disputed):
    faces = read({**IMAGES, "labels.csv": table([["file", "label"], *ROWS, ["0.png", again]])}, tmp_path)
    assert any("line 23" in remark for remark in faces.census.remarks) == is_disputed


@pytest.mark.parametrize("side, separator, quote", [(24, ",", ""), (24, ",", '"'), (224, " ", "")])
def test_a_row_of_pixels_is_read_whole(tmp_path, side, separator, quote):
    face = DRAW.integers(0, 256, (side, side), dtype=np.uint8)
    (tmp_path / "faces.csv").write_text(
        f"emotion,pixels\n3,{quote}{separator.join(map(str, face.ravel()))}{quote}\n"
    )
    np.testing.assert_array_equal(open_faces(tmp_path / "faces.csv", resolution=side).images, [face])


def test_pixels_that_spill_into_other_columns_are_refused(tmp_path):
    (tmp_path / "faces.csv").write_text("emotion,pixels,Usage\n3,1,2,3,4,Training\n")
    with pytest.raises(DatasetError, match=r"line 2.*several cells"):
        open_faces(tmp_path / "faces.csv", resolution=24)


@pytest.mark.usefixtures("cpu")
def test_a_classifier_with_one_answer_shows(expression_data, tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(training_run, "predict", lambda _, images, __: np.eye(7)[[3] * len(images)])
    options = ("--data", str(expression_data), "--out", str(tmp_path), "--preset", "tiny", "--images", "32")
    assert run(["expression", "train", *options]) == 0
    printed = capsys.readouterr()
    accuracies = dict(line.split() for line in printed.out.splitlines()[-7:])
    assert accuracies == dict.fromkeys(CLASSES, "0.000") | {"happy": "1.000"}
    assert 'answers "happy" for every face' in printed.err


@pytest.mark.usefixtures("cpu")
@pytest.mark.parametrize("side, is_small", [(32, True), (48, False)])
def test_produce_shows_its_progress_while_classifying_and_warns_of_small_faces(
    tmp_path, monkeypatch, capsys, side, is_small
):
    skip_charts(monkeypatch)
    steps = []
    monkeypatch.setattr(
        "facechain.cli.production.produce_progress._Clock.report", lambda _, *step: steps.append(step)
    )
    faces = write_folder(made_faces(people=2, per_person=1, side=side), tmp_path / "faces")
    places = ("--images", str(faces), "--out", str(tmp_path / "batch"), "--data-dir", str(tmp_path / "data"))
    result = output(capsys, "produce", *places, "--model", "made", "--expression", "--no-submit")
    assert any("expressions are unreliable" in warning for warning in result["warnings"]) == is_small
    assert ("encode", 2, 2) in steps
