"""Image files between this node and its peers: what they ask for, and what it fetches from them.

Owns which messages belong to which of the two. A node that fetches nothing still answers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence

from ..chain.runner import ChainRunner
from ..protocol.actions import Action, PeerId, Send
from ..protocol.answer_clock import AnswerClock
from ..wire.messages import BY_TYPE, Files, GetFiles, GetHeldFiles, HeldFiles
from .erasing import Eraser
from .fetching import ImageFetcher
from .folders import ImageFolders
from .serving import ImageServer

FileMessage = GetHeldFiles | HeldFiles | GetFiles | Files
"""What is for this part of the node."""

_VERSION = BY_TYPE[GetFiles].since


class ImageExchange:
    """Serves and fetches image files. `run` works until it is cancelled, or ends when there is nothing to do."""

    def __init__(
        self,
        *,
        runner: ChainRunner,
        folders: ImageFolders | None,
        clocks: Mapping[PeerId, AnswerClock],
        is_behind: Callable[[], bool],
        perform: Callable[[Iterable[Action]], None],
    ) -> None:
        """Without `folders` this node has no images; see `ImageFetcher` for the others."""
        self.server = ImageServer(folders, runner.chain.block)
        self.fetcher: ImageFetcher | None = None
        self._eraser: Eraser | None = None
        if folders is not None:
            self._eraser = Eraser(runner, folders)
            self.fetcher = ImageFetcher(
                runner=runner, folders=folders, clocks=clocks, is_behind=is_behind, perform=perform
            )

    async def run(self) -> None:
        """Fetch images, and delete those that were erased."""
        if self.fetcher is not None and self._eraser is not None:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._eraser.run(), name="erase-images")
                await self.fetcher.run()

    def on_connected(self, peer: PeerId, *, version: int) -> None:
        """Know a peer that takes more than blocks, and speaks this version of the wire."""
        if self.fetcher is not None and version >= _VERSION:
            self.fetcher.on_connected(peer)

    def on_disconnected(self, peer: PeerId) -> Sequence[Action]:
        """Forget a peer."""
        self.server.on_disconnected(peer)
        return () if self.fetcher is None else self.fetcher.on_disconnected(peer)

    async def fetch(self, digest: bytes) -> bytes | None:
        """Return an image by file hash, from here or else from a peer; see `ImageFetcher.fetch`."""
        return None if self.fetcher is None else await self.fetcher.fetch(digest)

    async def take(self, peer: PeerId, message: FileMessage) -> Sequence[Action]:
        """Take a message of a peer."""
        match message:
            case GetHeldFiles():
                return [Send(peer, await self.server.held_files(message))]
            case GetFiles():
                return [Send(peer, await self.server.files(peer, message))]
            case HeldFiles():
                return () if self.fetcher is None else self.fetcher.on_held_files(peer, message)
            case Files():
                return () if self.fetcher is None else self.fetcher.on_files(peer, message)
