"""A watermark: 8 bytes in the pixels of a picture, which everybody can read.

Owns the pattern, and `read`. Setting one is for producers (`media.watermark.embedding`). It needs numpy and Pillow, so it is to
be imported where pixels are looked at.
"""

from .reading import FALSE_CLAIM_BOUND, Found, read

__all__ = ["FALSE_CLAIM_BOUND", "Found", "read"]
