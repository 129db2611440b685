"""Handles the quirks of file names from Windows, macOS and their zip tools.

It recognises hidden and system files, decodes the names of zip members, and normalises paths for comparison.
It works on names alone and does no I/O.
"""

import re
import struct
import unicodedata
import zlib
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from zipfile import ZipInfo

BATCH_FILE: Final = "batch.json"
IMAGES: Final = "images"
STAGE_FILE: Final = "stage.json"
"""The provenance that `generate` and the training commands write. A batch folder has it in `BATCH_FILE`."""
SAMPLES: Final = "samples"
"""The folder in which a training run keeps grids of its generator's faces."""
NUMBERING_FILE: Final = "facechain-watermarks.json"
"""The name of the JSON file in which `facechain mark` records which number it hid in each image's watermark."""
ORIGIN_FILE: Final = "facechain-origin.json"
"""The name of the file with which `facechain mark` says that copies in the same folder show real faces."""
MARK_FILES: Final = frozenset({NUMBERING_FILE, ORIGIN_FILE})
"""The files that `facechain mark` leaves beside its copies, and that are therefore not reported as skipped."""
SYSTEM_FILE_NAMES: Final = frozenset({"thumbs.db", "ehthumbs.db", "desktop.ini", "picasa.ini", "icon\r"})
"""Lower-case names of files that operating systems and image viewers leave in folders."""

SYSTEM_FOLDER_NAMES: Final = frozenset(
    {"__macosx", "$recycle.bin", "recycler", "#recycle", "system volume information", "lost+found", "@eadir"}
)
"""Lower-case names of system folders for resource forks, deleted files and thumbnails."""

NAS_FOLDER_NAMES: Final = frozenset({"@recycle", "@recently-snapshot", "#snapshot"})
"""Lower-case names of further folders in which QNAP's and Synology's network drives keep deleted files.

They are skipped only where photographs are collected. Published file lists may include them, so they cannot
become system folders.
"""

_HIDDEN_JUNK: Final = re.compile(
    r"\._.*|\.(ds_store|localized|directory|fseventsd|spotlight-v100|temporaryitems|trashes|trash-\d+|volumeicon\.icns)",
    re.DOTALL,
)
"""Matches the lower-case names of the hidden files and folders that macOS and Linux desktops create."""

UTF_8_NAME: Final = 0x800
"""The zip flag for a UTF-8 member name. Without it, the name is in the code page of the machine that packed it."""

_UNICODE_PATH: Final = 0x7075
_KANA_OR_HAN: Final = "[\u3005-\u3007\u3040-\u30ff\u4e00-\u9fff]"
_JAPANESE: Final = re.compile(f"{_KANA_OR_HAN}{{2}}|(?<![A-Za-z]){_KANA_OR_HAN}(?![A-Za-z])")
"""Matches two adjacent Japanese characters, or one with no Latin letter next to it.

It tells real Japanese file names from European ones that were decoded with a Japanese code page. In those, a
lone Japanese character replaces an accented letter and the letter after it.
"""

_HAN: Final = "\u4e00-\u9fff"
_CHINESE: Final = re.compile(f"[{_HAN}]{{2}}")
_CHINESE_WORD: Final = re.compile(f"(?<![A-Za-z{_HAN}])[{_HAN}]{{2,}}(?![A-Za-z{_HAN}])")
"""Matches a Chinese word with no Latin letter next to it.

That excludes European names such as `Hélène`, in which decoding as GBK or Big5 produces Chinese characters.
"""

_CODE_PAGES: Final = (
    ("gb2312", _CHINESE),
    ("cp932", _JAPANESE),
    ("gbk", _CHINESE_WORD),
    ("cp950", _CHINESE_WORD),
)
"""The Chinese and Japanese encodings to try, in order, for file names in a zip archive that are not UTF-8.

Each comes with a pattern for real words of its language. An encoding is chosen only if at least one decoded
name matches that pattern. A wrong guess gives wrong characters, but never turns the second byte of a
character into a backslash.
"""


