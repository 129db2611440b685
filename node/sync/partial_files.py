"""Keeps the received parts of large image files, so that a transfer can resume after a dropped connection.

Only a whole file can be checked. If one peer finishes a file that another began, and the hash is wrong,
neither peer is blamed. From then on, the finishing peer is asked to continue only files that it began itself.
A forged part therefore wastes at most one transfer on each connection.
"""

from dataclasses import dataclass, replace
from typing import Final

from facechain.node.base.bounded_dict import put_bounded

from .actions import PeerId

PARTS_MAX: Final = 8
"""Maximum number of partly received files, of up to 4 MiB each. The oldest is evicted first."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PartialFile:
    """The first bytes of the file whose hash is `name`."""

    name: bytes
    data: bytes = b""
    is_taken_over: bool = False
    """Whether some of the bytes were received over a different peer connection."""


class PartialFiles:
    """Unfinished downloads of image files, stored by peer connection and file hash.

    The received bytes are kept after the connection closes, so that another connection can resume the download.
    """

    def __init__(self) -> None:
        self._parts: dict[tuple[PeerId, bytes], PartialFile] = {}

    def keep(self, peer: PeerId, part: PartialFile) -> None:
        put_bounded(self._parts, (peer, part.name), part, PARTS_MAX, refresh=True)

    def forget(self, name: bytes) -> None:
        """Discard all parts of a file."""
        self._parts = {key: part for key, part in self._parts.items() if part.name != name}

    def for_peer(self, peer: PeerId, *, takes_over: bool) -> dict[bytes, PartialFile]:
        """Return the longest part of each file that the peer may continue, by hash."""
        parts = (
            part if sender == peer else replace(part, is_taken_over=True)
            for (sender, _), part in self._parts.items()
        )
        usable = (part for part in parts if takes_over or not part.is_taken_over)
        return {part.name: part for part in sorted(usable, key=lambda part: len(part.data))}
