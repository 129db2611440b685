"""Defines the requests with which an author tells nodes how to treat image files.

An author can ask nodes to leave files unpublished, to erase them, or to keep serving them as attachments. The
requests are carried in free-text fields that no validity rule reads, so they work under every protocol
version.

An erasure request is written in the note of a `cancel` statement, because every role can send that statement
and older nodes ignore the note. A new kind of statement would need a new protocol version, and older nodes
would report a `retract` as a withdrawal. The request names a batch and not files, so one statement covers a
batch of any size.

Someone who registers a file's hash before its author does can keep that file from being published.

Source: ``docs/protocol.md``, section "Requests about files".
"""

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

KEEP_ATTACHED_TAG: Final = " [facechain-keep-attached/1]"
"""A suffix for the reason of a withdrawal.

It asks nodes to keep serving the withdrawn file where it is an attachment of the author's batches.
"""


class Publication(StrEnum):
    """How much of a batch's images its author makes public."""

    PUBLISHED = "published"
    """Everything is public: anyone can download the image files, and search by exact or perceptual hash."""
    UNPUBLISHED = "unpublished"
    """Anyone can search for the images by exact or perceptual hash, but nodes do not share the image files.

    Unlike in a private batch, the perceptual hashes are public, so edited copies can be recognised.
    """
    PRIVATE = "private"
    """Only the images' exact hashes are public. Image files are shared only if they are encrypted."""

    @property
    def openness(self) -> int:
        """A number that grows with how much is made public: 0 for private, 1 for unpublished, 2 for published."""
        return (Publication.PRIVATE, Publication.UNPUBLISHED, Publication.PUBLISHED).index(self)

    @classmethod
    def of(cls, *, public: bool, model_details: Iterable[tuple[str, str]]) -> Publication:
        """Return how much of a batch of images its author makes public.

        `public` is False if the batch's signed header declares the batch private. `model_details` are the
        (key, value) pairs in the statement that describes the training of the model that made the images.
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
    """Return whether a model's author asks nodes not to publish the image files that the model generated.

    `details` are the (key, value) pairs in the statement that describes the model's training.
    """
    return UNPUBLISHED_DETAIL in details


@dataclass(frozen=True, slots=True, kw_only=True)
class Erasure:
    """A request that nodes delete the image files of a whole batch, or of one image in it.

    The protocol has no statement for this. The request is written in the free-text note of a ``cancel``
    statement, which has no other effect on the chain.
    """

    batch: bytes
    """Id of the statement that registered the batch of images."""
    record: int | None = None
    """Position in the batch of the one image whose file is to be deleted, or None for the whole batch."""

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
        """Return the request to delete image files that a statement's payload contains, or None if it has none."""
        from .payloads import Cancel  # noqa: PLC0415 - as above

        found = _ERASURE.fullmatch(payload.note) if isinstance(payload, Cancel) else None
        if found is None:
            return None
        return cls(batch=bytes.fromhex(found[1]), record=None if found[2] is None else int(found[2]))
