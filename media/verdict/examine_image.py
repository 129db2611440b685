"""Decodes and hashes an image that is to be audited or checked, and reads its watermark and manifests."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from facechain.consensus.audit.evidence_verification import Subject
    from facechain.media.pixels.pixel_hashing import Pixels
    from facechain.media.pixels.query_transforms import QueryHash
    from facechain.media.watermark.trustmark_reader import TrustMarkReader

    from .registry_search import Watermark


@dataclass(frozen=True, slots=True, kw_only=True)
class AuditedImage:
    """A decoded image file with the hashes by which it is looked up."""

    path: str
    """The file's path, or a display name if the image was passed as bytes."""
    file_hash: bytes
    pixel_hash: bytes | None
    """The hash of the decoded pixels. None if the ledger does not accept such an image; `note` then says why."""
    phash: bytes
    note: str | None
    """Why the image has no pixel hash; None if it has one."""
    is_lossy: bool = False
    """Whether to search for the image by its file's hash too, because its pixel hash may not be reproducible.

    Other decoders may get slightly different pixels from such a file.
    """
    pixels: Pixels | None = field(default=None, repr=False, compare=False)
    data: bytes = field(default=b"", repr=False, compare=False)
    """The image file's bytes. They are empty in the copy that `without_pixels` returns."""
    shown: bytes | None = None
    """The perceptual hash of a PNG or WebP as it is displayed, after applying its EXIF orientation.

    None for other formats, and for files that need no rotation or flip.
    """
    further_data: str | None = None
    """What the file holds besides one image and its metadata, such as "a second page". None if there is nothing.

    Only an image that is small enough to be a portrait is examined for this, since no other can be proven.
    """
    is_bare_png: bool = False
    """Whether the file is a PNG with nothing but pixels, as `fetch` writes one. Only the audit of a data set checks it."""
    is_file: bool = True
    """False if a program passed only pixels. No file was examined then, and `file_hash` says nothing."""

    @property
    def digest(self) -> bytes:
        """The hash to look up first: the pixel hash if there is one, else the file hash."""
        return self.pixel_hash or self.file_hash

    @property
    def subject(self) -> Subject:
        """The image's pixel hash and file hash, in the form needed to verify a proof that it was registered."""
        from facechain.consensus.audit.evidence_verification import Subject

        return Subject(pixel_hash=self.pixel_hash, file_hash=self.file_hash if self.is_file else None)

    def readings(self) -> tuple[QueryHash, ...]:
        """Return the perceptual hashes with which to search for this image.

        One is the image's own hash. The others reverse common edits, such as mirroring or cropping, so that
        the original of an edited copy is found. The result is empty for a featureless image, such as a flat
        colour.
        """
        from facechain.media.pixels.perceptual_hashing import is_distinctive
        from facechain.media.pixels.query_transforms import QueryHash, QueryTransform, query_hashes

        if self.pixels is not None:
            return query_hashes(self.pixels, shown=self.shown)
        return (
            (QueryHash(change=QueryTransform.NONE, phash=self.phash),) if is_distinctive(self.phash) else ()
        )

    def read_watermark(self, trustmarks: TrustMarkReader | None = None) -> Watermark | None:
        """Return the watermark in the image's pixels, or None if none is found. This is slow, so call it in a thread.

        facechain's own watermark is tried first. If `trustmarks` is given, Adobe's TrustMark watermark is
        tried next. If the image has several of facechain's, the result lists the rest in `others`.
        """
        from facechain.media.watermark.reading import read_in_file
        from facechain.media.watermark.several_watermarks import read_all

        from .registry_search import Watermark

        if self.pixels is None:
            return None
        found = read_in_file(self.data, self.pixels, lambda pixels: read_all(pixels) or None)
        if found is not None:
            first, *others = (Watermark(code=item.code, errors=item.errors) for item in found)
            return replace(first, others=tuple(others))
        code = None if trustmarks is None else read_in_file(self.data, self.pixels, trustmarks.read)
        return None if code is None else Watermark(code=code, is_trustmark=True)

    @property
    def may_have_watermark(self) -> bool:
        """Whether the image is large enough to carry a readable watermark."""
        from facechain.media.watermark.reading import READABLE_SIDE

        return self.pixels is not None and min(self.pixels.width, self.pixels.height) >= READABLE_SIDE

    @property
    def manifests(self) -> list[str]:
        """The labels of the file's C2PA manifests, oldest first."""
        return _manifests(self.data)

    def has_manifest_of(self, reference: bytes | None, registered_hash: bytes) -> bool:
        """Return whether this image file carries a registered file's C2PA manifest, as a copy of it would.

        `reference` is the registered file's content. Manifests are compared only by their unique ids
        (labels). The result is False if `reference` is None or its SHA-256 is not `registered_hash`.
        """
        from facechain.media.pixels.pixel_hashing import file_hash

        if reference is None or file_hash(reference) != registered_hash:
            return False
        return any(label in self.manifests for label in _manifests(reference)[-1:])

    def without_pixels(self) -> AuditedImage:
        """Return a copy without the pixels and the file's bytes, to save memory."""
        return self if self.pixels is None and not self.data else replace(self, pixels=None, data=b"")


def examine_image(data: bytes, name: str) -> AuditedImage:
    """Decode and hash an image file. Raise ImageRejected if it is not an image, is damaged or is too large."""
    from facechain.media.pixels.further_data import EXAMINED_SIDE_PIXELS_MAX, find_further_data
    from facechain.media.pixels.perceptual_hashing import perceptual_hash
    from facechain.media.pixels.pixel_hashing import ImageRejected, decode_as_displayed, decode_image

    note = None
    try:
        pixels = decode_image(data)
    except ImageRejected as error:
        found = None if error.code in {"image-size", "image-damaged"} else decode_as_displayed(data)
        if found is None:
            raise
        pixels, note = found, error.got
    image = hash_image(data, name, pixels, phash=perceptual_hash(pixels), note=note)
    if max(pixels.width, pixels.height) > EXAMINED_SIDE_PIXELS_MAX:
        return image
    return replace(image, further_data=find_further_data(data))


def hash_image(data: bytes, name: str, pixels: Pixels, *, phash: bytes, note: str | None) -> AuditedImage:
    """Build an `AuditedImage` from a file, its decoded pixels and its perceptual hash `phash`.

    `note` says why the image cannot be registered. If it is given, no pixel hash is computed.
    """
    from facechain.media.pixels.pixel_hashing import file_hash, is_known_by_file, pixel_hash
    from facechain.media.pixels.query_transforms import displayed_perceptual_hash

    return AuditedImage(
        path=name,
        file_hash=file_hash(data),
        pixel_hash=None if note else pixel_hash(pixels),
        phash=phash,
        note=note,
        is_lossy=note is None and is_known_by_file(data),
        pixels=pixels,
        data=data,
        shown=None if note else displayed_perceptual_hash(data),
    )


def _manifests(data: bytes) -> list[str]:
    """Return the unique ids (labels) of the C2PA manifests in an image file, oldest first."""
    from facechain.consensus.base.errors import DecodeError
    from facechain.media.marks.manifest_parser import find_store, split_store

    store = find_store(data)
    try:
        return [] if store is None else list(split_store(store))
    except DecodeError:
        return []
