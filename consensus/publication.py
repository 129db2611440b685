"""Requests from authors to nodes about image files: to leave them unpublished, or to erase them.

Both requests are carried in free-text fields that no validity rule reads, so they work under every protocol
version.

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
"""The (key, value) pair in a model's training statement that asks nodes not to publish that model's image files."""

ERASURE_TAG: Final = "facechain-erase/1"
_ERASURE: Final = re.compile(rf"{ERASURE_TAG} ([0-9a-f]{{64}})(?: (0|[1-9][0-9]{{0,6}}))?")


class Publication(StrEnum):
    """How much of a batch's images its author makes public."""

    PUBLISHED = "published"
    """The hashes, the perceptual hashes and the image files are public."""
    UNPUBLISHED = "unpublished"
    """The hashes and perceptual hashes are public, but the image files are not."""
    PRIVATE = "private"
    """Only the hashes are public. Image files are shared only if they are encrypted."""

    @property
    def openness(self) -> int:
        """A rank for comparing choices: 0 for private, 1 for unpublished, 2 for published."""
        return (Publication.PRIVATE, Publication.UNPUBLISHED, Publication.PUBLISHED).index(self)

    @classmethod
    def of(cls, *, public: bool, model_details: Iterable[tuple[str, str]]) -> Publication:
        """Return how much of a batch its author makes public.

        `public` is the flag in the batch's header, and `model_details` are the (key, value) pairs of its
        model's training statement.
        """
        if not public:
            return cls.PRIVATE
        return cls.UNPUBLISHED if is_unpublished(model_details) else cls.PUBLISHED


class FileState(StrEnum):
    """Whether a registered image's file is public, kept back by its author, withdrawn or erased.

    Nodes use this to decide whether to store and serve the file.
    """

    PUBLISHED = "published"
    UNPUBLISHED = "unpublished"
    PRIVATE = "private"
    WITHDRAWN = "withdrawn"
    ERASED = "erased"

    @property
    def is_withheld(self) -> bool:
        """Whether nodes refuse to accept, fetch or serve an image file in this state.

        This is False for published files. It is also False for private ones, which nodes pass on in encrypted
        form.
        """
        return self not in {FileState.PUBLISHED, FileState.PRIVATE}


def is_unpublished(details: Iterable[tuple[str, str]]) -> bool:
    """Return whether the `details` of a model's training statement ask that its image files stay unpublished."""
    return UNPUBLISHED_DETAIL in details


@dataclass(frozen=True, slots=True, kw_only=True)
class Erasure:
    """A request that nodes delete the image files of a whole batch, or of one image in it.

    The protocol has no statement for this. The request is written in the free-text note of a ``cancel``
    statement, which has no other effect on the chain.
    """

    batch: bytes
    """Statement id of the batch."""
    record: int | None = None
    """Index of the record whose file is to be deleted, or None for the whole batch."""

    def payload(self) -> Cancel:
        """Return the payload of a statement that puts this request to delete image files on the chain.

        The request is written in the free-text note of a ``cancel`` payload. That kind is used because it
        does nothing except use up one of its author's sequence numbers.
        """
        from .payloads import Cancel  # noqa: PLC0415 - every command loads this module, and few need the encoding

        record = "" if self.record is None else f" {self.record}"
        return Cancel(note=f"{ERASURE_TAG} {self.batch.hex()}{record}")

    @classmethod
    def read(cls, payload: AnyPayload) -> Self | None:
        """Return the erasure request in a payload, or None if the payload is not one."""
        from .payloads import Cancel  # noqa: PLC0415 - as above

        found = _ERASURE.fullmatch(payload.note) if isinstance(payload, Cancel) else None
        if found is None:
            return None
        return cls(batch=bytes.fromhex(found[1]), record=None if found[2] is None else int(found[2]))
