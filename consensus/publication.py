"""What authors ask nodes to do with image files: not to publish them, or to erase them.

Both requests travel in fields that no rule of validity reads, so they need no protocol version.

Source: ``docs/protocol.md``, section "Requests about files".
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Final, Self

if TYPE_CHECKING:
    from .payloads import AnyPayload, Cancel

UNPUBLISHED_DETAIL: Final = ("files", "unpublished")
"""In the details of a training stage: the files of the public batches that name it as their model are not published."""

ERASURE_TAG: Final = "facechain-erase/1"
_ERASURE: Final = re.compile(rf"{ERASURE_TAG} ([0-9a-f]{{64}})(?: (0|[1-9][0-9]{{0,6}}))?")


class Publication(StrEnum):
    """How much of its images a batch makes public."""

    PUBLISHED = "published"
    """Hashes, perceptual hashes and the files."""
    UNPUBLISHED = "unpublished"
    """Hashes and perceptual hashes."""
    PRIVATE = "private"
    """Hashes, and the files only if they are encrypted."""

    @property
    def openness(self) -> int:
        """Higher for the choice that makes more public."""
        return (Publication.PRIVATE, Publication.UNPUBLISHED, Publication.PUBLISHED).index(self)

    @classmethod
    def of(cls, *, public: bool, model_details: Iterable[tuple[str, str]]) -> Publication:
        """Return the choice that a batch header and the details of its model's stage express."""
        if not public:
            return cls.PRIVATE
        return cls.UNPUBLISHED if is_unpublished(model_details) else cls.PUBLISHED


class FileState(StrEnum):
    """What nodes do with a registered file: what its author chose, unless it was withdrawn or erased since."""

    PUBLISHED = "published"
    UNPUBLISHED = "unpublished"
    PRIVATE = "private"
    WITHDRAWN = "withdrawn"
    ERASED = "erased"

    @property
    def is_withheld(self) -> bool:
        """Whether nodes neither accept, fetch nor serve it. They do pass on the encrypted file of a private batch."""
        return self not in {FileState.PUBLISHED, FileState.PRIVATE}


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
        from .payloads import Cancel  # noqa: PLC0415 - every command loads this module, and few need the encoding

        record = "" if self.record is None else f" {self.record}"
        return Cancel(note=f"{ERASURE_TAG} {self.batch.hex()}{record}")

    @classmethod
    def read(cls, payload: AnyPayload) -> Self | None:
        """Return the request in a payload; None for every other payload or note."""
        from .payloads import Cancel  # noqa: PLC0415 - as above

        found = _ERASURE.fullmatch(payload.note) if isinstance(payload, Cancel) else None
        if found is None:
            return None
        return cls(batch=bytes.fromhex(found[1]), record=None if found[2] is None else int(found[2]))
