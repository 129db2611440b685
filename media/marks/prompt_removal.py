"""Removes the prompts and workflows that generators leave in an image file.

Of the text chunks, EXIF and XMP, also in the thumbnails and additional images of a JPEG, it keeps only what
is known to be harmless. It drops the parts of a file that it does not know, and erases text
that is hidden in the lowest bits of the pixels. Earlier C2PA manifests are searched for prompts.

Generators put prompts into captions, comments and fields of their own, and new ones appear all the time. So a field
is kept only if its name is on a list, or if its value cannot be a prompt.
"""

import json
import re
from collections.abc import Callable
from itertools import islice
from typing import Final

from facechain.media.errors import MarkError
from facechain.media.formats.chunks import COMMENT, SEGMENT_BYTES_MAX, jpeg_segment
from facechain.media.formats.identification import JPEG, PNG, WEBP, format_of
from facechain.media.marks.facts.generator_labels import NOVELAI, is_bare_label, is_prompt_field, read_labels
from facechain.media.marks.facts.prompts_hidden_in_pixels import locate_hidden_text
from facechain.media.metadata import xmp
from facechain.media.metadata.blocks import BLOCKS_MAX, MetadataBlock, MetadataKind, edit_blocks, find_blocks
from facechain.media.metadata.exif import without_texts
from facechain.media.metadata.jpeg_mpf_index import first_image_end
from facechain.media.metadata.strip_unknown_chunks import without_unknown_parts
from facechain.media.metadata.xmp import Property
from facechain.media.pixels.frames import read_frames
from facechain.media.pixels.full_depth_frame import OPAQUE, Frame, Samples
from facechain.media.reencoding.edit_helpers import Survival
from facechain.media.reencoding.edit_result import EditedFile
from facechain.media.reencoding.reencode import reencode

from .c2pa_reader import C2paStore
from .manifest_parser import find_store

EMBEDDED_IMAGES_MAX: Final = 16
"""Prompts are removed from at most this many images embedded in one JPEG, such as thumbnails.

If a removed prompt also occurs in a further one, the final check for leftover prompts rejects the file.
"""
DISTINCTIVE_TEXT_BYTES: Final = 24
"""After a prompt of at least this many bytes is removed, the file is searched for remaining copies of it.

Shorter texts could match by chance.
"""

NAMES_SHOWN_MAX: Final = 5

_JPEG_START: Final = re.compile(rb"\xff\xd8\xff[\xe0-\xef\xfe]")
_CAPTION: Final = re.compile(r"(?i)description|comment")
_IN_MANIFEST: Final = re.compile(rb"(?i)prompt|workflow|class_type|invokeai_|Steps: \d+, ")

VALUE_CHARACTERS_MAX: Final = 1_000

_AUTHORSHIP: Final = (
    "artist author xpauthor copyright credit creator rights license owner licensor usageterms"
)
_EQUIPMENT: Final = "software source creatortool make model lens lensmake lensmodel 0xa430 0xa433 0xa434"
_RIGHTS_IN_XMP: Final = (
    "webstatement attributionname attributionurl copyrightowner creatorcontactinfo datamining"
)
_ORIGIN_IN_XMP: Final = (
    "digitalsourcetype digitalsourcefiletype aisystemused aisystemversionused provenance documentid instanceid "
    "originaldocumentid facechainorigin"
)
_STRUCTURE_IN_XMP: Final = "format hasextendedxmp directory projectiontype iccprofile"
"""The XMP properties that describe the file itself, such as the list of a JPEG's gain maps (`Directory`)."""
_NAMES: Final = frozenset(
    f"{_AUTHORSHIP} {_EQUIPMENT} {_RIGHTS_IN_XMP} {_ORIGIN_IN_XMP} {_STRUCTURE_IN_XMP}".split()
) | {"creation time", "disclaimer"}
"""The metadata fields that are kept when prompts are removed from an image, in lower case.

They are PNG keywords, XMP properties and EXIF tags. An EXIF tag may be given in hex.
"""

