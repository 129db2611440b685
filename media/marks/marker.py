"""Marks images as synthetic, in the name of one signer.

Owns which images can be marked, and what counts as marked already: signing again would give other bytes. The pixels
stay as they are unless a watermark is asked for, and the manifests of others stay.
"""

from __future__ import annotations

import copy
import io
import json
from dataclasses import dataclass, replace
from typing import Any, Final, Self

from PIL.Image import Image

from ..errors import MarkError
from ..files.formats import AVIF, GIF, JPEG, PNG, TIFF, WEBP, Format, describe_bytes, format_of
from ..metadata.multi_picture import realign, with_index_of
from ..pixels.image import Pixels, decode_image
from ..pixels.perceptual import perceptual_hash
from ..reencoding.written import Written
from ..watermark.reading import read_in_file
from .manifest import CONTENT, EARLIER, LOOK, SEED, UNMARKED, Origin, define_manifest, describe_registration
from .manifest_store import ACTIONS, REGISTRATION, maps_in
from .model import Model
from .new_file import Encoding, write_new_file
from .prompts import PromptRemoval
from .replaced_faces import refusal
from .signing import Signer
from .source_field import SourceType, choose_source, with_source
from .stores import Store, open_context, read_store
from .watermarked_file import add_watermark
from .watermarking import OWN, Watermarks

MARKABLE: Final = (PNG, JPEG, WEBP, TIFF, AVIF)
SIGNING_ATTEMPTS: Final = 3
MANIFESTS_REMOVED: Final = (
    "Its earlier C2PA manifests were removed, because they may contain a prompt or workflow."
)


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkOptions:
    """What a user decides about all images of one marker."""

    source_type: SourceType | None = None
    """None: generated, unless the file is more exact. `COMPOSITE` also admits a photograph."""
    remove_prompts: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class MarkedFile:
    """A marked file, with what its registration needs."""

    data: bytes
    notes: tuple[str, ...]
    pixels: Pixels
    pixel_hash: bytes
    look: bytes
    """The perceptual hash."""

    @classmethod
    def of(cls, data: bytes, notes: tuple[str, ...], pixels: Pixels, registration: dict[str, str]) -> Self:
        """Take the hashes from the manifest's registration, as far as it has them."""
        look = bytes.fromhex(registration[LOOK]) if LOOK in registration else perceptual_hash(pixels)
        digest = bytes.fromhex(registration["pixel_hash"])
        return cls(data=data, notes=notes, pixels=pixels, pixel_hash=digest, look=look)


