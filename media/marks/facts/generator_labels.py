"""Recognises the unsigned metadata that image generators such as ComfyUI leave in their files.

A field counts only in the exact form that its tool writes, so that a photograph's caption is not mistaken for
a label. The text of a field is never returned, since most contain a prompt.
Sources: `modules/images.py` and `processing.py` of AUTOMATIC1111's web UI; `nodes.py` and `nodes_images.py`
of ComfyUI; `image_files_disk.py` of InvokeAI; `meta_parser.py` of Fooocus; NovelAI's
`novelai-image-metadata`; GB 45438-2025, annex E. The fields of the other tools are taken from their files.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from itertools import islice
from typing import Final

from facechain.media.formats.identification import GIF, JPEG, Format, format_of
from facechain.media.metadata.blocks import MetadataKind, find_blocks
from facechain.media.metadata.exif import exif_texts
from facechain.media.metadata.xmp import read_property

from .fact_types import Label

AUTOMATIC1111: Final = "AUTOMATIC1111 or a fork"
COMFYUI: Final = "ComfyUI"
INVOKEAI: Final = "InvokeAI"
FOOOCUS: Final = "Fooocus"
NOVELAI: Final = "NovelAI"
RUINED_FOOOCUS: Final = "RuinedFooocus"
SWARMUI: Final = "SwarmUI"
DRAW_THINGS: Final = "Draw Things"
DIFFUSERS: Final = "a diffusers application"
STEALTH: Final = "a generator with stealth pnginfo"
GROK: Final = "Grok"
AIGC: Final = "AIGC label (GB 45438)"

EXIF_FIELDS_MAX: Final = 1000

_TEXT_PLACES: Final[Mapping[Format | None, str]] = {JPEG: "JPEG comment", GIF: "GIF comment"}
_COMMENTS: Final = ("parameters", "usercomment", "comment", "imagedescription", "xpcomment")
_COMFY_TAGS: Final = ("make", "model", "imagedescription", "documentname", "usercomment", "copyright")
_GRAPH: Final = r'"class_type\\?"\s*:|"last_node_id\\?"\s*:'
_STEPS: Final = r"\bSteps: \d+, "
_SAMPLER: Final = r", Sampler: (?:Euler|DPM|DDIM|DDPM|LMS|PLMS|Heun|UniPC|LCM|Restart)|, CFG [Ss]cale: \d"
_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_GROK_SIGNATURE: Final = re.compile(r"Signature: [A-Za-z0-9+/]{64,}={0,2}")
_AIGC_LABEL: Final = r'"Label\\?"\s*:\s*\\?"?[123]\b'
"""Matches the field by which China's standard GB 45438 labels content as AI-generated.

The value 1 means generated, 2 possibly generated, and 3 suspected to be generated.
"""
_AIGC_KEYS: Final = frozenset(
    {"AIGC", "Label", "ContentProducer", "ProduceID", "ContentPropagator", "PropagateID"}
    | {"ReservedCode1", "ReservedCode2"}
)


@dataclass(frozen=True, slots=True)
class _Field:
    tool: str
    keys: tuple[str, ...]
    """The PNG keywords, EXIF tags or XMP properties in which an image generator writes its metadata, in lower case."""
    patterns: tuple[str, ...]
    """Regular expressions that must all match a metadata field's text for it to identify the generator."""
    has_prompt: bool = True

    def matches(self, key: str, text: str) -> bool:
        return key.lower() in self.keys and all(re.search(pattern, text) for pattern in self.patterns)


_FIELDS: Final = (
    _Field(FOOOCUS, ("fooocus_scheme", "makernote"), (r"\A(?:fooocus|a1111)\Z",), has_prompt=False),
    _Field(FOOOCUS, ("software",), (r"\AFooocus",), has_prompt=False),
    _Field(FOOOCUS, _COMMENTS, (r'(?:"[Vv]ersion": ?"|, Version: )Fooocus',)),
    _Field(RUINED_FOOOCUS, _COMMENTS, (r'"software": ?"RuinedFooocus',)),
    _Field(SWARMUI, _COMMENTS, (r"\A\s*\{", r'"sui_image_params"\s*:')),
    _Field(DRAW_THINGS, ("creatortool", "software"), (r"\ADraw Things\b",), has_prompt=False),
    _Field(DRAW_THINGS, _COMMENTS, (r"\A\{", r'"c":', r'"uc":', r'"sampler":')),
    _Field(COMFYUI, _COMMENTS, (_STEPS, r", Version: ComfyUI")),
    _Field(NOVELAI, ("software", "source"), (r"\ANovelAI\b",), has_prompt=False),
    _Field(NOVELAI, _COMMENTS, (r"\A\{", r'"Software": ?"NovelAI"')),
    _Field(NOVELAI, _COMMENTS, (r"\A\{", r'"uc\\?":', r'"sampler\\?":', r'"steps\\?":')),
    _Field(AUTOMATIC1111, ("parameters",), (_STEPS, r", (?:Sampler|Seed): ")),
    _Field(AUTOMATIC1111, _COMMENTS, (_STEPS, _SAMPLER)),
    _Field(COMFYUI, ("prompt", "workflow"), (r"\A\s*\{", _GRAPH)),
    _Field(COMFYUI, ("workflow",), (r"\A\s*\{", r'"nodes"\s*:', r'"(?:widgets_values|links)"\s*:')),
    _Field(COMFYUI, _COMFY_TAGS, (r"(?i)\A(?:(?:prompt|workflow): ?)?\{", _GRAPH)),
    _Field(INVOKEAI, ("invokeai_metadata", "invokeai_graph", "invokeai_workflow", "invokeai"), (r"\A\s*\{",)),
    _Field(INVOKEAI, ("sd-metadata",), (r"\A\s*\{", r'"(?:app_id|model_weights)"')),
    _Field(INVOKEAI, ("dream",), (r" -s ?\d+ ", r" -S ?\d+")),
    _Field(DIFFUSERS, _COMMENTS, (r"\A\s*\{", r'"prompt"\s*:', r'"num_inference_steps"\s*:')),
    _Field(AIGC, ("aigc",), (_AIGC_LABEL,), has_prompt=False),
    _Field(AIGC, _COMMENTS, (r'"(?:AIGC|ContentProducer)\\?"\s*:', _AIGC_LABEL), has_prompt=False),
)
"""The metadata fields by which each image generator is recognised.

They are tried in order. Fooocus comes first, because it can also write metadata in the style of
AUTOMATIC1111.
"""

