"""Audits of many images in one go: what is asked, written, gone on with and told in the end."""

import csv
import errno
import hashlib
import io
import json
import os
import shutil
import tarfile
import threading
import zipfile
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from facechain.cli.main import run
from facechain.cli.output_formatting.audit_file import AuditFile
from facechain.client import AsyncNodeClient, NodeClient
from support.api_thread import ApiThread
from support.commands import Capture, failure, output
from support.deadline import wait_until
from support.pictures import altered, make_picture
from support.submitting import images, produced, submit


@pytest.fixture
def faces(image_node: ApiThread, tmp_path: Path, capsys: Capture) -> Path:
    """A folder of four registered images, beside a file that is no picture."""
    path = images(tmp_path / "faces", 4)
    output(capsys, *submit(path))
    (path / "notes.txt").write_text("mine")
    return path


def lines(capsys: Capture, *arguments: str, code: int = 0) -> list[Any]:
    assert run(["audit", *arguments, "--json"]) == code
    return [json.loads(line) for line in capsys.readouterr().out.splitlines()]


def rows(path: Path) -> list[dict[str, str]]:
    return list(csv.DictReader(io.StringIO(path.read_text())))


def test_folders_archives_files_and_hashes_have_a_line_each(
    faces: Path, tmp_path: Path, capsys: Capture
) -> None:
    with zipfile.ZipFile(tmp_path / "more.zip", "w") as archive:
        archive.write(faces / "00000001.png", "a/one.png")
    digest = make_picture(2).pixel_hash.hex()
    changed = tmp_path / "changed.png"
    changed.write_bytes(altered(make_picture(3)).data)
    given = [str(faces), str(tmp_path / "more.zip"), digest, str(changed), digest]
    found = lines(capsys, *given, code=2)
    assert [item["subject"] for item in found] == [
        *(str(faces / f"0000000{number}.png") for number in range(4)),
        f"{tmp_path}/more.zip/a/one.png",
        digest,
        str(changed),
    ]
    assert [item["result"] for item in found] == ["verified"] * 6 + ["altered"]
    assert found[5]["claims"][0]["story"]["pixel_hash"] == digest
    assert run(["audit", *given]) == 2
    told = capsys.readouterr()
    assert told.out.startswith(f"VERIFIED  {faces}/00000000.png  registered as AI-generated\n")
    assert told.err == f"{faces}: left out: notes.txt\n7 audited: 6 verified, 1 altered\n"


