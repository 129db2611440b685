"""The ISCC soft binding has the form of IEP-0020 and the values of iscc-sdk."""

import base64
import io
import json

import c2pa
import iscc_lib
import numpy as np
import pytest
from PIL import Image, ImageOps

from facechain.media.marks.iscc import soft_binding
from facechain.media.marks.iscc_parser import DATA_CODE, INSTANCE_CODE, is_featureless, read_units
from support.marking import marker, picture
from support.metadata import labelled_synthetic


def png(image, **options):
    image.save(file := io.BytesIO(), "PNG", **options)
    return file.getvalue()


def scene():
    down, across = np.mgrid[:90, :120]
    channels = (down * across // 7, down * 5 + across**2 // 31, (down - 40) ** 2 // 3 + across)
    return Image.fromarray((np.stack(channels, axis=-1) % 256).astype(np.uint8))


def framed():
    """Two borders, of which the outer one is not quite uniform."""
    image = ImageOps.expand(ImageOps.expand(scene(), 9, "black"), 20, (240, 240, 240))
    image.putpixel((3, 3), (230, 245, 240))
    return png(image)


def under_a_sky():
    image = ImageOps.expand(scene(), (0, 60, 0, 0))
    for row in range(60):
        image.paste((100 + row, 140 + row, 230), (0, row, 120, row + 1))
    return png(image)


def rotated():
    exif = Image.Exif()
    exif[0x0112] = 6
    return png(scene(), exif=exif)


def transparent():
    image = scene()
    image.putalpha(scene().getchannel("G"))
    return png(image)


def text_of(unit):
    return "ISCC:" + base64.b32encode(unit).decode().rstrip("=")


@pytest.mark.parametrize(
    "make, code",
    [
        (framed, "ISCC:EEDYKG2NDNZGOZS4BDSQW5NLGRV5U6OSC522QIDLXSK5RMLSYTHJYMY"),
        (under_a_sky, "ISCC:EEDYB67UGICRV5WNBD3RV5ALOWVHIGRTA3O7GBTZ2LGTK2WSEVVENXA"),
        (rotated, "ISCC:EED5KWKZJUSHED5VDSD4VJG6MQ3OGHAGJNAP4ZL6F65QS3FGCPPUB5A"),
        (transparent, "ISCC:EEDYA5T263CQZ3GJD3QZ7ICOGHDLKQ626RC2W7TEQFXFZJSMNUEVHZI"),
    ],
)
def test_image_codes_are_those_that_iscc_sdk_0_9_7_gave(make, code):
    assert text_of(read_units(soft_binding(make()))[0]) == code


def test_a_flat_image_has_no_image_code():
    units = read_units(soft_binding(png(Image.new("RGB", (64, 64), "red"))))
    assert [unit[:2] for unit in units] == [DATA_CODE, INSTANCE_CODE]


@pytest.mark.parametrize("ones, expected", [(7, True), (8, False)])
def test_one_segment_with_few_ones_makes_an_image_code_featureless(ones, expected):
    body = b"\xaa" * 24 + (2**ones - 1).to_bytes(8, "big")
    assert is_featureless(b"\x21\x07" + body) is expected
    assert not is_featureless(DATA_CODE + body)


def test_units_are_found_behind_longer_headers_but_not_behind_damaged_ones():
    unit = DATA_CODE + bytes(range(32))
    assert read_units(bytes.fromhex("28000000000000") + unit) == (unit,)
    for damaged in ("28000100000000", "200800" + "00" * 36, "60100000000000000000", "ff"):
        assert read_units(bytes.fromhex(damaged) + unit) == ()


def test_a_manifest_has_what_the_conformance_programme_asks_of_a_generator():
    with marker() as mark:
        marked = mark(picture())
    assert b"evalue\x58\x66" in marked, "in CBOR, a byte string of 102 bytes"
    with c2pa.Reader("image/png", io.BytesIO(marked)) as reader:
        (manifest,) = json.loads(reader.detailed_json())["manifests"].values()
    assert manifest["claim"]["claim_generator_info"]["specVersion"] == "2.4.0"
    assert manifest["assertion_store"]["c2pa.actions.v2"]["allActionsIncluded"] is True
    binding = manifest["assertion_store"]["c2pa.soft-binding"]
    assert binding["bindingMetadata"]["io.iscc.generator"]["name"] == "facechain"
    (block,) = binding["blocks"]
    _, data, instance = map(text_of, read_units(base64.b64decode(block["value"])))  # as the library prints it
    source = labelled_synthetic(picture())
    assert data == iscc_lib.gen_data_code_v0(source, 256)["iscc"]
    assert instance == iscc_lib.gen_instance_code_v0(source, 256)["iscc"]
