"""Reads what makes a batch a version of a data set: its predecessor, its number and its file list.

All three are details of the clustering stage, which no proof can leave out. The predecessor is never an input of that
stage, because its withdrawal would then count against the new version. No consensus rule checks these details.

Two versions may have the same images, and so the same group. A batch with a predecessor or a file list is therefore
known by the id of its first part, however many parts it has.

Source: ``docs/formats.md``, section "Versions".
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

REPLACES_DETAIL: Final = "replaces"
"""Has the id of the predecessor's first part, in hex."""
NUMBER_DETAIL: Final = "data_set_version"
FILE_LIST_DETAIL: Final = "file_list_sha256"
MODEL_FILE_DETAIL: Final = "model_file_sha256"
"""A published generator counts like a file list, so that an author can add it to images that are registered already."""

Details = Iterable[tuple[str, str]]


def predecessor_in(details: Details) -> bytes | None:
    """Return the id of the batch that a clustering stage claims to replace, or None."""
    named = dict(details).get(REPLACES_DETAIL, "")
    return bytes.fromhex(named) if re.fullmatch("[0-9a-f]{64}", named) else None


def version_number(details: Details) -> int:
    """Return the number that the author gave this version. A batch that states none is version 1."""
    stated = dict(details).get(NUMBER_DETAIL, "")
    return int(stated) if re.fullmatch("[1-9][0-9]{0,8}", stated) else 1


def version_key(details: Details) -> str:
    """Return a text that tells versions of the same images apart. It is empty without a predecessor and a file list."""
    stated = dict(details)
    predecessor, file_list = predecessor_in(stated.items()) or b"", stated.get(FILE_LIST_DETAIL, "")
    file_list += stated.get(MODEL_FILE_DETAIL, "")
    return f"{predecessor.hex()}/{file_list}" if predecessor or file_list else ""
