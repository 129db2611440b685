"""`mark`, `read`, `detect`, `audit` and `submit` find the same images in an untidy folder and in its zip archive."""

import io
import json
import zipfile
from pathlib import Path

import pytest
from PIL import Image

from facechain.cli.main import run
from facechain.client.batch.batch_reader import read_batch
from support.submitting import submit

IMAGES = [
    "UPPER.JPG",
    "a.png",
    "clear.png",
    "deep/16-bit.png",
    "deep/MORE.ZIP/b.webp",
    "moving.gif",
    "no-ending",
]


def image(form, seed, mode="RGB", **options):
    file = io.BytesIO()
    Image.effect_mandelbrot((64, 64), (-2, -1, seed / 10, 1), 50).convert(mode).save(file, form, **options)
    return file.getvalue()


def packed(files):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, data in files.items():
            archive.writestr(name, data)
    return file.getvalue()


@pytest.fixture(params=["untidy", "untidy.zip", "download"])
def untidy(request, tmp_path):
    files = {
        "a.png": image("PNG", 1),
        "UPPER.JPG": image("JPEG", 2),
        "no-ending": image("PNG", 3),
        "clear.png": image("PNG", 4, "P", transparency=0),
        "moving.gif": image("GIF", 5, save_all=True, append_images=[Image.new("RGB", (64, 64), "red")]),
        "deep/16-bit.png": image("PNG", 6, "I;16"),
        "deep/MORE.ZIP": packed({"b.webp": image("WEBP", 7), "b.txt": b"a caption"}),
        "notes.txt": b"mine",
        ".hidden.png": image("PNG", 8),
        "__MACOSX/._a.png": b"\0\5\x16\7",
        "Thumbs.db": b"x",
    }
    path = tmp_path / request.param
    if request.param != "untidy":
        path.write_bytes(packed(files))
        return path
    for name, data in files.items():
        (path / name).parent.mkdir(parents=True, exist_ok=True)
        (path / name).write_bytes(data)
    return path


@pytest.mark.usefixtures("image_node")
def test_all_five_commands_find_and_leave_out_the_same_files(untidy, tmp_path, capsys):
    def printed(*arguments):
        code = run([*arguments, "--json"])
        out, err = capsys.readouterr()
        assert [line for line in err.splitlines() if "left out" in line and "TrustMark" not in line] == [
            f"{untidy}: left out: deep/MORE.ZIP/b.txt, notes.txt",
            f"{untidy}: left out hidden and system files: .hidden.png, Thumbs.db, __MACOSX",
        ]
        return code, out, err

    assert run(["certificate", "new", "Example GmbH"]) == 0
    capsys.readouterr()
    expected = [f"{untidy}/{name}" for name in IMAGES]
    assert printed(*submit(untidy, "--wait", "1", "--yes"))[0] == 0
    assert list(read_batch(untidy).names) == IMAGES
    for command, key, exit_code in (
        ("audit", "subject", 0),
        ("detect", "picture", 0),
        ("read", "subject", 1),
    ):
        code, out, err = printed(command, str(untidy))
        assert code == exit_code, err
        assert [json.loads(line)[key] for line in out.splitlines()] == expected
    marked = tmp_path / "marked"
    code, out, err = printed("mark", str(untidy), "--out", str(marked))
    assert code == 0, err
    assert [(row["picture"], row["copy"]) for row in json.loads(out)] == [
        (f"{untidy}/{name}", f"{marked}/{name}") for name in IMAGES
    ]
    assert run(["read", str(marked), "--json"]) == 0
    assert [json.loads(line)["result"] for line in capsys.readouterr().out.splitlines()] == ["marked"] * len(
        IMAGES
    )


@pytest.mark.usefixtures("image_node")
def test_all_commands_refuse_an_archive_beyond_a_limit_and_all_but_mark_a_link(tmp_path: Path, capsys):
    folder = tmp_path / "linked"
    folder.mkdir()
    (tmp_path / "private.png").write_bytes(image("PNG", 1))
    (folder / "a.png").symlink_to(tmp_path / "private.png")
    deep = packed({"a.png": image("PNG", 1)})
    for _ in range(4):
        deep = packed({"a.zip": deep})
    (tmp_path / "deep.zip").write_bytes(deep)
    assert run(["certificate", "new", "Example GmbH"]) == 0
    mark = ["mark", str(tmp_path / "deep.zip"), "--out", str(tmp_path / "out")]
    for path, reason, more in (
        (folder, "is a symbolic link, which is not followed", []),
        (tmp_path / "deep.zip", "more than 3 archives", [mark]),
    ):
        others = [[command, str(path)] for command in ("read", "detect", "audit")]
        for arguments in (submit(path), *more, *others):
            assert run(arguments) == 3
            assert reason in " ".join("".join(capsys.readouterr()).split()), arguments


@pytest.mark.usefixtures("data_dir")
def test_mark_follows_links_to_files_and_leaves_out_other_links(tmp_path, capsys):
    folder, out = tmp_path / "linked", tmp_path / "out"
    folder.mkdir()
    (tmp_path / "elsewhere.png").write_bytes(image("PNG", 1))
    (folder / "a.png").symlink_to(tmp_path / "elsewhere.png")
    (folder / "parent").symlink_to(tmp_path)
    (folder / "loop").symlink_to(folder / "loop")
    assert run(["certificate", "new", "Example GmbH"]) == 0
    assert run(["mark", str(folder), "--out", str(out)]) == 0
    assert "loop, parent" in capsys.readouterr().err
    assert list(out.iterdir()) == [out / "a.png"]
    assert run(["read", str(out / "a.png")]) == 0
    (folder / "gone.png").symlink_to(tmp_path / "nothing")
    assert run(["mark", str(folder), "--out", str(out)]) == 3
    assert "symbolic link that does not point" in capsys.readouterr().err


@pytest.mark.usefixtures("data_dir")
def test_a_gif_is_refused_a_watermark_with_a_way_out(tmp_path, capsys):
    (tmp_path / "a.gif").write_bytes(image("GIF", 1))
    assert run(["certificate", "new", "Example GmbH"]) == 0
    assert run(["mark", str(tmp_path / "a.gif"), "--out", str(tmp_path / "out"), "--watermark"]) == 3
    assert "mark it without a watermark" in capsys.readouterr().err
