"""Generators are recognised by the metadata that they write, and photographs' captions are not."""

import html
import json

import pytest
from PIL import Image
from PIL.ExifTags import IFD, Base
from PIL.PngImagePlugin import PngInfo

from facechain.media.formats.chunks import png_chunk
from facechain.media.marks.facts.generator_labels import (
    AIGC,
    AUTOMATIC1111,
    COMFYUI,
    FOOOCUS,
    GROK,
    INVOKEAI,
    NOVELAI,
    holds_prompt,
)
from facechain.media.marks.facts.reader import read_facts
from support.marking import picture

PROMPT = "a secret harbour"
SETTINGS = f"{PROMPT}\nNegative prompt: blur\nSteps: 20, Sampler: Euler a, CFG scale: 7, Seed: 1, Size: 32x32"
GRAPH = json.dumps({"6": {"inputs": {"text": PROMPT}, "class_type": "CLIPTextEncode"}})
WORKFLOW = json.dumps({"nodes": [{"widgets_values": [PROMPT]}], "links": []})
NOVEL = json.dumps({"prompt": PROMPT, "steps": 28, "sampler": "k_euler", "uc": "blur"})
LABEL = json.dumps({"Label": "1", "ContentProducer": "example", "ProduceID": "1"})
SIGNATURE = "Signature: " + "Ab1/" * 30
UUID = "01234567-89ab-4def-8123-456789abcdef"


def png(*, is_compressed=False, **texts):
    info = PngInfo()
    for keyword, text in texts.items():
        info.add_text(keyword, text, zip=is_compressed)
    return picture(pnginfo=info)


def exif(form="JPEG", *, comment=None, **tags):
    block = Image.Exif()
    block.update({Base[name]: text for name, text in tags.items()})
    if comment is not None:
        block.get_ifd(IFD.Exif)[Base.UserComment] = comment
    return picture(form, exif=block.tobytes())


def xmp(description):
    return picture("JPEG", xmp=f"<rdf:RDF><rdf:Description {description}</rdf:RDF>".encode())


def unicode(text):
    return b"UNICODE\0" + text.encode("utf-16-be")


LABELLED = {
    "parameters": (png(parameters=SETTINGS), AUTOMATIC1111),
    "compressed": (png(parameters="港 " + SETTINGS, is_compressed=True), AUTOMATIC1111),
    "JPEG comment in EXIF": (exif(comment=unicode(SETTINGS)), AUTOMATIC1111),
    "WebP comment in EXIF": (exif("WEBP", comment=unicode(SETTINGS)), AUTOMATIC1111),
    "JPEG comment": (picture("JPEG", comment=SETTINGS), AUTOMATIC1111),
    "graph": (png(prompt=GRAPH), COMFYUI),
    "workflow": (png(workflow=WORKFLOW), COMFYUI),
    "ComfyUI WebP": (exif("WEBP", Model=f"prompt:{GRAPH}"), COMFYUI),
    "animated PNG": (
        picture()[:-12] + png_chunk(b"comf", b"prompt\0" + GRAPH.encode()) + picture()[-12:],
        COMFYUI,
    ),
    "InvokeAI": (png(invokeai_metadata=json.dumps({"positive_prompt": PROMPT})), INVOKEAI),
    "early InvokeAI": (png(Dream=f'"{PROMPT}" -s 50 -S 7 -W 512'), INVOKEAI),
    "Fooocus": (png(parameters=json.dumps({"prompt": PROMPT}), fooocus_scheme="fooocus"), FOOOCUS),
    "Fooocus as AUTOMATIC1111": (
        png(parameters=f"{SETTINGS}, Version: Fooocus v2.5.5", fooocus_scheme="a1111"),
        FOOOCUS,
    ),
    "Fooocus JPEG": (exif(Software="Fooocus v2.5.5", UserComment=json.dumps({"prompt": PROMPT})), FOOOCUS),
    "NovelAI": (png(Software="NovelAI", Description=PROMPT), NOVELAI),
    "NovelAI comment": (png(Comment=NOVEL), NOVELAI),
    "Grok": (exif(ImageDescription=SIGNATURE, Artist=UUID), GROK),
    "AIGC text": (png(AIGC=LABEL), AIGC),
    "AIGC in EXIF": (exif(comment=b'ASCII\0\0\0{"AIGC":' + LABEL.encode() + b"}"), AIGC),
    "AIGC element": (xmp(f"><TC260:AIGC>{LABEL}</TC260:AIGC></rdf:Description>"), AIGC),
    "AIGC attribute": (xmp(f'TC260:AIGC="{html.escape(LABEL)}"/>'), AIGC),
}

ORDINARY = {
    "caption": exif(comment=unicode("Steps: 135, Rome, with a poster about ComfyUI and NovelAI")),
    "needlework": exif(ImageDescription="Steps: 12, Sampler: cross stitch"),
    "camera": exif(Make="NIKON", Model="NIKON D90", Software="GIMP 2.10"),
    "artist with a UUID": exif(Artist=UUID, ImageDescription="Signature: J. Doe"),
    "plot": png(parameters="alpha=0.5, steps=20", Software="Matplotlib"),
    "screenshot": png(prompt="user@host:~$", workflow='{"name": "release", "jobs": []}'),
    "article": png(Comment="What the AIGC Label means", Description="Made without Fooocus"),
    "label that denies": png(AIGC=LABEL.replace('"1"', '"0"', 1)),
    "no image": SETTINGS.encode(),
}


@pytest.mark.parametrize("data, tool", LABELLED.values(), ids=LABELLED)
def test_the_tool_is_named_and_the_prompt_is_not(data, tool):
    facts = read_facts(data)
    assert [label.tool for label in facts.labels] == [tool]
    assert "harbour" not in json.dumps(facts.as_json())


@pytest.mark.parametrize("data", ORDINARY.values(), ids=ORDINARY)
def test_ordinary_metadata_is_no_label(data):
    assert read_facts(data).labels == ()


def test_prompts_are_told_from_labels_and_captions():
    assert holds_prompt("UserComment", SETTINGS)
    assert holds_prompt("Model", f"prompt:{GRAPH}")
    assert holds_prompt("Description", PROMPT, [NOVELAI])
    assert not holds_prompt("Description", PROMPT)
    assert not holds_prompt("Software", "NovelAI", [NOVELAI])
    assert not holds_prompt("AIGC", LABEL)
