"""Makes and caches the files that `GET /v1/batches/{id}/faces/{text}` answers with."""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from typing import Final

from facechain.consensus.image_records import Record
from facechain.media.formats.identification import HEIC, PNG, TIFF, format_of
from facechain.media.pixels.copies import CopyOptions, make_copy
from facechain.media.pixels.full_depth_png import first_frame_as_png
from facechain.media.pixels.pixel_hashing import (
    ImageRejected,
    Pixels,
    decode_as_displayed,
    decode_image,
    pixel_hash,
)
from facechain.media.pixels.png_encoding import encode_as_registered, encode_png
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.base.sized_cache import SizedCache
from facechain.node.image_store.due.regenerated_portraits import Portrait, RegeneratedPortraits

from .server_config_and_context import ApiContext

SIZE_MAX: Final = 512
"""Longest side of a scaled or bordered copy, in pixels."""
KEPT_BYTES: Final = 32 << 20
FILE_BYTES_KEPT: Final = 2 << 20
"""A larger file is not cached, since it would push out hundreds of faces."""
WAITING_MAX: Final = 128
"""Most requests that wait for a stored file to be read and scaled. Further ones get 503."""
_ENTRY_BYTES: Final = 512
"""Estimated memory of a cache entry besides its file, which may be tiny."""

Regenerate = Callable[[RegeneratedPortraits, Portrait], Awaitable[Pixels | None]]
_Key = tuple[Record, CopyOptions, bool]
"""Ends in whether the batch is of portraits, since only then is a file compared with its record."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FaceFile:
    """An image that browsers can show."""

    data: bytes
    media_type: str


class FaceFiles:
    """Makes files one at a time in a thread of its own, and keeps them in an LRU cache. Use it on the event loop."""

    def __init__(self, regenerate: Regenerate) -> None:
        """`regenerate` is the explorer's, so that all visitors share one limit."""
        self._regenerate = regenerate
        self._kept = SizedCache[_Key, FaceFile](KEPT_BYTES)
        self._waiting = 0
        self._making = asyncio.Lock()
        self._thread = ThreadPoolExecutor(1, "faces")

    async def get(
        self, context: ApiContext, record: Record, options: CopyOptions, *, is_portrait: bool
    ) -> FaceFile | None:
        """Return a registered image or its copy, or None if it is not available.

        The caller must have checked that this node may show the image, because a cached file is returned as it is.

        Raises:
            ApiProblem: 503 `busy`, if too many requests are waiting.
        """
        key = (record, options, is_portrait)
        if (made := self._kept.get(key)) is not None:
            return made
        made = await self._make(context, record, options, is_portrait=is_portrait)
        if made is not None and len(made.data) <= FILE_BYTES_KEPT:
            self._kept.put(key, made, len(made.data) + _ENTRY_BYTES)
        return made

    async def _make(
        self, context: ApiContext, record: Record, options: CopyOptions, *, is_portrait: bool
    ) -> FaceFile | None:
        """Try the stored file, then the built-in generator, and then the peers."""
        objects, digest, loop = context.objects, record.file_hash, asyncio.get_running_loop()
        if objects is None:
            return None
        fetched = None
        if not await context.reader.transfer(lambda: objects.holds(digest)):
            if is_portrait and (pixels := await self._regenerated(context, record)):
                return await loop.run_in_executor(self._thread, _encode_portrait, pixels, record, options)
            if (fetched := await context.image_file(digest, encrypted=False)) is None:
                return None
        if self._waiting >= WAITING_MAX:
            message = f"the node is busy generating {self._waiting} faces; try again"
            raise ApiProblem(503, "busy", message, headers={"Retry-After": "1"})
        self._waiting += 1
        try:
            async with self._making:  # so that only one stored file is in memory
                data = fetched or await context.reader.transfer(lambda: objects.get(digest))
                if data is None:
                    return None
                expected = record.pixel_hash if is_portrait else None
                async with context.uploads.alone_if_large(data):
                    return await loop.run_in_executor(self._thread, _convert, data, options, expected)
        finally:
            self._waiting -= 1

    async def _regenerated(self, context: ApiContext, record: Record) -> Pixels | None:
        if context.objects is None or (portraits := context.objects.portraits) is None:
            return None
        portrait = await context.reader.run(lambda: portraits.to_show(record.file_hash))
        if portrait is None or portrait.record.pixel_hash != record.pixel_hash:
            return None
        return await self._regenerate(portraits, portrait)

    def forget(self, digests: Collection[bytes]) -> None:
        """Remove everything that was made of these erased files from the cache."""
        erased = set(digests)
        self._kept.remove([key for key in self._kept.cached_keys() if key[0].file_hash in erased])

    def close(self) -> None:
        """Stop the thread, cancelling queued work."""
        self._thread.shutdown(wait=False, cancel_futures=True)


def _convert(data: bytes, options: CopyOptions, expected_pixels: bytes | None) -> FaceFile | None:
    """Return a registered file as it is, unless a copy is asked for or browsers cannot show its format.

    A portrait's file must have its record's pixel hash, or a node that regenerates it would show another image.
    """
    try:
        if expected_pixels is not None and pixel_hash(decode_image(data)) != expected_pixels:
            return None
        if options == CopyOptions():
            found = format_of(data)
            if found is None or found in {TIFF, HEIC}:
                return FaceFile(data=first_frame_as_png(data), media_type=PNG.media_type)
            return FaceFile(data=data, media_type=found.media_type)
    except ImageRejected:
        return None
    pixels = decode_as_displayed(data)
    return None if pixels is None else _encode(pixels, options)


def _encode_portrait(pixels: Pixels, record: Record, options: CopyOptions) -> FaceFile:
    """Return a regenerated portrait's registered file, unless a copy is asked for."""
    if options != CopyOptions():
        return _encode(pixels, options)
    return FaceFile(data=encode_as_registered(pixels.to_array(), record.file_hash), media_type=PNG.media_type)


def _encode(pixels: Pixels, options: CopyOptions) -> FaceFile:
    if options.border and max(options.shape(pixels.width, pixels.height)) > SIZE_MAX:
        options = replace(options, size=SIZE_MAX)
    return FaceFile(data=encode_png(make_copy(pixels.to_array(), options=options)), media_type=PNG.media_type)
