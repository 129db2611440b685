"""Validates the paths in an untrusted file list, and names facechain's own files in a published folder.

An unsafe path is rejected on every system, because a node cannot know where its zip will be unpacked. A path
that is safe, but cannot be created on some systems, is allowed with a warning to its author.
"""

import fnmatch
import os
import re
import unicodedata
from collections.abc import Iterable, Iterator
from typing import Final

from facechain.system.file_access import is_valid_on_windows
from facechain.system.files.file_names import is_system_file

OWN_PREFIX: Final = "facechain."
# `datasets` chooses its loader by counting suffixes, so none of these has a suffix that it knows.
OWN_REGISTRATION: Final = "facechain.registration"
OWN_LIST: Final = "facechain.files"
OWN_CHECKSUMS: Final = "facechain.sha256"
OWN_PROOF: Final = "facechain.fcproof"
OWN_FILES: Final = (OWN_REGISTRATION, OWN_LIST, OWN_CHECKSUMS, OWN_PROOF)

PATH_BYTES_MAX: Final = 1_024
NAME_BYTES_MAX: Final = 255

_CONTROL: Final = re.compile("[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]")
_DRIVE: Final = re.compile("[A-Za-z]:")
_IGNORED_BY_MACOS: Final = re.compile("[\u200c-\u200f\u206a-\u206f\ufeff]")
_SHORT_NAME: Final = re.compile(
    r"/(?![0-9]+~)[^/.]{1,6}~[0-9]+(?:\.?/|\.[^/.]{1,3}/.)|\A/FACECH~[0-9]", re.IGNORECASE
)
"""Matches a Windows 8.3 short name, such as `GIT~1` for `.git`.

It does not match a range such as `20~29`, or a file name such as `img~2.jpg`.
"""
_DOT_OR_BLANK: Final = re.compile(r"/(?:\.|[ .]*/)")


def why_unsafe(path: str) -> str | None:
    """Return why `path` is not allowed in a file list, or None if it is allowed."""
    try:
        stored = path.encode()
    except UnicodeEncodeError:
        return "is not valid UTF-8"
    if len(stored) > NAME_BYTES_MAX and _is_too_long(stored):
        return (
            f"is longer than {PATH_BYTES_MAX:,} bytes, or contains a name longer than {NAME_BYTES_MAX} bytes"
        )
    if _CONTROL.search(path):
        return "contains a control character"
    if "\\" in path or _DRIVE.match(path) or ("~" in path and _SHORT_NAME.search(f"/{path}/")):
        return "contains a backslash, a drive letter or a short name with ~, so it could point elsewhere on Windows"
    plain = path if path.isascii() else _IGNORED_BY_MACOS.sub("", path)
    if _DOT_OR_BLANK.search(f"/{plain}/") or is_system_file(plain):
        return "is hidden or points outside the folder"
    is_reserved = plain.casefold().startswith(OWN_PREFIX)
    return f"starts with {OWN_PREFIX!r}, which is reserved for facechain's own files" if is_reserved else None


def _is_too_long(path: bytes) -> bool:
    return len(path) > PATH_BYTES_MAX or max(map(len, path.split(b"/"))) > NAME_BYTES_MAX


def is_own_name(path: str) -> bool:
    """Return whether a file is `facechain.*` at the top of its folder."""
    return path.startswith(OWN_PREFIX) and "/" not in path


def listed_folders(names: Iterable[str]) -> set[str]:
    """Return the folders in which `names` has the registration file or file list of a published folder.

    Each folder ends with a slash, and the top level is "".
    """
    marks = (OWN_REGISTRATION, OWN_LIST)
    found = (name.rpartition("/") for name in names if name.endswith(marks) and not is_system_file(name))
    return {folder + slash for folder, slash, file in found if file in marks}


def paths_matching(paths: Iterable[str], pattern: str) -> list[str]:
    """Return the paths that match a user's glob pattern, at any depth.

    A path also matches if one of its parent folders does.
    """
    plain = pattern.replace(os.sep, "/").removeprefix("./").strip("/")
    forms = (f"*/{form}{below}" for form in (plain, plain.replace("**/", "")) for below in ("", "/*"))
    rule = re.compile("|".join(map(fnmatch.translate, forms)))
    return [path for path in paths if rule.match(f"/{path}")]


def with_folders(paths: Iterable[str]) -> Iterator[str]:
    """Yield each path, and each of the folders above it once."""
    seen = {""}
    for path in paths:
        yield path
        folder = path
        while (folder := folder.rpartition("/")[0]) not in seen:
            seen.add(folder)
            yield folder


def illegal_on_windows(paths: Iterable[str]) -> list[str]:
    """Return the files and folders whose names Windows does not allow."""
    return [path for path in with_folders(paths) if not is_valid_on_windows(path.rpartition("/")[2])]


def clashing(paths: Iterable[str]) -> list[str]:
    """Return the files and folders that differ from another one only in case or in the encoding of accents."""
    first, found = dict[str, str](), dict[str, None]()
    for path in with_folders(paths):
        key = unicodedata.normalize("NFD", path).casefold()
        if (other := first.setdefault(path if key == path else key, path)) != path:
            found |= {other: None, path: None}
    return list(found)
