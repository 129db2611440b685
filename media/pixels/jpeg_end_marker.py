"""Completes a JPEG that has all its pixels, but lacks the two bytes of its end marker.

Some cameras and transfers leave such files, and viewers show them. Simply adding the marker is not enough, because the
decoder would then also accept half a file, and paint the rest grey.

Hashing does not use this module, so such a file still cannot be registered.
"""

import re
from collections.abc import Sequence
from typing import Final

from facechain.consensus.base.hashing import sha256
from facechain.media.formats.chunks import END_OF_IMAGE, START_OF_SCAN, Chunk, jpeg_segments
from facechain.media.formats.identification import JPEG, format_of

from .frames import read_frames

_END: Final = b"\xff" + END_OF_IMAGE
_FRAMES: Final = (b"\xc0", b"\xc1", b"\xc2")
"""The markers of baseline, extended and progressive frames (ITU-T T.81, table B.1)."""
_COEFFICIENTS: Final = 64
_RESTART: Final = re.compile(rb"\xff[\xd0-\xd7]")
_FILLERS: Final = (b"\x00" * 256, b"\x5a" * 256, b"\xc7" * 256)
"""Different data to put after the file's end. A decoder that still needs data makes different pixels of each."""


def with_end_marker(data: bytes) -> bytes:
    """Return a JPEG that lacks only its end marker with that marker. Return any other file as it is.

    Call it inside `with decoding():`, which converts the errors of a damaged file.
    """
    if format_of(data) is not JPEG:
        return data
    segments = list(jpeg_segments(data))
    if not segments or segments[-1].name != START_OF_SCAN or not _has_every_scan(segments):
        return data
    body = data.removesuffix(b"\xff")
    restarts = len(_RESTART.findall(body, segments[-1].end))
    next_restart = bytes((0xFF, 0xD0 + restarts % 8))  # the file may end just before one
    continued = (body + filler + next_restart + filler + _END for filler in _FILLERS)
    pixels = {sha256(next(read_frames(file)).samples().tobytes()) for file in continued}
    return body + _END if len(pixels) == 1 else data


def _has_every_scan(segments: Sequence[Chunk]) -> bool:
    """Return whether the scans give every coefficient of every component to its last bit (T.81, B.2.2 and B.2.3)."""
    frame = next((segment.content for segment in segments if segment.name in _FRAMES), b"")
    missing = {(component, index) for component in frame[6::3] for index in range(_COEFFICIENTS)}
    for scan in (segment.content for segment in segments if segment.name == START_OF_SCAN):
        first, last, precision = scan[-3:]
        if precision & 0x0F == 0:
            missing -= {(component, index) for component in scan[1:-3:2] for index in range(first, last + 1)}
    return bool(frame) and not missing
