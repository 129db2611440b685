"""Each image gets the author's labels, or there is an error that names the cause."""

import json

import pytest

from facechain.media.dataset import label_sources
from facechain.media.dataset.set_labels import read_set_labels
from facechain.system.errors import FileRejected

IMAGES = ["0.png", "1.png", "2.png"]
AGES = "file_name,age\n0.png,20\n1.png,21\n2.png,22\n"
GUESSES = "file_name,age,confidence\n0.png,60,1\n1.png,61,1\n2.png,62,1\n"
RIGHT = [{"age": 20}, {"age": 21}, {"age": 22}]


def read(files, images=IMAGES, **options):
    """Read a set whose `files` are text, bytes, None for a file that is gone, or an error."""

    def content(name):
        if (data := files.get(name)) is None:
            raise FileNotFoundError(name)
        if isinstance(data, Exception):
            raise data
        return data.encode() if isinstance(data, str) else data

    return read_set_labels(images, {*images, *files}, content, **options)


def rows(files, images=IMAGES, **options):
    labels = read(files, images, **options)
    return [labels.rows.get(image, {}) for image in images]


def lines(*values):
    return "".join(json.dumps({"file_name": f"{at}.png", **row}) + "\n" for at, row in enumerate(values))


@pytest.mark.parametrize(
    "name, content",
    [
        ("predictions.csv", GUESSES),
        ("old/labels.csv", GUESSES),
        ("labels.csv", "img,age\n0.png,1"),
        ("labels.csv", 'file,age\n0.png,"1'),
        ("labels.csv", None),
        ("1.json", '{"age": 61}'),
    ],
)
def test_metadata_table_outranks_other_tables_even_where_it_has_no_row(name, content):
    assert rows({"metadata.csv": AGES, name: content}) == RIGHT
    assert rows({"metadata.csv": AGES.replace("2.png,22\n", ""), name: content}) == [*RIGHT[:2], {}]


def test_split_without_a_metadata_table_gets_its_own_table_or_its_error():
    images = [f"{split}/{name}" for split in ("train", "test") for name in IMAGES]
    assert rows({"train/metadata.csv": AGES, "test/labels.csv": AGES}, images) == RIGHT * 2
    with pytest.raises(FileRejected, match=r"test/labels\.csv has no header row"):
        read({"train/metadata.csv": AGES, "test/labels.csv": "img,age\n0.png,1"}, images)


@pytest.mark.parametrize(
    "files, message",
    [
        ({"labels.csv": AGES, "guesses.csv": GUESSES}, "guesses.csv line 2 and labels.csv line 2"),
        (
            {"metadata.csv": AGES, "metadata.jsonl": lines({"Age": 5})},
            "metadata.csv line 2 and metadata.jsonl line 1",
        ),
        ({"labels.csv": AGES, "0.json": '{"age": 5}'}, "labels.csv line 2 and 0.json"),
        ({"labels.csv": f"{AGES}0.png,5"}, "labels.csv line 2 and labels.csv line 5"),
    ],
)
def test_rows_of_equal_rank_that_disagree_are_both_named(files, message):
    with pytest.raises(FileRejected, match=f"{message} disagree about 0.png: its 'age'"):
        read(files)


def test_tables_of_equal_rank_are_joined_if_they_agree():
    files = {"labels.csv": AGES + AGES, "more.jsonl": lines({"Age": 20, "hat": True}, {"Age": None})}
    assert rows(files) == [{"age": 20, "hat": True}, *RIGHT[1:]]


def test_caller_chooses_tables_by_path_or_pattern():
    files = {"labels.csv": AGES, "old/labels.csv": GUESSES, "metadata.csv": "broken", "0.json": '{"hat": 1}'}
    assert rows(files, tables=["labels.csv"]) == RIGHT
    assert rows(files, tables=["old/*"])[0] == {"age": 60, "confidence": 1}
    assert rows(files, tables=["labels.csv", "*.json"])[0] == {"age": 20, "hat": 1}
    with pytest.raises(FileRejected, match=r"lables\.csv is missing"):
        read(files, tables=["lables.csv"])


