"""Generates, caches and serves thumbnails of the registered images that this node stores or can regenerate."""

import asyncio
import io
import time
from collections.abc import Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Final

from aiohttp import web
from PIL import Image

from facechain.media.pixels.pixel_hashing import Pixels, decode_as_displayed
from facechain.media.pixels.png_encoding import encode_as_registered
from facechain.media.pixels.scaling import reduced
from facechain.node.api.base.error_responses import ApiProblem, not_found
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.api.base.parameters import path_hash
from facechain.node.api.base.upload_decoding_queue import UploadDecoder
from facechain.node.api.handlers.server_config_and_context import CONTEXT, context_of
from facechain.node.base.sized_cache import SizedCache
from facechain.node.base.token_bucket import TokenBucket
from facechain.node.image_store.due.regenerated_portraits import Portrait, RegeneratedPortraits

from .rendering import static_files

SIDE_PIXELS: Final = 256
"""Maximum width and height of a thumbnail in pixels. Smaller images are not scaled, so they stay exact."""

EXACT_SIDE_PIXELS: Final = 64
"""Thumbnails whose width and height are at most this many pixels are saved losslessly, as PNG.

Larger ones are saved as JPEG, which takes a tenth of the bytes.
"""

JPEG_QUALITY: Final = 82
KEPT_BYTES: Final = 16 << 20
WAITING_MAX: Final = 200
"""Maximum number of thumbnail requests waiting to be generated. Further requests get 503."""
PORTRAITS_PER_MINUTE: Final = 900
"""Most portraits that are regenerated for all visitors together, so that they never keep a core busy for long."""
PORTRAITS_WAITING_MAX: Final = 128
"""A portrait waits for its turn only behind fewer requests than this, which leaves room for stored images."""

CACHE: Final = "private, max-age=3600"
"""Cache-Control value for thumbnails. It is short-lived, because an operator may hide an image later."""


@dataclass(frozen=True, slots=True)
class Thumbnail:
    data: bytes
    media_type: str


def make_thumbnail(data: bytes) -> Thumbnail | None:
    """Return a metadata-free thumbnail of an image file, or None if the file cannot be decoded."""
    pixels = decode_as_displayed(data)
    return None if pixels is None else small_copy(pixels)


def small_copy(pixels: Pixels) -> Thumbnail:
    """Encode an image as a thumbnail, scaled down to a width and height of at most `SIDE_PIXELS` pixels."""
    pixels = reduced(pixels, (4 * SIDE_PIXELS) ** 2)
    image = Image.frombytes("RGB", (pixels.width, pixels.height), pixels.rgb)
    image.thumbnail((SIDE_PIXELS, SIDE_PIXELS))
    buffer = io.BytesIO()
    if max(image.size) <= EXACT_SIDE_PIXELS:
        image.save(buffer, "PNG")
        return Thumbnail(buffer.getvalue(), "image/png")
    image.save(buffer, "JPEG", quality=JPEG_QUALITY)
    return Thumbnail(buffer.getvalue(), "image/jpeg")


