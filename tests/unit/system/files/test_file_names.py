"""Names as Windows, macOS and their packers write them."""

import struct
import zipfile
import zlib

import pytest

from facechain.system.files.file_names import comparable_path, is_system_file, member_paths


def members(names: list[bytes], *, extra: bytes = b"") -> list[zipfile.ZipInfo]:
    """Return what the standard library makes of names that are not marked as UTF-8."""
    found = [zipfile.ZipInfo(name.decode("cp437")) for name in names]
    for member in found:
        member.extra = extra
    return found


@pytest.mark.parametrize(
    "names, paths",
    [
        ([rb"faces\0.png", rb"faces\a\1.png"], ["faces/0.png", "faces/a/1.png"]),
        (["写真/表1.png".encode("cp932")], ["写真/表1.png"]),
        (["顔1.png".encode("cp932")], ["顔1.png"]),
        (["ソフト.png".encode("cp932"), b"a.png"], ["ソフト.png", "a.png"]),
        (["château.png".encode("cp437"), "Köln.png".encode("cp437")], ["château.png", "Köln.png"]),
        (["照片/人脸.png".encode("gbk"), "头像.png".encode("gbk")], ["照片/人脸.png", "头像.png"]),
        (["照片\\忠誠.png".encode("gbk")], ["照片/忠誠.png"]),
        (["照片/成功.png".encode("big5")], ["照片/成功.png"]),
        (["Foto às 10.png".encode("cp437")], ["Foto às 10.png"]),
        (["Hélène.png".encode("cp437"), "Frédéric.png".encode("cp437")], ["Hélène.png", "Frédéric.png"]),
        (["café.png".encode()], ["café.png"]),
        ([b"Screenshot at 10:30.png"], ["Screenshot at 10:30.png"]),
    ],
)
def test_members_have_the_names_that_people_gave_them(names: list[bytes], paths: list[str]) -> None:
    assert member_paths(members(names)) == paths


def test_a_marked_name_is_utf_8_and_an_extra_field_tells_the_true_one() -> None:
    marked = zipfile.ZipInfo("ソ\\顔.png")
    marked.flag_bits = 0x800
    assert member_paths([marked]) == ["ソ/顔.png"]
    field = b"\x01" + struct.pack("<I", zlib.crc32(b"Jos_.png")) + "José.png".encode()
    extra = struct.pack("<HH", 0x7075, len(field)) + field
    assert member_paths(members([b"Jos_.png"], extra=extra)) == ["José.png"]
    times = struct.pack("<HHB", 0x5455, 1, 0)
    assert member_paths(members([b"Jos_.png"], extra=times + extra)) == ["José.png"]
    assert member_paths(members([b"renamed.png"], extra=extra)) == ["renamed.png"]


def test_junk_files_are_recognised_in_any_letter_case() -> None:
    junk_files = (
        "$RECYCLE.BIN/S-1/x.png",
        "a/Thumbs.db",
        "__MACOSX/._x.png",
        ".DS_Store",
        "@eaDir/x.jpg",
        "Picasa.ini",
    )
    assert all(map(is_system_file, junk_files))
    assert not any(map(is_system_file, ("a/b.png", "thumbs/x.png", "recycle/x.png")))


def test_spellings_of_one_path_are_the_same() -> None:
    assert comparable_path("Faces\\Jose\u0301 .PNG") == comparable_path("./faces/Jos\u00e9 .png")
    assert comparable_path("a/b.png") != comparable_path("b.png")
