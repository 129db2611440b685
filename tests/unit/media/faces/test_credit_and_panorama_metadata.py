"""A result keeps a panorama's projection, and on request the credit, but nothing that locates or dates it."""

import struct
from xml.dom import minidom

import pytest
from PIL import ExifTags, Image

from facechain.media.anonymization import anonymize_image
from facechain.media.anonymization.strip_metadata import read_bare
from facechain.media.faces.credit_and_panorama_metadata import Credit, Projection
from facechain.media.formats.chunks import jpeg_segment
from facechain.media.marks.xmp_writer import put_packet
from facechain.media.metadata.blocks import find_packets
from support.photographs import DETECTOR, file_of, opened, scene

TAGS = ExifTags.Base
PACKET = """<x:xmpmeta xmlns:x="adobe:ns:meta/"><rdf:RDF xmlns:rdf="http://www.w3.org/1999/02/22-rdf-syntax-ns#">
<rdf:Description xmlns:GPano="g" xmlns:photoshop="p" xmlns:dc="d" photoshop:Credit="Smith &amp; Sons &lt;Press&gt;"
photoshop:City="Secretville" GPano:ProjectionType="equirectangular" GPano:FullPanoWidthPixels="64"
GPano:PoseHeadingDegrees="123.4" GPano:FirstPhotoDate="2024-05-01" GPano:CroppedAreaTopPixels="Secretville">
<dc:creator><rdf:Seq><rdf:li>Zoë Łukasz</rdf:li><rdf:li>B</rdf:li></rdf:Seq></dc:creator>
</rdf:Description></rdf:RDF></x:xmpmeta>""".encode()
IMAGE = scene(64, 40)


def photograph(form):
    exif = Image.Exif()
    exif[TAGS.Copyright], exif[TAGS.DateTime] = "© Zoë".encode(), "2024:05:01 10:00:00"
    exif[TAGS.XResolution], exif[TAGS.YResolution], exif[TAGS.ResolutionUnit] = 300, 300, 2
    if form != "TIFF":
        exif[TAGS.GPSInfo] = {ExifTags.GPS.GPSMapDatum: "Secretville"}
    return put_packet(file_of(IMAGE, form, exif=exif, xmp=PACKET), PACKET)


@pytest.mark.parametrize("form", ["JPEG", "PNG", "WEBP", "TIFF", "AVIF"])
@pytest.mark.parametrize("keep_credit", [False, True])
def test_only_the_projection_and_the_requested_credit_stay(form, keep_credit):
    data = anonymize_image(photograph(form), DETECTOR, keep_credit=keep_credit).data
    result = read_bare(data)
    credit = Credit(
        authors=("Zoë Łukasz", "B"), credit_line="Smith & Sons <Press>", copyright="© Zoë", dpi=(300, 300)
    )
    assert result.credit == (credit if keep_credit else Credit())
    assert result.projection == Projection(kind="equirectangular", sizes={"FullPanoWidthPixels": 64})
    assert not any(text in data for text in (b"Secretville", b"2024", b"123.4"))
    assert minidom.parseString(find_packets(data)[0])
    assert (TAGS.Copyright in opened(data).getexif()) == keep_credit


def test_a_credit_in_iptc_and_an_old_encoding_is_kept_without_its_city():
    fields = {80: "Zoë".encode("cp1252"), 110: b"Press\x01", 90: b"Secretville"}
    iptc = b"".join(struct.pack(">BBBH", 28, 2, tag, len(text)) + text for tag, text in fields.items())
    segment = jpeg_segment(b"\xed", b"Photoshop 3.0\08BIM\4\4\0\0" + struct.pack(">I", len(iptc)) + iptc)
    plain = file_of(IMAGE, "JPEG", dpi=(150, 150))
    data = anonymize_image(plain[:2] + segment + plain[2:], DETECTOR, keep_credit=True).data
    assert read_bare(data).credit == Credit(authors=("Zoë",), credit_line="Press", dpi=(150, 150))
    assert b"Secretville" not in data


@pytest.mark.parametrize("options", [{}, {"exif": b"Exif\0\0II*\0\xff\xff\0\0"}], ids=["none", "damaged"])
def test_no_credit_is_made_up(options):
    data = anonymize_image(file_of(IMAGE, "JPEG", **options), DETECTOR, keep_credit=True).data
    assert data == anonymize_image(file_of(IMAGE, "JPEG"), DETECTOR).data
