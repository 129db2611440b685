"""Which measures of the EU's Code of Practice a registered batch meets (docs/compliance.md)."""

from typing import Final

SAMPLE_IMAGES: Final = 20
"""Images of a batch that are examined unless the caller names another number."""
