"""GPS positions are found in `.xmp` files, however they are written."""

import pytest

from facechain.media.marks.facts.sensitive_metadata import POSITIONS, find_file_disclosures


def sidecar(description):
    return f'<x:xmpmeta><rdf:RDF><rdf:Description dc:title="Café" {description}</rdf:RDF></x:xmpmeta>'


@pytest.mark.parametrize(
    "encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "utf-32-be", "cp1252"]
)
@pytest.mark.parametrize(
    "description",
    [
        'exif:GPSLatitude="52,31.2N"/>',
        "drone-dji:GpsLatitude = '-33.8'/>",
        "><exif:GPSLatitude>\r\n  52,31.2N</exif:GPSLatitude></rdf:Description>",
        '><Iptc4xmpExt:LocationCreated><rdf:li exif:GPSLatitude="1,2S"/></Iptc4xmpExt:LocationCreated>',
    ],
    ids=["attribute", "drone", "element", "nested"],
)
def test_position_is_found(description, encoding):
    assert find_file_disclosures("a.xmp", sidecar(description).encode(encoding)) == (POSITIONS,)


@pytest.mark.parametrize(
    "description",
    [
        'exif:GPSVersionID="2.2.0.0"/>',
        'exif:GPSLatitude=""/>',
        "><exif:GPSLatitude/>",
        'dc:rights="GPSLatitude 5"/>',
    ],
)
def test_sidecar_without_a_position_discloses_nothing(description):
    assert find_file_disclosures("a.xmp", sidecar(description).encode()) == ()
