"""Reads and writes the few metadata fields that an anonymised image may keep: its credit, and a panorama's projection.

No block of metadata is copied. Single values are read and written into new blocks, so nothing else comes along.
"""

import html
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from PIL import ExifTags, Image, IptcImagePlugin

from facechain.media.metadata.blocks import find_packets
from facechain.media.metadata.xmp import EMPTY_PACKET, properties

TEXT_MAX: Final = 1_000
AUTHORS_MAX: Final = 8
DPI_MAX: Final = 2**16 - 1
PROJECTIONS: Final = ("equirectangular", "cylindrical")
PANORAMA_SIZES: Final = (
    "FullPanoWidthPixels",
    "FullPanoHeightPixels",
    "CroppedAreaImageWidthPixels",
    "CroppedAreaImageHeightPixels",
    "CroppedAreaLeftPixels",
    "CroppedAreaTopPixels",
)
"""The XMP properties of Google's photo sphere format (GPano) that say which part of the sphere an image shows."""
PANORAMA_LEVELLING: Final = ("PosePitchDegrees", "PoseRollDegrees")
"""The properties by which a viewer makes the horizon level."""

_TAGS: Final = ExifTags.Base
_IPTC_AUTHOR, _IPTC_CREDIT, _IPTC_COPYRIGHT = (2, 80), (2, 110), (2, 116)
_INCH, _CENTIMETRE = 2, 3
_DAMAGED: Final = (ArithmeticError, LookupError, OSError, SyntaxError, TypeError, ValueError, Warning)
_NOT_IN_XML: Final = re.compile("[\0-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_ANGLE: Final = re.compile(r"[-+]?[0-9]{1,3}(\.[0-9]*)?([eE]-[0-9]{1,3}|[eE]\+?0+)?")
_DESCRIPTION: Final = (
    '<rdf:Description rdf:about="" xmlns:dc="http://purl.org/dc/elements/1.1/"'
    ' xmlns:photoshop="http://ns.adobe.com/photoshop/1.0/"'
    ' xmlns:GPano="http://ns.google.com/photos/1.0/panorama/">{}</rdf:Description></rdf:RDF>'
)


@dataclass(frozen=True, slots=True, kw_only=True)
class Credit:
    """An image's authors, copyright notice and print resolution. A field that the file does not state is empty."""

    authors: tuple[str, ...] = ()
    credit_line: str = ""
    copyright: str = ""
    dpi: tuple[float, float] | None = None

    def save_options(self) -> dict[str, Any]:
        """Return the options for Pillow's `save` that write the author, the copyright notice and the print resolution."""
        exif = Image.Exif()
        for tag, text in ((_TAGS.Artist, "; ".join(self.authors)), (_TAGS.Copyright, self.copyright)):
            if text:
                exif[tag] = text.encode()
        if self.dpi:
            exif[_TAGS.XResolution], exif[_TAGS.YResolution] = self.dpi
            exif[_TAGS.ResolutionUnit] = _INCH
        return ({"exif": exif} if exif else {}) | ({"dpi": self.dpi} if self.dpi else {})


@dataclass(frozen=True, slots=True, kw_only=True)
class Projection:
    """How a panorama maps directions to pixels. It has no compass heading, and so says nothing about the place."""

    kind: str
    sizes: Mapping[str, int] = field(default_factory=dict)
    """The panorama's size and crop in pixels, keyed by XMP property name, as far as the file states them."""
    levelling: Mapping[str, float] = field(default_factory=dict)
    """The camera's pitch and roll in degrees, in the same form."""


def read_kept_metadata(data: bytes, header: Image.Image) -> tuple[Credit, Projection | None]:
    """Return an image file's author and copyright, and its projection if it is a panorama.

    Damaged fields are left out. `header` is the file as Pillow opened it. XMP wins over IPTC, which wins over
    EXIF and PNG text.
    """
    xmp = {item.name: item.values for packet in find_packets(data)[::-1] for item in properties(packet)}
    exif: Mapping[int, Any] = {}
    iptc: Mapping[tuple[int, int], Any] = {}
    with suppress(*_DAMAGED):
        exif = dict(header.getexif())
    with suppress(*_DAMAGED):
        iptc = IptcImagePlugin.getiptcinfo(header) or {}  # type: ignore[arg-type]
    authors = _first_texts(
        xmp.get("creator"), iptc.get(_IPTC_AUTHOR), _raw(exif.get(_TAGS.Artist)), header.info.get("Author")
    )
    rights = _first_texts(
        xmp.get("rights"),
        iptc.get(_IPTC_COPYRIGHT),
        _raw(exif.get(_TAGS.Copyright)),
        header.info.get("Copyright"),
    )
    credit = Credit(
        authors=authors[:AUTHORS_MAX],
        credit_line="".join(_first_texts(xmp.get("Credit"), iptc.get(_IPTC_CREDIT))[:1]),
        copyright="".join(rights[:1]),
        dpi=_resolution(exif, header),
    )
    kind = "".join(xmp.get("ProjectionType", ())).lower()
    texts = {name: "".join(xmp.get(name, ())) for name in PANORAMA_SIZES}
    sizes = {name: int(text) for name, text in texts.items() if re.fullmatch(r"-?[0-9]{1,7}", text)}
    texts = {name: "".join(xmp.get(name, ())).strip() for name in PANORAMA_LEVELLING}
    levelling = {name: round(float(text), 2) for name, text in texts.items() if _ANGLE.fullmatch(text)}
    return credit, Projection(kind=kind, sizes=sizes, levelling=levelling) if kind in PROJECTIONS else None


def xmp_packet(credit: Credit, projection: Projection | None) -> bytes:
    """Return new XMP metadata with an image's author, copyright and panorama projection; empty if it has none."""
    values = {
        "dc:creator": _list("Seq", "", credit.authors),
        "dc:rights": _list("Alt", ' xml:lang="x-default"', filter(None, [credit.copyright])),
        "photoshop:Credit": html.escape(credit.credit_line, quote=False),
    }
    if projection:
        panorama = {"ProjectionType": projection.kind, "UsePanoramaViewer": True, **projection.sizes}
        values |= {
            f"GPano:{name}": str(value) for name, value in (panorama | dict(projection.levelling)).items()
        }
    content = "".join(f"<{name}>{value}</{name}>" for name, value in values.items() if value)
    return EMPTY_PACKET.replace(b"</rdf:RDF>", _DESCRIPTION.format(content).encode()) if content else b""


def _list(kind: str, attributes: str, texts: Iterable[str]) -> str:
    items = "".join(f"<rdf:li{attributes}>{html.escape(text, quote=False)}</rdf:li>" for text in texts)
    return items and f"<rdf:{kind}>{items}</rdf:{kind}>"


def _raw(value: object) -> object:
    """Return the bytes of an EXIF text, which Pillow has decoded as Latin-1 although most writers use UTF-8."""
    return value.encode("latin-1", "replace") if isinstance(value, str) else value


def _first_texts(*sources: object) -> tuple[str, ...]:
    """Return the texts of the first metadata field in `sources` that is not empty.

    Each field is None, a string, bytes, or a list of those.
    """
    for source in sources:
        if texts := tuple(filter(None, map(_text, source if isinstance(source, list | tuple) else [source]))):
            return texts
    return ()


def _text(value: object) -> str:
    if isinstance(value, bytes):
        try:
            return _text(value.decode())
        except UnicodeDecodeError:
            return _text(value.decode("cp1252", "replace"))
    return _NOT_IN_XML.sub(" ", value[:TEXT_MAX]).strip() if isinstance(value, str) else ""


def _resolution(exif: Mapping[int, Any], header: Image.Image) -> tuple[float, float] | None:
    """Return the dots per inch across and down, from EXIF or else from the format's own header."""
    with suppress(*_DAMAGED):
        if _TAGS.XResolution in exif:
            factor = {_INCH: 1, _CENTIMETRE: 2.54}[exif.get(_TAGS.ResolutionUnit, _INCH)]
            across, down = (factor * float(exif[tag]) for tag in (_TAGS.XResolution, _TAGS.YResolution))
        elif header.format in {"JPEG", "MPO"} and not header.info.get("jfif_unit"):
            return None  # Pillow would make up 72
        else:
            across, down = map(float, header.info["dpi"])
        if 1 < across <= DPI_MAX and 1 < down <= DPI_MAX:
            return round(across, 1), round(down, 1)
    return None
