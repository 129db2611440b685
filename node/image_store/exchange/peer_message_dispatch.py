"""Passes peers' messages about image files to the code that serves or fetches them, and runs the background tasks.

Those tasks count and fetch missing files, complete published sets, repair the uploads and delete erased files. A node that does not
fetch images still answers requests.
"""

import asyncio
from collections.abc import Callable, Iterable, Mapping, Sequence

from facechain.node.chain.chain_writer import ChainWriter
from facechain.node.image_store.due.contents import SetContents
from facechain.node.image_store.due.erasing import Eraser
from facechain.node.image_store.exchange.sets.mirror import SetMirror
from facechain.node.image_store.exchange.sets.serving import SetServer
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.sync.actions import Action, PeerId, Send
from facechain.node.sync.request_timeouts import ReplyClock
from facechain.node.wire.messages import (
    Files,
    GetFiles,
    GetHeldFiles,
    GetSetFiles,
    HeldFiles,
    SetFiles,
)

from .fetching import ImageFetcher
from .serving import ImageServer
from .upkeep import ImageUpkeep

FileMessage = GetHeldFiles | HeldFiles | GetFiles | Files | GetSetFiles | SetFiles
"""The wire messages that concern images and attached files."""


class ImageExchange:
    """Serves image files to peers and fetches missing ones from them."""

    def __init__(
        self,
        *,
        chain_writer: ChainWriter,
        folders: ImageFolders | None,
        clocks: Mapping[PeerId, ReplyClock],
        is_behind: Callable[[], bool],
        perform: Callable[[Iterable[Action]], None],
    ) -> None:
        """Set up serving and fetching. `folders` holds the node's image files, and is None if it stores none.

        The other arguments are passed on to `ImageFetcher`.
        """
        self.server = ImageServer(folders, chain_writer.chain.block)
        self.fetcher: ImageFetcher | None = None
        self._eraser: Eraser | None = None
        self.upkeep: ImageUpkeep | None = None
        self.mirror: SetMirror | None = None
        contents = None if folders is None else SetContents(chain_writer.chain, folders)
        self._set_server = SetServer(contents)
        if folders is not None and contents is not None:
            self._eraser = Eraser(chain_writer, folders)
            self.fetcher = ImageFetcher(
                chain_writer=chain_writer,
                folders=folders,
                clocks=clocks,
                is_behind=is_behind,
                perform=perform,
            )
            self.mirror = SetMirror(
                chain_writer, contents, clocks=clocks, is_behind=is_behind, perform=perform
            )
            self.upkeep = ImageUpkeep(chain_writer, folders, self.fetcher, self.mirror)

    async def run(self) -> None:
        """Fetch missing files and delete erased ones until cancelled. Return at once if the node stores no images."""
        tasks = {"erase-images": self._eraser, "image upkeep": self.upkeep, "mirror": self.mirror}
        if self.fetcher is not None:
            async with asyncio.TaskGroup() as group:
                for name, task in tasks.items():
                    if task is not None:
                        group.create_task(task.run(), name=name)
                await self.fetcher.run()

    def on_connected(
        self, peer: PeerId, *, address: str = "", is_named: Callable[[], bool] = lambda: False
    ) -> None:
        """Start exchanging files with a new peer.

        `is_named` returns whether the operator has named the peer, which is then served without a rate limit.
        """
        if self.fetcher is not None:
            self.fetcher.on_connected(peer)
        self._set_server.on_connected(peer, address=address, is_named=is_named)
        if self.mirror is not None:
            self.mirror.on_connected(peer, is_named=is_named())

    def on_disconnected(self, peer: PeerId) -> Sequence[Action]:
        """Forget a peer, and return the actions that request its outstanding files elsewhere."""
        self.server.on_disconnected(peer)
        self._set_server.on_disconnected(peer)
        if self.mirror is not None:
            self.mirror.on_disconnected(peer)
        return () if self.fetcher is None else self.fetcher.on_disconnected(peer)

    async def fetch(self, digest: bytes) -> bytes | None:
        """Return an image by file hash, from local storage or else from a peer. See `ImageFetcher.fetch`."""
        return None if self.fetcher is None else await self.fetcher.fetch(digest)

    async def take(self, peer: PeerId, message: FileMessage) -> Sequence[Action]:
        """Handle a peer's message about image files, and return the actions to perform."""
        match message:
            case GetHeldFiles():
                return [Send(peer, await self.server.held_files(message))]
            case GetFiles():
                answer = await self.server.files(peer, message)
                if self.fetcher is not None and len(message.files) == 1 and not answer.files:
                    self.fetcher.on_demand.relay(message.files[0])
                return [Send(peer, answer)]
            case HeldFiles():
                return () if self.fetcher is None else self.fetcher.on_held_files(peer, message)
            case Files():
                return () if self.fetcher is None else self.fetcher.on_files(peer, message)
            case GetSetFiles():
                return [Send(peer, await self._set_server.answer(peer, message))]
            case SetFiles():
                if self.mirror is not None:
                    self.mirror.on_set_files(peer, message)
                return ()