_COLOUR_PROFILES: Final = ("raw profile type icc", "raw profile type icm")
_NO_WORDS: Final = re.compile(r"(?i)(?:[\s\d.,:/+TZ-]++|(?<=\d)e(?=[+-]?\d))*+|true|false")
"""Matches metadata values that cannot be a prompt: numbers (including `1e-07`), dates, and true or false."""
_SETTINGS: Final = re.compile(r"""(?i)\{|\A[\w ]{1,64}: ?["\[]|(?:prompt|workflow)\W{0,3}[:=]""")
"""Finds JSON, or a label such as `prompt:`, in a metadata value. ComfyUI writes both into EXIF tags like Make."""
_XMP_SYNTAX: Final = re.compile(rb"""</?[\w.:-]++/?>|\A[\w.:-]++\s*+=\s*+["']|["']\Z""")


class PromptRemoval:
    """Removes the prompts from one file, and remembers their text in order to detect remaining copies."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._tools = {label.tool for label in read_labels(data)}
        self._removed: set[bytes] = set()
        self._captions: set[bytes] = set()
        self._unknown: dict[str, None] = {}
        """The names of the metadata fields that were removed as a precaution, without being recognised as prompts."""

    def remove(self) -> EditedFile:
        """Return the file without its prompts, or unchanged if it has none.

        Signed C2PA manifests are not edited. Use `is_in_manifests` to find out whether they may contain a
        prompt.

        Raises:
            MarkError: the file has text that cannot be read completely.
        """
        hidden = format_of(self._data) in {PNG, WEBP} and locate_hidden_text(next(read_frames(self._data)))
        if hidden:
            self._tools.add(NOVELAI)
        data = self._from_metadata(self._data)
        if format_of(data) is JPEG:
            data = self._from_embedded_images(data)
        written = EditedFile(data=data)
        if self._unknown:
            names = [name[:40] for name in islice(self._unknown, NAMES_SHOWN_MAX)]
            more = ", and more" * (len(self._unknown) > len(names))
            written = written.noting(
                f"Metadata that may contain a prompt was removed: {', '.join(names)}{more}."
            )
        if not hidden:
            return written
        note = "A prompt was hidden in the lowest bits of its pixels, so those bits were changed."
        return written.then(lambda file: reencode(file, _WithoutHiddenText())).noting(note)

    def is_in_manifests(self, store: C2paStore) -> bool:
        """Return whether the file's C2PA manifests may contain a prompt. They are signed, so they cannot be edited."""
        content = (find_store(self._data) or b"") + json.dumps(store.content.get("manifests", {})).encode()
        return _IN_MANIFEST.search(content.replace(b"\0", b"")) is not None or any(
            text in content for text in self._removed | self._captions
        )

    def check_gone(self, data: bytes) -> None:
        """Raise MarkError if the finished file still contains a copy of a removed prompt."""
        if self._is_in(data) or any(self._is_in(block.content) for block in find_blocks(data)):
            raise MarkError(
                "a copy of its prompt is in a field that facechain keeps",
                advice="find and remove that field, for example with exiftool",
            )

    def _is_in(self, data: bytes) -> bool:
        return any(text in data for text in self._removed)

    def _must_go(self, key: str, text: str) -> bool:
        """Return whether a metadata field must be removed. If so, remember its text or its name."""
        if self._is_prompt(key, text):
            return True
        if is_harmless(key, text):
            return False
        self._note_unknown(key, text)
        return True

    def _is_prompt(self, key: str, text: str) -> bool:
        found = is_prompt_field(key, text, self._tools)
        if found and len(text.encode()) >= DISTINCTIVE_TEXT_BYTES:
            self._removed.add(text.encode())
        return found

    def _note_unknown(self, key: str, *texts: str) -> None:
        self._unknown[key if key.isprintable() else ascii(key)] = None
        if _CAPTION.search(key):
            self._captions.update(text.encode() for text in texts if len(text) >= DISTINCTIVE_TEXT_BYTES)

    def _from_metadata(self, data: bytes) -> bytes:
        edits: dict[MetadataKind, Callable[[MetadataBlock], bytes]] = {
            MetadataKind.TEXT: self._from_text,
            MetadataKind.EXIF: lambda block: without_texts(block.content, self._must_go),
            MetadataKind.XMP: self._from_xmp,
        }
        for kind, edit in edits.items():
            data = edit_blocks(data, kind, edit)
        blocks = list(find_blocks(data))
        if len(blocks) == BLOCKS_MAX or not all(block.is_complete for block in blocks):
            raise MarkError(
                "it has text that is damaged or too long to check for prompts", advice="remove its metadata"
            )
        known = without_unknown_parts(data)
        if known != data:
            self._note_unknown("data outside EXIF and XMP")
        return known

    def _from_text(self, block: MetadataBlock) -> bytes:
        return b"" if self._must_go(block.key, block.content.decode(errors="replace")) else block.content

    def _from_xmp(self, block: MetadataBlock) -> bytes:
        removed = []
        for item in xmp.properties(block.content):
            if any(self._is_prompt(item.name, text) for text in item.values):
                removed.append(item)
            elif not is_harmless_property(item, block.content):
                self._note_unknown(item.name, *item.values)
                removed.append(item)
        if xmp.has_stray_text(block.content):
            self._note_unknown("XMP")
            return b""
        return xmp.without(block.content, removed)

    def _from_embedded_images(self, data: bytes) -> bytes:
        """Remove prompts from the smaller JPEGs, such as thumbnails, that are embedded in a JPEG file.

        Each is padded back to its original length, so that the offsets stored in the file stay correct.
        """
        for start in [found.start() for found in islice(_JPEG_START.finditer(data, 1), EMBEDDED_IMAGES_MAX)]:
            image = data[start : start + first_image_end(data[start:])]
            if format_of(image) is JPEG and len(clean := self._from_metadata(image)) <= len(image):
                data = data[:start] + _padded(clean, len(image)) + data[start + len(image) :]
        return data


