"""Prompts and workflows are removed on request, wherever they are, and only harmless metadata stays."""

import gzip
import io
import json

import c2pa
import numpy as np
import pytest
from PIL import Image, IptcImagePlugin
from PIL.PngImagePlugin import PngInfo

from facechain.media.errors import MarkError
from facechain.media.formats.chunks import jpeg_segment, png_chunk, webp_chunk, webp_file
from facechain.media.formats.png_text import png_texts
from facechain.media.marks.c2pa_reader import open_context
from facechain.media.marks.mark_summary import read_marks
from facechain.media.marks.marker import MANIFESTS_REMOVED, MarkOptions
from facechain.media.marks.prompt_removal import PromptRemoval
from facechain.media.marks.source_type_writer import TRAINED
from facechain.media.metadata.blocks import find_blocks, find_packets
from facechain.media.metadata.exif import exif_texts
from facechain.media.pixels.pixel_hashing import decode_image
from support.marking import marker
from support.metadata import (
    RIGHTS,
    XMP_PLACES,
    packet,
    portrait,
    raw_profile,
    saved,
    with_chunks,
    with_segments,
)

REMOVING = MarkOptions(remove_prompts=True)
SECRET = "a secret lighthouse"
PARAMETERS = f"{SECRET}\nNegative prompt: fog\nSteps: 20, Sampler: Euler a, CFG scale: 7"
GRAPH = json.dumps({"3": {"inputs": {"text": SECRET}, "class_type": "CLIPTextEncode"}})
LABEL = json.dumps({"Label": "1", "ContentProducer": "Example Lab"})
PROMPTS = {
    "parameters": PARAMETERS,
    "prompt": GRAPH,
    "workflow": json.dumps({"nodes": [SECRET]}),
    "invokeai_metadata": json.dumps({"positive_prompt": SECRET}),
    "Description": SECRET,
    "Comment": json.dumps({"prompt": SECRET}),
}
KEPT = {"AIGC": LABEL, "Copyright": "Example Lab", "Software": "NovelAI"}


def has_secret(data):
    places = [data, *(block.content for block in find_blocks(data))]
    return any(SECRET.encode() in place.replace(b"\0", b"") for place in places)


def exif_with_prompts():
    exif = Image.Exif()
    exif[0x0110], exif[0x010F] = f"prompt:{GRAPH}", f"workflow:{PROMPTS['workflow']}"
    exif[0x8298] = "Example Lab"
    exif[0x8769] = {0x9286: b"UNICODE\0" + PARAMETERS.encode("utf-16-be"), 0x9003: "2026:05:03 12:00:00"}
    return exif


def cleaned(before, code=None):
    assert has_secret(before)
    with marker(marking=REMOVING) as mark:
        after = mark.mark(before, code)
        assert mark.has_made(after.data, before, code)
        assert mark(after.data) == after.data
    assert not has_secret(after.data)
    assert read_marks(after.data)["manifest"]["state"] == "valid"
    assert code or decode_image(after.data) == decode_image(before)
    return after


@pytest.mark.slow
@pytest.mark.parametrize("code", [None, bytes(8)])
def test_png_text_goes_and_labels_stay(code):
    info = PngInfo()
    for number, (key, text) in enumerate((PROMPTS | KEPT).items()):
        info.add_text(key, text, zip=bool(number % 2))
    late = png_chunk(b"comf", b"prompt\0" + GRAPH.encode()) + raw_profile(
        "exif", exif_with_prompts().tobytes()
    )
    after = cleaned(with_chunks(saved("PNG", portrait(), pnginfo=info), late=late), code).data
    texts = {item.keyword: item.text for item in png_texts(after)}
    assert texts.keys() == {*KEPT, "XML:com.adobe.xmp", "Raw profile type exif"}
    assert KEPT.items() <= texts.items()


@pytest.mark.parametrize("form", ["PNG", "JPEG", "WEBP", "TIFF", "AVIF"])
def test_exif_fields_go_and_the_others_stay(form):
    after = cleaned(saved(form, exif=exif_with_prompts().tobytes())).data
    assert dict(exif_texts(after)) == {"Copyright": "Example Lab", "0x9003": "2026:05:03 12:00:00"}


