"""Marks pictures as synthetic, in the name of one signer.

Owns which pictures can be marked, and what counts as marked already: signing again would give other bytes. The pixels
stay as they are unless a watermark is asked for, and the manifests of others stay.
"""

from __future__ import annotations

import io
import json
from typing import Final

from ..errors import MarkError
from ..files.formats import AVIF, GIF, JPEG, PNG, TIFF, WEBP, describe_bytes, format_of
from ..pixels.image import Pixels, decode_image
from .manifest import EARLIER, REGISTRATION, SEED, UNMARKED, Origin, define_manifest, describe_registration
from .signing import Signer
from .source_field import add_source
from .stores import Store, open_context, read_store
from .watermarked_file import watermark_file
from .watermarking import OWN, Watermarks

MARKABLE: Final = (PNG, JPEG, WEBP, TIFF, AVIF)


class Marker:
    """See the module. It can be called as a function from an unmarked file to a marked one."""

    def __init__(self, signer: Signer, origin: Origin, watermarks: Watermarks = OWN) -> None:
        self._signer = signer
        self._origin = origin
        self._watermarks = watermarks
        self._context = open_context(time_stamp_url=signer.time_stamp_url)

    def __call__(self, data: bytes, watermark: bytes | None = None, *, seed: bytes | None = None) -> bytes:
        """Return a picture with the mark; one that has it already comes back as it is.

        `watermark`: 8 bytes to set in the pixels before they are described.
        `seed`: the seed of those bytes, for the manifest. Anybody can read it there, so never pass a generator's.

        Raises:
            MarkError: no file of this format can be marked, or it says that it was made otherwise.
            ImageRejected: the picture could not be registered.
        """
        import c2pa

        found = format_of(data)
        if found is GIF and watermark is not None:
            raise MarkError(
                "a watermark cannot be set in a GIF, which has only 256 colours",
                hint="mark it without a watermark, or convert it to PNG or WebP",
            )
        if found not in (*MARKABLE, GIF):
            raise MarkError(
                "a file that cannot be marked",
                expected=f"one of {', '.join(item.name for item in (*MARKABLE, GIF))}",
                got=describe_bytes(data) if found is None else found.name,
            )
        pixels = decode_image(data)
        registration = self._describe(data, pixels, watermark or self._watermarks.read(pixels))
        earlier = read_store(data, self._context)
        if earlier is not None and self._is_own(earlier, registration, is_marked=True):
            return data
        finished = data
        if watermark is not None:
            finished = watermark_file(data, watermark, self._watermarks)
            pixels = decode_image(finished)
            registration = self._describe(data, pixels, watermark, seed)
        finished = add_source(finished)
        definition = define_manifest(pixels, registration, has_earlier=earlier is not None, file=finished)
        with c2pa.Builder(definition, context=self._context) as builder:
            if earlier is not None:
                ingredient = json.dumps({"relationship": "parentOf", "label": EARLIER})
                builder.add_ingredient(ingredient, found.media_type, io.BytesIO(data))
            marked = self._signer.sign(builder, found.media_type, finished)
        if decode_image(marked) != pixels:  # releases of the library have damaged TIFF files
            raise MarkError("the marked picture", expected="the same pixels", got="others")
        return marked

    def has_made(self, marked: bytes, data: bytes, watermark: bytes | None = None) -> bool:
        """Tell whether `marked` is what this marker makes of `data`, but for the time and the signature."""
        try:
            store = read_store(marked, self._context)
        except MarkError:
            return False
        pixels = decode_image(data if watermark is None else marked)
        registration = self._describe(data, pixels, watermark)
        return store is not None and self._is_own(store, registration, is_marked=marked == data)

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
