"""Saves the complete table of a private batch in the author's data directory.

The batch's own table omits the names of files and people, and some labels (see `folder_labels`).
"""

import hashlib
import json
from collections.abc import Sequence
from pathlib import Path

from facechain.gan.models.generators.generation import image_name
from facechain.media.dataset.layout import IMAGES
from facechain.media.dataset.table import FILE_NAME
from facechain.system.files.atomic_write import Durability, write_file
from facechain.system.files.synced import make_folders

from .image_folder import ImageFolder


def keep_names(folder: Path, source: ImageFolder, indices: Sequence[int], *, batch_name: str) -> Path:
    """Write the complete labels of the images `indices` to a file in `folder` that only its owner can read.

    The file's name ends with a hash of its content, so a later batch of the same name does not replace it.
    """
    table = source.labels.table(source.names, is_private=False)
    rows = (
        {
            FILE_NAME: f"{IMAGES}/{image_name(index)}",
            **{name: values[index] for name, values in table.items()},
        }
        for index in indices
    )
    content = "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows).encode(
        errors="backslashreplace"
    )
    path = folder / f"{batch_name[:40]}-{hashlib.sha256(content).hexdigest()[:16]}.jsonl"
    for level in (folder.parent, folder):
        make_folders(level, mode=0o700)
    write_file(path, content, mode=0o600, durability=Durability.NAME)
    return path
