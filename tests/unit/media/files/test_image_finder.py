"""Which files are found in folders and archives, and the limits on archives inside archives."""

import io
import os
import struct
import tracemalloc
import zipfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psutil
import pytest

from facechain.client import UsageError
from facechain.client.batch.batch_reader import read_batch
from facechain.gan.base.errors import DatasetError
from facechain.gan.real_faces.ingest_statistics import IngestStatistics
from facechain.gan.real_faces.list_files import list_files
from facechain.media.files import nested_archives
from facechain.media.files.image_finder import each_image, is_folder_or_archive, open_images
from facechain.media.formats.identification import PNG_SIGNATURE
from facechain.system.errors import FileRejected
from facechain.system.files import zip_bomb_limits

IMAGE = PNG_SIGNATURE + b"the finder decodes nothing"


def packed(members, method=zipfile.ZIP_DEFLATED):
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", method, compresslevel=6) as archive:
        for name, data in members.items():
            archive.writestr(name, data)
    return file.getvalue()


def saved(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    return path


def contents(path):
    """Return the bytes of each image by its output name, or why it cannot be read."""
    found = {}
    for image in each_image([path]):
        try:
            found[image.output_name] = image.read()
        except FileRejected as error:
            found[image.output_name] = error.message.removeprefix(image.name)
    return found


def test_first_bytes_decide_what_a_named_file_is(tmp_path):
    assert is_folder_or_archive(saved(tmp_path / "download", packed({"a.png": IMAGE})))
    assert not is_folder_or_archive(saved(tmp_path / "image.zip", IMAGE))
    assert contents(tmp_path) == {"image.zip": IMAGE}


def test_links_pipes_and_broken_archives_fail_one_by_one(tmp_path):
    saved(tmp_path / "in" / "a.png", IMAGE)
    saved(tmp_path / "in" / "cut.zip", b"PK\x03\x04")
    (tmp_path / "in" / "link.png").symlink_to(saved(tmp_path / "secret.png", IMAGE))
    (tmp_path / "in" / "loop").symlink_to(tmp_path)
    os.mkfifo(tmp_path / "in" / "pipe.png")
    assert contents(tmp_path / "in") == {
        "a.png": IMAGE,
        "cut.zip": ": the zip archive is truncated; download or copy it again",
        "link.png": " is a symbolic link, which is not followed",
        "loop": " is a symbolic link, which is not followed",
        "pipe.png": " is a pipe or device, not a regular file",
    }
    assert contents(tmp_path / "in" / "link.png") == {"link.png": IMAGE}


def test_the_output_folder_is_not_searched(tmp_path, monkeypatch):
    saved(tmp_path / "a" / "out" / "old.png", IMAGE)
    saved(tmp_path / "out" / "new.png", IMAGE)
    monkeypatch.chdir(tmp_path)
    with open_images([tmp_path], skip=Path("a/out")) as images:
        assert [image.inside for image in images] == ["out/new.png"]


def test_names_from_an_archive_can_be_written_below_a_folder(tmp_path):
    names = ["./a//b.png", "é" * 200 + "1.png", "é" * 200 + "2.png"]
    found = contents(saved(tmp_path / "a.zip", packed(dict.fromkeys(names, IMAGE))))
    written = [saved(tmp_path / "out" / name, IMAGE) for name in found]
    assert sorted(written) == sorted((tmp_path / "out").rglob("*.png"))
    assert (len(written), written[0]) == (3, tmp_path / "out" / "a" / "b.png")


def wide():
    middle = packed({"0.zip": packed({"zeros": bytes(2**24)}, zipfile.ZIP_STORED)})
    return packed({f"{number}.zip": middle for number in range(12)})


def deep():
    data = packed({"a.png": IMAGE})
    for _ in range(50):
        data = packed({"a.zip": data})
    return data


def repeated(count):
    """Return an archive whose directory lists one member many times, while its end record says 1."""
    data = packed({"a.png": IMAGE})
    start, end = data.index(b"PK\x01\x02"), data.index(b"PK\x05\x06")
    directory = data[start:end] * count
    return (
        data[:start] + directory + data[end : end + 12] + struct.pack("<II", len(directory), start) + b"\0\0"
    )


def twice_packed():
    inner = packed({"0.png": bytes(2**25)})
    return packed({f"{number}.zip": inner for number in range(30)})


BOMBS = {
    "bytes of archives inside archives": wide,
    "(more than|at most) 3": deep,
    "members that do not overlap": lambda: repeated(2),
    "do not overlap, (but has|got) 5000 in": lambda: repeated(5_000),
    "files in archives inside archives": lambda: packed({"a.zip": repeated(100_000)}),
    "a list of files of at most": lambda: packed({"a.zip": repeated(400_000)}),
    "bytes unpacked from archives inside archives": twice_packed,
}


@pytest.mark.slow
@pytest.mark.parametrize("limit", BOMBS)
def test_every_reader_refuses_a_bomb_and_names_the_limit(tmp_path, limit):
    path = saved(tmp_path / "bomb.zip", BOMBS[limit]())
    (found,) = each_image([path])
    with pytest.raises(FileRejected, match=limit):
        found.read()
    with pytest.raises(UsageError, match=limit):
        read_batch(path, skip_damaged=True)
    with pytest.raises(DatasetError, match=limit):
        list(list_files(path, IngestStatistics()))


def test_small_bombs_in_one_folder_share_the_limit(tmp_path, monkeypatch):
    monkeypatch.setattr(zip_bomb_limits, "INNER_BYTES", 2**20)
    one = packed({"a.zip": packed({"a.png": IMAGE + bytes(700_000)}, zipfile.ZIP_STORED)})
    assert list(contents(saved(tmp_path / "0.zip", one))) == ["a.zip/a.png"]
    saved(tmp_path / "1.zip", one)
    (found,) = each_image([tmp_path])
    with pytest.raises(FileRejected, match="bytes of archives inside archives"):
        found.read()


@pytest.mark.slow
def test_honest_archives_beyond_the_fixed_limits_are_read_in_little_memory(tmp_path, monkeypatch):
    for name in ("INNER_BYTES", "CONTENT_BYTES", "INNER_FILES"):
        monkeypatch.setattr(zip_bomb_limits, name, 1)
    monkeypatch.setattr(nested_archives, "NESTED_MEMORY_BYTES", 2**18)
    images = [IMAGE + os.urandom(2**16) for _ in range(200)]
    inner = {f"{number:03d}.zip": packed({"a.png": data}) for number, data in enumerate(images)}
    path = saved(tmp_path / "all.zip", packed(inner))
    tracemalloc.start()
    try:
        with open_images([path]) as found:
            peak = tracemalloc.get_traced_memory()[1]
            with ThreadPoolExecutor(4) as pool:
                assert list(pool.map(lambda image: image.read(), found)) == images
    finally:
        tracemalloc.stop()
    assert peak < path.stat().st_size / 4


@pytest.mark.parametrize("is_named_singly", [False, True])
def test_many_archives_keep_few_files_open(tmp_path, is_named_singly):
    count = 3 * nested_archives.OPEN_ARCHIVES_MAX
    for number in range(count):
        inner = packed({"b.png": IMAGE + b"inner"})
        (tmp_path / f"{number:03}.zip").write_bytes(
            packed({"a.png": IMAGE + bytes([number]), "b.zip": inner})
        )
    before = psutil.Process().num_fds()
    with open_images(sorted(tmp_path.iterdir()) if is_named_singly else tmp_path) as images:
        assert psutil.Process().num_fds() - before <= nested_archives.OPEN_ARCHIVES_MAX
        assert [image.read()[len(IMAGE) :] for image in images] == [
            data for number in range(count) for data in (bytes([number]), b"inner")
        ]
        (tmp_path / f"{count - 1:03}.zip").unlink()
        with pytest.raises(FileRejected, match="No such file"):
            images[-2].read()
    assert psutil.Process().num_fds() == before
