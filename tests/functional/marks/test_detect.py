"""`facechain detect`, as somebody would use it who found a picture."""

import io
import json
import sys
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from support.api_thread import ApiThread
from support.commands import Capture, report
from support.marking import chain, marker
from support.pictures import make_picture
from support.submitting import submit


@pytest.fixture
def found(tmp_path: Path, image_node: ApiThread, capsys: Capture) -> Path:
    """Pictures that came from somewhere: a marked and registered one, copies of it, and a stranger."""
    batch, folder = tmp_path / "batch", tmp_path / "found"
    batch.mkdir()
    folder.mkdir()
    with marker() as mark:
        marked = mark(make_picture(1, side=64).data)
    (batch / "0.png").write_bytes(marked)
    assert run(submit(batch, "--wait", "1")) == 0
    (folder / "a-marked.png").write_bytes(marked)
    with Image.open(io.BytesIO(marked)) as opened:
        opened.save(folder / "b-stripped.png")
        opened.convert("RGB").save(folder / "c-recoded.jpg", quality=75)
    (folder / "d-stranger.png").write_bytes(make_picture(900, side=64).data)
    capsys.readouterr()
    return folder


def detected(capsys: Capture, *arguments: object) -> tuple[int, dict[str, tuple[str, str | None]]]:
    """Return the exit code, and result and certainty of each layer of the answer about one picture."""
    code = run(["detect", *map(str, arguments), "--json"])
    content = json.loads(capsys.readouterr().out)
    assert content["exit_code"] == code
    return code, {item["layer"]: (item["result"], item["sure"]) for item in content["layers"]}


def test_each_copy_is_found_by_the_layer_that_is_left(
    found: Path, tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = tmp_path / "root.pem"
    root.write_bytes(chain().root)
    code, layers = detected(capsys, found / "a-marked.png", "--trust", root)
    assert code == 0
    assert layers["signed manifest"] == ("marked", "high")
    assert layers["exact pixels"][0] == "marked"
    code, layers = detected(capsys, found / "b-stripped.png")
    assert (code, layers["signed manifest"], layers["exact pixels"][0]) == (0, ("not-found", None), "marked")
    code, layers = detected(capsys, found / "c-recoded.jpg")
    assert (code, layers["exact pixels"][0], layers["look"]) == (2, "not-found", ("altered", "medium"))
    monkeypatch.setitem(sys.modules, "c2pa", None)
    code, layers = detected(capsys, found / "a-marked.png")
    assert (code, layers["signed manifest"]) == (0, ("marked", "low")), "nobody checked its signature"


def test_a_folder_has_a_line_for_each_picture_and_without_a_node_files_still_speak(
    found: Path, silent: str, capsys: Capture
) -> None:
    (found / "notes.txt").write_text("no picture")
    (found / "e-damaged.png").write_bytes(b"\x89PNG")
    assert run(["detect", str(found)]) == 2
    counts = "5 images: 1 altered, 1 unreadable, 1 not found, 2 marked"
    assert capsys.readouterr().out.startswith(f"ALTERED: {counts}")
    assert run(["detect", str(found), "--verbose"]) == 2
    told = capsys.readouterr()
    assert [line.split("  ")[0] for line in told.out.splitlines()] == [
        *("MARKED", "MARKED", "ALTERED", "NOT FOUND", "UNREADABLE")
    ]
    assert counts in told.err

    assert detected(capsys, found / "a-marked.png", "--api", silent)[0] == 0
    assert run(["detect", str(found / "d-stranger.png"), "--api", silent]) == 4
    assert "not checked: could not reach the node at" in report(capsys)


def test_what_is_no_picture_is_refused(tmp_path: Path, silent: str, capsys: Capture) -> None:
    (tmp_path / "notes.txt").write_text("no picture")
    assert run(["detect", str(tmp_path / "notes.txt"), "--api", silent]) == 3
    assert run(["detect", str(tmp_path / "none.png"), "--api", silent]) == 3
    (tmp_path / "empty").mkdir()
    assert run(["detect", str(tmp_path / "empty"), "--api", silent]) == 3
    assert "contains no image" in report(capsys)


@pytest.mark.parametrize("name, notes", [("a-marked.png", 1), ("", 1), ("d-stranger.png", 0)])
def test_extra_that_would_check_a_signature_is_named(found, capsys, monkeypatch, name, notes):
    monkeypatch.setitem(sys.modules, "c2pa", None)
    run(["detect", str(found / name), "--json"])
    out, err = capsys.readouterr()
    assert (err.count("install the 'c2pa' extra"), out.count("needs the extra 'c2pa'")) == (notes, notes)
    assert "pip install" not in out