@pytest.mark.parametrize(
    "name, content, message",
    [
        (
            "labels.csv",
            "img,age\n0.png,20",
            "has no header row with a `file_name` column; line 1 is 'img,age'",
        ),
        ("labels.csv", "title\n" * 21 + AGES, "has no header row"),
        ("labels.csv", "", "has no header row"),
        ("attributes.csv", "img,age\n0.png,20", "has no header row"),
        ("labels.txt", "0.png 20\n", "has no header row"),
        ("labels.csv", "file_name,File Name\n0.png,1.png", "line 1 has more than one file_name column"),
        ("labels.csv", AGES.replace("21", '"21'), "line 3 has a quotation mark that is not closed"),
        ("faces.csv", AGES.replace("22", '"22'), "line 4 has a quotation mark that is not closed"),
        ("labels.csv", 'file,a,b\n0.png,"Ann,"calm"', "line 2 has a quotation mark that is not closed"),
        ("faces.csv", "file,score,age\n0.png,0,15,21\n1.png,0,25,22", "line 2 has more cells"),
        ("labels.csv", "file,person,note\n0.png,Bob,\n1.png,Lee, Ann,", "line 3 has more cells"),
        ("labels.csv", "file,person,\n0.png,Bob,\n1.png,Lee, Ann", "line 3 has more cells"),
        ("labels.csv", "score,file\n20,5,0.png\n21,5,1.png", "line 2 has more cells"),
        ("labels.csv", "id,score,file\n1,0,25,0.png\n2,0,75,1.png", "line 2 has more cells"),
        ("labels.csv", "file,mask,score\n0.png,1.png,0,5\n1.png,2.png,0,5", "line 2 has more cells"),
        ("labels.csv", "file,age\n1,0.png,20\n2,0.png,21", "line 2 has more cells"),
        ("labels.csv", "file,age\n1,0,20\n2,1,21", "line 2 has more cells"),
        pytest.param("labels.csv", AGES + "0.png," + "x" * 2**20, "line 5 is too long", id="long cell"),
        ("faces.csv", "file,name\n0.png,José".encode("cp1252"), "line 2 cannot be read as UTF-8"),
        (
            "labels.csv",
            "file,age\nother.png,1",
            "does not match any image: labels.csv line 2 names 'other.png'",
        ),
        ("metadata.jsonl", lines({"age": 1}) + "{broken", "line 2 is not a JSON object"),
        ("faces.jsonl", "{broken\n" + lines({"age": 1}), "line 1 is not a JSON object"),
        ("metadata.jsonl", lines({"age": 1}) + '{"age": 2}', "line 2 has no file_name"),
        ("metadata.csv", None, "is missing"),
        ("metadata.jsonl", "", "has no row for any image"),
        ("0.json", None, "is missing"),
        ("0.json", "[1, 2]", "is not a JSON object"),
        ("labels.xlsx", "PK", "is not in a form that facechain reads"),
        ("labels.json", '{"0.png": 1, "1.png": 2}', "is not in a form that facechain reads"),
        ("faces.csv", FileRejected("faces.csv is too large"), "is too large"),
    ],
)
def test_unusable_table_is_an_error_with_its_place_and_cause(name, content, message):
    with pytest.raises(FileRejected) as caught:
        read({name: content})
    assert f"{name} {message}" in caught.value.message


def test_unusable_table_is_an_error_beside_a_usable_one_of_equal_or_lower_rank():
    for name in ("metadata.csv", "faces.csv"):
        with pytest.raises(FileRejected, match=f"{name} line 2 has more cells"):
            read({"labels.csv": AGES, name: "file,score\n0.png,0,5"})


