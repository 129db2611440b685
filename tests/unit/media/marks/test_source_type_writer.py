"""A mark states the most exact source type, once, and is refused where it would contradict the file."""

import io

import c2pa
import pytest

from facechain.media.errors import MarkError
from facechain.media.formats.chunks import png_chunk
from facechain.media.marks.c2pa_reader import open_context
from facechain.media.marks.mark_summary import read_marks
from facechain.media.marks.marker import MarkOptions
from facechain.media.marks.source_type_reader import SOURCES, read_sources, term_of
from facechain.media.marks.source_type_writer import COMPOSITE, TRAINED, SourceType, with_source
from facechain.media.metadata.blocks import JPEG_XMP_BYTES_MAX, find_packets
from facechain.media.pixels.pixel_hashing import decode_image
from support.marking import marker
from support.metadata import RIGHTS, XMP_PLACES, labelled_synthetic, packet, saved, source_packet, with_chunks

EDITED = MarkOptions(source_type=SourceType.COMPOSITE)
GENERATED = MarkOptions(source_type=SourceType.GENERATED)


def signed(data, action, parent=None):
    """Return a PNG with the manifest of another program."""
    definition = {"assertions": [{"label": "c2pa.actions.v2", "data": {"actions": [action]}}]}
    file = io.BytesIO()
    with marker("Other AG") as other, c2pa.Builder(definition, context=open_context()) as builder:
        if parent:
            builder.add_ingredient(
                '{"relationship": "parentOf", "label": "p"}', "image/png", io.BytesIO(parent)
            )
        builder.sign(other._signer._native, "image/png", io.BytesIO(data), file)
    return file.getvalue()


def created(term):
    return signed(saved("PNG"), {"action": "c2pa.created", "digitalSourceType": SOURCES + term})


def stated(marked):
    """Return the types in the XMP and in the newest manifest."""
    told = read_marks(marked)
    actions = (
        action
        for manifest in told["manifests"].values()
        if manifest["signature_info"]["issuer"] == "Example GmbH"
        for assertion in manifest["assertions"]
        for action in assertion["data"].get("actions", ())
    )
    return [
        *read_sources(marked),
        *(item["digitalSourceType"] for item in actions if "digitalSourceType" in item),
    ]


@pytest.mark.parametrize("place", XMP_PLACES)
@pytest.mark.parametrize(
    "xmp", [packet(), source_packet("trainedAlgorithmicMedia").replace(b"http://cv", b"https://cv")]
)
def test_the_packet_stays_and_has_the_field_once(place, xmp):
    before = XMP_PLACES[place](xmp)
    with marker() as mark:
        after = mark(before)
    packets = find_packets(after)
    assert len(packets) == len(find_packets(before))
    assert (b"".join(packets).count(b"DigitalSourceType"), b"".join(packets).count(RIGHTS.encode())) == (1, 1)
    assert stated(after) == [TRAINED, TRAINED]
    assert decode_image(after) == decode_image(before)


@pytest.mark.parametrize("place", XMP_PLACES)
def test_a_photograph_is_refused_unless_it_is_declared_edited(place):
    before = XMP_PLACES[place](source_packet("digitalCapture"))
    for options in (None, GENERATED):
        with (
            marker(marking=options) as mark,
            pytest.raises(MarkError, match=r"camera.*--source-type composite"),
        ):
            mark(before)
    with marker(marking=EDITED) as mark:
        after = mark.mark(before)
        assert mark.has_made(after.data, before)
    assert stated(after.data) == [COMPOSITE, COMPOSITE]
    assert b"".join(find_packets(after.data)).count(RIGHTS.encode()) == 1
    assert "from 'digitalCapture' to" in after.notes[0]


@pytest.mark.slow
def test_a_camera_in_the_manifest_or_its_parent_is_refused_unless_declared_edited():
    camera = created("digitalCapture")
    opened = signed(camera, {"action": "c2pa.opened", "parameters": {"ingredientIds": ["p"]}}, parent=camera)
    for before in (camera, opened):
        with marker() as mark, pytest.raises(MarkError, match=r"manifest says .* camera"):
            mark(before)
        with marker(marking=EDITED) as mark:
            after = mark(before)
        with marker() as mark:
            assert mark(after) == after
        assert stated(after) == [COMPOSITE, COMPOSITE]


def test_a_camera_in_a_second_packet_is_not_overlooked():
    second = png_chunk(b"tEXt", b"XML:com.adobe.xmp\0" + source_packet("digitalCapture"))
    with pytest.raises(MarkError, match="camera"):
        labelled_synthetic(with_chunks(labelled_synthetic(saved("PNG")), late=second))


@pytest.mark.parametrize("term", [term_of(COMPOSITE), "compositeSynthetic", "algorithmicMedia"])
@pytest.mark.parametrize("options", [None, GENERATED])
def test_a_more_exact_type_stays(term, options):
    with marker(marking=options) as mark:
        for before in (saved("JPEG", xmp=source_packet(term)), created(term)):
            assert stated(mark(before)) == [SOURCES + term] * 2


def test_another_origin_needs_a_declaration():
    before = saved("JPEG", xmp=source_packet("digitalArt"))
    with marker() as mark, pytest.raises(MarkError, match=r"different way \(digitalArt\)"):
        mark(before)
    with marker(marking=GENERATED) as mark:
        assert stated(mark(before)) == [TRAINED, TRAINED]


def test_a_copy_with_another_type_is_not_what_the_marker_makes():
    with marker() as plain, marker(marking=EDITED) as edited:
        assert not edited.has_made(plain(saved("PNG")), saved("PNG"))


@pytest.mark.parametrize(
    "xmp, reason",
    [
        (packet()[:-30], "is damaged"),
        (packet(attributes=f'o:long="{"a" * (JPEG_XMP_BYTES_MAX - len(packet()) - 20)}"'), "has no room"),
    ],
    ids=["damaged", "full"],
)
def test_a_packet_that_cannot_take_the_field_stays_and_is_reported(xmp, reason):
    before = saved("JPEG", xmp=xmp)
    after = with_source(before, TRAINED)
    assert after.data == before
    assert reason in after.notes[0]
