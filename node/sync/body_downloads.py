"""Tracks each block body from its first request until the block is connected.

This module only stores the state; `body_requests` decides what to request from which peer.
"""

from __future__ import annotations

from collections.abc import Callable, ItemsView, Iterator, Mapping
from dataclasses import dataclass
from operator import attrgetter
from typing import Generic, TypeVar

from ...consensus.block import SealedHeader
from .actions import PeerId
from .body_assembly import BodyAssembly

T = TypeVar("T")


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
    """The peer currently responsible for the rest of the body. Slower peers may have requests pending too."""
    ready: ReadyBlock | None = None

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
        """Live view of the peer responsible for each requested body, by block hash."""
        self.ready: Mapping[bytes, ReadyBlock] = _AttributeView(self, attrgetter("ready"))
        """Live view of the complete blocks waiting to be connected, by block hash."""

    def begun(self, sealed: SealedHeader) -> Download:
        """Return the download in progress for a block header, or a new one that the caller must add to this mapping."""
        return self.get(sealed.hash) or Download(assembly=BodyAssembly(sealed))

    def drop(self, block_hash: bytes) -> None:
        """Discard a download, so that later replies for it are ignored."""
        download = self.pop(block_hash, None)
        if download is not None:
            download.assembly = None


class _AttributeView(Mapping[bytes, T], Generic[T]):
    """A live, read-only mapping from block hash to one attribute of `Download`, omitting None values."""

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
        """Return a view of the items that reads each download only once."""
        return _Items(self)

    def each(self) -> Iterator[tuple[bytes, T]]:
        """Yield `(block hash, attribute value)` for each download whose attribute is not None."""
        for block_hash, download in self._downloads.items():
            value = self._pick(download)
            if value is not None:
                yield block_hash, value


class _Items(ItemsView[bytes, T]):
    _mapping: _AttributeView[T]

    def __iter__(self) -> Iterator[tuple[bytes, T]]:
        return self._mapping.each()
