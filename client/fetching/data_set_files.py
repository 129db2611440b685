"""Prepares the folder of a fetched batch, and saves the files that describe it without destroying a user's text."""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Final

from facechain.client.base.errors import RefusedError
from facechain.media.dataset.card import CARD_BYTES_MAX, split_card
from facechain.media.dataset.fetched_texts import FetchedTexts
from facechain.media.dataset.layout import (
    CARD_FILE,
    CROISSANT_FILE,
    IMAGES,
    REGISTRATION_FILE,
    is_produced_folder,
)
from facechain.media.dataset.registration_file import (
    FolderRegistration,
    encode_registration,
    read_registration,
    write_registration,
)
from facechain.media.dataset.table import read_text
from facechain.system.errors import FileRejected
from facechain.system.files.atomic_write import sync_folder, write_file
from facechain.system.files.file_names import is_junk_file
from facechain.system.files.synced import make_folders
from facechain.system.files.temporary import is_temporary, temporary_folder

_VARYING: Final = re.compile(
    r"""[0-9a-f]{64} | [\d,]*\d(?=[ -]images) | (?<=\*\*People:\*\*[ ])[\d,]+
    | ^\|[ ]`(?:age|sex|skin|yaw|smile|glasses)`[ ]\|[ ](?:[\w+-]+:[ ][\d,]+[ ])+\|$
    | (?<=--api[ ])\S+ | (?<="datePublished":[ ]")[\d-]+ | urn:facechain:[0-9a-f]{64}:
    | (?<=author[ ]=[ ]\{\{).*?(?=\}\},\\n) | (?<=year[ ]=[ ]\{)\d+
    | https?://\S*/statement/ | (?<=,[ ]titled[ ]by[ ]).*(?=\.[ ]A[ ]title) | ,$""",
    re.VERBOSE,
)
"""Matches what differs between two runs of `fetch`: hashes, counts, the date, the link's node and the author's name."""
_OCCASIONAL: Final = re.compile(
    r"""-[ ]\*\*Privacy[ ]report:\*\*.*[ ]That[ ]is[ ]the[ ]author's[ ]claim\.(?:[ ]Warning:.*)?
    | -[ ]\*\*Link:\*\*[ ]<> | "(url|name)":[ ]"" | These[ ]labels[ ]are[ ]missing,.* | (-[ ]|")images?/\*?\.?\w+"?""",
    re.VERBOSE,
)
"""Matches the lines that one run may write, and the next one not."""
_ADDED_FIELD: Final = re.compile(r'"@type": "cr:Field",(?:(?!"@type").)*?: added by a user\."', re.DOTALL)
"""Matches what a Croissant file says about a column that a user added to the table, and may have removed since."""


def holds_fetched(folder: Path, registration: FolderRegistration) -> bool:
    """Return whether this batch was fetched into a folder before."""
    named = read_registration(folder)
    if named is None or is_produced_folder(folder):
        return False
    # Some fetched folders name a version by its group.
    is_same = named.batch == registration.batch or named.parts == registration.parts
    return is_same and named.network_id == registration.network_id


def claim_folder(folder: Path, registration: FolderRegistration) -> None:
    """Prepare a new or empty folder, or one into which this batch was fetched before. Refuse any other."""
    create_folder(folder, registration, REGISTRATION_FILE)
    in_the_way = (
        path.name for path in folder.iterdir() if not (is_temporary(path.name) or is_junk_file(path.name))
    )
    is_earlier = holds_fetched(folder, registration)
    if not is_earlier and (name := min(in_the_way, default=None)) is not None:
        raise RefusedError(
            f"{folder} already contains {name}, and is not a folder that this batch was fetched into",
            advice="choose another folder",
        )
    if not is_earlier:
        write_registration(folder, registration)
    make_folders(folder / IMAGES)


def create_folder(folder: Path, registration: FolderRegistration, name: str) -> None:
    """Create a missing folder atomically, together with its registration file.

    If the folder were left without that file, the next run would choose a different folder.
    """
    if not os.path.lexists(folder):
        with suppress(OSError):  # another fetch may have been faster, and any other error recurs below
            make_folders(folder.parent)
            with temporary_folder(folder.parent) as scratch:
                (scratch / folder.name).mkdir()
                write_registration(scratch / folder.name, registration, name)
                (scratch / folder.name).rename(folder)
            sync_folder(folder.parent)
            # `rclone mount` sometimes keeps the old path of a file that was closed just before its folder moved.
            write_registration(folder, registration, name)
    make_folders(folder)


def has_edited_registration(folder: Path, registration: FolderRegistration) -> bool:
    """Return whether a fetched folder's registration file has anything that `fetch` did not write into it.

    The link, the ids and the writer may differ between two runs, and with other parts or another writer, so may the terms.
    """
    if (named := read_registration(folder)) is None:
        return False
    own = replace(registration, batch=named.batch, parts=named.parts, link=named.link, writer=named.writer)
    if (named.writer, named.parts) != (registration.writer, registration.parts):
        own = replace(own, terms=named.terms)
    return (folder / REGISTRATION_FILE).read_bytes() != encode_registration(own)


def save_texts(folder: Path, texts: FetchedTexts) -> list[str]:
    """Write the files of `fetched_texts`, and return a warning for each in whose place a user wrote something.

    A user's own card, and a Croissant file with any line of the user's, stay as they are. A card that was changed above
    its end must be renewed, or `datasets` would load withdrawn images from its cache. It is first saved under another name.
    """
    warnings: list[str] = []
    for name, data in texts.files.items():
        path = folder / name
        if name not in {CARD_FILE, CROISSANT_FILE}:
            write_file(path, data)
            continue
        own = b"\n".join(files[name] for files in (texts.files, *texts.by_other_writers))
        if (renewed := _renewed(path, data.decode(), own.decode(), warnings)) is not None:
            write_file(path, renewed.encode(errors="replace"))
        else:
            warnings.append(
                f"{path} was not updated because it contains your own text. To get a new copy, rename the "
                "file and fetch again"
            )
    return warnings


def _renewed(path: Path, new: str, own: str, warnings: list[str]) -> str | None:
    """Return the new text of the card or the Croissant file, or None if the present file must stay.

    `own` has the lines of that file in every version.
    """
    try:
        old = read_text(path, CARD_BYTES_MAX) or ""
    except FileRejected:
        return None
    if not old.strip():
        return new
    if path.name == CROISSANT_FILE:
        return None if _has_other_lines(_ADDED_FIELD.sub("", old), own) else new
    if (parts := split_card(old)) is None:
        return None
    above, below = parts
    if _has_other_lines(above, own):
        copy = next(filter(lambda item: not item.exists(), _copies_of(path)))
        write_file(copy, path.read_bytes(), replace=False)
        warnings.append(f"{path} was regenerated; the card with your changes was saved as {copy}")
    return new.rstrip("\n") + (below or "\n")


def _has_other_lines(old: str, new: str) -> bool:
    """Return whether an earlier text has a line that `fetch` does not write."""
    before, after = (
        {_VARYING.sub("", line.strip()).replace("?network=", "") for line in text.splitlines()}
        for text in (old, new)
    )
    return not all(_OCCASIONAL.fullmatch(line) for line in before - after - {""})


def _copies_of(card: Path) -> Iterator[Path]:
    return (card.with_name(f"{card.stem}-earlier-{number}{card.suffix}") for number in count(1))
