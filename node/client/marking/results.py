"""What marking returns: the file at once, and later the receipt of its registration."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Final

PENDING: Final = "pending"
"""The level of an image that is on our disk and not at a node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkedImage:
    """A marked file whose registration is on disk."""

    data: bytes = field(repr=False)
    """The file. Hand it on unchanged: encoding it again removes the manifest."""
    media_type: str
    pixel_hash: bytes
    file_hash: bytes
    watermark: bytes | None
    """The 8 bytes in its pixels; None if no watermark was asked for."""
    notes: tuple[str, ...] = ()
    """A sentence for each thing that could not be kept."""

    @property
    def handle(self) -> str:
        """What `receipt` takes, in any process and at any later time: the SHA-256 of the file in hex."""
        return self.file_hash.hex()


@dataclass(frozen=True, slots=True, kw_only=True)
class ImageReceipt:
    """How far the registration of one image has come, as the node reports it. An audit verifies it."""

    handle: str
    level: str = PENDING
    """`pending`, then `queued`, `relayed`, `sealed` and `confirmed`."""
    batch: bytes | None = None
    """Id of the statement that registers it."""
    record: int | None = None
    """Its position in that batch."""
    height: int | None = None
    confirmations: int = 0

    def to_json(self) -> dict[str, Any]:
        """Return the receipt with its batch in hex."""
        return {
            "handle": self.handle,
            "level": self.level,
            "batch": None if self.batch is None else self.batch.hex(),
            "record": self.record,
            "height": self.height,
            "confirmations": self.confirmations,
        }