@pytest.mark.parametrize("place", XMP_PLACES)
def test_xmp_properties_go_and_the_others_stay(place):
    comment = f"<dc:description><rdf:Alt><rdf:li>{PARAMETERS}</rdf:li></rdf:Alt></dc:description>"
    after = cleaned(XMP_PLACES[place](packet(RIGHTS + comment, f"o:prompt='{GRAPH}' o:AIGC='{LABEL}'"))).data
    assert RIGHTS.encode() in b"".join(find_packets(after))
    assert LABEL.encode() in b"".join(find_packets(after))


def with_text(key, text=SECRET):
    info = PngInfo()
    info.add_text(key, text)
    return saved("PNG", pnginfo=info)


def with_tag(tag, value, form="JPEG"):
    exif = Image.Exif()
    exif[0x8769 if tag > 0x9000 else tag] = {tag: value} if tag > 0x9000 else value
    return saved(form, exif=exif.tobytes())


def with_iptc(*fields):
    record = b"".join(bytes([0x1C, 2, number, 0, len(text)]) + text.encode() for number, text in fields)
    content = b"Photoshop 3.0\x008BIM\x04\x04\0\0" + len(record).to_bytes(4) + record
    return with_segments(saved("JPEG"), jpeg_segment(b"\xed", content))


UNKNOWN_PLACES = {
    "caption": with_text("Description"),
    "keyword of its own": with_text("smproj", json.dumps({"Positive": SECRET})),
    "JSON in a kept field": with_text("Software", json.dumps({"text": SECRET})),
    "beside a label": with_text("AIGC", json.dumps({"Label": "1", "text": SECRET})),
    "user comment": with_tag(0x9286, b"UNICODE\0" + SECRET.encode("utf-16-be")),
    "ComfyUI's extra in Make": with_tag(0x010F, f'note:"{SECRET}"', "WEBP"),
    "maker note": with_tag(0x927C, SECRET.encode()),
    "private tag": with_tag(0xC7FF, SECRET.encode()),
    "JPEG comment": saved("JPEG", comment=SECRET),
    "GIF comment": saved("GIF", comment=SECRET),
    "GIF extension": saved("GIF")[:-1] + b"\x21\xff\x0bPRIVATE 1.0\x13" + SECRET.encode() + b"\0;",
    "XMP attribute": saved("JPEG", xmp=packet("", f'o:idea="{SECRET}"')),
    "XMP structure": saved("JPEG", xmp=packet(f'<o:job o:idea="{SECRET}"/>')),
    "XMP comment": saved("JPEG", xmp=packet(f"<!-- {SECRET} -->")),
    "XMP that is no XML": saved("WEBP", xmp=SECRET.encode()),
    "IPTC": with_iptc((120, SECRET)),
    "private segment": with_segments(saved("JPEG"), jpeg_segment(b"\xe7", SECRET.encode())),
    "private PNG chunk": with_chunks(saved("PNG"), late=png_chunk(b"prMt", SECRET.encode())),
    "private WebP chunk": webp_file([saved("WEBP")[12:], webp_chunk(b"PRMT", SECRET.encode())]),
    **{f"after a {form}": saved(form) + SECRET.encode() for form in ("PNG", "JPEG", "WEBP", "GIF")},
}


@pytest.mark.parametrize("before", UNKNOWN_PLACES.values(), ids=UNKNOWN_PLACES)
def test_what_is_not_known_to_be_harmless_goes_with_a_note(before):
    (note,) = cleaned(before).notes
    assert note.startswith("Metadata that may contain a prompt was removed: ")


