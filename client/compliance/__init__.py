"""Reports how well a batch meets the EU's Code of Practice on marking AI-generated content (docs/compliance.md)."""

from typing import Final

SAMPLE_IMAGES: Final = 20
"""Default number of a batch's images that the compliance report examines."""
