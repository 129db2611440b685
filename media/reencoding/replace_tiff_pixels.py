"""Re-encodes a TIFF losslessly, writing new strips for each page and keeping its other fields, EXIF and GPS.

Pillow is not used, because it writes neither 16-bit colour nor the EXIF directory of a compressed file.
Source: TIFF 6.0, sections 2, 8 and 14; Adobe's technical note on deflate.
"""

import struct
import zlib
from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Final

import numpy as np
from PIL.Image import Transpose

from facechain.media.metadata.exif import MAKER_NOTE
from facechain.media.metadata.tiff import C2PA_TAG, LONG, SHORT, SUBDIRECTORIES, Directory, Tiff
from facechain.media.pixels.frames import TIFF_REDUCED, TIFF_SUBFILE, open_checked, read_frames
from facechain.media.pixels.full_depth_frame import RGBA, Samples
from facechain.media.pixels.open_image import ORIENTATION, TURNS

from .edit_helpers import Edit, as_stored, channels_of, inks_for
from .edit_result import EditedFile

type Fields = dict[int, tuple[int, bytes]]
"""The fields of a TIFF directory, as (type, value) by tag."""

WIDTH, HEIGHT, BITS, COMPRESSION, PHOTOMETRIC = 256, 257, 258, 259, 262
STRIP_OFFSETS, CHANNELS, STRIP_ROWS, STRIP_BYTES, PREDICTOR, EXTRA_SAMPLES = 273, 277, 278, 279, 317, 338
PROFILE: Final = 34_675
UNCOMPRESSED, DEFLATE = 1, 8
GREY, RGB, PALETTE, CMYK, LAB = 1, 2, 3, 5, 8
JPEG_COMPRESSIONS: Final = frozenset({6, 7})
STRAIGHT_ALPHA: Final = 2
ROWS: Final = 64

REPLACED: Final = frozenset(
    {266, 280, 281, 284, 288, 289, 292, 293, PREDICTOR, 320, 347, C2PA_TAG}
    | {*range(322, 326), *range(EXTRA_SAMPLES, 342), *range(512, 522), *range(529, 533)}
)
"""The tags that are not copied: those about the old pixel storage, and the C2PA manifest, which signing rewrites."""

REMOVED: Final[Mapping[int, str]] = MappingProxyType(
    {
        330: "Its embedded images (SubIFDs) were removed.",
        37_724: "Its Photoshop layers were removed, because they have no watermark.",
    }
)


def reencode_tiff(data: bytes, edit: Edit) -> EditedFile:
    """Re-encode a TIFF with edited pixels, keeping all pages, grey, CMYK, alpha and 16-bit depth."""
    tiff = Tiff.of(data)
    if tiff is None:
        raise ValueError("the file is not a TIFF")
    file, notes = bytearray(data[: 2 * tiff.word_bytes]), list[str]()
    frames, pointer = read_frames(data), tiff.word_bytes
    for number, page in enumerate(tiff.pages()):
        if page.is_manifest_only:
            continue
        if _number(tiff, page, TIFF_SUBFILE, 0) & TIFF_REDUCED:
            notes.append("Its thumbnail was removed.")
            continue
        samples = edit.apply(next(frames).samples())
        channels, photometric = _channels(data, number, samples, _number(tiff, page, PHOTOMETRIC, GREY))
        turn = TURNS.get(_number(tiff, page, ORIENTATION, 1))
        fields = _copied(tiff, page, file, notes, depth=0)
        fields = {tag: field for tag, field in fields.items() if tag not in REPLACED and tag not in REMOVED}
        if _number(tiff, page, PHOTOMETRIC, GREY) == LAB:
            fields.pop(PROFILE, None)
        is_packed = _number(tiff, page, COMPRESSION, UNCOMPRESSED) != UNCOMPRESSED
        stored = as_stored(channels, None if turn is None else Transpose[turn])
        fields |= _add_strips(tiff, file, stored, photometric, is_packed=is_packed)
        at = _add_directory(tiff, file, fields)
        file[pointer : pointer + tiff.word_bytes] = tiff.word(at)
        pointer = len(file) - tiff.word_bytes
        notes += _notes(tiff, page, channels.shape[2])
    return EditedFile(data=bytes(file), notes=tuple(dict.fromkeys(notes)))


def _number(tiff: Tiff, page: Directory, tag: int, default: int) -> int:
    return tiff.first_number(page.fields[tag]) if tag in page.fields else default