@pytest.mark.parametrize(
    "files",
    [
        {"log.csv": "step,loss\n0,1,5\n1,2"},
        {"log.csv": None},
        {"log.jsonl": '{"step": 0}\nnot JSON'},
        {"pairs.csv": "left,right,same\n0.png,1.png,1"},
        {"train.csv": "0.png\n1.png"},
        {"labels.txt": "cat\ndog"},
        {"metadata.json": '{"title": "Faces"}'},
        {"masks/metadata.csv": "file_name,area\n0.png,5", "masks/0.png": ""},
        {"audio/metadata.csv": "file_name,by\n0.wav,José".encode("cp1252"), "audio/0.wav": ""},
        {"originals.csv": "file,camera\n0.jpg,1"},
    ],
    ids=lambda files: next(iter(files)),
)
def test_table_about_other_things_gives_no_labels_and_no_error(files):
    assert rows(files) == [{}, {}, {}]


def test_file_that_may_be_no_label_table_does_not_stop_a_usable_one():
    doubtful = {
        "splits.csv": "name,split\n0.png,a",
        "labels.xlsx": "PK",
        "big.csv": FileRejected("too large"),
    }
    assert rows({"labels.csv": AGES, **doubtful}) == RIGHT


@pytest.mark.parametrize(
    "table",
    [
        '"file_name","age"\n"1","0.png",20\n"2","1.png",21\n"3","2.png",22\n',
        '"age","file_name"\n"7",20,"0.png"\n"3",21,"1.png"\n"9",22,"2.png"\n',
        "age,file_name\n1,20,0.png\n2,21,1.png\n3,22,2.png\n",
        "age\tfile\nc\t20\t0.png\nb\t21\t1.png\na\t22\t2.png\n",
        "file,age\n0.png,0.png,20\n1.png,1.png,21\n2.png,2.png,22\n",
        '"","file_name","age"\n"1","0.png",20\n"2","1.png",21\n"3","2.png",22\n',
        "file,age\n0.png,20,\n1.png,21,\n2.png,22,\n",
    ],
)
def test_row_names_and_trailing_commas_shift_nothing(table):
    assert rows({"labels.csv": table}) == RIGHT


@pytest.mark.parametrize(
    "first, second, values",
    [
        ("21", "70+", ["21", "70+"]),
        ("007", "8", ["007", "8"]),
        ("True", "unsure", ["True", "unsure"]),
        ("1", "0.5", [1.0, 0.5]),
        ("9007199254740993", "0.5", ["9007199254740993", "0.5"]),
        ("NA", "5", [None, 5]),
        ("1.50", ["low"], ["1.50", "low"]),
        ("TRUE", [False], [True, False]),
        ("5", [float("nan")], [5, None]),
        ("5", [2**64], ["5", str(2**64)]),
    ],
)
def test_column_has_one_type_in_all_tables(first, second, values):
    files = {"a/metadata.csv": f"file_name,x\n0.png,{first}"}
    if isinstance(second, list):
        files["b/metadata.jsonl"] = lines({"x": second[0]})
    else:
        files["b/metadata.csv"] = f"file_name,X\n0.png,{second}"
    assert repr([row["x"] for row in rows(files, ["a/0.png", "b/0.png"])]) == repr(values)


def test_removed_images_count_for_types_and_classes_but_cause_no_error():
    images = ["a/0.png", "b/0.png", "c/0.png"]
    files = {
        "a/labels.csv": "file,x\n0.png,old\n0.png,new",
        "b/labels.csv": "file,x\n0.png,5",
        "c/labels.csv": None,
    }
    labels = read(files, images, wanted=["b/0.png"])
    assert labels.rows == {"b/0.png": {"x": "5", "label": "b"}}
    assert labels.classes == {"label": ["a", "b", "c"]}


