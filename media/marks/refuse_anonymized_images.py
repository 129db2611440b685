"""Recognises anonymised photographs, so that they are not marked and published as AI-generated images.

Registering a generated image publishes its perceptual hash. An anonymised photograph has nearly the same hash
as its original, so publishing the hash would link the two.

An unmarked output of `facechain anonymize` has no metadata. It is recognised by the file
`anonymization.json`, which that command leaves in its output folder. The image's own hash is not checked,
because a person may have covered a missed face by hand.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import IO, Final

from facechain.media.errors import MarkError

RECORD_FILE: Final = "anonymization.json"
_FORMAT_PREFIX: Final = "facechain-anonymization-"
FORMAT_1: Final = f"{_FORMAT_PREFIX}1"
FORMAT: Final = f"{_FORMAT_PREFIX}2"
_START_BYTES: Final = 4_096


def record_above(path: Path) -> Path | None:
    """Return the record file that `facechain anonymize` left in the closest parent folder of `path`, or None.

    If `path` is a symbolic link, the parent folders of its target are searched first.
    """
    places = (path.resolve(), Path(os.path.abspath(path)))  # noqa: PTH100 - this one must not follow links
    for folder in dict.fromkeys(folder for place in places for folder in place.parents):
        file = folder / RECORD_FILE
        with suppress(OSError):
            if file.is_file():
                with file.open("rb") as opened:
                    if is_record(opened):
                        return file
    return None


def is_record(opened: IO[bytes]) -> bool:
    """Return whether a file that has the record's name is facechain's, and not another program's."""
    return _FORMAT_PREFIX.encode() in opened.read(_START_BYTES)


def anonymized_image_error(reason: str) -> MarkError:
    """Return the error for an attempt to mark an anonymised photograph as a generated image."""
    return MarkError(
        f"{reason}, and this mark would allow it to be published as AI-generated",
        advice="to mark photographs with replaced faces, run `facechain anonymize --mark` on the originals",
    )
