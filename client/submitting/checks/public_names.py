"""Tells an author which names from local paths a batch would put on the chain for the first time."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from facechain.client.base.errors import CheckFailedError
from facechain.client.submitting.outbox.archive import with_archived

if TYPE_CHECKING:
    from facechain.client.submitting.outbox.store import Outbox
    from facechain.media.dataset.local_names import LocalName


def unregistered_names(outbox: Outbox, network: bytes | None, names: Sequence[LocalName]) -> list[LocalName]:
    """Return those of `names` that no batch in the outbox or its archive has put on the chain of `network`."""
    waiting = list(names)
    for batch in with_archived(outbox) if waiting else ():
        with suppress(CheckFailedError, OSError):
            if batch.is_signed and network in {None, (draft := batch.draft()).network}:
                signed = {(stage.name, stage.artifact) for stage in draft.stages}
                waiting = [name for name in waiting if (name.name, name.artifact) not in signed]
        if not waiting:
            break
    return waiting
