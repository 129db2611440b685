"""Defines the interface through which marking code asks whether the same organisation marked an image before.

An edited image may then get a new watermark in place of that organisation's earlier one.
"""

from __future__ import annotations

from typing import Protocol


class OwnImages(Protocol):
    """Recognises the images that one provider of AI images has marked. When in doubt, the methods return False."""

    def has_watermark(self, code: bytes) -> bool:
        """Return whether the provider issued this 8-byte watermark code, so that a new watermark may replace it."""

    def has_file(self, file_hash: bytes) -> bool:
        """Return whether the provider has registered, or is about to register, the file with this SHA-256."""
