from pathlib import Path

import pytest

from facechain.consensus.base.hashing import sha256
from facechain.media.pixels.pixel_hashing import ImageRejected
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.image_file_storage import PARALLEL_CHECK_BYTES, ImageFileStore, media_type
from facechain.node.api.base.limits import OBJECT_BYTES_MAX
from support.pictures import make_picture
from support.portrait import portrait_file


def test_what_was_put_is_got_again_and_counted_after_reopening(tmp_path: Path) -> None:
    folder = ImageFileStore(tmp_path / "objects").open()
    picture = make_picture(1)
    assert folder.get(picture.file_hash) is None
    assert folder.put(picture.file_hash, picture.data)
    assert not folder.put(picture.file_hash, picture.data)
    again = ImageFileStore(tmp_path / "objects").open()
    assert again.get(picture.file_hash) == picture.data
    assert picture.file_hash in again
    assert (again.count, again.size_bytes) == (1, len(picture.data))
    assert media_type(picture.data) == "image/png"


def test_unfinished_files_are_removed_at_the_next_start(tmp_path: Path) -> None:
    scratch = tmp_path / "ab" / ".unfinished"
    scratch.parent.mkdir()
    scratch.write_bytes(b"half")
    assert ImageFileStore(tmp_path).open().count == 0
    assert not scratch.exists()


def test_a_file_that_a_power_cut_damaged_can_come_again(tmp_path):
    folder = ImageFileStore(tmp_path).open()
    picture = make_picture(1)
    folder.put(picture.file_hash, picture.data)
    (file,) = tmp_path.glob("??/*")
    file.write_bytes(picture.data[:-1] + b"\0")
    assert folder.get(picture.file_hash) is None
    assert folder.put(picture.file_hash, picture.data)
    assert folder.get(picture.file_hash) == picture.data


def test_the_quota_holds(tmp_path: Path) -> None:
    picture = make_picture(1)
    folder = ImageFileStore(tmp_path, quota_bytes=len(picture.data) - 1).open()
    with pytest.raises(ApiProblem) as caught:
        folder.put(picture.file_hash, picture.data)
    assert (caught.value.status, caught.value.code) == (507, "object-quota")
    assert not list(tmp_path.rglob("*.*"))


def test_bytes_that_are_no_image_or_too_many_are_refused(tmp_path: Path) -> None:
    folder = ImageFileStore(tmp_path).open()
    with pytest.raises(ImageRejected):
        folder.put(sha256(b"text"), b"text")
    large = bytes(OBJECT_BYTES_MAX + 1)
    with pytest.raises(ApiProblem, match="oversized"):
        folder.put(sha256(large), large)
    with pytest.raises(ApiProblem, match="object-mismatch"):
        folder.put(sha256(b"other"), make_picture(1).data)


def test_files_that_are_checked_in_parallel_are_stored_up_to_the_first_damaged_one(tmp_path):
    contents = [
        portrait_file(1, 200),
        portrait_file(2, 200, "JPEG"),
        portrait_file(3, 200)[:-900],
        portrait_file(4, 200),
    ]
    assert sum(map(len, contents)) > PARALLEL_CHECK_BYTES * len(contents)
    store, files = ImageFileStore(tmp_path).open(), [(sha256(data), data) for data in contents]
    with pytest.raises(ImageRejected):
        store.keep_all(files)
    assert [digest in store for digest, _ in files] == [True, True, False, False]
    assert store.keep_all([files[0], files[3], files[3]]) == 1