@dataclass(slots=True)
class Thumbnails:
    """Generates thumbnails one at a time in a dedicated thread, and keeps them in an LRU cache."""

    kept_bytes: int = KEPT_BYTES
    _kept: SizedCache[bytes, Thumbnail] = field(default_factory=lambda: SizedCache(0))
    _waiting: int = 0
    _thread: ThreadPoolExecutor = field(default_factory=lambda: ThreadPoolExecutor(1, "thumbnails"))
    _making: asyncio.Lock = field(default_factory=asyncio.Lock)
    uploads: UploadDecoder = field(default_factory=UploadDecoder)
    """The node's decoder for uploaded images, shared here so that only one large image is decoded at a time."""
    _drawing: asyncio.Lock = field(default_factory=asyncio.Lock)
    _draws: TokenBucket = field(
        default_factory=lambda: TokenBucket.per_minute(PORTRAITS_PER_MINUTE, time.monotonic())
    )

    def __post_init__(self) -> None:
        self._kept = SizedCache(self.kept_bytes)

    async def get(
        self, objects: ImageFileStore, digest: bytes, fetched: bytes | None = None
    ) -> Thumbnail | None:
        """Return the thumbnail of a stored image by file hash, or None if the image is not available.

        `fetched` is the file, if it is not stored but was just fetched from a peer.

        Raises:
            ApiProblem: 503 `busy`, if too many requests are waiting.
        """
        loop = asyncio.get_running_loop()
        if (kept := self._kept.get(digest)) is not None:
            is_held = fetched is not None or await loop.run_in_executor(None, objects.__contains__, digest)
            return kept if is_held else None
        with self._queued(WAITING_MAX):
            made = await self._make(objects, digest, fetched)
        if made is not None:
            self._kept.put(digest, made, len(made.data))
        return made

    async def draw(self, portraits: RegeneratedPortraits, portrait: Portrait) -> Thumbnail | None:
        """Return the thumbnail of a regenerated portrait, or None if its seed does not give the registered pixels.

        Raises:
            ApiProblem: 503 `busy`, if too many requests are waiting.
        """
        if (pixels := await self.regenerate(portraits, portrait)) is None:
            return None
        with self._queued(WAITING_MAX):
            return await asyncio.get_running_loop().run_in_executor(self._thread, small_copy, pixels)

    async def regenerate(self, portraits: RegeneratedPortraits, portrait: Portrait) -> Pixels | None:
        """Return a portrait's pixels, or None if its seed does not give the registered ones.

        Above the rate limit a request waits, because a browser does not ask for an image twice.

        Raises:
            ApiProblem: 503 `busy`, if too many requests are waiting.
        """
        loop = asyncio.get_running_loop()
        if (pixels := portraits.cached(portrait)) is None:
            with self._queued(PORTRAITS_WAITING_MAX):
                async with self._drawing:
                    while portraits.cached(portrait) is None and not self._draws.take(time.monotonic()):  # noqa: ASYNC110 - it waits for time, not for an event
                        await asyncio.sleep(self._draws.seconds_until_next(time.monotonic()))
                    pixels = await loop.run_in_executor(self._thread, portraits.pixels, portrait)
        return pixels

    @contextmanager
    def _queued(self, limit: int) -> Iterator[None]:
        if self._waiting >= limit:
            message = f"the node is busy generating {self._waiting} thumbnails; try again"
            raise ApiProblem(503, "busy", message, headers={"Retry-After": "1"})
        self._waiting += 1
        try:
            yield
        finally:
            self._waiting -= 1

    async def _make(self, objects: ImageFileStore, digest: bytes, fetched: bytes | None) -> Thumbnail | None:
        loop = asyncio.get_running_loop()
        async with self._making:  # so that only one file is in memory
            data = fetched or await loop.run_in_executor(self._thread, objects.get, digest)
            if data is None:
                return None
            async with self.uploads.alone_if_large(data):
                return await loop.run_in_executor(self._thread, make_thumbnail, data)

    def forget(self, digests: Collection[bytes]) -> None:
        """Remove the thumbnails of erased files from the cache."""
        self._kept.remove(digests)

    def close(self) -> None:
        """Stop the thumbnail thread, cancelling queued work."""
        self._thread.shutdown(wait=False, cancel_futures=True)


THUMBNAILS: Final[web.AppKey[Thumbnails]] = web.AppKey("thumbnails", Thumbnails)


async def thumbnail(request: web.Request) -> web.Response:
    """Handle `GET /thumbnail/{hash}`: return the thumbnail of an image by its file hash."""
    digest = path_hash(request, "hash")
    made = await _find_thumbnail(request, digest)
    if made is None and request.query.get("or") == "placeholder":  # a browser would show a broken picture
        media_type, data = static_files()["absent.svg"]
        return web.Response(body=data, content_type=media_type, headers={"Cache-Control": "no-store"})
    if made is None:
        raise not_found("object-not-available", "this node does not show that image", got=digest.hex())
    headers = {"Cache-Control": CACHE}
    if not context_of(request).config.read_token:  # other sites show it in the preview of a link
        headers["Cross-Origin-Resource-Policy"] = "cross-origin"
    return web.Response(body=made.data, content_type=made.media_type, headers=headers)


async def _find_thumbnail(request: web.Request, digest: bytes) -> Thumbnail | None:
    """Try the stored file, then the built-in generator, and then the peers."""
    context, thumbnails = context_of(request), request.app[THUMBNAILS]
    if (objects := context.objects) is None:
        return None
    if made := await thumbnails.get(objects, digest):
        return made
    portraits = objects.portraits
    portrait = None if portraits is None else await context.reader.run(lambda: portraits.to_show(digest))
    if portraits and portrait and (made := await thumbnails.draw(portraits, portrait)):
        return made
    data = await context.image_file(digest, encrypted=False)
    return None if data is None else await thumbnails.get(objects, digest, data)


async def regenerated_file(request: web.Request) -> web.Response:
    """Handle `GET /regenerated/{hash}`: return a portrait by its file hash, as `fetch` writes it if no node has it."""
    digest, context = path_hash(request, "hash"), context_of(request)
    portraits = None if context.objects is None else context.objects.portraits
    portrait = None if portraits is None else await context.reader.run(lambda: portraits.to_show(digest))
    if portraits and portrait and (pixels := await request.app[THUMBNAILS].regenerate(portraits, portrait)):
        data = await context.reader.run(lambda: encode_as_registered(pixels.to_array(), digest))
        return web.Response(body=data, content_type="image/png", headers={"Cache-Control": CACHE})
    raise not_found("object-not-available", "this node cannot regenerate that image", got=digest.hex())


def add_thumbnails(app: web.Application) -> None:
    """Add the routes of thumbnails and regenerated portraits, and stop their thread when the server shuts down."""
    made = Thumbnails(uploads=app[CONTEXT].uploads)
    app[THUMBNAILS] = made

    async def close(_app: web.Application) -> None:
        made.close()

    app.on_cleanup.append(close)
    app.router.add_get("/thumbnail/{hash}", thumbnail)
    if not app[CONTEXT].config.detect_only:
        app.router.add_get("/regenerated/{hash}", regenerated_file)
