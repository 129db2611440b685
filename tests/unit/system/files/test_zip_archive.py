"""Zip archives: whole, damaged, and with too many members."""

import io
import struct
import zipfile

import pytest

from facechain.system.files.zip_archive import (
    END_RECORD_BYTES,
    ArchiveUnreadable,
    count_members,
    is_archive_name,
    list_members,
    open_member,
    open_zip,
)

CONTENT = bytes(range(50)) * 3


def packed(*names, method=zipfile.ZIP_DEFLATED):
    output = io.BytesIO()
    with zipfile.ZipFile(output, "w") as archive:
        for name in names:
            archive.writestr(zipfile.ZipInfo(name), CONTENT, method)
    return bytearray(output.getvalue())


def unpacked(data):
    found = {}
    with open_zip(io.BytesIO(data), max_members=3) as archive:
        for path, member in list_members(archive):
            with open_member(archive, member) as file:
                found[path] = file.read()
    return found


def test_an_archive_is_known_in_any_letters():
    assert is_archive_name("a/FACES.ZIP")
    assert not is_archive_name("faces.zip/a.png")


def test_members_ascend_by_their_stored_names():
    assert list(unpacked(packed("b", "a\\z", "a0"))) == ["a0", "a/z", "b"]


@pytest.mark.parametrize("said", [4, 1])
def test_too_many_members_are_refused_whatever_the_end_record_says(said):
    data = packed(*"abcd")
    struct.pack_into("<HH", data, len(data) - 14, said, said)
    with pytest.raises(ArchiveUnreadable, match="must have at most 3 files, but has 4"):
        unpacked(data)


@pytest.mark.parametrize(
    "method", [zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED, zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA]
)
def test_a_changed_bit_is_refused_or_leaves_the_content_whole(method):
    whole = packed("a", method=method)
    codes = set()
    for at in range(len(whole)):
        data = whole.copy()
        data[at] ^= 1
        try:
            assert unpacked(data) == {"a": CONTENT}
        except ArchiveUnreadable as error:
            codes.add(error.code)
    assert codes == {"archive-damaged", "archive-size"}


def test_the_number_of_members_is_read_without_listing_them() -> None:
    output = io.BytesIO()
    with zipfile.ZipFile(output, "w") as archive:
        for number in range(300):
            archive.writestr(str(number), b"")
        archive.comment = b"PK\x06\x06 no record" * 9
    assert count_members(output.getvalue()[-END_RECORD_BYTES:]) == 300
    long = b"PK\x06\x06" + bytes(28) + struct.pack("<Q", 3_000_000) + bytes(16)
    short = b"PK\x05\x06" + bytes(4) + b"\xff" * 12 + bytes(2)
    assert count_members(bytes(99) + long + bytes(20) + short) == 3_000_000
    assert count_members(b"no archive") == 0
