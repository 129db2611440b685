"""The text chunks of a PNG: tEXt, zTXt and iTXt, before or after the pixel data.

Owns their layout, the limit on what is inflated, and ImageMagick's "raw profiles", which hold XMP, EXIF or IPTC in hex.

Source: PNG third edition, section 11.3.3.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from .chunks import Chunk, png_chunks

TEXT_CHUNKS: Final = frozenset({b"tEXt", b"zTXt", b"iTXt", b"comf"})
"""ComfyUI writes `comf`, in the layout of tEXt, into animations."""

INFLATED_BYTES_MAX: Final = 2**24
"""Of all compressed text in one file together."""

RAW_PROFILE: Final = "raw profile type "


@dataclass(frozen=True, slots=True, kw_only=True)
class PngText:
    """One text chunk."""

    keyword: str
    value: bytes
    """Inflated, but not decoded."""
    is_complete: bool
    """False when the value is only a beginning: the chunk is damaged, or `INFLATED_BYTES_MAX` was reached."""
    chunk: Chunk

    @property
    def text(self) -> str:
        """The value as text. Many programs write UTF-8 where the standard asks for Latin-1, so that is tried first."""
        try:
            return self.value.decode()
        except UnicodeDecodeError:
            return self.value.decode("utf-8" if self.chunk.name == b"iTXt" else "latin-1", "replace")

    @property
    def profile_type(self) -> str | None:
        """The kind of raw profile that this is, in lower case (`xmp`, `exif`, `app1`, `iptc`); None for plain text."""
        keyword = self.keyword.lower()
        return keyword.removeprefix(RAW_PROFILE) if keyword.startswith(RAW_PROFILE) else None

    def profile(self) -> bytes:
        """Return the bytes of a raw profile, which follow a line with its name and one with its length; empty if damaged."""
        digits = self.value[1:].split(b"\n", 2)[-1].translate(None, b" \t\r\n\0")
        try:
            return bytes.fromhex(digits.decode("ascii"))
        except ValueError:
            return b""


def png_texts(data: bytes) -> Iterator[PngText]:
    """Yield the text chunks of a PNG in the order of the file; DecodeError when it has too many chunks."""
    room = INFLATED_BYTES_MAX
    for chunk in png_chunks(data):
        if chunk.name not in TEXT_CHUNKS:
            continue
        keyword, _, value = bytes(chunk.content).partition(b"\0")
        is_compressed, is_complete = chunk.name == b"zTXt", chunk.end <= len(data)
        if chunk.name == b"iTXt":  # flag, method, language, translated keyword, text
            is_compressed, value = value[:1] == b"\1", value[2:].split(b"\0", 2)[-1]
        elif is_compressed:
            value = value[1:]
        if is_compressed:
            value, is_complete, used = _inflate(value, room)
            room -= used
        yield PngText(keyword=keyword.decode("latin-1"), value=value, is_complete=is_complete, chunk=chunk)


def _inflate(packed: bytes, room: int) -> tuple[bytes, bool, int]:
    """Return up to `room` inflated bytes, whether they are all, and how much room the work has used."""
    if room <= 0:
        return b"", False, 0
    inflater = zlib.decompressobj()
    try:
        value = inflater.decompress(packed, room)
    except zlib.error:
        return b"", False, min(room, 1032 * len(packed))  # the most that deflate packs into so many bytes
    return value, inflater.eof, len(value)