_PROMPT_KEYS: Final = re.compile(
    r"parameters|workflow|postprocessing|extras|(?:(?:positive|negative)[ _-]?)?prompt|(?:\w+:)?AIPromptInformation",
    re.IGNORECASE,
)
"""PNG keywords and XMP properties that are assumed to hold a prompt or settings, whichever generator wrote them."""
_PROMPT_IN_SETTINGS: Final = re.compile(
    r"""prompt\\{,3}["']\s*+:\s*+(?:\[\s*+)?(\\{,3}["'])\s*+(?!(?:none|null|true|false|auto|on|off)?\1)""",
    re.IGNORECASE,
)
"""Matches a key such as `prompt` or `negative_prompt` with a text, in JSON, nested JSON or a Python dictionary.

A word such as `none` or `auto` is a setting, and not a prompt.
"""

_NOVELAI_PROMPT_KEYS: Final = frozenset({"description", "comment", "imagedescription", "usercomment"})


def read_labels(data: bytes) -> tuple[Label, ...]:
    """Return the generators that left metadata in an image file, each with the field that identified it."""
    labels: dict[str, Label] = {}
    exif = list(islice(exif_texts(data), EXIF_FIELDS_MAX))
    for place, key, text in (*_fields(data), *(("EXIF", *item) for item in exif)):
        if (tool := tool_of(key, text)) is not None:
            labels.setdefault(tool, Label(tool=tool, field=place))
    if _is_from_grok(dict(exif)):
        labels[GROK] = Label(tool=GROK, field="EXIF")
    return tuple(labels.values())


def tool_of(key: str, text: str) -> str | None:
    """Return the generator that writes `text` under `key` (a PNG keyword, EXIF tag name or XMP property), or None."""
    return next((field.tool for field in _FIELDS if field.matches(key, text)), None)


def is_bare_label(key: str, text: str) -> bool:
    """Return whether a metadata field only labels the image as AI-generated, and so contains no prompt."""
    if tool_of(key, text) == AIGC:
        return all(name in _AIGC_KEYS for name in re.findall(r'"([^"\\]*)\\?"\s*:', text))
    return bool(_GROK_SIGNATURE.fullmatch(text)) or text in {"fooocus", "a1111"}


def holds_prompt(key: str, text: str, tools: Collection[str] = ()) -> bool:
    """Return whether a metadata field holds a prompt or workflow.

    `tools` are the generators detected in the file. They matter because NovelAI stores its prompt in fields
    that other files use for captions.
    """
    if any(field.matches(key, text) and field.has_prompt for field in _FIELDS):
        return True
    if _PROMPT_KEYS.fullmatch(key) or ("{" in text and _PROMPT_IN_SETTINGS.search(text)):
        return True
    return NOVELAI in tools and key.lower() in _NOVELAI_PROMPT_KEYS and tool_of(key, text) != AIGC


def is_prompt_field(key: str, text: str, tools: Collection[str]) -> bool:
    """Return whether a metadata field holds a generator's prompt or workflow, wherever it was stored.

    Unlike `holds_prompt`, this also recognises a prompt that a file converter moved out of its usual field.
    `tools` names the generators detected in the file.
    """
    name, _, value = text.partition(":")  # ComfyUI's form in EXIF
    return (
        holds_prompt(key, text, tools)
        or holds_prompt("UserComment", text)  # converters copy it into other fields
        or (value.lstrip().startswith("{") and holds_prompt(name, value))
    )


def _is_from_grok(exif: Mapping[str, str]) -> bool:
    """Return whether EXIF fields look like those that xAI's image generator Grok writes.

    Grok puts a signature, which only xAI can verify, into ImageDescription, and a UUID into Artist. Both must
    be present.
    """
    return bool(
        _GROK_SIGNATURE.match(exif.get("ImageDescription", "")) and _UUID.fullmatch(exif.get("Artist", ""))
    )


def _fields(data: bytes) -> Iterator[tuple[str, str, str]]:
    """Yield (location, key, text) for each text or XMP field that may identify a generator."""
    text_place = _TEXT_PLACES.get(format_of(data), "PNG text")
    for block in find_blocks(data):
        if block.kind is MetadataKind.TEXT:
            yield text_place, block.key, block.content.decode(errors="replace")
        elif block.kind is MetadataKind.XMP:
            for name in ("AIGC", "UserComment", "CreatorTool", "parameters"):
                yield from (("XMP", name, text) for text in read_property(block.content, name))
