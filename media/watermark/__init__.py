"""Embeds and reads invisible watermarks, which carry an 8-byte code in an image's pixels.

facechain's own watermark is public: reading it needs no key. `read` is the entry point for reading, and
`embedding.embed` for writing.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from .reading import FALSE_CLAIM_BOUND, DecodedWatermark, read

__all__ = ["FALSE_CLAIM_BOUND", "DecodedWatermark", "read"]


def __getattr__(name: str) -> object:
    """Import the reader on first use, so that a node can handle watermark codes without loading NumPy."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(".reading", __name__), name)
