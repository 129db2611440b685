"""Reads and writes `registration.json`, which says where a batch folder is registered.

Anybody can edit the file. It tells an audit what to ask for, and is never a reason to trust a network or an author.
"""

import json
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from facechain.consensus.base.bounded_json import parse_json
from facechain.consensus.base.hashing import HASH_BYTES
from facechain.system.errors import FileRejected
from facechain.system.files.atomic_write import write_file

from .layout import REGISTRATION_FILE
from .table import read_text

FORMAT: Final = "facechain-registration-1"
FORMAT_WITH_SHARDS: Final = "facechain-registration-shards-1"
"""The format of the registration file of a folder with shards. Its fields are those of `FORMAT`."""
FILE_BYTES_MAX: Final = 2**23


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderRegistration:
    """The batch, the network and the author that a folder names."""

    network_id: bytes
    network_name: str
    author: bytes
    batch: bytes
    """The id of the only part, or else that of the group."""
    parts: tuple[bytes, ...]
    terms: str | None = None
    """The terms of use, in a fetched folder. A produced one has them in its stage records."""
    writer: str | None = None
    """The version of the texts that `fetch` wrote. A stored file may name none."""
    link: str | None = None
    """The link from which the folder was fetched. Use it only through `checked_link`."""
    has_shards: bool = False


def write_registration(folder: Path, registration: FolderRegistration, name: str = REGISTRATION_FILE) -> None:
    """Write or replace a folder's registration file."""
    write_file(folder / name, encode_registration(registration))


def encode_registration(registration: FolderRegistration) -> bytes:
    """Return the contents of `registration.json`."""
    content = {
        "format": FORMAT_WITH_SHARDS if registration.has_shards else FORMAT,
        "batch": registration.batch.hex(),
        "parts": [part.hex() for part in registration.parts],
        "network_id": registration.network_id.hex(),
        "network_name": registration.network_name,
        "author": registration.author.hex(),
        "terms": registration.terms,
        "writer": registration.writer,
        "link": registration.link,
    }
    stated = {name: value for name, value in content.items() if value is not None}
    return json.dumps(stated, sort_keys=True, separators=(",", ":")).encode() + b"\n"


def read_registration(folder: Path, name: str = REGISTRATION_FILE) -> FolderRegistration | None:
    """Return what a folder says about its registration, or None if it has no such file of facechain's.

    Raises:
        FileRejected: the file is damaged, or has a later format.
    """
    path = folder / name
    try:
        text = read_text(path, FILE_BYTES_MAX)
    except FileRejected:  # another program's file of this name
        return None
    return None if text is None else parse_registration(text, str(path))


def parse_registration(text: str, name: str) -> FolderRegistration | None:
    """Parse the text of the file `name`, with the results of `read_registration`."""
    if FORMAT.rpartition("-")[0] not in text:
        return None
    try:
        content = parse_json(text)
        if content["format"] not in {FORMAT, FORMAT_WITH_SHARDS}:
            raise FileRejected(
                f"{name} has an unknown format, {content['format']!s:.80}", advice="update facechain"
            )
        first, *others = map(_read_id, content["parts"])
        return FolderRegistration(
            network_id=_read_id(content["network_id"]),
            network_name=str(content["network_name"]),
            author=_read_id(content["author"]),
            batch=_read_id(content["batch"]),
            parts=(first, *others),
            terms=str(content["terms"]) if content.get("terms") else None,
            writer=str(content["writer"]) if content.get("writer") else None,
            link=str(content["link"]) if content.get("link") else None,
            has_shards=content["format"] == FORMAT_WITH_SHARDS,
        )
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise FileRejected(
            f"{name} is damaged", advice="copy it again, or fetch into a new folder"
        ) from error


def _read_id(text: str) -> bytes:
    if len(found := bytes.fromhex(text)) != HASH_BYTES:
        raise ValueError(text)
    return found
