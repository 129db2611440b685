"""Generators are recognised by the metadata that they write, and photographs' captions are not."""

import gzip
import html
import io
import json

import numpy as np
import pytest
from PIL import Image
from PIL.ExifTags import IFD, Base
from PIL.PngImagePlugin import PngInfo

from facechain.media.formats.chunks import png_chunk
from facechain.media.marks.facts.generator_labels import (
    AIGC,
    AUTOMATIC1111,
    COMFYUI,
    DIFFUSERS,
    DRAW_THINGS,
    FOOOCUS,
    GROK,
    INVOKEAI,
    NOVELAI,
    RUINED_FOOOCUS,
    STEALTH,
    SWARMUI,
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


def hidden(text, name=b"stealth_pngcomp", *, height=200, form="PNG"):
    content = gzip.compress(text.encode()) if name.endswith(b"comp") else text.encode()
    bits = np.unpackbits(np.frombuffer(name + (8 * len(content)).to_bytes(4) + content, np.uint8))
    values = np.full(40 * height * (3 if b"rgb" in name else 1), 255, np.uint8)
    values[: len(bits)] = 254 | bits
    planes = values.reshape(40, height, -1).swapaxes(0, 1)
    file = io.BytesIO()
    Image.fromarray(planes if b"rgb" in name else planes.repeat(4, axis=2)).save(file, form, lossless=True)
    return file.getvalue()


NOVEL_HIDDEN = json.dumps({"Description": PROMPT, "Software": "NovelAI"})
LABELLED = {
    "SwarmUI": (
        exif(comment=unicode(json.dumps({"sui_image_params": {"prompt": PROMPT}}, indent=2))),
        SWARMUI,
    ),
    "ComfyUI's saving node": (
        exif(
            comment=unicode(f"{PROMPT}\nSteps: 20, Sampler: euler_simple, CFG Scale: 8.0, Version: ComfyUI")
        ),
        COMFYUI,
    ),
    "RuinedFooocus": (
        png(parameters=json.dumps({"Prompt": PROMPT, "software": "RuinedFooocus"})),
        RUINED_FOOOCUS,
    ),
    "diffusers": (png(parameters=json.dumps({"prompt": PROMPT, "num_inference_steps": 24})), DIFFUSERS),
    "Draw Things": (xmp("><xmp:CreatorTool>Draw Things</xmp:CreatorTool></rdf:Description>"), DRAW_THINGS),
    "NovelAI in alpha": (hidden(NOVEL_HIDDEN), NOVELAI),
    "NovelAI in a low image": (hidden(NOVEL_HIDDEN, height=50), NOVELAI),
    "NovelAI in a WebP": (hidden(NOVEL_HIDDEN, form="WEBP"), NOVELAI),
    "settings in RGB": (hidden(SETTINGS, b"stealth_rgbinfo"), AUTOMATIC1111),
    "another hidden text": (hidden(PROMPT, b"stealth_pnginfo"), STEALTH),
    "parameters": (png(parameters=SETTINGS), AUTOMATIC1111),
    "compressed": (png(parameters="港 " + SETTINGS, is_compressed=True), AUTOMATIC1111),
    "JPEG comment in EXIF": (exif(comment=unicode(SETTINGS)), AUTOMATIC1111),
    "WebP comment in EXIF": (exif("WEBP", comment=unicode(SETTINGS)), AUTOMATIC1111),
    "JPEG comment": (picture("JPEG", comment=SETTINGS), AUTOMATIC1111),
    "GIF comment": (picture("GIF", comment=SETTINGS), AUTOMATIC1111),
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
    "other lowest bits": hidden(SETTINGS, b"ordinary_pixels"),
    "truncated pixels": hidden(SETTINGS)[:60],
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
