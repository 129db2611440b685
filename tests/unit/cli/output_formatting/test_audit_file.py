"""The file of `audit --out` is gone on with in whatever form a spreadsheet saved it, and no answer is lost."""

import csv
import io

import pytest

from facechain.cli.errors import UsageError
from facechain.cli.output_formatting.audit_file import open_audit_file
from facechain.cli.output_formatting.bulk_audit_lines import COLUMNS
from facechain.client.auditing.image.bulk_audit import Audited

NAMES = ["first/a,b.png", "first/café;1.png", 'first/"c".png']


def unreadable(name):
    return Audited(name=name, audit=None, error=UsageError(name, expected="an image", got="text"))


def write(path, names):
    with open_audit_file(path) as file:
        for name in names:
            file.add(unreadable(name))


def subjects(path):
    with open_audit_file(path) as file:
        saved = path.read_bytes()
        for row in file.rows:
            assert row.exit_code == 3
            file.add(unreadable(row.subject))
        assert path.read_bytes() == saved, "an answer that is there already was not recognised"
        return [row.subject for row in file.rows]


def table(rows, **options):
    text = io.StringIO()
    csv.writer(text, **options).writerows(rows)
    return text.getvalue()


SAVED = {
    "byte-order mark": lambda rows: table(rows).encode("utf-8-sig"),
    "semicolons": lambda rows: table(rows, delimiter=";").encode(),
    "all quoted": lambda rows: table(rows, quoting=csv.QUOTE_ALL).encode("utf-8-sig"),
    "cleared rows": lambda rows: table([rows[0], [], *rows[1:], [""] * len(COLUMNS)]).encode(),
    "carriage returns": lambda rows: table(rows, lineterminator="\r").encode(),
    "no last line end": lambda rows: table(rows).rstrip().encode(),
    "code page": lambda rows: table(rows).encode("cp1252"),
    "utf-16 with tabs": lambda rows: table(rows, delimiter="\t").encode("utf-16"),
    "sep line": lambda rows: ("sep=;\r\n" + table(rows, delimiter=";")).encode(),
    "other columns": lambda rows: table(
        [["a\nnote" if row[2] == "3" else "Notes", *row[::-1]] for row in rows]
    ).encode(),
    "heading in words": lambda rows: table(rows).replace("exit_code", "Exit Code").encode(),
    "decimals": lambda rows: table(rows).replace(",3,", ",3.00,").encode(),
}


@pytest.mark.parametrize("form", SAVED)
def test_answers_are_added_to_a_file_that_a_spreadsheet_saved(tmp_path, form):
    path = tmp_path / "answers.csv"
    write(path, NAMES)
    saved = SAVED[form](list(csv.reader(path.read_text("utf-8").splitlines())))
    path.write_bytes(saved)
    write(path, ["second/é.png"])
    assert path.read_bytes().startswith(saved)
    assert subjects(path) == [*NAMES, "second/é.png"]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["answers.csv", "answers.jsonl"])
def test_a_file_that_ends_anywhere_keeps_its_whole_answers(tmp_path, name):
    path = tmp_path / name
    write(path, NAMES)
    whole = path.read_bytes()
    heading_lines = int(name.endswith(".csv"))
    for size in range(len(whole)):
        path.write_bytes(whole[:size])
        write(path, ["last.png"])
        finished = max(0, whole[: size + 1].count(b"\n") - heading_lines)
        assert subjects(path) == [*NAMES[:finished], "last.png"], size


@pytest.mark.parametrize("line", ["total,3\n", '"open quote,verified,0\n', "a.png,verified,99\n"])
def test_a_line_that_is_no_answer_is_named_and_nothing_is_cut(tmp_path, line):
    path = tmp_path / "answers.csv"
    write(path, ["a.png", "b.png"])
    heading, *answers = path.read_text().splitlines(keepends=True)
    content = "".join([heading, line, *answers]).rstrip()
    path.write_text(content)
    with pytest.raises(UsageError, match="line 2 is not a result"):
        write(path, ["c.png"])
    assert path.read_text() == content
