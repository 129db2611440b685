"""Tables as spreadsheets and people write them: the right values, or a message that names the cause."""

from collections.abc import Callable
from pathlib import Path

import pytest

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces import csv_tables
from facechain.gan.real_faces.csv_tables import read_table
from facechain.gan.real_faces.list_files import File, one_file

TEXT = 'file,identity,note\n0.png,José Müller,"a, b"\n1.png,李雷,\n'
RIGHT = [{"file": "0.png", "identity": "José Müller"}, {"file": "1.png", "identity": "李雷"}]


def stored(root: Path, data: bytes) -> File:
    path = root / "labels.csv"
    path.write_bytes(data)
    return one_file(path)


def rows(file: File) -> list[dict[str, str]] | None:
    found = read_table(file, {"file", "identity"}.issubset)
    return None if found is None else [{key: row.cells[key] for key in ("file", "identity")} for row in found]


def delimited(text: str, delimiter: str) -> str:
    return text.replace('"a, b"', "a").replace(",", delimiter)


WRITTEN: dict[str, Callable[[str], bytes]] = {
    "plain": str.encode,
    "with a byte-order mark": lambda text: text.encode("utf-8-sig"),
    "UTF-16, as 'Unicode text'": lambda text: delimited(text, "\t").encode("utf-16"),
    "UTF-16 without a mark": lambda text: text.encode("utf-16-le"),
    "big-endian UTF-16 without a mark": lambda text: text.encode("utf-16-be"),
    "semicolons": lambda text: delimited(text, ";").encode(),
    "semicolons, and the line that tells them": lambda text: f"sep=;\n{delimited(text, ';')}".encode(),
    "capitals": lambda text: text.replace("file,identity", "File,IDENTITY").encode(),
    "blanks after the commas": lambda text: text.replace(",", ", ").encode(),
    "blanks around the values": lambda text: text.replace("0.png,", " 0.png\u00a0,").encode(),
    "a title and empty rows": lambda text: f"Faces of 2024,,\n,,\n\n{text}\n,,\n\n".encode(),
    "Windows' lines": lambda text: text.replace("\n", "\r\n").encode(),
    "old Macs' lines": lambda text: text.replace("\n", "\r").encode(),
    "composed otherwise": lambda text: text.replace("é", "e\u0301").replace("ü", "u\u0308").encode(),
    "columns in another order": lambda _: "identity,x,file\nJosé Müller,,0.png\n李雷,,1.png\n".encode(),
}


@pytest.mark.parametrize("name", WRITTEN)
def test_a_table_means_the_same_however_it_was_written(name: str, tmp_path: Path) -> None:
    assert rows(stored(tmp_path, WRITTEN[name](TEXT))) == RIGHT


def test_a_code_page_is_not_guessed_and_its_line_is_named(tmp_path: Path) -> None:
    with pytest.raises(DatasetError) as caught:
        rows(stored(tmp_path, "file,identity\n0.png,Ann\n1.png,José\n".encode("cp1252")))
    told = caught.value.diagnostics()
    assert r"labels.csv line 3 cannot be read as UTF-8: 1.png,Jos\xe9" in told
    assert "save it as 'CSV UTF-8'" in told


def test_other_tables_and_open_quotes_are_told_apart(tmp_path: Path) -> None:
    assert rows(stored(tmp_path, b"image,person\n0.png,Ann\n")) is None
    assert rows(stored(tmp_path, b"")) is None
    with pytest.raises(DatasetError, match="line 2 has a quotation mark that is not closed"):
        rows(stored(tmp_path, b'file,identity\n0.png,"Ann\n1.png,Bob\n'))


def test_a_table_over_the_limit_is_refused_unread(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(csv_tables, "MAX_TABLE_BYTES", 20)
    with pytest.raises(DatasetError, match="the limit is 20 bytes"):
        rows(stored(tmp_path, TEXT.encode()))


def test_a_line_without_end_is_refused_by_its_number(tmp_path):
    with pytest.raises(DatasetError, match="line 4 is too long"):
        rows(stored(tmp_path, TEXT.encode() + b"a," * 2**20))


def test_a_code_page_is_told_by_its_line_also_where_returns_end_lines(tmp_path):
    with pytest.raises(DatasetError, match="line 3 cannot be read"):
        rows(stored(tmp_path, "file,identity\r0.png,Ann\r1.png,José\r".encode("mac-roman")))
