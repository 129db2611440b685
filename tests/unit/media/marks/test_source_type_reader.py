"""The Digital Source Type is read wherever it lies, and however it is spelt."""

import struct

import pytest

from facechain.media.formats.chunks import png_chunk
from facechain.media.marks.source_type_reader import read_source, read_sources
from facechain.media.marks.source_type_writer import TRAINED
from support.metadata import XMP_PLACES, packet, saved, source_packet

TERM = "trainedAlgorithmicMedia"
CAMERA = 'i:DigitalSourceType="digitalCapture"'


@pytest.mark.parametrize("place", XMP_PLACES)
def test_the_field_is_found_in_every_place(place):
    assert read_sources(XMP_PLACES[place](source_packet(TERM))) == (TRAINED,)
    assert read_sources(XMP_PLACES[place](packet())) == ()


@pytest.mark.parametrize(
    "xmp",
    [
        packet(f"<i:DigitalSourceType>\n {TRAINED}\n</i:DigitalSourceType>"),
        packet(f'<i:DigitalSourceType rdf:resource="{TRAINED}"/>'),
        packet(f'<i:DigitalSourceType xml:lang="en"><![CDATA[{TRAINED}]]></i:DigitalSourceType>'),
        packet(f"<i:DigitalSourceType><rdf:Bag><rdf:li>{TRAINED}</rdf:li></rdf:Bag></i:DigitalSourceType>"),
        packet(attributes=f"i:DigitalSourceType = '{TRAINED.replace('http:', 'https:')}'"),
        packet(attributes=f'o:prompt="<lora:a:1> & more" i:DigitalSourceType="{TERM}"'),
        packet(f"<!-- <rdf:Description {CAMERA}/> --><i:DigitalSourceType>{TERM}</i:DigitalSourceType>"),
        packet(
            f"<o:Pantry><rdf:Description {CAMERA}/></o:Pantry><i:DigitalSourceType>{TERM}</i:DigitalSourceType>"
        ),
        source_packet(TERM).decode().encode("utf-16"),
    ],
)
def test_every_spelling_gives_the_same_address(xmp):
    assert read_sources(saved("JPEG", xmp=xmp)) == (TRAINED,)


def test_the_size_of_the_image_does_not_matter():
    data = XMP_PLACES["png, late"](source_packet(TERM))
    header = png_chunk(b"IHDR", struct.pack(">II", 60_000, 60_000) + data[24:29])
    assert read_source(data[:8] + header + data[33:]) == TRAINED


def test_a_gif_has_the_field_in_an_extension():
    extension = b"\x21\xff\x0bXMP DataXMP" + source_packet(TERM) + bytes([1, *range(255, -1, -1), 0])
    assert read_source(saved("GIF")[:-1] + extension + b";") == TRAINED


@pytest.mark.parametrize("place", XMP_PLACES)
def test_a_damaged_file_raises_nothing(place):
    data = XMP_PLACES[place](source_packet(TERM))
    for at in range(0, min(len(data), 900), 3):
        for damaged in (data[:at], data[:at] + b"\xff" + data[at + 1 :]):
            assert len(read_sources(damaged)) <= 2
