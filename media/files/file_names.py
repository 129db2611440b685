"""Names of files as people, Windows, macOS and their packers leave them.

Owns which files are litter of a system, what a member of a zip archive is called, and when two names mean the same
file. It looks at names alone: whoever asks has listed the folder or opened the archive.
"""

from __future__ import annotations

import re
import struct
import unicodedata
import zlib
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from zipfile import ZipInfo

LITTER_NAMES: Final = frozenset({"thumbs.db", "ehthumbs.db", "desktop.ini", "picasa.ini", "icon\r"})
"""Files that systems and viewers leave in folders, lower-case."""

LITTER_FOLDERS: Final = frozenset(
    {"__macosx", "$recycle.bin", "recycler", "#recycle", "system volume information", "lost+found", "@eadir"}
)
"""Folders that systems make, lower-case: resource forks, deleted files, thumbnails."""

UTF_8_NAME: Final = 0x800
"""Flag of a member whose name is UTF-8; other names are in the code page of whoever packed them."""

_UNICODE_PATH: Final = 0x7075
_WIDE: Final = "[\u3005-\u3007\u3040-\u30ff\u4e00-\u9fff]"
_JAPANESE: Final = re.compile(f"{_WIDE}{{2}}|(?<![A-Za-z]){_WIDE}(?![A-Za-z])")
"""Japanese characters side by side, or one without a Latin letter beside it.

A European name that is read as Japanese has single ones, each in the place of an accented letter and the next one.
"""

_HAN: Final = "\u4e00-\u9fff"
_CHINESE: Final = re.compile(f"[{_HAN}]{{2}}")
_ALONE: Final = re.compile(f"(?<![A-Za-z{_HAN}])[{_HAN}]{{2,}}(?![A-Za-z{_HAN}])")
"""A Chinese word without a Latin letter beside it: the wider code pages find two characters in `Hélène`."""

_CODE_PAGES: Final = (("gb2312", _CHINESE), ("cp932", _JAPANESE), ("gbk", _ALONE), ("cp950", _ALONE))
"""Encodings of names that are no UTF-8, the narrowest first, each with what one of the names must then hold.

Where one is taken for another, the characters are wrong, but the second byte of none counts as a backslash.
"""


def is_litter(path: str) -> bool:
    """Tell whether a path below a folder is hidden or was made by a system, and not by whoever filled the folder."""
    return bool(litter_of(path))


def litter_of(path: str) -> str:
    """Return the part of a path down to the file or folder that makes it litter, "" when nothing does."""
    parts = path.split("/")
    for count, part in enumerate(parts, 1):
        is_hidden = part.startswith(".") and part not in {".", ".."}
        is_file = count == len(parts)
        if is_hidden or part.lower() in LITTER_FOLDERS or (is_file and part.lower() in LITTER_NAMES):
            return "/".join(parts[:count])
    return ""


def same_name(path: str) -> str:
    """Return what is equal for two spellings of one path: composed or not, either slash, any letters."""
    plain = unicodedata.normalize("NFC", path).replace("\\", "/").casefold()
    return "/".join(part.strip() for part in plain.split("/") if part not in {"", "."})


def member_paths(members: Iterable[ZipInfo]) -> list[str]:
    """Return the path of each member, in their order, with `/` between folders whatever packed them."""
    listed = list(members)
    codec = _legacy_codec([_stored(member) for member in listed if not _is_marked(member)])
    return [_path(member, codec) for member in listed]


def _path(member: ZipInfo, codec: str) -> str:
    name = _unicode_path(member)
    if name is None:
        name = member.orig_filename if _is_marked(member) else _stored(member).decode(codec)
    return name.split("\0", 1)[0].replace("\\", "/")


def _is_marked(member: ZipInfo) -> bool:
    return bool(member.flag_bits & UTF_8_NAME)


def _stored(member: ZipInfo) -> bytes:
    """Return an unmarked name as it is stored; the standard library has read it as code page 437."""
    return member.orig_filename.encode("cp437", "replace")


def _legacy_codec(names: list[bytes]) -> str:
    """Return the encoding of an archive's unmarked names: UTF-8, one of East Asian Windows, or the format's own."""
    for codec, sign in (("utf-8", None), *_CODE_PAGES):
        try:
            read = [name.decode(codec) for name in names]
        except UnicodeDecodeError:
            continue
        if sign is None or any(map(sign.search, read)):
            return codec
    return "cp437"


def _unicode_path(member: ZipInfo) -> str | None:
    """Return the name in the extra field of Info-ZIP (APPNOTE 4.6.9), None without one that belongs to the name."""
    extra, at = member.extra, 0
    while at + 4 <= len(extra):
        kind, size = struct.unpack_from("<HH", extra, at)
        field = extra[at + 4 : at + 4 + size]
        if kind == _UNICODE_PATH and len(field) > 5 and field[0] == 1:
            is_of_name = int.from_bytes(field[1:5], "little") == zlib.crc32(_stored(member))
            return field[5:].decode("utf-8", "replace") if is_of_name else None
        at += 4 + size
    return None
