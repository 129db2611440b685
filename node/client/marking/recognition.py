"""Recognises the images that a key or its predecessors have marked, first from the data directory, then by a node.

A file's own manifest is not consulted, because anyone can write one that names the key.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine, Iterable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeAlias

from ....consensus.base.errors import DecodeError
from ....consensus.base.exit_codes import ReportedError
from ....media.files.file_sources import read_path
from ....media.watermark.registration_code import (
    NUMBERING_BYTES_MAX,
    NUMBERING_FILE,
    Numbering,
    watermark_code,
)
from ..base.errors import ClientError
from ..submitting.key_succession import predecessors
from .key_takeover import saved_predecessors
from .own_watermarks import has_issued, record_codes
from .queue import DATABASE, ImageQueue, queue_folder

if TYPE_CHECKING:
    from ..base.image_responses import Registration
    from ..base.low_level_client import NodeApi

UNNAMED: Final = "unnamed"
"""The folder, beside those of the keys, for the watermarks that `facechain mark` made without `--author`."""
ASK_SECONDS: Final = 5.0
"""How long marking waits for a node to say whose watermark an image has."""

AskNode: TypeAlias = "Callable[[Callable[[NodeApi], Coroutine[Any, Any, bool]]], bool]"
"""A blocking function that runs a coroutine function with a client of the node, and returns its result."""


class KeyImages:
    """The images that one key and its predecessors have marked. It implements `OwnImages`, and its methods block."""

    def __init__(
        self, folder: Path, key: bytes | None, ask: AskNode, queue: ImageQueue | None = None
    ) -> None:
        """`folder` is the key's folder in the outbox, and `queue` the open queue in it. Without `key`, no node is asked."""
        self._folder = folder
        self._key = key
        self._ask = ask
        self._queue = queue

    def has_watermark(self, code: bytes) -> bool:
        """Return whether the key or one of its predecessors issued this 8-byte watermark code."""
        if self._has_issued(code, saved_predecessors(self._folder)):
            return True

        async def ask(api: NodeApi, keys: tuple[bytes, ...]) -> bool:
            return self._has_issued(code, keys) or _is_first(await api.watermarked(code), keys)

        return self._node_confirms(ask)

    def has_file(self, file_hash: bytes) -> bool:
        """Return whether the file with this SHA-256 was queued or registered by the key or a predecessor."""
        if self._waits_under(saved_predecessors(self._folder), file_hash):
            return True

        async def ask(api: NodeApi, keys: tuple[bytes, ...]) -> bool:
            earlier.extend(keys[1:])
            return any(claim.author in keys for claim in await api.file_registrations(file_hash))

        earlier: list[bytes] = []
        return self._node_confirms(ask) or self._waits_under(earlier, file_hash)

    def _waits_under(self, keys: Iterable[bytes], file_hash: bytes) -> bool:
        """Return whether a file waits under one of these rotated keys, or in the key's own queue, to which it moves."""
        for folder in (self._folder.with_name(key.hex()) for key in keys):
            if (folder / DATABASE).exists():
                with (
                    suppress(OSError, ClientError),
                    closing(ImageQueue.open(folder, issues_numbers=False)) as old,
                ):
                    if old.find(file_hash) is not None:
                        return True
        return self._queue is not None and self._queue.find(file_hash) is not None

    def _has_issued(self, code: bytes, keys: tuple[bytes, ...]) -> bool:
        names = dict.fromkeys((self._folder.name, UNNAMED, *(key.hex() for key in keys)))
        return any(has_issued(self._folder.with_name(name), code) for name in names)

    def _node_confirms(
        self, question: Callable[[NodeApi, tuple[bytes, ...]], Coroutine[Any, Any, bool]]
    ) -> bool:
        """Put a question about the key and its predecessors to the node. Without an answer, return False."""
        if (key := self._key) is None:
            return False

        async def ask(api: NodeApi) -> bool:
            async with asyncio.timeout(ASK_SECONDS):
                return await question(api, (key, *await predecessors(api, key)))

        with suppress(ClientError, TimeoutError):
            return self._ask(ask)
        return False


@contextmanager
def marking_folder(data_dir: Path, author: bytes | None, out: Path, ask: AskNode) -> Iterator[KeyImages]:
    """Yield the earlier images of `author`, for a block that writes marked copies into the folder `out`.

    The watermarks that `out` lists before and after the block are recorded in the data directory as that key's.
    """
    folder = queue_folder(data_dir, author) if author else queue_folder(data_dir, b"") / UNNAMED

    def record() -> None:
        # Errors are ignored, so that marking also works with a read-only data directory.
        with suppress(ReportedError, DecodeError, OSError):
            numbering = Numbering.decode(read_path(str(out / NUMBERING_FILE), NUMBERING_BYTES_MAX))
            numbers = range(max(numbering.numbers.values(), default=0) + 1)
            if not has_issued(folder, watermark_code(numbering.seed, numbers[-1])):
                record_codes(folder, numbering.seed, numbers)

    record()
    try:
        yield KeyImages(folder, author, ask)
    finally:
        record()


def _is_first(claims: tuple[Registration, ...], keys: tuple[bytes, ...]) -> bool:
    """Return whether one of `keys` made the oldest of a watermark's registrations. Anyone can make later ones."""
    return bool(claims) and claims[0].author in keys
