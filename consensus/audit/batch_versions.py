"""Reads the version information of a batch: its predecessor, its version number and its file list.

All three are stored in the details of the clustering stage, which every proof includes. The predecessor is
never an input of that stage, because withdrawing it would then affect the new version too. No consensus rule
checks these details.

Two versions may have the same images, and therefore the same group id. For that reason, a batch with a
predecessor, a file list or a published generator is identified by the id of its first part, however many parts it has.

Source: ``docs/formats.md``, section "Versions".
"""

import re
from collections.abc import Iterable
from typing import Final

REPLACES_DETAIL: Final = "replaces"
"""The key of the stage detail that holds the id of the predecessor's first part, in hex."""
NUMBER_DETAIL: Final = "data_set_version"
FILE_LIST_DETAIL: Final = "file_list_sha256"
MODEL_FILE_DETAIL: Final = "model_file_sha256"
"""The key of the stage detail that holds the hash of a published generator.

Like a file list, it makes the batch a separate version. An author can therefore publish the generator of
images that are already registered.
"""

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
    """Return a key that distinguishes versions with the same images.

    The key is empty if the batch has no predecessor, no file list and no published generator.
    """
    stated = dict(details)
    predecessor, file_list = predecessor_in(stated.items()) or b"", stated.get(FILE_LIST_DETAIL, "")
    file_list += stated.get(MODEL_FILE_DETAIL, "")
    return f"{predecessor.hex()}/{file_list}" if predecessor or file_list else ""
