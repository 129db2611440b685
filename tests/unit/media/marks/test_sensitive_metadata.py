"""Private metadata is found in each of its places, and what is meant to be public is not reported."""

import json

import pytest
from PIL import Image, ImageOps

from facechain.consensus.base.errors import DecodeError
from facechain.media.formats.chunks import gif_blocks
from facechain.media.marks.facts.sensitive_metadata import (
    CAMERAS,
    CONTACTS,
    POSITIONS,
    PREVIEWS,
    PROMPTS,
    find_disclosures,
    find_file_disclosures,
)
from facechain.media.marks.prompt_removal import PromptRemoval
from facechain.media.marks.xmp_writer import put_packet
from facechain.media.reencoding.edit_helpers import encoded
from support.metadata import packet, raw_profile, saved, with_chunks
from support.private_metadata import WITH_CREDIT, with_metadata

SCENE = Image.merge("RGB", [Image.linear_gradient("L").rotate(angle) for angle in (0, 90, 180)]).resize(
    (400, 300)
)


def with_xmp(markup):
    return put_packet(
        with_metadata(), f"<rdf:RDF><rdf:Description>{markup}</rdf:Description></rdf:RDF>".encode()
    )


def with_preview(preview):
    return encoded(SCENE, "JPEG") + encoded(preview, "JPEG")


def with_iptc_profile(kind, number, start=b""):
    record = bytes([0x1C, 2, number, 0, 9]) + b"Mill Lane"
    if kind == "8bim":
        start = b"8BIM\x04\x04\0\0" + len(record).to_bytes(4)
    return with_chunks(saved("PNG"), late=raw_profile(kind, start + record))


def with_other_face():
    source = SCENE.copy()
    source.paste("white", (150, 100, 210, 170))
    return with_preview(source.resize((160, 120)))


@pytest.mark.parametrize(
    "what, data",
    [
        (CAMERAS, with_metadata({0x8769: {0xA430: "Ann Lee"}})),
        (CAMERAS, with_metadata({0x8769: {0xA431: "0412"}})),
        (CAMERAS, with_xmp("<aux:SerialNumber>0412</aux:SerialNumber>")),
        (CONTACTS, with_xmp('<a:CreatorContactInfo a:CiEmailWork="ann@example.org"/>')),
        (CONTACTS, with_xmp('<rdf:li plus:LicensorEmail="ann@example.org"/>')),
        (POSITIONS, with_metadata({0x8825: {20: (52.0, 1.0, 2.0)}})),
        (POSITIONS, with_xmp("<a:Location>4 Mill Lane</a:Location>")),
        (POSITIONS, with_metadata(**{"exif:GPSLatitude": "52/1"})),
        (PROMPTS, with_metadata(Description="a cat --v 6 Job ID: 0a1b2c3d-0000-4000-8000-000000000000")),
        (POSITIONS, with_iptc_profile("iptc", 92)),
        (POSITIONS, with_iptc_profile("8bim", 92)),
        (CONTACTS, with_iptc_profile("iptc", 118, b"\x1c\x01\x5a\0\x03\x1b%G")),
        (PREVIEWS, with_other_face()),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_private_metadata_is_found(what, data):
    assert find_disclosures(data) == (what,)


@pytest.mark.parametrize(
    "data",
    [
        WITH_CREDIT,
        with_metadata({0x8769: {0xA431: "0000"}}, prompt="", postprocessing="Postprocess upscale by: 2"),
        with_xmp('<a:CreatorContactInfo a:CiUrlWork="https://example.org" a:CiEmailWork=""/>'),
        with_xmp('<rdf:li plus:LicensorName="Ann Lee" plus:LicensorURL="https://example.org"/>'),
        with_iptc_profile("iptc", 116),
        with_preview(SCENE.resize((160, 120))),
        with_preview(SCENE.resize((160, 120)).rotate(90, expand=True)),
        with_preview(ImageOps.pad(SCENE, (160, 160))),
    ],
    ids=[
        "credit",
        "empty fields",
        "web site",
        "licensor",
        "IPTC copyright",
        "thumbnail",
        "turned thumbnail",
        "thumbnail with bars",
    ],
)
def test_harmless_metadata_is_not_reported(data):
    assert find_disclosures(data) == ()


def settings(prompt):
    return {"prompt": prompt, "negative_prompt": None, "steps": 4, "seed": 1}


def test_a_setting_about_prompts_is_not_a_prompt():
    text = json.dumps({"prompt": "", "negative_prompt": "None", "magic_prompt": "AUTO"})
    assert find_disclosures(with_metadata(settings=text)) == ()
    assert find_disclosures(with_metadata(settings=text.replace("AUTO", "autumn"))) == (PROMPTS,)


def test_a_gif_of_too_many_pieces_is_not_walked_to_its_end():
    data = b"GIF89a" + bytes(7) + b"\x21\xfe" + b"\x01A" * (2**20 + 1) + b"\0;"
    with pytest.raises(DecodeError, match="GIF pieces"):
        list(gif_blocks(data))
    assert find_disclosures(data) == ()


def with_comment(comment):
    return with_metadata({0x8769: {0x9286: comment.encode()}})


PROMPT_PLACES = {
    "IPTC element": lambda text: with_xmp(f"<i:AIPromptInformation>{text}</i:AIPromptInformation>"),
    "IPTC attribute": lambda text: saved("JPEG", xmp=packet("", f'i:AIPromptInformation="{text}"')),
    "JSON in EXIF": lambda text: with_comment("ASCII\0\0\0" + json.dumps(settings(text))),
    "Python in EXIF": lambda text: with_comment(str(settings(text))),
    "JSON in PNG text": lambda text: with_metadata(mflux=json.dumps(settings(text))),
    "JSON in JSON": lambda text: with_metadata(Comment=json.dumps({"job": json.dumps(settings(text))})),
    "GIF comment": lambda text: saved("GIF", comment=text and f"{text * 200}\nSteps: 20, Sampler: Euler a"),
    "positive keyword": lambda text: with_metadata(positive_prompt=text),
    "negative keyword": lambda text: with_metadata(negative_prompt=text),
}


@pytest.mark.parametrize("prompt", ["a cat", "猫"])
@pytest.mark.parametrize("place", PROMPT_PLACES)
def test_prompt_of_any_tool_is_found_and_can_be_removed(place, prompt):
    data = PROMPT_PLACES[place](prompt)
    assert find_disclosures(data) == (PROMPTS,)
    assert find_disclosures(PromptRemoval(data).remove().data) == ()


@pytest.mark.parametrize("place", PROMPT_PLACES)
def test_empty_prompt_is_not_reported(place):
    assert find_disclosures(PROMPT_PLACES[place]("")) == ()


@pytest.mark.parametrize("name, found", [("AIPromptInformation", (PROMPTS,)), ("AIPromptWriterName", ())])
def test_prompt_is_found_in_a_sidecar(name, found):
    assert find_file_disclosures("a.xmp", packet(f"<i:{name}>Ann</i:{name}>")) == found
