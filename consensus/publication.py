"""What authors ask nodes to do with image files: not to publish them, or to erase them.

Both requests travel in fields that no rule of validity reads, so they need no protocol version.

Source: ``docs/protocol.md``, section "Requests about files".
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, Self

from .payloads import AnyPayload, Cancel

UNPUBLISHED_DETAIL: Final = ("files", "unpublished")
"""In the details of a training stage: the files of the public batches that name it as their model are not published."""

_ERASURE_TAG: Final = "facechain-erase/1"
_ERASURE: Final = re.compile(rf"{_ERASURE_TAG} ([0-9a-f]{{64}})(?: (0|[1-9][0-9]{{0,9}}))?")


class Publication(StrEnum):
    """How much of its images a batch makes public."""

    PUBLISHED = "published"
    """Hashes, perceptual hashes and the files."""
    UNPUBLISHED = "unpublished"
    """Hashes and perceptual hashes."""
    PRIVATE = "private"
    """Hashes, and the files only if they are encrypted."""

    @classmethod
    def of(cls, *, public: bool, model_details: Iterable[tuple[str, str]]) -> Publication:
        """Return the choice that a batch header and the details of its model's stage express."""
        if not public:
            return cls.PRIVATE
        return cls.UNPUBLISHED if is_unpublished(model_details) else cls.PUBLISHED


def is_unpublished(details: Iterable[tuple[str, str]]) -> bool:
    """Tell whether the details of a training stage keep the files of its batches unpublished."""
    return UNPUBLISHED_DETAIL in details


@dataclass(frozen=True, slots=True, kw_only=True)
class Erasure:
    """A request to delete the files of a batch, or of one of its records. It is the note of a ``cancel`` statement."""

    batch: bytes
    """Statement id of the batch."""
    record: int | None = None
    """None for all records."""

    def payload(self) -> Cancel:
        """Return the payload that carries the request."""
        record = "" if self.record is None else f" {self.record}"
        return Cancel(note=f"{_ERASURE_TAG} {self.batch.hex()}{record}")

    @classmethod
    def read(cls, payload: AnyPayload) -> Self | None:
        """Return the request in a payload; None for every other payload or note."""
        found = _ERASURE.fullmatch(payload.note) if isinstance(payload, Cancel) else None
        if found is None:
            return None
        return cls(batch=bytes.fromhex(found[1]), record=None if found[2] is None else int(found[2]))