def test_standard_input_names_hashes_and_paths(
    faces: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    given = f"{make_picture(0).pixel_hash.hex()}\r\n\n{faces}/00000001.png\n{'ab' * 32}\nnothing here\n"
    monkeypatch.setattr("sys.stdin", SimpleNamespace(buffer=io.BytesIO(given.encode())))
    found = lines(capsys, "-", code=3)
    assert [item["result"] for item in found] == ["verified", "verified", "not-found", "unreadable"]
    assert "is neither an existing file nor a hash" in found[3]["headline"]


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_a_list_is_read_as_windows_saves_it(
    faces: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture, encoding: str
) -> None:
    given = f"{make_picture(0).pixel_hash.hex()}\r\n \r\n{faces}/00000001.png\r\n"
    monkeypatch.setattr("sys.stdin", SimpleNamespace(buffer=io.BytesIO(given.encode(encoding))))
    assert [item["result"] for item in lines(capsys, "-", code=0)] == ["verified"] * 2


@pytest.mark.usefixtures("faces")
def test_standard_input_that_is_no_list_is_refused(monkeypatch: pytest.MonkeyPatch, capsys: Capture) -> None:
    monkeypatch.setattr("facechain.cli.registry.audit_many.LIST_BYTES_MAX", 100)
    for data, words in (
        (make_picture(0).data[:99], "one hash or path on each line"),
        (b"a\n" * 51, "100 bytes"),
    ):
        monkeypatch.setattr("sys.stdin", SimpleNamespace(buffer=io.BytesIO(data)))
        code, err = failure(capsys, "audit", "-")
        assert code == 3
        assert words in err


@pytest.mark.parametrize("name", ["answers.csv", "answers.jsonl"])
def test_a_repeated_command_goes_on_where_it_stopped(
    faces: Path, tmp_path: Path, capsys: Capture, silent: str, name: str
) -> None:
    out = tmp_path / name
    command = ("audit", str(faces), "--out", str(out))
    assert output(capsys, *command) == {"audited": 4, "results": {"verified": 4}, "exit_code": 0}
    whole = out.read_bytes()
    out.write_bytes(whole[:-9])
    (faces / "00000000.png").unlink()  # its answer is there
    assert output(capsys, *command)["audited"] == 4
    assert len(out.read_bytes().splitlines()) == len(whole.splitlines())
    (faces / "00000009.png").write_bytes(b"no picture")
    assert output(capsys, *command, code=3)["results"] == {"verified": 4, "unreadable": 1}
    assert output(capsys, *command, "--api", silent, code=3)["audited"] == 5


@pytest.mark.parametrize("has_locks", [True, False])
def test_two_audits_with_one_file_keep_all_results(faces, tmp_path, monkeypatch, has_locks):
    """The second audit starts when the first has opened the file, and runs until it ends or has to wait."""
    out, files, codes = tmp_path / "answers.csv", sorted(map(str, faces.glob("*.png"))), []
    second = threading.Thread(target=lambda: codes.append(run(["audit", *files[2:], "--out", str(out)])))
    add, waits = AuditFile.add, []

    def add_later(*arguments):
        if second.ident is None:
            second.start()
            wait_until(lambda: codes or waits, seconds=30, what="the second audit")
        add(*arguments)

    def refuse(*_, **__):
        raise OSError(errno.ENOLCK, "No locks available")

    monkeypatch.setattr(AuditFile, "add", add_later)
    monkeypatch.setattr("facechain.cli.output_formatting.audit_file.say", waits.append)
    if not has_locks:
        monkeypatch.setattr("facechain.system.files.locks.acquire", refuse)
    assert run(["audit", *files[:2], "--out", str(out)]) == 0
    second.join()
    assert codes == [0]
    assert bool(waits) == has_locks
    assert sorted(row["subject"] for row in rows(out)) == files


def test_a_node_that_does_not_answer_ends_it(
    faces: Path, tmp_path: Path, capsys: Capture, silent: str
) -> None:
    out = tmp_path / "answers.csv"
    (faces / "notes.txt").unlink()
    code, text = failure(capsys, "audit", str(faces), "--out", str(out), "--api", silent)
    assert (code, rows(out)) == (4, []), text
    assert output(capsys, "audit", str(faces), "--out", str(out))["audited"] == 4


def test_cells_stay_text_in_a_spreadsheet(
    faces: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: Capture
) -> None:
    monkeypatch.chdir(tmp_path)
    names = ["=1+1.png", "+a.png", "-b.png", "@c.png", "a;=d.png", "two\nlines.png", os.fsdecode(b"\xff.png")]
    for name in names:
        Path(name).write_bytes(make_picture(1).data)
    command = ("audit", "--out", "answers.csv", "--json", "--", *names)
    for _ in range(2):
        assert run(command) == 0
        assert json.loads(capsys.readouterr().out)["audited"] == len(names)
    found = [row["subject"] for row in rows(Path("answers.csv"))]
    assert found[:5] == ["'=1+1.png", "'+a.png", "'-b.png", "'@c.png", "a;'=d.png"]
    assert found[5:] == ["two\\x0alines.png", "\\udcff.png"]


def test_other_files_are_left_alone(faces: Path, tmp_path: Path, capsys: Capture) -> None:
    for name, content in (
        ("a.csv", "hello"),
        ("b.csv", "a,b\n1,2\n"),
        ("c.jsonl", "[]\n"),
        ("d.jsonl", "{}"),
    ):
        path = tmp_path / name
        path.write_text(content)
        code, text = failure(capsys, "audit", str(faces), "--out", str(path))
        assert (code, path.read_text()) == (3, content)
        assert "line 1 is not a result of an earlier audit" in text
    assert ".csv or .jsonl file" in failure(capsys, "audit", str(faces), "--out", str(tmp_path / "a"))[1]
    assert "add --subset" in failure(capsys, "audit", str(faces), "--proof", str(tmp_path / "a"))[1]


def test_programs_audit_many_as_an_iterator(faces: Path, capsys: Capture) -> None:
    given = [faces, make_picture(1).data, make_picture(2).pixel_hash.hex(), "3f7a", b"no picture"]
    with NodeClient() as node:
        found = list(node.audit_many(given))
        for first in node.audit_many(faces):
            assert first.name == str(faces / "00000000.png")
            break
    assert [item.audit is not None for item in found] == [True] * 6 + [False] * 2
    assert {str(item.audit.result) for item in found[:6] if item.audit} == {"verified"}
    assert found[4].name == "image 1"
    assert "is not a hash of 64 hex digits" in str(found[6].error)


@pytest.mark.parametrize("form", ["folder", "parent", "zip"])
def test_charts_are_left_out_only_in_a_produced_folder(faces: Path, tmp_path: Path, form: str) -> None:
    (tmp_path / "all").mkdir()
    batch = produced(tmp_path / "all" / "batch")
    for folder in (batch, faces):
        (folder / "clustering").mkdir(exist_ok=True)
        for name in ("clusters-pca.png", "other.png"):
            (folder / "clustering" / name).write_bytes(make_picture(9).data)
    (faces / "batch.json").write_text("another program's file")
    archive = Path(shutil.make_archive(str(tmp_path / "batch"), "zip", batch))
    given, top = {"folder": (batch, batch), "parent": (batch.parent, batch), "zip": (archive, archive)}[form]
    with NodeClient() as node:
        names = [item.name for item in node.audit_many([given, faces])]
    assert f"{top}/images/00000000.png" in names
    assert f"{top}/clustering/clusters-pca.png" not in names
    assert f"{top}/clustering/other.png" in names
    assert f"{faces}/clustering/clusters-pca.png" in names


def test_each_image_has_an_answer_though_blocks_arrive_meanwhile(faces, image_node):
    given = [make_picture(number % 4).data for number in range(15)]
    found = []
    with NodeClient() as node:
        for item in node.audit_many(given):
            found.append((item.name, str(item.audit.result)))
            image_node.seal()
    assert found == [(f"image {number}", "verified") for number in range(15)]


@pytest.mark.asyncio
async def test_asynchronous_programs_do_as_well(faces: Path) -> None:
    async with AsyncNodeClient() as node:
        assert [item.exit_code async for item in node.audit_many(faces)] == [0] * 4


def test_a_folder_has_the_images_that_submit_finds_in_it(faces: Path, capsys: Capture) -> None:
    (faces / "download").write_bytes(make_picture(9).data)
    (faces / "old.zip").write_bytes(b"PK\x03\x04 cut short")
    found = lines(capsys, str(faces), code=3)
    assert [item["result"] for item in found] == ["verified"] * 4 + ["not-found", "unreadable"]


def replace_in_folder(faces: Path, data: bytes) -> Path:
    file = faces / "00000001.png"
    times = file.stat()
    file.write_bytes(data)
    os.utime(file, ns=(times.st_atime_ns, times.st_mtime_ns))
    return faces


def replace_file(faces: Path, data: bytes) -> Path:
    return replace_in_folder(faces, data) / "00000001.png"


def replace_in_zip(faces: Path, data: bytes) -> Path:
    with zipfile.ZipFile(path := faces.with_suffix(".zip"), "w") as archive:
        archive.writestr("00000001.png", data)
    return path


def replace_in_tar(faces: Path, data: bytes) -> Path:
    with tarfile.open(path := faces.with_suffix(".tar.gz"), "w:gz") as archive:
        archive.add(replace_file(faces, data), "00000001.png")
    return path


def replace_in_table(faces: Path, data: bytes) -> Path:
    arrow, parquet = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")
    parquet.write_table(
        arrow.table({"image": [{"bytes": data, "path": "a.png"}]}), path := faces / "rows.parquet"
    )
    return path


@pytest.mark.parametrize("name", ["answers.csv", "answers.jsonl"])
@pytest.mark.parametrize(
    "put", [replace_in_folder, replace_file, replace_in_zip, replace_in_tar, replace_in_table]
)
def test_a_saved_answer_counts_only_for_its_bytes(
    faces: Path, tmp_path: Path, capsys: Capture, put, name: str
) -> None:
    out = tmp_path / name
    for number, code in ((1, 0), (2, 0), (99, 1), (1, 0)):
        picture = make_picture(number)
        output(capsys, "audit", str(put(faces, picture.data)), "--out", str(out), code=code)
        if number != 1:
            assert hashlib.sha256(picture.data).hexdigest() in out.read_text().splitlines()[-1]


def test_the_summary_counts_earlier_answers_and_lines_without_a_hash_are_audited_again(
    faces: Path, tmp_path: Path, capsys: Capture, silent: str
) -> None:
    out = tmp_path / "answers.csv"
    command = ["audit", str(faces), "--out", str(out)]
    assert "from_earlier_run" not in output(capsys, *command)
    assert run([*command, "--api", silent]) == 0
    assert "4 results are from an earlier run and do not cover later withdrawals" in capsys.readouterr().out
    out.write_text(out.read_text().replace(rows(out)[0]["file_hash"], ""))
    assert [output(capsys, *command)["from_earlier_run"] for _ in range(2)] == [3, 4]
    out.write_text(f"subject,result,exit_code\n{faces}/00000001.png,verified,0\n")
    replace_in_folder(faces, make_picture(99).data)
    assert output(capsys, *command, code=1)["results"] == {"verified": 3, "not-found": 1}


def test_a_saved_answer_ends_when_its_name_is_that_of_something_else(
    faces: Path, tmp_path: Path, capsys: Capture
) -> None:
    command = ("audit", str(faces), "--out", str(tmp_path / "answers.csv"))
    output(capsys, *command)
    removed, replaced, *_ = sorted(faces.glob("*.png"))
    removed.unlink()
    replaced.unlink()
    replaced.mkdir()
    assert output(capsys, *command)["results"] == {"verified": 3}


def test_an_answer_without_a_trust_anchor_is_not_kept(faces: Path, tmp_path: Path, capsys: Capture) -> None:
    command = ("audit", str(faces), "--out", str(tmp_path / "answers.csv"))
    output(capsys, *command, "--data-dir", str(tmp_path / "stranger"), code=8)
    assert output(capsys, *command)["results"] == {"verified": 4}


@pytest.mark.usefixtures("faces")
@pytest.mark.parametrize("form", ["{}  my face.png\n", "{} *my face.png\r\n", "SHA256 (my face.png) = {}\n"])
def test_a_checksum_list_shows_the_names_and_that_only_hashes_were_checked(
    monkeypatch: pytest.MonkeyPatch, capsys: Capture, form: str
) -> None:
    digest = hashlib.sha256(make_picture(1).data).hexdigest()
    monkeypatch.setattr("sys.stdin", SimpleNamespace(buffer=io.BytesIO(form.format(digest).encode())))
    assert run(["audit", "-"]) == 0
    out, err = capsys.readouterr()
    assert out.startswith(f"VERIFIED  {digest} (hash only, listed as my face.png)")
    assert "Only the listed hashes" in err
