"""Tells whether an image file says that it was generated, in which case it is not remembered as a real face."""

from typing import Final

from facechain.media.formats.chunks import is_bare_webp
from facechain.media.pixels.png_batch_decoder import has_only_pixels

_STATEMENTS: Final = (b"AlgorithmicMedia", b"c2pa", b"tEXt", b"zTXt", b"Exif", b"EXIF", b"eXIf")
"""A file without any of these states no generator, so its metadata need not be parsed."""


def says_generated(data: bytes) -> bool:
    """Return whether an image file says that it was generated or anonymised. A crop never does, even once it is marked."""
    if is_bare_webp(data) or has_only_pixels(data):  # searching the pixels would slow down reading a data set
        return False
    if b"FacechainOrigin" in data:
        return b"real-faces" not in data
    if not any(map(data.__contains__, _STATEMENTS)):
        return False
    from facechain.media.marks.facts.fact_types import Origin
    from facechain.media.marks.facts.generator_labels import read_labels

    from .source_type_writer import stated_origins

    origins = stated_origins(data)
    return origins.isdisjoint({Origin.CAMERA, Origin.COMPOSITE}) and (
        Origin.GENERATED in origins or bool(read_labels(data))
    )
