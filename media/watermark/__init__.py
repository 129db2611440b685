"""Embeds and reads invisible watermarks, which carry an 8-byte code in an image's pixels.

facechain's own watermark is public: reading it needs no key. `read` is the entry point for reading, and
`embedding.embed` for writing. The package needs NumPy and Pillow, so import it only where pixels are
processed.
"""

from .reading import FALSE_CLAIM_BOUND, Found, read

__all__ = ["FALSE_CLAIM_BOUND", "Found", "read"]
