"""Tells by its content what a file in a data set is, so that an audit can account for every file.

Only what is recognised as harmless passes without a word: plain text, and junk files such as `.DS_Store`.
"""

import codecs
import re
import warnings
from contextlib import suppress
from enum import Enum, auto
from typing import IO, Final

from facechain.media.formats.identification import format_of
from facechain.media.pixels.limits import MAX_PIXELS
from facechain.system.files.file_names import is_junk_file
from facechain.system.files.tar_archive import BLOCK_BYTES, GZIP_START, is_tar
from facechain.system.files.zip_archive import ARCHIVE_STARTS

from .forms import is_columnar

_PIECE_BYTES: Final = 2**20
_OVERLAP_BYTES: Final = 64
_TEXT_BYTES: Final = bytes([*b"\t\n\v\f\r\x1a\x1b", *range(0x20, 0x7F), *range(0x80, 0x100)])
_IMAGES_IN_TEXT: Final = (b"data:image/", b"iVBORw0KGgo", b"/9j/", b"R0lGOD", b"UklGR", b"<svg")
"""How a page, a notebook or a table begins an image that it holds: as a URL, in base64, or as SVG."""
_TEXT_IMAGE: Final = re.compile(rb"P7\s|PF\s|#\?(RADIANCE|RGBE)")
"""Matches the start of the formats that OpenCV reads and Pillow does not, whose pixels could all be letters."""


class FileKind(Enum):
    """What a file is."""

    IMAGE = auto()
    """An image in a format that can be registered."""
    OTHER_IMAGE = auto()
    """An image that Pillow decodes and facechain does not, such as PPM or JPEG 2000."""
    COLUMNAR = auto()
    """A Parquet or Arrow file, whose rows may hold images."""
    TEXT = auto()
    JUNK = auto()
    """A file that an operating system leaves behind, such as `.DS_Store`."""
    UNKNOWN = auto()


def kind_of(name: str, file: IO[bytes]) -> FileKind:
    """Read as much of the seekable `file` as is needed to tell what it is. `name` is its path in the data set."""
    head = file.read(BLOCK_BYTES)
    if format_of(head) is not None:
        return FileKind.IMAGE
    if head and pillow_decodes(file):
        return FileKind.OTHER_IMAGE
    if is_columnar(name, head):
        return FileKind.COLUMNAR
    if _TEXT_IMAGE.match(head):
        return FileKind.UNKNOWN
    if is_junk_file(name) and not (head.startswith((*ARCHIVE_STARTS, GZIP_START)) or is_tar(head)):
        return FileKind.JUNK
    return FileKind.TEXT if _is_plain_text(file, head) else FileKind.UNKNOWN


def holds_image(text: bytes) -> bool:
    """Return whether a text has an image written into it."""
    return any(start in text for start in _IMAGES_IN_TEXT)


def pillow_decodes(file: IO[bytes]) -> bool:
    """Return whether Pillow gets an image from a file, in any of its formats."""
    from PIL import Image

    file.seek(0)
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        try:
            with Image.open(file) as image:
                # Loading EPS would run Ghostscript on it.
                if image.format != "EPS" and image.width * image.height <= MAX_PIXELS:
                    image.load()
        except Image.DecompressionBombError:
            return True
        except Exception:  # noqa: BLE001 - a decoder may raise anything on other bytes
            return False
    return True


def _is_plain_text(file: IO[bytes], head: bytes) -> bool:
    """Return whether a file is text without an image in it: in UTF-16, or in an encoding that extends ASCII."""
    is_wide = head.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    decoder, last = codecs.getincrementaldecoder("utf-16")() if is_wide else None, b""
    file.seek(0)
    with suppress(UnicodeError):
        while piece := file.read(_PIECE_BYTES):
            text = piece if decoder is None else decoder.decode(piece).encode()
            if text.translate(None, _TEXT_BYTES) or holds_image(last + text):
                return False
            last = text[-_OVERLAP_BYTES:]
        return True
    return False