@pytest.mark.parametrize(
    "table, paths, images, tied",
    [
        ("labels.csv", r"a\0.png", "a/0.png b/0.png", "a/0.png"),
        ("labels.csv", r"C:\faces\b\0.png", "a/0.png b/0.png", "b/0.png"),
        ("labels.csv", "0.png 0.jpg", "0.png", "0.png"),
        ("labels.csv", "old/0.png", "new/0.png", "new/0.png"),
        ("labels.csv", "a/0.png b/0.png b/1.png", "a/0.png a/1.png", "a/0.png"),
        ("a/metadata.csv", "0.png 1.png 2.png", "a/0.png b/1.png 2.png", "a/0.png"),
    ],
)
def test_row_of_an_absent_image_is_not_given_to_its_namesake(table, paths, images, tied):
    text = "file,x\n" + "".join(f"{path},{at}\n" for at, path in enumerate(paths.split()))
    labels = read({table: text}, images.split())
    assert {image: row["x"] for image, row in labels.rows.items() if "x" in row} == {tied: 0}


def test_point_that_may_separate_thousands_is_not_guessed_beside_decimal_commas():
    assert rows({"labels.csv": "file;size;score\n0.png;1.234;0,5"})[0] == {"size": "1.234", "score": 0.5}
    assert rows({"labels.csv": "file;size;score\n0.png;1.234;0.5"})[0] == {"size": 1.234, "score": 0.5}


def test_fault_is_not_overlooked_because_the_first_row_is_about_an_attachment():
    with pytest.raises(FileRejected, match="line 2 has a quotation mark"):
        read({"labels.csv": 'file,x\nlogo.svg,"1\n0.png,2', "logo.svg": ""})


def test_name_that_fits_several_images_is_an_error():
    with pytest.raises(FileRejected, match="fits several images"):
        read({"faces.csv": "file,x\n0.png,2"}, ["a/0.png", "b/0.png"])
    with pytest.raises(FileRejected, match=r"line 3 names '0\.png', which fits several images"):
        read({"labels.csv": "file,x\n1.png,1\n0.png,2"}, ["a/0.png", "b/0.png", "b/1.png"])


def test_class_folders_give_way_to_a_metadata_table_or_a_column_of_that_name():
    images = ["a/0.png", "b/1.png"]
    assert rows({"labels.csv": "file,x\n0.png,1"}, images) == [{"x": 1, "label": "a"}, {"label": "b"}]
    assert rows({"labels.csv": "file,Label\n0.png,1"}, images) == [{"label": 1}, {}]
    assert rows({"metadata.csv": "file,x\n0.png,1"}, images) == [{"x": 1}, {}]
    assert rows({}, ["train/0.png", "test/1.png"]) == [{}, {}]


@pytest.mark.parametrize("name", ["metadata.jsonl", "a.json"])
def test_row_that_is_repeated_beyond_the_limit_is_refused(monkeypatch, name):
    images = ["a.1.png", "a.2.png"]
    files = {name: json.dumps({"file_names": images, "text": "x" * 100})}
    assert [row["text"] for row in rows(files, images)] == ["x" * 100] * 2
    monkeypatch.setattr(label_sources, "REPEATED_CHARACTERS_MAX", 100)
    with pytest.raises(FileRejected, match="is about several images"):
        read(files, images)


def test_a_row_follows_a_moved_image_but_not_into_another_split():
    files = {"labels.csv": "file,age\ntrain/0.png,20\n"}
    assert rows(files, ["images/0.png"]) == [{"age": 20}]
    with pytest.raises(FileRejected, match="does not match any image"):
        rows(files, ["test/0.png"])


def test_a_split_with_nothing_but_gaps_leaves_a_column_of_numbers():
    files = {"train/metadata.jsonl": lines({"age": 20}), "test/metadata.csv": "file_name,age\n0.png,NA\n"}
    assert rows(files, ["train/0.png", "test/0.png"]) == [{"age": 20}, {"age": None}]
