"""Reports which measures of the EU's Code of Practice a registered batch meets (docs/compliance.md)."""

from typing import Final

SAMPLE_IMAGES: Final = 20
"""Default number of a batch's images that the compliance report examines."""
