"""Finds what the outbox knows about a produced folder, for when the folder has lost its own description."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from ....media.dataset.registration_file import read_registration
from .deletion import DAMAGE
from .outbox import Draft, Outbox


def draft_of_folder(outbox: Outbox, folder: Path) -> Draft | None:
    """Return the draft of the batch that a folder's `registration.json` names, or None if the outbox lacks it."""
    named = None
    with suppress(*DAMAGE):
        named = read_registration(folder)
    if named is None:
        return None
    for group in reversed(outbox.groups()):
        with suppress(*DAMAGE):
            part = group.statement("part-0000")
            if part is not None and part.id == named.parts[0]:
                return group.draft()
    return None
