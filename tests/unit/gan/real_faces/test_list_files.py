"""Folders and archives as systems leave them: what is read, what is left out, and which file is at fault."""

import os
import subprocess
import sys
import tracemalloc
import zipfile
from pathlib import Path

import pytest

from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.list_files import list_files
from facechain.media.files import nested_archives
from facechain.system.files import file_sources


def listed(root: Path) -> tuple[list[str], IngestStatistics]:
    census = IngestStatistics()
    return [file.path for file in list_files(root, census)], census


def test_what_systems_left_is_counted_and_not_searched(tmp_path: Path) -> None:
    for name in ("a/1.png", "Thumbs.db", "$RECYCLE.BIN/S-1/x.png", "@eaDir/1.png/thumb.jpg", ".hidden/x.png"):
        path = tmp_path / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"x")
    (tmp_path / "more").symlink_to(tmp_path / "a")
    (tmp_path / "gone").symlink_to(tmp_path / "nothing")
    names, census = listed(tmp_path)
    assert names == ["a/1.png"]
    assert census.left_out == {
        "hidden or system files": 4,
        "links to folders": 1,
        "broken links or special files": 1,
    }


def test_an_archive_of_powershell_has_folders(tmp_path: Path) -> None:
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        archive.writestr("faces\\empty\\", b"")
        archive.writestr("faces\\b\\1.png", b"x")
        archive.writestr("__MACOSX/faces/._1.png", b"x")
    names, census = listed(tmp_path / "a.zip")
    assert names == ["faces/b/1.png"]
    assert census.left_out == {"hidden or system files": 1}


@pytest.mark.skipif(sys.platform == "darwin", reason="its disks hold UTF-8 names only")
def test_names_of_old_systems_are_read(tmp_path: Path) -> None:
    (tmp_path / os.fsdecode("café.png".encode("latin-1"))).write_bytes(b"x")
    assert listed(tmp_path)[0] == ["café.png"]


@pytest.mark.skipif(sys.platform == "darwin", reason="its names do not depend on the locale")
def test_names_in_utf_8_are_read_whatever_the_locale(tmp_path):
    (tmp_path / "café.png").write_bytes(b"x")
    program = (
        "import pathlib; from facechain.gan.real_faces.ingest_statistics import IngestStatistics; from facechain.gan.real_faces.list_files import list_files;"
        "print(ascii([file.path for file in list_files(pathlib.Path(), IngestStatistics())]))"
    )
    plain = os.environ | {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    told = subprocess.check_output([sys.executable, "-c", program], cwd=tmp_path, env=plain, text=True)
    assert told.strip() == ascii(["café.png"])


def test_a_damaged_member_is_named_also_in_an_archive_inside(tmp_path: Path) -> None:
    inner = tmp_path / "inner.zip"
    with zipfile.ZipFile(inner, "w") as archive:
        archive.writestr("a/1.png", b"content of a file")
    inner.write_bytes(inner.read_bytes().replace(b"content", b"CONTENT"))
    with zipfile.ZipFile(tmp_path / "outer.zip", "w") as archive:
        archive.write(inner, "deep/inner.zip")
    for root, name in ((inner, "a/1.png"), (tmp_path / "outer.zip", "deep/inner.zip/a/1.png")):
        (file,) = list_files(root, IngestStatistics())
        with pytest.raises(DatasetError, match=f"{name}.*Bad CRC"):
            [each.read() for each in list_files(root, IngestStatistics())]
        assert file.path == name


def test_too_many_files_are_refused_before_they_are_listed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(nested_archives, "FILES_MAX", 2)
    monkeypatch.setattr(file_sources, "FILES_MAX", 2)
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        for number in range(3):
            archive.writestr(f"{number}.png", b"x")
    monkeypatch.setattr(zipfile, "ZipFile", None)
    with pytest.raises(DatasetError, match=r"a\.zip.* 2 files"):
        listed(tmp_path / "a.zip")
    for number in range(3):
        (tmp_path / f"{number}.png").write_bytes(b"x")
    with pytest.raises(DatasetError, match=" 2 files"):
        listed(tmp_path)


def test_a_folder_that_cannot_be_read_is_no_empty_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def scandir(path: object) -> None:
        raise PermissionError(13, "Permission denied", str(path))

    monkeypatch.setattr(os, "scandir", scandir)
    with pytest.raises(DatasetError, match=f"{tmp_path.name}.*Permission denied"):
        listed(tmp_path)


def test_a_member_is_not_unpacked_beyond_the_size_that_it_states(tmp_path):
    with zipfile.ZipFile(tmp_path / "a.zip", "w", zipfile.ZIP_DEFLATED) as archive:
        archive.writestr("a.png", bytes(2**24))
        archive.getinfo("a.png").file_size = 100
    listing = list_files(tmp_path / "a.zip", IngestStatistics())
    file = next(listing)
    tracemalloc.start()
    try:
        with pytest.raises(DatasetError, match="CRC"):
            file.read()
        assert tracemalloc.get_traced_memory()[1] < 2**20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("method", [zipfile.ZIP_DEFLATED, zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA])
def test_a_damaged_member_is_named_however_it_was_packed(method, tmp_path):
    with zipfile.ZipFile(tmp_path / "a.zip", "w", method) as archive:
        archive.writestr("a.png", bytes(range(256)))
    data = (tmp_path / "a.zip").read_bytes()
    (tmp_path / "a.zip").write_bytes(data[:44] + b"\xff" * 40 + data[84:])
    with pytest.raises(DatasetError, match=r"a\.zip/a\.png.*again"):
        [file.read() for file in list_files(tmp_path / "a.zip", IngestStatistics())]


def test_the_order_and_names_on_which_digests_depend(tmp_path):
    for name in ("a.png", "a/b.png", "a-b/c.png", "B.png"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(b"x")
    with zipfile.ZipFile(tmp_path / "a.zip", "w") as archive:
        for name in ("d\\e.png", "d/f.png", "d.png"):
            archive.writestr(name, b"x")
    assert [file.name for file in list_files(tmp_path, IngestStatistics())] == [
        *("B.png", "a/b.png", "a-b/c.png", "a.png"),
        *("a.zip/d.png", "a.zip/d/f.png", "a.zip/d\\e.png"),
    ]


def test_members_that_a_batch_may_not_have_are_read(tmp_path):
    with zipfile.ZipFile(tmp_path / "a.zip", "w", zipfile.ZIP_BZIP2) as archive:
        archive.writestr("../a.png", b"1")
        archive.writestr("b.png", b"2")
        with pytest.warns(UserWarning, match="Duplicate name"):
            archive.writestr("b.png", b"3")
    read = [(file.path, file.read()) for file in list_files(tmp_path / "a.zip", IngestStatistics())]
    assert read == [("../a.png", b"1"), ("b.png", b"2"), ("b.png", b"3")]


@pytest.mark.skipif(sys.platform != "linux", reason="counts descriptors in /proc")
def test_one_archive_of_a_folder_is_open_at_a_time(tmp_path):
    for number in range(20):
        with zipfile.ZipFile(tmp_path / f"{number}.zip", "w") as archive:
            archive.writestr("a.png", b"x")
    before = len(list(Path("/proc/self/fd").iterdir()))
    assert (
        max(len(list(Path("/proc/self/fd").iterdir())) for _ in list_files(tmp_path, IngestStatistics()))
        < before + 5
    )