def is_system_file(path: str) -> bool:
    """Return whether a relative path is, or is inside, a hidden or system file or folder, such as `Thumbs.db`."""
    return bool(system_prefix_of(path))


def is_junk_file(path: str) -> bool:
    """Return whether a relative path is, or is inside, something that a system leaves in folders by itself.

    Unlike for `is_system_file`, a dot is not enough: `.DS_Store` is a junk file, and `.cache` is not.
    """
    parts = path.lower().split("/")
    return parts[-1] in SYSTEM_FILE_NAMES or any(
        part in SYSTEM_FOLDER_NAMES or _HIDDEN_JUNK.fullmatch(part) for part in parts
    )


def system_prefix_of(path: str, more_folders: frozenset[str] = frozenset()) -> str:
    """Cut a path off after its first hidden or system file or folder: `a/.git/config` gives `a/.git`.

    Return "" if the path has no such component. `more_folders` are lower-case names that count as system folders too.
    """
    parts = path.split("/")
    for count, part in enumerate(parts, 1):
        is_hidden = part.startswith(".") and part not in {".", ".."}
        is_file = count == len(parts)
        if (
            is_hidden
            or part.lower() in SYSTEM_FOLDER_NAMES
            or part.lower() in more_folders
            or (is_file and part.lower() in SYSTEM_FILE_NAMES)
        ):
            return "/".join(parts[:count])
    return ""


def comparable_path(path: str) -> str:
    """Normalise a path for comparison, ignoring Unicode composition, slash direction and letter case."""
    plain = unicodedata.normalize("NFC", path).replace("\\", "/").casefold()
    return "/".join(part.strip() for part in plain.split("/") if part not in {"", "."})


def member_paths(members: Iterable[ZipInfo]) -> list[str]:
    """Return the decoded path of each zip member, in order and with `/` as the separator."""
    listed = list(members)
    codec = _legacy_codec([_raw_name(member) for member in listed if not _has_utf8_flag(member)])
    return [_path(member, codec) for member in listed]


def _path(member: ZipInfo, codec: str) -> str:
    name = _unicode_path(member)
    if name is None:
        name = member.orig_filename if _has_utf8_flag(member) else _raw_name(member).decode(codec)
    return name.split("\0", 1)[0].replace("\\", "/")


def _has_utf8_flag(member: ZipInfo) -> bool:
    return bool(member.flag_bits & UTF_8_NAME)


def _raw_name(member: ZipInfo) -> bytes:
    """Return a zip member's name as the bytes stored in the archive, so that another encoding can be tried.

    This undoes the work of `zipfile`, which decodes every name that is not flagged as UTF-8 as code page 437.
    """
    return member.orig_filename.encode("cp437", "replace")


def _legacy_codec(names: list[bytes]) -> str:
    """Guess the encoding of member names without the UTF-8 flag: UTF-8, an East Asian code page, or else cp437."""
    for codec, pattern in (("utf-8", None), *_CODE_PAGES):
        try:
            read = [name.decode(codec) for name in names]
        except UnicodeDecodeError:
            continue
        if pattern is None or any(map(pattern.search, read)):
            return codec
    return "cp437"


def _unicode_path(member: ZipInfo) -> str | None:
    """Return the UTF-8 copy of a member's name that some zip tools store in an extra field (APPNOTE 4.6.9).

    Return None if there is no such field, or if its checksum shows that the member has been renamed since.
    """
    extra, at = member.extra, 0
    while at + 4 <= len(extra):
        kind, size = struct.unpack_from("<HH", extra, at)
        field = extra[at + 4 : at + 4 + size]
        if kind == _UNICODE_PATH and len(field) > 5 and field[0] == 1:
            is_of_name = int.from_bytes(field[1:5], "little") == zlib.crc32(_raw_name(member))
            return field[5:].decode("utf-8", "replace") if is_of_name else None
        at += 4 + size
    return None
