"""Detects private keys, secret files and packed images in an attachment, so that they are not published by mistake.

Images inside an archive or a table would not be registered, so nobody could audit or erase them individually.
The check guards against accidents. It does not find data that was hidden on purpose.
"""

import bz2
import codecs
import gzip
import io
import lzma
import re
import tarfile
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import IO, Final, cast

from facechain.media.formats.identification import format_of
from facechain.system.files.bounded_read import MAX_FILE_BYTES
from facechain.system.files.tar_archive import BLOCK_BYTES, is_tar, open_tar
from facechain.system.files.unreadable_forms import SPLIT_ZIP, why_unreadable
from facechain.system.files.zip_archive import ARCHIVE_STARTS, MAX_NESTING, is_split_zip
from facechain.system.files.zip_bomb_limits import NestingBudget

from .attachments import ATTACHMENT_BYTES_MAX, pieces_of
from .columnar_files import describe_columnar, read_rows
from .forms import is_columnar
from .secret_files import START_BYTES, OwnSecrets, SecretSearch

UNPACKED_BYTES_MAX: Final = 4 * ATTACHMENT_BYTES_MAX
"""Most bytes that are unpacked from one attachment."""

_KEY: Final = "it contains a private key; move it out of the folder"
_IMAGES: Final = (
    "it contains images, which would not be registered; unpack them, or move the file out of the folder"
)
_CLOSED: Final = "it is an archive that cannot be checked for images; unpack it, or move it out of the folder"

_OVERLAP_BYTES: Final = 512
_TEXT_KEYS: Final = (
    re.compile(
        rb"-----BEGIN [A-Z0-9 ]{0,20}PRIVATE KEY(?: BLOCK)?-----.{0,300}?[A-Za-z0-9+/]{20}", re.DOTALL
    ),
    re.compile(rb"PuTTY-User-Key-File-\d: "),
    re.compile(rb"AGE-SECRET-KEY-1[0-9A-Z]{58}"),
)
_DER_KEY: Final = re.compile(
    rb"\x30(?:[\x20-\x7f]|\x81.|\x82..)\x02\x01(?:\x00\x30.\x06|\x00\x02[\x81\x82]|\x01\x04[\x20\x30\x42]|\x03\x30\x82)",
    re.DOTALL,
)
"""Matches the start of a binary key in PKCS #8, PKCS #1, SEC 1 or PKCS #12."""
_TABLE: Final = re.compile(
    r"\.(csv|tsv|txt|json|jsonl|ndjson|sqlite3?|db|mdb|h5|hdf5|tfrecords?|rec|pkl|pickle)(\.(gz|bz2|xz))?\Z",
    re.IGNORECASE,
)
_COMPRESSED: Final = re.compile(r"\.(gz|bz2|xz)\Z", re.IGNORECASE)
_IMAGES_IN_TABLE: Final = (
    *(
        re.compile(rb"%b(?<![A-Za-z0-9+/]%b)[A-Za-z0-9+/]{40}" % (start, start))
        for start in (rb"iVBORw0KGgo", rb"/9j/[247][A-Za-z]", rb"R0lGOD[dl]h", rb"UklGR.{6}XRUJQ")
    ),
    re.compile(rb"\x89PNG\r\n\x1a\n"),
    re.compile(rb"\xff\xd8\xff[\xe0\xe1]..(?:JFIF|Exif)\x00", re.DOTALL),
)
"""Patterns for an image in base64 or as raw bytes. Each has a fixed prefix, which speeds up the search."""
_PREVIEWS: Final = ("docProps/thumbnail.", "Thumbnails/thumbnail.")
"""Where office programs keep the preview of a document."""
_DOCUMENT_MARKS: Final = frozenset(("[Content_Types].xml", "META-INF/manifest.xml"))
"""A zip archive with one of these files is a document of Microsoft Office or LibreOffice."""
_ILLUSTRATIONS: Final = ("word/media/", "ppt/media/", "xl/media/", "Pictures/")
ILLUSTRATIONS_MAX: Final = 100
"""The most logos and figures that a document may contain. With more, it counts as an image archive."""
_ARCHIVE_ERRORS: Final = (
    *(zipfile.BadZipFile, tarfile.TarError, zlib.error, lzma.LZMAError),
    *(EOFError, OSError, RuntimeError, ValueError),
)


def why_not_attached(name: str, file: IO[bytes], secrets: SecretSearch | None = None) -> str | None:
    """Return why a seekable file must not become an attachment, with the next step, or None if it may.

    The files of one folder should share `secrets`, because one of them may show that another is secret.

    Raises:
        FileRejected: a Parquet or Arrow file is damaged.
        MissingPackageError: there is such a file, and `pyarrow` is not installed.
    """
    if ".zip" in name.rpartition("/")[2].lower():
        if is_split_zip(name, file):
            return SPLIT_ZIP
        file.seek(0)
    reason = _Search().run(name, file, secrets or SecretSearch(), depth=0)
    return SPLIT_ZIP if reason == _CLOSED and is_split_zip(name, file) else reason


def is_packed(file: IO[bytes]) -> bool:
    """Return whether a seekable file is an archive or is compressed. It is left at its start."""
    head = file.read(BLOCK_BYTES)
    file.seek(0)
    return _members("", file, head) is not None


@dataclass(frozen=True, slots=True, kw_only=True)
class PackedFile:
    """A file inside an attachment. It can be read once, and only until the next one is asked for."""

    path: str
    """Starts with the attachment's name."""
    head: bytes
    rest: IO[bytes]

    @property
    def unpacked_path(self) -> str:
        """The path without the suffix of a compressed file."""
        return _COMPRESSED.sub("", self.path)

    def read(self) -> bytes:
        return self.head + self.rest.read(MAX_FILE_BYTES)

    def pieces(self) -> Iterator[bytes]:
        return chain((self.head,), pieces_of(self.rest))


