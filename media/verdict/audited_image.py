"""The image that is checked: its hashes, its watermark and the query transforms of its perceptual hash."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ...consensus.audit.proofs import Subject
    from ..marks.trustmark_reader import TrustMarkReader
    from ..pixels.image import Pixels
    from ..pixels.query_transforms import Reading
    from .lookup import Watermark


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditedImage:
    """What is known of a file in hand."""

    path: str
    """Or another name, of an image that came as bytes."""
    file_hash: bytes
    pixel_hash: bytes | None
    """None for an image that cannot be registered."""
    look: bytes
    note: str | None
    """Why it has no pixel hash."""
    is_lossy: bool = False
    """Whether another decoder or an earlier release may find other pixels, so that the file hash decides."""
    pixels: Pixels | None = field(default=None, repr=False, compare=False)
    data: bytes = field(default=b"", repr=False, compare=False)
    """The pixels and the file are held until the audit is over."""
    shown: bytes | None = None
    """Its look in viewers, where they may turn what is registered as it is stored."""

    @property
    def digest(self) -> bytes:
        """The hash to look for first."""
        return self.pixel_hash or self.file_hash

    @property
    def subject(self) -> Subject:
        """What evidence has to be about."""
        from ...consensus.audit.proofs import Subject

        return Subject(pixel_hash=self.pixel_hash, file_hash=self.file_hash)

    def readings(self) -> tuple[Reading, ...]:
        """Return its look, and its looks with common changes undone; none of them when it has no structure."""
        from ..pixels.perceptual import is_telling
        from ..pixels.query_transforms import Change, Reading, read_again

        if self.pixels is not None:
            return read_again(self.pixels, shown=self.shown)
        return (Reading(change=Change.NONE, look=self.look),) if is_telling(self.look) else ()

    def read_watermark(self, trustmarks: TrustMarkReader | None = None) -> Watermark | None:
        """Return facechain's watermark, else a TrustMark if there is a reader for those. This blocks."""
        from ..watermark.reading import read, read_in_file
        from .lookup import Watermark

        if self.pixels is None:
            return None
        found = read_in_file(self.data, self.pixels, read)
        if found is not None:
            return Watermark(code=found.code)
        code = None if trustmarks is None else read_in_file(self.data, self.pixels, trustmarks.read)
        return None if code is None else Watermark(code=code, is_trustmark=True)

    @property
    def may_have_watermark(self) -> bool:
        """Whether it is large enough to be searched for one."""
        from ..watermark.reading import READABLE_SIDE

        return self.pixels is not None and min(self.pixels.width, self.pixels.height) >= READABLE_SIDE

    @property
    def manifests(self) -> list[str]:
        """The labels of its C2PA manifests."""
        return _manifests(self.data)

    def has_manifest_of(self, reference: bytes | None, registered_hash: bytes) -> bool:
        """Tell whether it carries the newest manifest of a registered file, as its own or as an earlier one."""
        from ..pixels.image import file_hash

        if reference is None or file_hash(reference) != registered_hash:
            return False
        return any(label in self.manifests for label in _manifests(reference)[-1:])

    def without_pixels(self) -> AuditedImage:
        """Return what an answer needs, which takes little memory."""
        return replace(self, pixels=None, data=b"")


def examine_image(data: bytes, name: str) -> AuditedImage:
    """Decode and hash an image file; ImageRejected when it is none, is damaged or is beyond the limits."""
    from ..pixels.image import ImageRejected, decode_for_look, decode_image
    from ..pixels.perceptual import perceptual_hash

    note = None
    try:
        pixels = decode_image(data)
    except ImageRejected as error:
        found = None if error.code in {"image-size", "image-damaged"} else decode_for_look(data)
        if found is None:
            raise
        pixels, note = found, error.got
    return hash_image(data, name, pixels, look=perceptual_hash(pixels), note=note)


def hash_image(data: bytes, name: str, pixels: Pixels, *, look: bytes, note: str | None) -> AuditedImage:
    """Describe a file that has been decoded."""
    from ..pixels.image import file_hash, is_known_by_file, pixel_hash
    from ..pixels.query_transforms import look_as_shown

    return AuditedImage(
        path=name,
        file_hash=file_hash(data),
        pixel_hash=None if note else pixel_hash(pixels),
        look=look,
        note=note,
        is_lossy=note is None and is_known_by_file(data),
        pixels=pixels,
        data=data,
        shown=None if note else look_as_shown(data),
    )


def _manifests(data: bytes) -> list[str]:
    """Return the labels of a file's manifests, the newest last."""
    from ...consensus.base.errors import DecodeError
    from ..marks.manifest_store import find_store, split_store

    store = find_store(data)
    try:
        return [] if store is None else list(split_store(store))
    except DecodeError:
        return []
