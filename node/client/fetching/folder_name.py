"""Names the folder of a fetched batch after its title. A title is a stranger's text, so only its words are used."""

from __future__ import annotations

import os
import re
import unicodedata
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Final

from ....media.dataset.title import title_of
from ....media.errors import FileRejected
from ..base.hash_parsing import SHORT_ID_DIGITS, parse_short_id
from .data_set_files import holds_fetched, registration_of

if TYPE_CHECKING:
    from ....consensus.audit.batch_evidence import RegisteredBatch

NAME_CHARACTERS_MAX: Final = 50
"""At four bytes each, this leaves room for an id within the 255 bytes of a file name."""


def default_folder(batch: RegisteredBatch) -> Path:
    """Return a folder in the current one that does not exist yet, or into which this batch was fetched before."""

    def is_usable(folder: Path) -> bool:
        with suppress(FileRejected, OSError):
            return not os.path.lexists(folder) or (
                not folder.is_symlink() and holds_fetched(folder, registration_of(batch))
            )
        return False

    return next(filter(is_usable, map(Path, folder_names(title_of(batch.provenance), batch.id))))


def folder_names(title: str | None, batch: bytes) -> Iterator[str]:
    """Yield the names for a batch's folder, best first and without end."""
    letters = unicodedata.normalize("NFKC", title or "").lower()
    words = "".join(letter if unicodedata.category(letter)[0] in "LMN" else "-" for letter in letters)
    name = re.sub("-+", "-", words).strip("-")[:NAME_CHARACTERS_MAX].rstrip("-")
    if name and parse_short_id(name) is None:  # a folder of that name would be audited instead of the id
        yield name
    name = f"{name or 'batch'}-{batch.hex()[:SHORT_ID_DIGITS]}"
    yield name
    yield from (f"{name}-{number}" for number in count(2))
