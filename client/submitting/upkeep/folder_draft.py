"""Finds the outbox draft of a damaged batch folder. The draft still has the batch's seed and hashes."""

from contextlib import suppress
from pathlib import Path
from typing import Final

from facechain.client.submitting.outbox.store import Draft, Outbox
from facechain.media.dataset.folder_damage import REPAIR_ADVICE, has_short_description, is_damaged
from facechain.media.dataset.registration_file import read_registration
from facechain.media.files.image_finder import join_names

from .deletion import DAMAGE

SEARCHED_WHOLE: Final = 20
"""The number of newest folders in which the size of every image is checked.

Older folders get a quicker check, because a producer may have thousands.
"""


def draft_of_folder(outbox: Outbox, folder: Path) -> Draft | None:
    """Return the draft that a folder's `registration.json` names.

    Without that file, return the newest draft that was submitted from the folder's path.
    """
    named, of_path = None, None
    with suppress(*DAMAGE):
        named = read_registration(folder)
    for batch in outbox.batches():
        with suppress(*DAMAGE):
            draft, part = batch.draft(), batch.statement("part-0000")
            if named is not None and part is not None and part.id == named.parts[0]:
                return draft
            if named is not None and named.parts[0].hex() in (batch.receipt() or {}).get("batches", ()):
                return draft
            if named is None and Path(draft.path).resolve() == folder.resolve():
                of_path = draft
    return of_path


def describe_damaged_folders(outbox: Outbox) -> tuple[str, str] | None:
    """Name the submitted batch folders that have empty or short files, with advice. Return None if there are none."""
    try:
        batches = outbox.batches()
    except OSError:  # `doctor` has its own check of permissions
        return None
    damaged = set()
    for age, batch in enumerate(reversed(batches)):
        with suppress(*DAMAGE):
            check, path = is_damaged if age < SEARCHED_WHOLE else has_short_description, batch.draft().path
            if check(Path(path)):
                damaged.add(path)
    if not damaged:
        return None
    return (
        f"these contain empty or short files, which is typical after a power cut: {join_names(sorted(damaged))}",
        REPAIR_ADVICE,
    )
