"""Recognises results of `facechain anonymize`, which must not pass for generated images.

A generated image is registered in public with its perceptual hash, and the original of a result would match that hash. An
unmarked result has no metadata, so it is known by the record in its folder. The place counts and not the hash, because a
person may have covered a missed face by hand.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from ..errors import MarkError

RECORD_FILE: Final = "anonymization.json"
FORMAT: Final = "facechain-anonymization-1"
_START_BYTES: Final = 4_096


def record_above(path: Path) -> Path | None:
    """Return the record of the nearest folder of results that holds a path, or what that links to; None without one."""
    places = (path.resolve(), Path(os.path.abspath(path)))  # noqa: PTH100 - this one must not follow links
    for folder in dict.fromkeys(folder for place in places for folder in place.parents):
        file = folder / RECORD_FILE
        with suppress(OSError):
            if file.is_file():
                with file.open("rb") as opened:
                    if FORMAT.encode() in opened.read(_START_BYTES):  # else it is another program's file
                        return file
    return None


def refusal(reason: str) -> MarkError:
    """Return the error for a result that was to be marked like a generated image."""
    return MarkError(
        f"{reason}, and this mark would let it be published as AI-generated",
        hint="to mark photographs with replaced faces, run `facechain anonymize --mark` on the originals",
    )