def _padded(jpeg: bytes, size: int) -> bytes:
    """Pad a JPEG to `size` bytes with blank comments and fill bytes before its end marker."""
    padding = b""
    while (missing := size - len(jpeg) - len(padding)) >= 4:
        padding += jpeg_segment(COMMENT, b" " * min(missing - 4, SEGMENT_BYTES_MAX))
    return jpeg[:-2] + padding + b"\xff" * missing + jpeg[-2:]


class _WithoutHiddenText:
    """A pixel edit that overwrites the lowest bits in which a prompt is hidden."""

    def apply(self, samples: Samples) -> Samples:
        """Overwrite the lowest bits of the pixels in which a prompt is hidden.

        The bit becomes 0 in values below 128, and 1 in the others. Hiding the prompt may have changed an
        alpha of 0 to 1, or 255 to 254, so this makes such pixels fully transparent or opaque again.
        """
        found = locate_hidden_text(Frame.of(samples))
        if found is not None:
            channels, columns = found
            hiding = samples[:, :columns, channels]
            hiding[...] = hiding >> 1 << 1 | (hiding > OPAQUE // 2)
        return samples

    def survival(self, samples: Samples) -> Survival:
        """Check whether encoding the image has brought back a prompt that was hidden in the pixels' lowest bits.

        `samples` are the pixel values after encoding. Return `STURDY` (the removal survived) if they hide no
        prompt, and `LOST` if they do.
        """
        return Survival.LOST if locate_hidden_text(Frame.of(samples)) else Survival.STURDY


def is_harmless(key: str, text: str) -> bool:
    """Return whether a metadata field is known to hold no prompt. `key` is a PNG keyword or the name of a tag."""
    if key.lower() in _COLOUR_PROFILES or _NO_WORDS.fullmatch(text) or is_bare_label(key, text):
        return True
    return key.lower() in _NAMES and len(text) <= VALUE_CHARACTERS_MAX and not _SETTINGS.search(text)


def is_harmless_property(item: Property, packet: bytes) -> bool:
    """Return whether a property of the XMP metadata `packet` is known to hold no prompt."""
    if item.values and all(is_bare_label(item.name, text) for text in item.values):
        return True
    if item.name.lower() in _NAMES:
        return all(is_harmless(item.name, text) for text in item.values)
    # The markup is examined, because the values of a structure do not include the attributes inside it.
    content = _XMP_SYNTAX.sub(b"", packet[item.start : item.end])
    return _NO_WORDS.fullmatch(content.decode(errors="replace").strip()) is not None
