"""Removes the prompts and workflows that generators leave in an image file.

It searches text chunks, EXIF and XMP, the thumbnails and additional images of a JPEG, the file's existing
C2PA manifests, and the lowest bits of the pixels. `facts.generator_labels` decides which fields hold a
prompt. Labels that name the generator are kept, as are copyright notices.

Sources for how prompts are hidden in pixels: `nai_meta.py` of NovelAI's `novelai-image-metadata`, and the
"stealth pnginfo" extension.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable
from itertools import islice
from typing import Final

import numpy as np

from ..errors import MarkError
from ..formats.chunks import COMMENT, SEGMENT_BYTES_MAX, jpeg_segment
from ..formats.identification import GIF, JPEG, PNG, WEBP, format_of
from ..metadata import xmp
from ..metadata.blocks import MetadataBlock, MetadataKind, edit_blocks, find_blocks
from ..metadata.exif import without_texts
from ..metadata.jpeg_mpf_index import first_image_end
from ..pixels.frames import read_frames
from ..pixels.full_depth_frame import OPAQUE, RGBA, Frame, Samples
from ..pixels.open_image import open_with_pillow
from ..reencoding.edit_helpers import Survival
from ..reencoding.edit_result import EditedFile
from ..reencoding.reencode import reencode
from .c2pa_reader import C2paStore
from .facts.generator_labels import NOVELAI, is_prompt_field, read_labels
from .manifest_parser import find_store

EMBEDDED_IMAGES_MAX: Final = 16
"""Prompts are removed from at most this many images embedded in one JPEG, such as thumbnails.

If a removed prompt also occurs in a further one, the final check for leftover prompts rejects the file.
"""
DISTINCTIVE_TEXT_BYTES: Final = 24
"""After a prompt of at least this many bytes is removed, the file is searched for remaining copies of it.

Shorter texts could match by chance.
"""

HIDDEN_NAMES: Final = (b"stealth_pnginfo", b"stealth_pngcomp", b"stealth_rgbinfo", b"stealth_rgbcomp")
"""The byte strings that start a prompt hidden in an image's pixels by the "stealth pnginfo" technique.

That technique stores text, column by column, in the lowest bits of the alpha or RGB values.
"""
HIDDEN_HEAD_BITS: Final = 8 * (15 + 4)

_JPEG_START: Final = re.compile(rb"\xff\xd8\xff[\xe0-\xef\xfe]")
_IN_MANIFEST: Final = re.compile(rb"(?i)prompt|workflow|class_type|invokeai_|Steps: \d+, ")


class PromptRemoval:
    """Removes the prompts from one file, and remembers their text in order to detect remaining copies."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._tools = {label.tool for label in read_labels(data)}
        self._removed: set[bytes] = set()

    def remove(self) -> EditedFile:
        """Return the file without its prompts, or unchanged if it has none.

        Signed C2PA manifests are not edited. Use `is_in_manifests` to find out whether they may contain a
        prompt.

        Raises:
            MarkError: the file has text that cannot be read completely, or is a GIF with a prompt in its
                comment.
        """
        hidden = format_of(self._data) in {PNG, WEBP} and _find_hidden(next(read_frames(self._data)))
        if hidden:
            self._tools.add(NOVELAI)
        data = self._from_metadata(self._data)
        if format_of(data) is JPEG:
            data = self._from_embedded_images(data)
        if format_of(data) is GIF:
            comment = open_with_pillow(data).info.get("comment", b"").decode(errors="replace")
            if self._holds_prompt("Comment", comment):
                raise MarkError(
                    "its prompt is in a GIF comment, which facechain does not edit",
                    hint="remove it with exiftool -Comment=",
                )
        if not all(block.is_complete for block in find_blocks(data)):
            raise MarkError(
                "it has text that is damaged or too long to check for prompts", hint="remove its metadata"
            )
        if not hidden:
            return EditedFile(data=data)
        written = reencode(data, _WithoutHiddenText())
        note = "A prompt was hidden in the lowest bits of its pixels, which were changed."
        return written.noting(note)

    def is_in_manifests(self, store: C2paStore) -> bool:
        """Return whether the file's C2PA manifests may contain a prompt. They are signed, so they cannot be edited."""
        content = (find_store(self._data) or b"") + json.dumps(store.content.get("manifests", {})).encode()
        return _IN_MANIFEST.search(content.replace(b"\0", b"")) is not None or self._is_in(content)

    def check_gone(self, data: bytes) -> None:
        """Raise MarkError if the finished file still contains a copy of a removed prompt."""
        if self._is_in(data) or any(self._is_in(block.content) for block in find_blocks(data)):
            raise MarkError(
                "a copy of its prompt is in a field that facechain does not edit",
                hint="find and remove that field, for example with exiftool",
            )

    def _is_in(self, data: bytes) -> bool:
        return any(text in data for text in self._removed)

    def _holds_prompt(self, key: str, text: str) -> bool:
        found = is_prompt_field(key, text, self._tools)
        if found and len(text.encode()) >= DISTINCTIVE_TEXT_BYTES:
            self._removed.add(text.encode())
        return found

    def _from_metadata(self, data: bytes) -> bytes:
        edits: dict[MetadataKind, Callable[[MetadataBlock], bytes]] = {
            MetadataKind.TEXT: self._from_text,
            MetadataKind.EXIF: lambda block: without_texts(block.content, self._holds_prompt),
            MetadataKind.XMP: self._from_xmp,
        }
        for kind, edit in edits.items():
            data = edit_blocks(data, kind, edit)
        return data

    def _from_text(self, block: MetadataBlock) -> bytes:
        return b"" if self._holds_prompt(block.key, block.content.decode(errors="replace")) else block.content

    def _from_xmp(self, block: MetadataBlock) -> bytes:
        found = xmp.properties(block.content)
        prompts = (item for item in found if any(self._holds_prompt(item.name, text) for text in item.values))
        return xmp.without(block.content, prompts)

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


def _find_hidden(frame: Frame) -> tuple[slice, int] | None:
    """Locate a "stealth pnginfo" prompt hidden in the lowest bits of a frame's pixels.

    Return (slice of colour channels, number of pixel columns) that it occupies, or None if there is none.
    """
    corner = frame.crop((0, 0, min(frame.width, -(-HIDDEN_HEAD_BITS // frame.height)), frame.height))
    for channels in (slice(3, RGBA), slice(0, 3)):
        columns = corner[..., channels].swapaxes(0, 1)
        head = np.packbits(columns.reshape(-1)[:HIDDEN_HEAD_BITS] & 1).tobytes()
        if head.startswith(HIDDEN_NAMES):
            bits = HIDDEN_HEAD_BITS + int.from_bytes(head[-4:], "big")
            return channels, -(-bits // (frame.height * columns.shape[2]))
    return None


class _WithoutHiddenText:
    """A pixel edit that overwrites the lowest bits in which a prompt is hidden."""

    def apply(self, samples: Samples) -> Samples:
        """Overwrite the lowest bits of the pixels in which a prompt is hidden.

        The bit becomes 0 in values below 128, and 1 in the others. Hiding the prompt may have changed an
        alpha of 0 to 1, or 255 to 254, so this makes such pixels fully transparent or opaque again.
        """
        found = _find_hidden(Frame.of(samples))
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
        return Survival.LOST if _find_hidden(Frame.of(samples)) else Survival.STURDY
