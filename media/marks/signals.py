"""What the marks in a picture file say of how it came about, for whoever asks all layers.

Owns the step from C2PA's own description to that one sentence. Without C2PA's library the manifest is read all the same, and
its signature stays unchecked.
"""

from __future__ import annotations

from importlib.util import find_spec

from ..errors import MarkError
from ..files.formats import format_of
from ..pixels.picture import PictureUnreadable
from .detection import Heard, hear_field, hear_manifest, hear_unchecked
from .reading import read_marks
from .stores import READABLE


def hear_marks(data: bytes, *, roots: bytes = b"") -> tuple[Heard, Heard]:
    """Return what manifest and metadata field say; `roots` are certificates, in PEM, of authorities to trust."""
    return _hear_manifest(data, roots), hear_field(data)


def _hear_manifest(data: bytes, roots: bytes) -> Heard:
    if find_spec("c2pa") is None or format_of(data) not in READABLE:
        return hear_unchecked(data)
    try:
        told = read_marks(data, roots=roots)
    except (MarkError, PictureUnreadable):
        return hear_manifest("damaged", signer="", sources=())
    manifest = None if told is None else told["manifest"]
    if manifest is None:
        return hear_manifest("", signer="", sources=())
    signer = manifest["signer"] or manifest["organisation"] or ""
    return hear_manifest(manifest["state"], signer=signer, sources=manifest["sources"])
