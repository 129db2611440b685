"""Recognises files that stand where data should be and cannot be read as it, and says what to do about them."""

import re
from typing import Final

POINTER: Final = (
    "it is a Git LFS pointer, so the file itself was not downloaded; install Git LFS and run `git lfs pull`"
)
SPLIT_ZIP: Final = (
    "it is one part of a split zip archive, which is not supported; unpack the archive with the program that "
    "made it, or pack the files into separate, self-contained zip archives"
)
CUT_ZIP: Final = "the zip archive is truncated; download or copy it again"
_SPLIT_ZIP_START: Final = b"PK\x07\x08PK\x03\x04"
_POINTER_START: Final = b"version https://git-lfs.github.com/spec/"
_ARCHIVES: Final = {
    "xz": rb"\xfd7zXZ\x00",
    "Zstandard": rb"\x28\xb5\x2f\xfd",
    "bzip2": rb"BZh[1-9]1AY&SY",
    "7-Zip": rb"7z\xbc\xaf\x27\x1c",
    "RAR": rb"Rar!\x1a\x07",
    "LZ4": rb"\x04\x22\x4d\x18",
    "gzip": rb"\x1f\x8b\x08",
}


def why_unreadable(head: bytes) -> str | None:
    """Return the cause and the next step for a file that starts with `head` and is no tar archive, or else None."""
    if head.startswith(_POINTER_START):
        return POINTER
    if head.startswith(_SPLIT_ZIP_START):
        return SPLIT_ZIP
    for name, start in _ARCHIVES.items():
        if re.match(start, head):
            return f"it is an archive or a compressed file in {name} format; unpack it first"
    return None
