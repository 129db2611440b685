"""Image files with metadata in the places where programs put it."""

import hashlib
import io
import struct
import zlib
from typing import Any

from PIL import Image

from facechain.media.formats.chunks import APP1, jpeg_segment, png_chunk
from facechain.media.marks.source_type_reader import SOURCES
from facechain.media.marks.source_type_writer import choose_source, with_source
from support.portrait import make_portrait, picture_of

RIGHTS = "<dc:rights><rdf:Alt><rdf:li>Example Lab</rdf:li></rdf:Alt></dc:rights>"


def portrait(side: int = 256) -> Image.Image:
    """Return an image that can carry a watermark."""
    return picture_of(make_portrait(side))


def saved(form: str, image: Image.Image | None = None, **options: Any) -> bytes:
    """Return an image as a file; a small one unless it is given."""
    file = io.BytesIO()
    (image or Image.linear_gradient("L").resize((32, 32)).convert("RGB")).save(file, form, **options)
    return file.getvalue()


def packet(elements: str = RIGHTS, attributes: str = "") -> bytes:
    """Return XMP with these properties."""
    return (
        '<x:xmpmeta xmlns:x="adobe:ns:meta/"><rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#">'
        '<rdf:Description rdf:about="" xmlns:dc="http://purl.org/dc/elements/1.1/" '
        'xmlns:i="http://iptc.org/std/Iptc4xmpExt/2008-02-29/" xmlns:tiff="http://ns.adobe.com/tiff/1.0/" '
        f'xmlns:o="https://example.org/" {attributes}>{elements}</rdf:Description></rdf:RDF></x:xmpmeta>'
    ).encode()


def source_packet(term: str) -> bytes:
    """Return XMP with a copyright and a Digital Source Type."""
    return packet(attributes=f'i:DigitalSourceType="{SOURCES}{term}"')


def with_chunks(png: bytes, *, early: bytes = b"", late: bytes = b"") -> bytes:
    """Return a PNG with more chunks after its header, and after its pixel data."""
    return png[:33] + early + png[33:-12] + late + png[-12:]


def with_segments(jpeg: bytes, segments: bytes) -> bytes:
    """Return a JPEG with more segments after its first one."""
    at = 4 + int.from_bytes(jpeg[4:6])
    return jpeg[:at] + segments + jpeg[at:]


def raw_profile(kind: str, content: bytes) -> bytes:
    """Return a chunk as ImageMagick writes it."""
    text = f"\n{kind}\n{len(content):8}\n{content.hex()}\n".encode()
    return png_chunk(b"zTXt", f"Raw profile type {kind}".encode() + b"\0\0" + zlib.compress(text))


def with_extended_xmp(xmp: bytes, image: Image.Image | None = None) -> bytes:
    """Return a JPEG whose XMP continues in further segments, which are stored out of order."""
    digest = hashlib.md5(xmp, usedforsecurity=False).hexdigest().upper()
    head = b"http://ns.adobe.com/xmp/extension/\0" + digest.encode()
    parts = [
        jpeg_segment(APP1, head + struct.pack(">II", len(xmp), at) + xmp[at : at + 300])
        for at in range(0, len(xmp), 300)
    ]
    main = packet("", f'xmlns:xmpNote="http://ns.adobe.com/xmp/note/" xmpNote:HasExtendedXMP="{digest}"')
    return with_segments(
        saved("JPEG", image),
        jpeg_segment(APP1, b"http://ns.adobe.com/xap/1.0/\0" + main) + b"".join(parts[::-1]),
    )


XMP_PLACES = {
    "png, late": lambda xmp: with_chunks(
        saved("PNG"), late=png_chunk(b"iTXt", b"XML:com.adobe.xmp" + bytes(5) + xmp)
    ),
    "png, compressed": lambda xmp: with_chunks(
        saved("PNG"), early=png_chunk(b"iTXt", b"XML:com.adobe.xmp\0\1\0\0\0" + zlib.compress(xmp))
    ),
    "png, plain text": lambda xmp: with_chunks(
        saved("PNG"), early=png_chunk(b"tEXt", b"XML:com.adobe.xmp\0" + xmp)
    ),
    "png, raw profile": lambda xmp: with_chunks(saved("PNG"), late=raw_profile("xmp", xmp)),
    "jpeg": lambda xmp: saved("JPEG", xmp=xmp),
    "jpeg, extended": with_extended_xmp,
    "webp": lambda xmp: saved("WEBP", xmp=xmp),
    "tiff": lambda xmp: saved("TIFF", tiffinfo={700: xmp}),
    "big tiff": lambda xmp: saved("TIFF", tiffinfo={700: xmp}, big_tiff=True),
    "avif": lambda xmp: saved("AVIF", xmp=xmp),
}
"""Each makes a file with a given packet."""


def labelled_synthetic(data: bytes) -> bytes:
    """Return an image file with the XMP field that marking gives it."""
    return with_source(data, choose_source(data)).data
