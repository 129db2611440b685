"""Defines the interface through which marking code asks whether the same organisation marked an image before.

An edited image may then get a new watermark in place of that organisation's earlier one.
"""

from typing import Protocol, runtime_checkable


class OwnImages(Protocol):
    """Recognises the images that one provider of AI images has marked. When in doubt, the methods return False."""

    def has_watermark(self, code: bytes) -> bool:
        """Return whether the provider issued this 8-byte watermark code, so that a new watermark may replace it."""

    def has_file(self, file_hash: bytes) -> bool:
        """Return whether the provider has registered, or is about to register, the file with this SHA-256."""


@runtime_checkable
class KnownComposites(OwnImages, Protocol):
    """An `OwnImages` that also knows which watermarked images are only partly AI-generated."""

    def is_composite(self, code: bytes) -> bool | None:
        """Return whether the image with this watermark code is a composite; None if that cannot be found out."""

    def record_composite(self, code: bytes) -> None:
        """Remember that the provider has given this watermark code to a composite."""
