"""Recognises a produced batch folder with empty or short files, without reading its images.

Some stored folders were never synced, so a power cut may have damaged them. `facechain produce` repairs them.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.consensus.image_records import RECORD_BYTES, Records
from facechain.system.errors import FileRejected

from .batch_file import read_batch_file
from .layout import (
    BATCH_FILE,
    CLUSTERING_FOLDER,
    HASHES_FILE,
    IMAGES,
    MANIFEST_FILE,
    PERCEPTUAL_FILE,
    PUBLISHED_LABELS_FILE,
    RECORDS_FILE,
)

UNREADABLE: Final = (OSError, FileRejected, KeyError, TypeError, ValueError)
REPAIR_ADVICE: Final = "to repair the folder, rerun the `facechain produce` command that made it; a folder made with --mark cannot be repaired"

_REQUIRED: Final = (BATCH_FILE, MANIFEST_FILE, RECORDS_FILE)
_ENDING_BYTES: Final = 4


def has_short_description(folder: Path) -> bool:
    """Return whether any of the files that describe a batch is empty or truncated.

    These files are written last, so they are the first to be lost in a power cut.
    """
    if not all((folder / name).is_file() for name in _REQUIRED):
        return False
    with (folder / MANIFEST_FILE).open("rb") as manifest:  # it can have 150 MiB
        manifest.seek(max(0, manifest.seek(0, os.SEEK_END) - _ENDING_BYTES))
        if not manifest.read().rstrip().endswith(b"]}"):
            return True
    try:
        count = int(read_batch_file(folder / BATCH_FILE).content["count"])
    except UNREADABLE:
        return True
    sizes = {
        RECORDS_FILE: count * RECORD_BYTES,
        PERCEPTUAL_FILE: count * HASH_BYTES,
        HASHES_FILE: 1,
        PUBLISHED_LABELS_FILE: 1,
    }
    return any(_is_shorter(folder / name, size_bytes) for name, size_bytes in sizes.items())


def is_damaged(folder: Path) -> bool:
    """Return whether a path is a produced batch folder with an empty or short description, image or chart."""
    if not all((folder / name).is_file() for name in _REQUIRED):
        return False
    if has_short_description(folder):
        return True
    images = sorted((folder / IMAGES).glob("[0-9]*.png"), key=lambda path: (len(path.name), path.name))
    if any(_is_shorter(path, 1) for path in (*images, *folder.glob(f"{CLUSTERING_FOLDER}/cluster*"))):
        return True
    with suppress(*UNREADABLE):
        listed = list(zip(images, parse_json((folder / MANIFEST_FILE).read_bytes())["objects"], strict=True))
        return any(_is_shorter(image, item["size"]) for image, item in listed)
    return False


def lacks_images(folder: Path) -> bool:
    """Return whether a path is a produced batch folder from which images were deleted."""
    with suppress(*UNREADABLE):
        present = set(os.listdir(folder / IMAGES) if (folder / IMAGES).is_dir() else ())  # noqa: PTH208 - faster
        records = Records((folder / RECORDS_FILE).read_bytes())
        return any(f"{record.generator_index:08d}.png" not in present for record in records)
    return False


def needs_repair(folder: Path) -> bool:
    """Return whether running `produce` again would put files back into a folder."""
    return is_damaged(folder) or lacks_images(folder)


def _is_shorter(path: Path, size_bytes: int) -> bool:
    return path.is_file() and path.stat().st_size < size_bytes
