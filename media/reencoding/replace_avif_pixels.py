"""Re-encodes an AVIF image, keeping its colour profile, EXIF, XMP, orientation and animation frames.

The new file has 8 bits per sample, because Pillow writes no more.

Source: AV1 Image File Format 1.1; the `av1C` box is in "AV1 Codec ISO Media File Format Binding", section
2.3.
"""

from collections import Counter
from collections.abc import Iterator, Mapping
from types import MappingProxyType
from typing import Any, Final

from facechain.media.formats.chunks import Chunk
from facechain.media.metadata.heif_items import find_items, inner_boxes
from facechain.media.pixels.frames import open_checked, read_frames
from facechain.media.pixels.full_depth_frame import RGBA
from facechain.media.pixels.open_image import find_orientation

from .edit_helpers import Edit, channels_of, choose_quality, edited_frames, encoded, image_of
from .edit_result import EditedFile

HIGH_DEPTH: Final = 0x40
SUBSAMPLING: Final[Mapping[int, str]] = MappingProxyType(
    {0x00: "4:4:4", 0x08: "4:2:2", 0x0C: "4:2:0", 0x1C: "4:0:0"}
)
"""Maps the flag bits in an AVIF's codec settings (`av1C` box) to Pillow's name for that chroma subsampling."""

LOSSES: Final[Mapping[bytes, str]] = MappingProxyType(
    {
        b"tmap": "Its HDR gain map was removed.",
        b"auxC": "An auxiliary image, such as a depth map, was removed.",
        b"thmb": "Its thumbnail was removed.",
        b"clap": "Its crop (clean aperture) was removed.",
        b"pasp": "Its pixel aspect ratio was removed.",
        b"clli": "Its HDR content light level was removed.",
        b"mdcv": "Its HDR mastering display was removed.",
        b"udes": "Its user description was removed.",
    }
)
"""The AVIF features that are lost in re-encoding, by four-letter code, each with the note that tells the user."""


def reencode_avif(data: bytes, edit: Edit) -> EditedFile:
    """Re-encode an AVIF with edited pixels, at about the same file size."""
    picture = open_checked(data)
    turn = find_orientation(picture)
    flags = next((box.content[2] for box in _properties(data) if box.name == b"av1C"), 0)
    options: dict[str, Any] = {"subsampling": SUBSAMPLING.get(flags & 0x1C, "4:2:0")}
    is_grey = options["subsampling"] == "4:0:0"
    first, *others = (
        image_of(channels_of(samples, is_grey=is_grey, has_alpha=samples.shape[2] == RGBA))
        for samples in edited_frames(data, edit, turn)
    )
    size = sum(
        part.length.value for item in find_items(data) if item.type == b"av01" for part in item.extents
    )
    quality, notes = choose_quality(
        lambda tried: encoded(first, "AVIF", quality=tried, **options), size or len(data), edit, turn
    )
    options |= {name: picture.info[name] for name in ("icc_profile", "exif", "xmp") if picture.info.get(name)}
    if others:
        durations = [round(frame.duration_ms or 0) for frame in read_frames(data)]
        options |= {"save_all": True, "append_images": others, "duration": durations}
    fresh = _with_colours(encoded(first, "AVIF", quality=quality, **options), data)
    lost = Counter(_parts(data)) - Counter(_parts(fresh))
    notes += tuple(note for name, note in LOSSES.items() if name in lost)
    if flags & HIGH_DEPTH:
        notes += ("Its bit depth was reduced from 10 or 12 bits to 8.",)
    if first.has_transparency_data:
        notes += ("Its transparency was re-encoded with lossy compression.",)
    return EditedFile(data=fresh, notes=notes)


def _properties(data: bytes) -> Iterator[Chunk]:
    return inner_boxes(data, b"meta", b"iprp", b"ipco")


def _parts(data: bytes) -> Iterator[bytes]:
    yield from (box.name for box in _properties(data))
    yield from (item.type for item in find_items(data))
    references = next((box for box in inner_boxes(data, b"meta") if box.name == b"iref"), None)
    if references is not None and b"thmb" in bytes(references.content):
        yield b"thmb"


def _with_colours(fresh: bytes, original: bytes) -> bytes:
    """Copy the colour space (primaries and transfer function) of the original AVIF into the re-encoded file `fresh`.

    Pillow labels the files that it writes as sRGB, whatever the original was.
    """
    old = next((box for box in _properties(original) if box.name == b"colr" and box.begins(b"nclx")), None)
    if old is None or len(old.content) < 8:
        return fresh
    for box in _properties(fresh):
        if box.name == b"colr" and box.begins(b"nclx"):
            whole = fresh[box.start : box.end]
            return fresh.replace(
                whole, whole[:12] + bytes(old.content[4:8]) + whole[16:]
            )  # replace all occurrences, because animation tracks repeat the box
    return fresh
