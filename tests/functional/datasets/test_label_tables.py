"""`produce`, `audit` and `ImageDataset` read a table alike, and none passes over one that it cannot read."""

import json
import shutil
from itertools import product
from pathlib import Path

import pytest

from facechain.cli.main import run
from facechain.client import ImageDataset, NodeClient, UsageError
from facechain.media.dataset.label_tables import LabelTables
from support.chain import PRODUCER, SUBMITTER
from support.cluster_charts import skip_charts
from support.commands import joined, output, report
from support.submitting import images

pytestmark = pytest.mark.usefixtures("image_node")

THEIRS = Path("theirs")
NAMES = ("Dvořák.png", "b.png", "c.png")
TABLE = "File Name;Hair Colour;score\nDvořák.png;žlutá;0,25\nb.png;red;NA\nc.png;red;1,5\n"
PRODUCE = (
    "produce",
    "--images",
    "theirs",
    "--model",
    "other",
    "--out",
    "batch",
    "--no-submit",
    "--clusters",
    "1",
    "--cluster-by",
    "pixels",
    "--publish-labels",
)


@pytest.fixture(autouse=True)
def _three_images(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    skip_charts(monkeypatch)
    for path, name in zip(sorted(images(THEIRS).iterdir()), NAMES, strict=True):
        path.rename(THEIRS / name)


def submit(folder, **options):
    with NodeClient() as node:
        node.submit(Path(folder), key=SUBMITTER, wait=1, **options)


@pytest.fixture
def _registered(image_node, capsys):
    (THEIRS / "labels.csv").write_bytes(TABLE.encode())
    assert run(list(PRODUCE)) == 0
    submit("batch")
    capsys.readouterr()


@pytest.mark.usefixtures("_registered")
def test_authors_table_passes_until_a_label_changes():
    assert run(["audit", "theirs"]) == 0
    for old, new in (("0,25", "0,75"), ("b.png;red", "b.png;grey")):
        (THEIRS / "labels.csv").write_bytes(TABLE.replace(old, new).encode())
        assert run(["audit", "theirs"]) == 2


@pytest.mark.usefixtures("_registered")
def test_cell_of_another_kind_fails_in_a_copied_column_and_passes_in_ones_own(capsys):
    for scores, code in (
        (("high", "NA", "1,5"), 2),
        (("0,25", "0,7", "1,5"), 2),
        (("25%", "", "1,50"), 0),
        (("", "", "1,5"), 0),
        (("low", "NA", "high"), 0),
    ):
        rows = (f"{name};{score}\n" for name, score in zip(NAMES, scores, strict=True))
        (THEIRS / "labels.csv").write_bytes(("file;score\n" + "".join(rows)).encode())
        assert run(["audit", "theirs"]) == code, scores
    capsys.readouterr()
    Path("batch/mine.csv").write_text("file,cluster\n00000000.png,0\n00000001.png,first\n00000001.png,\n")
    assert run(["audit", "batch"]) == 2
    assert "image 00000001 were changed: cluster is 'first' instead of 0" in report(capsys)


@pytest.mark.usefixtures("_registered")
def test_undecodable_label_table_is_inconclusive_and_an_unrelated_one_passes(capsys):
    (THEIRS / "notes.csv").write_bytes("file;by\ninvoice.pdf;Dvořák\núčtenka.jpg;Dvořák\n".encode("cp1250"))
    assert run(["audit", "theirs"]) == 0
    capsys.readouterr()
    (THEIRS / "labels.csv").write_bytes(TABLE.encode("cp1250"))
    assert run(["audit", "theirs"]) == 8
    text = report(capsys)
    assert "labels.csv line 2 cannot be read as UTF-8" in text
    assert "save the table as UTF-8" in text
    assert run(["audit", shutil.make_archive("packed", "zip", THEIRS)]) == 8
    (THEIRS / "labels.csv").unlink()
    (THEIRS / "b.json").write_bytes(json.dumps({"hair colour": "žlutá"}, ensure_ascii=False).encode("cp1250"))
    assert run(["audit", "theirs"]) == 8


@pytest.mark.usefixtures("_registered")
def test_unrelated_metadata_table_passes_in_any_encoding():
    (THEIRS / "audio").mkdir()
    for name, column, encoding in product(
        ("audio/metadata.csv", "metadata.csv"), ("file", "file_name"), ("utf-8", "cp1252")
    ):
        (THEIRS / name).write_bytes(f"{column},speaker\na.wav,Müller\nü.wav,Müller\n".encode(encoding))
        assert run(["audit", "theirs"]) == 0, (name, column, encoding)
        (THEIRS / name).unlink()


@pytest.mark.parametrize("table", ["metadata.csv", "labels.csv"])
@pytest.mark.parametrize(
    "image, cell, encoding",
    [
        ("Müller.png", "Müller.png", "cp1252"),
        ("Mu\N{COMBINING DIAERESIS}ller.png", "MÜLLER.PNG", "cp1252"),
        ("Müller.png", "Müller", "cp1252"),
        ("Jürgen/1.png", "Jürgen/1", "cp1252"),
        ("0001.png", "0001", "cp1252"),
        ("Иван.png", "Иван.png", "cp1251"),
        ("表.png", "表.png", "cp932"),
        ("表情.png", "表情.png", "cp932"),
        ("一.png", "一.png", "gbk"),
    ],
)
def test_undecodable_table_is_known_by_its_garbled_names(table, image, cell, encoding):
    tables = LabelTables([image, "other/1.png"])
    tables.add_text(table, f"file,mood\n{cell},".encode(encoding) + b"\xfc\n")
    assert list(tables.undecodable) == [table]


def test_undecodable_list_of_the_originals_is_not_taken_for_labels():
    tables = LabelTables(["人脸.png"])
    tables.add_text("sources.csv", "file,camera\n照片.jpg,1\n".encode("gbk"))
    assert not tables.undecodable


@pytest.mark.usefixtures("_registered")
def test_undecodable_table_in_or_around_a_batch_folder_is_inconclusive():
    shutil.copytree("batch", "set/batch")
    table = Path("set/labels.csv")
    table.write_bytes("file,hair colour\nbatch/images/00000000.png,žlutá\n".encode("cp1250"))
    assert run(["audit", "set"]) == 8
    table.unlink()
    assert run(["audit", "set"]) == 0
    shutil.copytree("batch", "other/dávka")
    Path("other/metadata.csv").write_bytes("file,age\ndávka/images/00000000.png,3\n".encode("cp1250"))
    assert run(["audit", "other"]) == 8
    own = Path("set/batch/metadata.jsonl")
    own.write_bytes(own.read_bytes().replace(b"red", b"r\xe9d"))
    assert run(["audit", "set/batch"]) == 8


@pytest.mark.parametrize(
    "name, content, cause",
    [
        ("labels.csv", TABLE.encode("cp1250"), "line 2 cannot be read as UTF-8"),
        ("labels.csv", f"file,{','.join(map(str, range(300)))}\nb.png,1".encode(), "the limit is 256"),
        ("labels.csv", b"picture,hair\nb.png,red\n", "no `file_name` column"),
        ("labels.csv", b"file,hair\nother.png,red\n", "does not match any image"),
        ("labels.xlsx", b"PK", "is not read as a label table"),
        ("labels.csv", b"file,score\nb.png,0,25\nc.png,1,5\n", "line 2 has more cells"),
        ("labels.tsv", b"file\tscore\nb\tc.png\t1\nc\tc.png\t2\n", "line 2 has more cells"),
    ],
    ids=["code page", "wide", "no file column", "other images", "workbook", "decimal comma", "row names"],
)
def test_publishing_labels_is_refused_for_an_unusable_table(capsys, name, content, cause):
    (THEIRS / name).write_bytes(content)
    assert run(list(PRODUCE)) == 3
    assert cause in joined(capsys.readouterr().err).rpartition("the labels cannot be published")[2]
    assert not Path("batch").exists()


@pytest.mark.parametrize(
    "name, content, code",
    [
        ("labels.xlsx", b"PK", 3),
        ("attributes.csv", b"file,hair\nalice/b.png,red\n", 3),
        ("attributes.csv", b"image_id;hair\nb;r\xe9d\n", 3),
        ("attributes.csv", b"picture,hair\nb.png,red\n", 3),
        ("attributes.jsonl", b'{"image_id": "b", "hair": "red"}', 3),
        ("log.csv", b"step,grade\n1,b\n", 0),
        ("voices.csv", b"file,grade\nb.wav,c\nother.png,c\n", 0),
        ("labels.txt", b"alice\nbob\n", 0),
        ("notes.md", b"", 0),
    ],
)
def test_person_folders_do_not_stand_in_for_a_table_that_is_passed_over(capsys, name, content, code):
    for file, person in zip(NAMES, ("alice", "alice", "bob"), strict=True):
        (THEIRS / person).mkdir(exist_ok=True)
        (THEIRS / file).rename(THEIRS / person / file)
    (THEIRS / name).write_bytes(content)
    assert run([*PRODUCE, "--folders-are-people"]) == code
    assert (f"{name} is not read as a label table" in joined(capsys.readouterr().err)) == bool(code)


def test_row_is_found_although_its_name_has_another_kind_of_space():
    tables = LabelTables(["a 1.png", "a 2.png"])
    tables.add_text("labels.csv", "file,age\na\N{NO-BREAK SPACE}1.png,30\n".encode())
    assert [row.labels(()) for row in tables.rows_of("a 1.png")] == [{"age": "30"}]
    assert not tables.rows_of("a 2.png")


@pytest.mark.parametrize(
    "table, cells, files, tied",
    [
        ("labels.csv", "0001", "0001.png 0001.txt", "0001.png"),
        ("moods.csv", "IMG_1.JPG", "faces/img_1.jpg", "faces/img_1.jpg"),
        ("labels.csv", "v1.2", "v1.2.png", "v1.2.png"),
        ("labels.csv", "1.jpg", "1.png", "1.png"),
        ("meta/labels.csv", "B/1", "a/1.png b/1.png", "b/1.png"),
        ("b/labels.csv", "1", "a/images/1.png b/images/1.png", "b/images/1.png"),
        ("labels.csv", "1", "a/1.png b/1.png", ""),
        ("labels.csv", "1", "1.png 1.jpg", ""),
        ("labels.csv", "a/1", "b/1.png", ""),
        ("a/labels.csv", "1", "a/2.png b/1.png", ""),
        ("labels.csv", "1", "a/1.png gone/1.png", ""),
        ("gone/labels.csv", "1", "a/1.png gone/2.png", ""),
        ("labels.csv", "1.jpg 1.png", "1.png", "1.png"),
        ("labels.csv", "1.jpg 1.webp", "1.png", ""),
        ("labels.csv", "1.wav", "1.png", ""),
        ("audio/metadata.csv", "1", "1.png audio/1.wav", ""),
        ("train/labels.csv", "1", "test/1.png test/labels.csv", ""),
        ("originals.csv", "1.jpg", "1.png", ""),
    ],
)
def test_row_without_the_exact_name_is_tied_only_to_the_one_image_that_it_can_mean(table, cells, files, tied):
    visible = [name for name in files.split() if name.endswith((".png", ".jpg")) and "gone" not in name]
    tables = LabelTables(visible, files.split())
    tables.add_text(table, ("image_id,mood\n" + "".join(f"{cell},calm\n" for cell in cells.split())).encode())
    assert [name for name in visible for _ in tables.rows_of(name)] == tied.split()


@pytest.mark.parametrize("names", [("Dvořák", "b", "c"), ("DVOŘÁK.PNG", "B.PNG", "C.PNG")])
def test_audit_compares_the_rows_that_produce_has_matched(image_node, names):
    table = "image_id,mood\n" + "".join(f"{name},mood of {name}\n" for name in names)
    (THEIRS / "labels.csv").write_bytes(table.encode())
    assert run(list(PRODUCE)) == 0
    submit("batch")
    assert run(["audit", "theirs"]) == 0
    (THEIRS / "labels.csv").write_bytes(table.replace("mood of", "not").encode())
    assert run(["audit", "theirs"]) == 2
    # The author's own files may be numbered too, but not as those of the batch are.
    Path("batch/labels.csv").write_text("image_id,mood\n00000001,first\n00000002,second\n")
    assert run(["audit", "batch"]) == 0


@pytest.mark.usefixtures("_registered")
@pytest.mark.parametrize("name", ["labels.txt", "Metadata.TXT", "labels.csv.txt"])
def test_audit_reads_a_table_that_was_saved_as_text(name):
    (THEIRS / "labels.csv").unlink()
    table = TABLE.replace(";", "\t")
    for content, code in (
        (table.encode("utf-16"), 0),
        (table.replace("0,25", "0,75").encode("utf-16"), 2),
        (table.encode("cp1250"), 8),
        ("kočka\npes\n".encode("cp1250"), 0),
    ):
        (THEIRS / name).write_bytes(content)
        assert run(["audit", "theirs"]) == code, content


def test_truth_values_saved_as_numbers_are_compared_in_a_copy_of_the_table():
    def write(*smiles):
        rows = (f"{name},red,30,{smile}\n" for name, smile in zip(NAMES, smiles, strict=True))
        (THEIRS / "labels.csv").write_bytes(("file,hair,age,smile\n" + "".join(rows)).encode())

    write("true", "false", "true")
    assert run(list(PRODUCE)) == 0
    submit("batch")
    for smiles, code in (((1, 0, 1), 0), ((0, 1, 0), 2), ((1, 1, 0), 2), ((0.2, 0.9, 0.4), 0)):
        write(*smiles)
        assert run(["audit", "theirs"]) == code, smiles


@pytest.mark.usefixtures("_registered")
def test_columns_that_were_not_compared_are_not_counted_as_files(capsys):
    (THEIRS / "ratings.csv").write_text("file,score,hair colour\nb.png,good,3\nc.png,good,4\n")
    (THEIRS / "votes.csv").write_text("file,score\nc.png,good\n")
    assert run(["audit", "theirs"]) == 0
    assert "score in ratings.csv" in (text := report(capsys))
    assert ".csv files" not in text


def test_table_with_row_names_is_produced_and_its_audit_gives_no_alarm():
    for at, name in enumerate(NAMES):
        (THEIRS / name).rename(THEIRS / f"{at}.png")
    rows = "".join(f'"{at + 1}","{at}.png",{20 + at},{at}\n' for at in range(3))
    (THEIRS / "labels.csv").write_text('"file_name","age","score"\n' + rows)
    assert run(list(PRODUCE)) == 0
    assert [labels["age"] for labels in ImageDataset("batch").labels] == [20, 21, 22]
    submit("batch")
    assert run(["audit", "theirs"]) == 0


def test_produce_prefers_the_metadata_table_and_publishes_no_disputed_labels(capsys):
    (THEIRS / "old").mkdir()
    (THEIRS / "old/labels.csv").write_text("file,age\nb.png,60\n")
    (THEIRS / "labels.csv").write_text("file,age\nb.png,20\n")
    assert run(list(PRODUCE)) == 3
    assert "labels.csv and old/labels.csv line 2 disagree about 'age'" in joined(capsys.readouterr().err)
    (THEIRS / "labels.csv").rename(THEIRS / "metadata.csv")
    assert run(list(PRODUCE)) == 0
    assert ImageDataset("batch").labels[1]["age"] == 20


def test_other_tables_beside_a_usable_one_do_not_stop_publishing():
    (THEIRS / "metadata.csv").write_bytes(TABLE.encode())
    (THEIRS / "labels.txt").write_text("cat\ndog\n")
    (THEIRS / "log.csv").write_text("step,loss\n1,2\n")
    assert run(list(PRODUCE)) == 0


def test_published_folders_table_has_numbers_and_may_have_any_encoding_in_an_audit(capsys):
    for folder, encoding in (("unicode", "utf-16"), ("czech", "cp1250")):
        (shutil.copytree(THEIRS, Path(folder)) / "labels.csv").write_bytes(TABLE.encode(encoding))
        receipt = output(
            capsys, "submit", "--batch", folder, "--publish-folder", "--key", "sam", "--wait", "1"
        )
        output(capsys, "fetch", receipt["link"], "--out", f"got/{folder}")
        assert run(["audit", f"got/{folder}"]) == 0
        assert run(["audit", folder]) == 0
        capsys.readouterr()
    assert run(["audit", "got"]) == 0
    assert ImageDataset("got/unicode").labels[0] == {"hair_colour": "žlutá", "score": 0.25}
    with pytest.raises(UsageError, match="line 2 cannot be read as UTF-8"):
        ImageDataset("got/czech")
    Path("czech/labels.csv").write_bytes(TABLE.replace("0,25", "0,75").encode("cp1250"))
    assert run(["audit", "czech"]) == 8


@pytest.mark.usefixtures("_registered")
def test_another_keys_published_folder_does_not_excuse_an_undecodable_table():
    (THEIRS / "labels.csv").write_bytes(TABLE.replace("0,25", "0,75").encode("cp1250"))
    with NodeClient() as node:
        node.submit(THEIRS, key=PRODUCER, publish_folder=True, wait=1)
    assert run(["audit", "theirs"]) == 8
