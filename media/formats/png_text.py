"""Reads the text chunks of a PNG (tEXt, zTXt and iTXt), with a limit on how much is decompressed.

It also decodes ImageMagick's "raw profiles": text chunks that hold XMP, EXIF or IPTC data in hex.
Source: PNG third edition, section 11.3.3.
"""

import zlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from .chunks import Chunk, png_chunks

TEXT_CHUNKS: Final = frozenset({b"tEXt", b"zTXt", b"iTXt", b"comf"})
"""The chunk types that hold text. ComfyUI writes `comf`, laid out like tEXt, into animations."""

INFLATED_BYTES_MAX: Final = 2**24
"""Limit on the total decompressed size of all text chunks in one file."""

RAW_PROFILE: Final = "raw profile type "


@dataclass(frozen=True, slots=True, kw_only=True)
class PngText:
    """One text chunk of a PNG."""

    keyword: str
    value: bytes
    """The text as bytes, after decompression."""
    is_complete: bool
    """False if `value` is cut short, because the chunk is damaged or the file has too much compressed text."""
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
        """The kind of metadata (`xmp`, `exif`, `app1`, `iptc`) that ImageMagick stored in this chunk as hex digits.

        ImageMagick calls such a chunk a "raw profile". For an ordinary text chunk, this is None.
        """
        keyword = self.keyword.lower()
        return keyword.removeprefix(RAW_PROFILE) if keyword.startswith(RAW_PROFILE) else None


def decode_profile(value: bytes) -> bytes:
    """Return the binary metadata that ImageMagick stored in a text chunk as hex digits; empty if it is damaged.

    The digits follow one line with the metadata's name and one with its length.
    """
    digits = value[1:].split(b"\n", 2)[-1].translate(None, b" \t\r\n\0")
    try:
        return bytes.fromhex(digits.decode("ascii"))
    except ValueError:
        return b""


def png_texts(data: bytes) -> Iterator[PngText]:
    """Yield the text chunks of a PNG in file order. Raise DecodeError if the file has too many chunks."""
    budget = INFLATED_BYTES_MAX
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
            value, is_complete, used = _inflate(value, budget)
            budget -= used
        yield PngText(keyword=keyword.decode("latin-1"), value=value, is_complete=is_complete, chunk=chunk)


def _inflate(packed: bytes, budget: int) -> tuple[bytes, bool, int]:
    """Decompress the text of a PNG chunk, producing at most `budget` bytes.

    Return (text as bytes, whether it is complete, cost). The cost is the number of bytes to subtract from the
    file's limit on decompressed text.
    """
    if budget <= 0:
        return b"", False, 0
    inflater = zlib.decompressobj()
    try:
        value = inflater.decompress(packed, budget)
    except zlib.error:
        return b"", False, min(budget, 1032 * len(packed))  # 1032:1 is deflate's best ratio
    return value, inflater.eof, len(value)
