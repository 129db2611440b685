"""The result types of `MarkingClient`: the marked file, and the receipt of its later registration."""

from dataclasses import asdict, dataclass, field
from typing import Any, Final

from facechain.consensus.base.short_repr import short_repr

PENDING: Final = "pending"
"""The status of a marked image that is still queued on the local disk and has not reached a node."""


@short_repr("media_type", "pixel_hash", "data", "notes")
@dataclass(frozen=True, slots=True, kw_only=True)
class MarkedImage:
    """An image file that has been marked with a C2PA manifest and, if requested, a watermark.

    Its registration is queued on disk, and is sent to a node in the background.
    """

    data: bytes = field(repr=False)
    """The bytes of the marked image file. Pass them on unchanged: re-encoding removes the C2PA manifest."""
    media_type: str
    pixel_hash: bytes
    file_hash: bytes
    watermark: bytes | None
    """The 8-byte watermark code in the pixels; None if none was requested, or an optional one was left out."""
    notes: tuple[str, ...] = ()
    """Messages for the user about anything that was lost from the input image during marking."""

    @property
    def handle(self) -> str:
        """The file's SHA-256 in hex. Pass it to `MarkingClient.receipt` to get the registration's status.

        This also works later, in another process.
        """
        return self.file_hash.hex()


@short_repr("level", "batch", "record", "height", "confirmations")
@dataclass(frozen=True, slots=True, kw_only=True)
class ImageReceipt:
    """The registration status of one marked image, as the node reports it.

    The status is not verified. To get proof of the registration, audit the image.
    """

    handle: str
    level: str = PENDING
    """The progress of the registration.

    The levels are, in order: `pending` (on the local disk), `queued` (in the node's mempool), `relayed` (a
    peer has it too), `sealed` (in a block) and `confirmed` (enough blocks have followed).
    """
    batch: bytes | None = None
    """The id of the statement that registers the image's batch; None while it is not known."""
    record: int | None = None
    """The image's position in its batch; None while it is not known."""
    height: int | None = None
    confirmations: int = 0

    def to_json(self) -> dict[str, Any]:
        """Return the receipt as a JSON object."""
        return asdict(self) | {"batch": None if self.batch is None else self.batch.hex()}
