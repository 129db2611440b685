"""Names the folder of a fetched batch after its title."""

import os
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

from facechain.client.base.title_folders import folder_of_title, words_of_title
from facechain.consensus.base.display import SHORT_ID_DIGITS
from facechain.media.dataset.fetched_texts import registration_of
from facechain.media.dataset.title import title_of
from facechain.system.errors import FileRejected

from .authors_folder import holds_tree
from .data_set_files import holds_fetched

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import RegisteredBatch


def default_folder(batch: RegisteredBatch) -> Path:
    """Return a folder in the current one that does not exist yet, or into which this batch was fetched before."""

    def is_usable(folder: Path) -> bool:
        with suppress(FileRejected, OSError):
            return not os.path.lexists(folder) or (
                not folder.is_symlink()
                and (holds_tree(folder, batch) or holds_fetched(folder, registration_of(batch)))
            )
        return False

    return next(filter(is_usable, map(Path, folder_names(title_of(batch.provenance), batch.id))))


def folder_names(title: str | None, batch: bytes) -> Iterator[str]:
    """Yield the names for a batch's folder, best first and without end."""
    if name := folder_of_title(title or ""):
        yield name
    name = f"{words_of_title(title or '') or 'batch'}-{batch.hex()[:SHORT_ID_DIGITS]}"
    yield name
    yield from (f"{name}-{number}" for number in count(2))