class Marker:
    """Marks images as synthetic in the name of one signer. It can be called as a function from an unmarked file to a marked one."""

    def __init__(
        self, signer: Signer, origin: Origin, watermarks: Watermarks = OWN, options: MarkOptions | None = None
    ) -> None:
        self._signer = signer
        self._origin = origin
        self._watermarks = watermarks
        self._options = options or MarkOptions()
        self._context = open_context(time_stamp_url=signer.time_stamp_url)

    def __call__(self, data: bytes, watermark: bytes | None = None, *, seed: bytes | None = None) -> bytes:
        """Return the file that `mark` makes."""
        return self.mark(data, watermark, seed=seed).data

    def mark(self, data: bytes, watermark: bytes | None = None, *, seed: bytes | None = None) -> Written:
        """Return an image with the mark, and notes on what could not be kept; one that has it comes back as it is.

        `watermark`: 8 bytes to set in the pixels before they are described.
        `seed`: the seed of those bytes, for the manifest. Anybody can read it there, so never pass a generator's.

        Raises:
            MarkError: no file of this format can be marked, or it says that it was made otherwise.
            ImageRejected: the image could not be registered.
        """
        marked = self.mark_file(data, watermark, seed=seed)
        return Written(data=marked.data, notes=marked.notes)

    def mark_file(
        self, data: bytes, watermark: bytes | None = None, *, seed: bytes | None = None
    ) -> MarkedFile:
        """Return what `mark` does, with its pixels."""
        found = _markable_format(data, has_watermark=watermark is not None)
        pixels = decode_image(data)
        source = choose_source(data, self._options.source_type)
        present = read_in_file(data, pixels, self._watermarks.read)
        earlier = read_store(data, self._context)
        if earlier:
            if not self._origin.has_replaced_faces and CONTENT in next(earlier.says(REGISTRATION), {}):
                raise refusal("it is already marked as a photograph with replaced faces")
            registration = self._describe(data, pixels, watermark or present)
            if self._is_own(earlier, registration, is_marked=True) and self._obeys(data, earlier, source):
                return MarkedFile.of(data, (), pixels, registration)
        removal = PromptRemoval(data) if self._options.remove_prompts else None
        written = Written(data=data) if removal is None else removal.remove()
        if earlier is not None and removal is not None and removal.is_in_manifests(earlier):
            earlier, written = None, written.noting(MANIFESTS_REMOVED)
        if watermark is not None and watermark != present:
            written = written.then(lambda file: add_watermark(file, watermark, self._watermarks))
        if written.data is not data:
            pixels = decode_image(written.data)
        written = written.then(lambda file: with_source(file, source))
        registration = self._describe(data, pixels, watermark or present, seed if watermark else None)
        definition = define_manifest(
            pixels, registration, has_earlier=earlier is not None, file=written.data, source=source
        )
        marked = self._sign(definition, found, written.data, parent=None if earlier is None else data)
        if decode_image(marked) != pixels:  # releases of the library have damaged TIFF files
            raise MarkError("signing changed the image's pixels", hint="convert it to PNG and mark that")
        if removal is not None:
            removal.check_gone(marked)
        return MarkedFile.of(marked, written.notes, pixels, registration)

    def mark_image(
        self, image: Image, encoding: Encoding, watermark: bytes | None = None, *, seed: bytes | None = None
    ) -> MarkedFile:
        """Return a new file of an image that `plain_image` made. The other arguments and the errors are those of `mark`.

        An opaque image is encoded only once, after its watermark was set.
        """
        if image.mode != "RGB" or self._watermarks is not OWN:
            return self.mark_file(encoding.encode(image), watermark, seed=seed)
        written, shown = write_new_file(image, encoding, watermark)
        pixels = Pixels(
            width=shown.width, height=shown.height, rgb=shown.tobytes(), media_type=encoding.format.media_type
        )
        data, source = written.data, choose_source(written.data, self._options.source_type)
        written = written.then(lambda file: with_source(file, source))
        registration = self._describe(data, pixels, watermark, seed if watermark else None)
        definition = define_manifest(
            pixels, registration, has_earlier=False, file=written.data, source=source, shown=shown
        )
        marked = self._sign(definition, encoding.format, written.data, parent=None)
        return MarkedFile.of(marked, written.notes, pixels, registration)

    def using(self, origin: Origin, options: MarkOptions | None = None) -> Marker:
        """Return a marker of the same signer, for another origin and other options."""
        other = copy.copy(self)
        other._origin, other._options = origin, options or self._options  # noqa: SLF001 - its own class
        return other

    def for_replaced_faces(self, model: Model) -> Marker:
        """Return a marker of the same signer for photographs whose faces `model` replaced."""
        origin = replace(self._origin, model=model, has_replaced_faces=True)
        return self.using(origin, MarkOptions(source_type=SourceType.COMPOSITE))

    def has_made(self, marked: bytes, data: bytes, watermark: bytes | None = None) -> bool:
        """Tell whether `marked` is what this marker makes of `data`, but for the time and the signature."""
        try:
            store = read_store(marked, self._context)
        except MarkError:
            return False
        keeps_pixels = watermark is None and not self._options.remove_prompts
        registration = self._describe(data, decode_image(data if keeps_pixels else marked), watermark)
        return (
            store is not None
            and self._is_own(store, registration, is_marked=marked == data)
            and self._obeys(marked, store, choose_source(data, self._options.source_type))
        )

    def watermark_of(self, marked: bytes) -> bytes | None:
        """Return the 8 bytes that a file's manifest names for this marker's kind of watermark."""
        try:
            store = read_store(marked, self._context)
            return (
                None
                if store is None
                else bytes.fromhex(next(store.says(REGISTRATION))[self._watermarks.field])
            )
        except (MarkError, StopIteration, KeyError, TypeError, ValueError):
            return None

    def _obeys(self, marked: bytes, store: Store, source: str) -> bool:
        """Tell whether a file that this signer has marked is as the options ask."""
        actions = (action for content in store.says(ACTIONS) for action in maps_in(content, "actions"))
        if self._options.source_type and all(action.get("digitalSourceType") != source for action in actions):
            return False
        if not self._options.remove_prompts:
            return True
        removal = PromptRemoval(marked)
        return removal.remove().data == marked and not removal.is_in_manifests(store)

    def _sign(self, definition: dict[str, Any], found: Format, data: bytes, *, parent: bytes | None) -> bytes:
        """Return a file with the manifest, which has that of `parent` as its ingredient.

        The index of a JPEG with a gain map states lengths that the manifest changes, and the signature covers the index. Such
        a file is signed again with the index that the first attempt has shown to be right.
        """
        import c2pa

        indexed = data
        for _ in range(SIGNING_ATTEMPTS):
            with c2pa.Builder(definition, context=self._context) as builder:
                if parent is not None:
                    ingredient = json.dumps({"relationship": "parentOf", "label": EARLIER})
                    builder.add_ingredient(ingredient, found.media_type, io.BytesIO(parent))
                marked = self._signer.sign(builder, found.media_type, indexed)
            aligned = realign(marked, data)
            if aligned == marked:
                return marked
            indexed = with_index_of(data, aligned)
        raise MarkError(
            "the index of its gain map or further images cannot be kept valid", hint="save it without them"
        )

    def _describe(
        self, data: bytes, pixels: Pixels, watermark: bytes | None, seed: bytes | None = None
    ) -> dict[str, str]:
        hidden = {} if watermark is None else {self._watermarks.field: watermark}
        if seed is not None:
            hidden[SEED] = seed
        return describe_registration(data, pixels, self._origin, hidden)

    def _is_own(self, store: Store, registration: dict[str, str], *, is_marked: bool) -> bool:
        """Tell whether a manifest is by this signer and says of the registration at least this.

        With `is_marked`, that is of the marked file, so its hash differs from that of the unmarked one.
        """
        signature = store.active.get("signature_info", {})
        expected = dict(registration)
        told = next(store.says(REGISTRATION), {})
        if is_marked:
            expected[UNMARKED] = told.get(UNMARKED, "")
        return (
            store.state != "invalid"
            and signature.get("cert_serial_number") == str(self._signer.certificates.own.serial_number)
            and ("time" in signature) == (self._signer.time_stamp_url is not None)
            and expected.items() <= told.items()
        )


def _markable_format(data: bytes, *, has_watermark: bool) -> Format:
    found = format_of(data)
    if found is GIF and has_watermark:
        raise MarkError(
            "a watermark cannot be set in a GIF, which has only 256 colours",
            hint="mark it without a watermark, or convert it to PNG or WebP",
        )
    if found is None or found not in (*MARKABLE, GIF):
        raise MarkError(
            "the file cannot be marked",
            expected=f"one of {', '.join(item.name for item in (*MARKABLE, GIF))}",
            got=describe_bytes(data) if found is None else found.name,
        )
    return found
