"""Recognises the file of a generator that `facechain train` made, by its content and without loading it.

Source: ``docs/formats.md``, section "Origin of files".
"""

import hashlib
import json
import re
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import IO, Final

from facechain.consensus.base.bounded_json import parse_json

GENERATOR_BYTES_MIN: Final = 2**11
"""Every generator is larger, so that captions and other small files need not be opened."""

_FORMATS: Final = ("facechain-generator-", "facechain-portraits-")
_METADATA_BYTES_MAX: Final = 2**20
_SAFETENSORS_HEADER: Final = b'\0\0\0\0{"'
"""The upper half of the header's length, and the start of the header."""
_ONNX_FIRST_FIELD: Final = b"\x08"
_ONNX_METADATA: Final = re.compile(rb"\x0a\x09facechain\x12[\x80-\xff]{0,3}[\0-\x7f](?=\{)")
"""Precedes the value of the key `facechain` among the metadata, which is at the end of an ONNX file."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrainedGenerator:
    """What a generator's file says about its training."""

    is_private: bool


def trained_generator(file: IO[bytes]) -> TrainedGenerator | None:
    """Describe a seekable safetensors or ONNX file that `facechain train` wrote. Return None for any other file."""
    with suppress(AttributeError, KeyError, TypeError, ValueError, RecursionError):
        about, _ = json.JSONDecoder().raw_decode(_metadata(file))
        if about["format"].startswith(_FORMATS) and "preset" in about["config"]:
            unit = about["config"].get("privacy", {}).get("unit", "none")
            return TrainedGenerator(is_private=unit != "none")
    return None


def may_be_generator(start: bytes) -> bool:
    """Return whether a file with these first bytes could be in the safetensors or the ONNX format."""
    return start.startswith(_SAFETENSORS_HEADER, 4) or start.startswith(_ONNX_FIRST_FIELD)


def ends_and_hash(pieces: Iterable[bytes]) -> tuple[bytes, bytes]:
    """Read a stream once. Return as much of its start and its end as `trained_generator` needs, and its SHA-256."""
    start, end, state = b"", b"", hashlib.sha256()
    for piece in pieces:
        state.update(piece)
        if len(start) < 8 + _METADATA_BYTES_MAX:
            start += piece
        else:
            end = (end + piece)[-_METADATA_BYTES_MAX:]
    return start + end, state.digest()


def _metadata(file: IO[bytes]) -> str:
    """Return a text that begins with facechain's metadata, or an empty one."""
    start = file.read(10)
    if start[4:] == _SAFETENSORS_HEADER:
        size_bytes = min(int.from_bytes(start[:8], "little"), _METADATA_BYTES_MAX)
        file.seek(8)
        return str(parse_json(file.read(size_bytes))["__metadata__"]["facechain"])
    if not start.startswith(_ONNX_FIRST_FIELD):
        return ""
    file.seek(max(0, file.seek(0, 2) - _METADATA_BYTES_MAX))
    found = _ONNX_METADATA.search(end := file.read())
    return "" if found is None else end[found.end() :].decode("latin-1")