def packed_files(name: str, file: IO[bytes], depth: int = 0) -> Iterator[PackedFile]:
    """Yield the files inside an attachment that `why_not_attached` accepts."""
    head = file.read(BLOCK_BYTES)
    if (members := _members("", file, head)) is None:
        if depth:
            yield PackedFile(path=name, head=head, rest=file)
    elif depth <= MAX_NESTING:
        with suppress(*_ARCHIVE_ERRORS):
            file.seek(0)
            for inner, member in members:
                path = f"{name}/{inner.removeprefix('./')}" if inner else name
                yield from packed_files(path, member, depth + 1)


class _Search:
    def __init__(self) -> None:
        self._read_bytes = 0

    def run(self, name: str, file: IO[bytes], secrets: SecretSearch, *, depth: int) -> str | None:
        start = file.read(START_BYTES)
        head = start[:BLOCK_BYTES]
        if reason := secrets.why_secret(
            name, start, lambda: start + file.read(MAX_FILE_BYTES), is_packed=depth > 0
        ):
            return reason
        if format_of(head) is not None:
            return _IMAGES if depth and not name.startswith(_PREVIEWS) else None
        if _DER_KEY.match(head):
            return _KEY
        if is_columnar(name, head):
            return _in_columns(name, file, SecretSearch(secrets.own))
        if (members := _members(name, file, head)) is not None:
            file.seek(0)  # only here, since going back in a compressed stream reads it again from its start
            return self._in_archive(members, SecretSearch(secrets.own), depth)
        return why_unreadable(head) or self._in_bytes(name, file, start, secrets.own)

    def _in_archive(
        self, members: Iterator[tuple[str, IO[bytes]]], secrets: SecretSearch, depth: int
    ) -> str | None:
        if depth > MAX_NESTING:
            return _CLOSED
        try:
            return next(
                filter(None, (self.run(*member, secrets, depth=depth + 1) for member in members)), None
            )
        except _ARCHIVE_ERRORS:
            return _CLOSED

    def _in_bytes(self, name: str, file: IO[bytes], head: bytes, own: OwnSecrets | None) -> str | None:
        is_wide = head.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
        images, text = _IMAGES_IN_TABLE if _TABLE.search(name) else (), b""
        for piece in chain((head,), pieces_of(file)):
            self._read_bytes += len(piece)
            if self._read_bytes > UNPACKED_BYTES_MAX:
                return _CLOSED
            text = text[-_OVERLAP_BYTES:] + (piece.replace(b"\0", b"") if is_wide else piece)
            text = text.replace(b"\\/", b"/")  # as some programs write JSON
            if any(pattern.search(text) for pattern in _TEXT_KEYS):
                return _KEY
            if own is not None and (secret := own.within(text)):
                return f"it contains {secret}; remove that from the file, or move the file out of the folder"
            if any(pattern.search(text) for pattern in images):
                return _IMAGES
        return None


def _members(name: str, file: IO[bytes], head: bytes) -> Iterator[tuple[str, IO[bytes]]] | None:
    """Return the files in an archive or a compressed file, or None for any other file."""
    if head.startswith(ARCHIVE_STARTS):
        return _zip_members(file)
    if is_tar(head):
        return _tar_members(file)
    for start, module in ((rb"\x1f\x8b\x08", gzip), (rb"BZh[1-9]1AY", bz2), (rb"\xfd7zXZ\x00", lzma)):
        if re.match(start, head):
            return iter([(name, cast("IO[bytes]", module.open(file)))])
    return None


def _zip_members(file: IO[bytes]) -> Iterator[tuple[str, IO[bytes]]]:
    with zipfile.ZipFile(file) as archive:
        illustrations = _illustrations(archive.namelist())
        for member in archive.infolist():
            with archive.open(member) as inner:
                if member.filename in illustrations and format_of(inner.read(BLOCK_BYTES)) is not None:
                    continue
                inner.seek(0)
                yield member.filename, inner


def _illustrations(names: list[str]) -> set[str]:
    """Return the archive members that may be logos and figures of an office document.

    The result is empty for any other kind of archive, and if there are more than `ILLUSTRATIONS_MAX`.
    """
    if _DOCUMENT_MARKS.isdisjoint(names):
        return set()
    found = {name for name in names if name.startswith(_ILLUSTRATIONS)}
    return found if len(found) <= ILLUSTRATIONS_MAX else set()


def _tar_members(file: IO[bytes]) -> Iterator[tuple[str, IO[bytes]]]:
    with open_tar(file) as archive:
        for member in archive:
            if member.isfile() and (inner := archive.extractfile(member)) is not None:
                yield member.name, inner


def _in_columns(name: str, file: IO[bytes], secrets: SecretSearch) -> str | None:
    """Return why a Parquet or Arrow file must not be attached, if it contains images or secret files.

    All binary values are searched, but text values only in the first row.
    """
    budget = NestingBudget()
    budget.add_outer(file.seek(0, io.SEEK_END))
    has_files = describe_columnar(file, name).has_files
    for number, row in enumerate(read_rows(file, name, budget)):
        text = b"" if number else ascii(row.labels).encode()
        if any(pattern.search(text) for pattern in _IMAGES_IN_TABLE):
            return _IMAGES
        if any(data and format_of(data) for _, data in row.files):
            return _IMAGES
        for path, data in row.files:
            if data and (reason := secrets.why_secret(path, data[:START_BYTES], partial(bytes, data))):
                return reason
        if not has_files:
            break
    return None
