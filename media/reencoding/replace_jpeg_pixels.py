"""Re-encodes a JPEG, keeping its quantisation tables, subsampling, scan order, metadata and appended data."""

from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any, Final

import numpy as np
from PIL import Image, JpegImagePlugin

from facechain.media.formats.chunks import APP0, APP11, APP14, COMMENT, Chunk, jpeg_segments
from facechain.media.metadata.jpeg_mpf_index import first_image_end, repair_mpf_index
from facechain.media.pixels.frames import open_checked
from facechain.media.pixels.full_depth_frame import Samples
from facechain.media.pixels.open_image import find_orientation

from .edit_helpers import (
    QUALITY_RAISED,
    Edit,
    channels_of,
    edited_frames,
    encoded,
    first_sturdy,
    image_of,
    inks_for,
)
from .edit_result import EditedFile

STEPS: Final = ((255, 0), (12, 3), (8, 5), (4, 7), (2, 14))
"""The JPEG quality settings to try in turn until a watermark survives re-encoding.

Each is (largest quantisation step allowed, highest frequency to which that limit applies). The first keeps
the file's own quantisation tables.

Those tables may erase the watermark, because they round any change of less than half a step back to the
original value. The watermark lies in the low frequencies of the brightness, so only their steps are made
finer.
"""

ADOBE: Final = b"Adobe"
TRANSFORM_AT: Final = 11
"""The offset of the colour transform in Adobe's APP14 segment: 0 for RGB and CMYK, 1 for YCbCr, 2 for YCCK."""


def reencode_jpeg(data: bytes, edit: Edit) -> EditedFile:
    """Re-encode a JPEG with edited pixels. Grey stays grey, and CMYK stays CMYK."""
    picture: Any = open_checked(data)
    turn, mode = find_orientation(picture), picture.mode
    options, notes = _options(picture)
    tables = [picture.quantization[layer[3]] for layer in picture.layer]
    if mode == "CMYK" and picture.info.get("adobe_transform") == 2:
        tables = tables[:1]  # YCCK's chroma tables are too coarse for CMYK channels
    inks = np.asarray(picture) if mode == "CMYK" else None
    del picture
    image = _image(next(edited_frames(data, edit, turn)), inks, is_grey=mode == "L")
    bright = 1 if mode != "CMYK" and not options["keep_rgb"] else len(tables)

    @cache
    def encode(step: tuple[int, int]) -> bytes:
        finer = [*(_finer(table, *step) for table in tables[:bright]), *tables[bright:]]
        while len(finer) > 1 and finer[-1] == finer[-2]:  # the last table serves all further components
            finer.pop()
        return encoded(image, "JPEG", qtables=finer, **options)

    step = first_sturdy(STEPS, encode, edit, turn)
    if _finer(tables[0], *step) != list(tables[0]):
        notes.append(QUALITY_RAISED)
    fresh = encode(step)
    coded = fresh[next(item.start for item in jpeg_segments(fresh) if not _is_metadata(item)) :]
    joined = b"".join((data[:2], *_kept(data, is_cmyk=mode == "CMYK"), coded, data[first_image_end(data) :]))
    return EditedFile(data=repair_mpf_index(joined, data), notes=tuple(notes))


def _options(picture: Any) -> tuple[dict[str, Any], list[str]]:
    """Return (Pillow options that reproduce a JPEG's subsampling and scan mode, notes on any setting that is lost)."""
    is_rgb = (
        picture.mode == "RGB"
        and "jfif" not in picture.info
        and (picture.info.get("adobe_transform") == 0 or bytes(layer[0] for layer in picture.layer) == b"RGB")
    )
    sampling = JpegImagePlugin.get_sampling(picture)
    notes = []
    if len({layer[1:3] for layer in picture.layer}) > 1 and (sampling < 0 or is_rgb):
        notes.append("Its unusual chroma subsampling was removed.")
    options = {
        "subsampling": 0 if is_rgb else max(sampling, 0),
        "progressive": bool(picture.info.get("progressive")),
        "keep_rgb": is_rgb,
        "optimize": True,
    }
    return options, notes


def _image(samples: Samples, inks: Samples | None, *, is_grey: bool) -> Image.Image:
    if inks is not None:
        return Image.frombytes("CMYK", (inks.shape[1], inks.shape[0]), inks_for(inks, samples).tobytes())
    return image_of(channels_of(samples, is_grey=is_grey, has_alpha=False))


def _finer(table: Sequence[int], largest: int, frequency: int) -> list[int]:
    """Return a copy of a JPEG quantisation table in which no low-frequency step exceeds `largest`.

    A larger step is divided by a whole number. A step counts as low-frequency if its row and column indices
    add up to at most `frequency`.
    """
    return [
        max(step // -(-step // largest), 1) if step and sum(divmod(index, 8)) <= frequency else step
        for index, step in enumerate(table)
    ]


def _is_metadata(segment: Chunk) -> bool:
    return segment.name == COMMENT or segment.name[0] & 0xF0 == APP0[0]


def _kept(data: bytes, *, is_cmyk: bool) -> Iterator[bytes]:
    """Yield the metadata segments of a JPEG that are copied into the re-encoded file.

    The C2PA manifest is left out, because signing the new file writes it again.
    """
    manifests = set()
    for segment in filter(_is_metadata, jpeg_segments(data)):
        whole = data[segment.start : segment.end]
        if segment.name == APP11 and segment.begins(b"JP"):
            box = bytes(segment.content[2:4])
            if bytes(segment.content[20:28]) == b"jumdc2pa":
                manifests.add(box)
            if box in manifests:
                continue
        if (
            is_cmyk
            and segment.name == APP14
            and segment.begins(ADOBE)
            and len(segment.content) > TRANSFORM_AT
        ):
            whole = whole[: 4 + TRANSFORM_AT] + b"\0" + whole[5 + TRANSFORM_AT :]
        yield whole
