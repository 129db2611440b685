"""Tracks each block body from its first request until the block is connected.

This module only stores the state; `body_requests` decides what to request from which peer.
"""

from collections.abc import Callable, ItemsView, Iterator, Mapping
from dataclasses import dataclass
from operator import attrgetter

from facechain.consensus.block import SealedHeader

from .actions import PeerId
from .body_assembly import BodyAssembly


@dataclass(frozen=True, slots=True, kw_only=True)
class ReadyBlock:
    """A fully downloaded block that is waiting to be connected to the chain."""

    deadline: float
    """Monotonic time at which the download is discarded if the block is still not connected."""
    size_bytes: int
    peer: PeerId
    """The peer that delivered the last part of the body."""


@dataclass(slots=True, eq=False, kw_only=True)
class Download:
    """The download state of one block body: first being assembled, then waiting to be connected."""

    assembly: BodyAssembly | None
    """The partly downloaded block body, or None once it is complete or discarded.

    Replies that arrive while this is None are ignored.
    """
    owner: PeerId | None = None
    """The peer from which the rest of this block body is being downloaded, or None if no peer is assigned.

    Peers that were asked earlier and were too slow may still answer too.
    """
    ready: ReadyBlock | None = None
    asked: float = 0.0
    """Monotonic time of the latest request for this body."""
    is_line_slow: bool = False
    """Whether a second peer was asked for a part of this body, and was no faster than the first."""

    @property
    def size_bytes(self) -> int:
        """Size of the block body in bytes, or 0 if it is unknown."""
        return 0 if self.assembly is None else self.assembly.byte_count


class Downloads(dict[bytes, Download]):
    """All block body downloads in progress, by block hash."""

    def __init__(self) -> None:
        super().__init__()
        self.assemblies: Mapping[bytes, BodyAssembly] = _AttributeView(self, attrgetter("assembly"))
        """Live view of the bodies still being assembled, by block hash."""
        self.owners: Mapping[bytes, PeerId] = _AttributeView(self, attrgetter("owner"))
        """The peer from which each block body is being downloaded, by block hash. This view updates itself."""
        self.ready: Mapping[bytes, ReadyBlock] = _AttributeView(self, attrgetter("ready"))
        """Live view of the complete blocks waiting to be connected, by block hash."""

    def begun(self, sealed: SealedHeader) -> Download:
        """Return the download of the block with the header `sealed`, creating one if none is in progress.

        A newly created download is not stored in this mapping. The caller must add it.
        """
        return self.get(sealed.hash) or Download(assembly=BodyAssembly(sealed))

    def drop(self, block_hash: bytes) -> None:
        """Discard a download, so that later replies for it are ignored."""
        download = self.pop(block_hash, None)
        if download is not None:
            download.assembly = None


class _AttributeView[T](Mapping[bytes, T]):
    """A read-only view that shows one attribute of every block download, keyed by block hash.

    The view follows changes to the downloads. A download whose attribute is None is left out.
    """

    def __init__(self, downloads: Downloads, pick: Callable[[Download], T | None]) -> None:
        self._downloads = downloads
        self._pick = pick

    def __getitem__(self, block_hash: bytes) -> T:
        value = self._pick(self._downloads[block_hash])
        if value is None:
            raise KeyError(block_hash)
        return value

    def __contains__(self, block_hash: object) -> bool:
        download = self._downloads.get(block_hash)  # type: ignore[call-overload]
        return download is not None and self._pick(download) is not None

    def __iter__(self) -> Iterator[bytes]:
        return (block_hash for block_hash, _ in self.items())

    def __len__(self) -> int:
        return sum(1 for _ in self)

    def items(self) -> ItemsView[bytes, T]:
        """Return the (block hash, attribute value) pairs as they are now, leaving out those whose value is None."""
        picked = ((block_hash, self._pick(download)) for block_hash, download in self._downloads.items())
        return {block_hash: value for block_hash, value in picked if value is not None}.items()
