"""Defines how a marker recognises images that the same provider marked before, such as the source of an edit."""

from __future__ import annotations

from typing import Protocol


class OwnImages(Protocol):
    """The images that one provider has marked. When in doubt, the methods return False."""

    def has_watermark(self, code: bytes) -> bool:
        """Return whether the provider issued this 8-byte watermark code, so that a new watermark may replace it."""

    def has_file(self, file_hash: bytes) -> bool:
        """Return whether the provider has registered, or is about to register, the file with this SHA-256."""