def test_rights_numbers_and_labels_stay():
    after = cleaned(with_iptc((5, SECRET), (116, "Example Lab"))).data
    assert IptcImagePlugin.getiptcinfo(Image.open(io.BytesIO(after))) == {(2, 116): b"Example Lab"}
    for before in (
        saved(
            "JPEG", xmp=packet(f"{RIGHTS}<o:Gamma>1.5</o:Gamma>", 'o:CreatorTool="Draw Things" o:HDR="True"')
        ),
        saved("JPEG", xmp=packet("", 'o:OffsetSDR="1e-07" o:GainMapMin="-5.6E-05"')),
        saved("GIF", save_all=True, append_images=[Image.new("RGB", (8, 8))], loop=0, duration=50),
        with_tag(0x010E, "Signature: " + "Ab1/" * 30),
        with_tag(0x9286, b'ASCII\0\0\0{"AIGC":' + LABEL.encode() + b"}"),
    ):
        assert PromptRemoval(before).remove().data == before


def test_the_further_images_of_a_jpeg_are_cleaned_where_they_are():
    second = Image.new("RGB", (8, 8), "red")
    second.encoderinfo = {"comment": PARAMETERS, "exif": exif_with_prompts()}
    before = saved("MPO", save_all=True, append_images=[second], comment=PARAMETERS)
    assert before.count(PARAMETERS.encode()) == 2
    after = Image.open(io.BytesIO(cleaned(before).data))
    after.seek(1)
    assert after.getpixel((0, 0)) == pytest.approx((255, 0, 0), abs=2)


def test_a_copy_in_a_part_that_stays_is_refused():
    before = saved("JPEG", comment=PARAMETERS, icc_profile=PARAMETERS.encode())
    with marker(marking=REMOVING) as mark, pytest.raises(MarkError, match="copy of its prompt"):
        mark(before)


@pytest.mark.slow
@pytest.mark.parametrize("in_thumbnail", [False, True])
def test_an_earlier_manifest_goes_only_if_it_has_a_prompt(in_thumbnail):
    plain, file = saved("JPEG", comment=PARAMETERS), io.BytesIO()
    action = {"action": "c2pa.created", "digitalSourceType": TRAINED}
    definition = {"assertions": [{"label": "c2pa.actions.v2", "data": {"actions": [action]}}]}
    if in_thumbnail:
        definition["thumbnail"] = {"format": "image/jpeg", "identifier": "small"}
    else:
        action["description"] = PARAMETERS
    with marker("Other AG") as other, c2pa.Builder(definition, context=open_context()) as builder:
        builder.add_resource("small", io.BytesIO(plain))
        builder.sign(other._signer._native, "image/jpeg", io.BytesIO(plain), file)
        harmless = other(plain)
    assert cleaned(file.getvalue()).notes == (MANIFESTS_REMOVED,)
    assert len(read_marks(cleaned(harmless).data)["manifests"]) == 2


@pytest.mark.parametrize(
    "form, name", [("PNG", b"stealth_pngcomp"), ("WEBP", b"stealth_pngcomp"), ("PNG", b"stealth_rgbcomp")]
)
def test_a_prompt_in_the_lowest_bits_goes(form, name):
    packed = gzip.compress(PARAMETERS.encode())
    bits = np.unpackbits(np.frombuffer(name + (8 * len(packed)).to_bytes(4) + packed, np.uint8))
    columns = np.full((64, 48, 4), 255, np.uint8)
    channels = slice(3, 4) if b"png" in name else slice(0, 3)
    hiding = columns[..., channels].copy()
    hiding.reshape(-1)[: len(bits)] = 254 | bits
    columns[..., channels] = hiding
    before = saved(form, Image.fromarray(columns.swapaxes(0, 1)), lossless=True)
    with marker(marking=REMOVING) as mark:
        after = mark.mark(before)
        assert mark.has_made(after.data, before)
    assert np.asarray(Image.open(io.BytesIO(after.data))).min() == 255
    assert "lowest bits" in after.notes[0]


def test_a_copy_that_still_has_its_prompt_is_not_what_the_marker_makes():
    before = saved("JPEG", comment=PARAMETERS)
    with marker() as plain, marker(marking=REMOVING) as removing:
        kept = plain(before)
        assert has_secret(kept)
        assert not removing.has_made(kept, before)
        assert not has_secret(removing(kept))