def _notes(tiff: Tiff, page: Directory, channels: int) -> Iterator[str]:
    yield from (note for tag, note in REMOVED.items() if tag in page.fields)
    photometric = _number(tiff, page, PHOTOMETRIC, GREY)
    if _number(tiff, page, COMPRESSION, UNCOMPRESSED) in JPEG_COMPRESSIONS:
        yield "Its JPEG compression was replaced with lossless compression, so the file is larger."
    elif photometric == PALETTE or photometric > CMYK:
        yield "Its colours are now stored as RGB."
    if _number(tiff, page, BITS, 1) not in {8, 16}:
        yield "Its bit depth is now 8 or 16 bits."
    if _number(tiff, page, CHANNELS, 1) > channels:
        yield "Its extra channels were removed."


def _channels(data: bytes, page: int, samples: Samples, photometric: int) -> tuple[Samples, int]:
    """Convert the edited pixels of a TIFF page to the colour model in which they will be stored: grey, RGB or CMYK.

    Return the pixels and TIFF's code for that model (the tag PhotometricInterpretation).
    """
    if photometric == CMYK:
        picture = open_checked(data)
        picture.seek(page)
        return inks_for(np.asarray(picture), samples), CMYK
    is_grey = photometric <= GREY
    return channels_of(samples, is_grey=is_grey, has_alpha=samples.shape[2] == RGBA), GREY if is_grey else RGB


def _copied(tiff: Tiff, directory: Directory, file: bytearray, notes: list[str], *, depth: int) -> Fields:
    """Return the fields of a TIFF directory, ready to be written to the new `file`.

    The directory's EXIF, GPS and interoperability subdirectories are appended to `file` at once. Warnings for
    the user are appended to `notes`. `depth` is the directory's nesting level, which limits the recursion.
    """
    fields: Fields = {}
    budget = len(tiff.data)  # limit the total, since all fields may point to the same bytes
    for tag, field in directory.fields.items():
        if tag in SUBDIRECTORIES and depth < 2:
            inner = _copied(tiff, tiff.directory(tiff.first_number(field)), file, notes, depth=depth + 1)
            fields[tag] = (LONG, struct.pack(tiff.order + "I", _add_directory(tiff, file, inner)))
        elif tag not in SUBDIRECTORIES and (budget := budget - (field.end - field.start)) >= 0:
            fields[tag] = (field.type, tiff.value(field))
    if MAKER_NOTE in fields:
        notes.append("Its EXIF maker note has moved, and some programs may no longer be able to read it.")
    return fields


def _add_strips(
    tiff: Tiff, file: bytearray, channels: Samples, photometric: int, *, is_packed: bool
) -> Fields:
    """Append a page's pixels to the new TIFF `file` in strips, and return the directory fields that describe them."""
    height, width, count = channels.shape
    offsets, sizes = [], []
    for top in range(0, height, ROWS):
        strip = channels[top : top + ROWS]
        if is_packed:
            strip = np.concatenate((strip[:, :1], np.diff(strip, axis=1)), axis=1)
        plain = strip.astype(strip.dtype.newbyteorder("<" if tiff.order == "<" else ">")).tobytes()
        packed = zlib.compress(plain) if is_packed else plain
        offsets.append(_add(file, packed))
        sizes.append(len(packed))
    shorts = {
        BITS: [8 * channels.itemsize] * count,
        COMPRESSION: [DEFLATE if is_packed else UNCOMPRESSED],
        PHOTOMETRIC: [photometric],
        CHANNELS: [count],
        PREDICTOR: [2] if is_packed else [],
        EXTRA_SAMPLES: [STRAIGHT_ALPHA] if count % 2 == 0 and photometric != CMYK else [],
    }
    longs = {WIDTH: [width], HEIGHT: [height], STRIP_ROWS: [ROWS], STRIP_OFFSETS: offsets, STRIP_BYTES: sizes}
    return {
        tag: (kind, struct.pack(f"{tiff.order}{len(values)}{letter}", *values))
        for kind, letter, table in ((SHORT, "H", shorts), (LONG, "I", longs))
        for tag, values in table.items()
        if values
    }


def _add_directory(tiff: Tiff, file: bytearray, fields: Fields) -> int:
    entries = {
        tag: tiff.entry(
            tag, kind, len(value), value if len(value) <= tiff.word_bytes else tiff.word(_add(file, value))
        )
        for tag, (kind, value) in fields.items()
    }
    return _add(file, tiff.table(entries, 0))


def _add(file: bytearray, value: bytes) -> int:
    """Append bytes to the file at an even offset, and return that offset."""
    file += bytes(len(file) & 1) + value
    return len(file) - len(value)
