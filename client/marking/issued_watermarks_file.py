"""Records on disk which watermark codes each signing key has issued, so that they can be recognised without a node.

This matters when an edited image is labelled as AI-generated again: its old watermark may be replaced only if
the same provider made it, and an edit of a composite is a composite. Each file has 16 bytes for each range of codes:
the first code and the last.

    outbox/marking/KEY/watermarks    the codes that were issued
    outbox/marking/KEY/composites    those of images that are only partly AI-generated, one code in each range
    outbox/marking/KEY/classified    those for which `composites` is complete; it may be missing
"""

import os
from pathlib import Path
from typing import Final

from facechain.client.submitting.outbox.store import PRIVATE_MODE
from facechain.media.watermark.registration_code import CODE_BYTES, watermark_code
from facechain.system.file_access import open_descriptor, sync_descriptor
from facechain.system.files.atomic_write import sync_folder

FILE: Final = "watermarks"
COMPOSITES_FILE: Final = "composites"
CLASSIFIED_FILE: Final = "classified"
_ROW_BYTES: Final = 2 * CODE_BYTES


def record_codes(folder: Path, seed: bytes, numbers: range, name: str = FILE) -> None:
    """Record durably that a signing key has issued the watermarks made from `seed` and the serial `numbers`.

    `folder` is the folder that the data directory has for that key, and `name` one of its files.
    """
    _append(folder, name, watermark_code(seed, numbers[0]) + watermark_code(seed, numbers[-1]))


def record_composite(folder: Path, code: bytes) -> None:
    """Record durably that the image with the watermark `code` is only partly AI-generated."""
    _append(folder, COMPOSITES_FILE, code + code)


def is_composite(folder: Path, code: bytes) -> bool | None:
    """Return whether the records in `folder` say that a watermark is a composite's; None if they do not cover it."""
    if code + code in _rows(folder / COMPOSITES_FILE):
        return True
    return False if has_issued(folder, code, CLASSIFIED_FILE) else None


def _append(folder: Path, name: str, row: bytes) -> None:
    for path in (*reversed(folder.parents[:3]), folder):
        path.mkdir(mode=PRIVATE_MODE, parents=True, exist_ok=True)
    with os.fdopen(
        open_descriptor(folder / name, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), "ab"
    ) as file:
        size = file.seek(0, os.SEEK_END)
        if size % _ROW_BYTES:  # a power cut tore the last row
            file.truncate(size - size % _ROW_BYTES)
        file.write(row)
        file.flush()
        sync_descriptor(file.fileno())
    if not size:
        sync_folder(folder)


def has_issued(folder: Path, code: bytes, name: str = FILE) -> bool:
    """Return whether the 8-byte watermark `code` was issued by the signing key whose records are in `folder`."""
    rows = _rows(folder / name)
    starts = range(0, len(rows) - _ROW_BYTES + 1, _ROW_BYTES)
    return any(rows[at : at + CODE_BYTES] <= code <= rows[at + CODE_BYTES : at + _ROW_BYTES] for at in starts)


def _rows(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except FileNotFoundError:
        return b""
