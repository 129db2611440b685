"""Keeps track of large files that were partly downloaded from peers.

Only a whole file can be checked against its hash, so the pieces on disk may be forged. This module records
which peer sent them, so that the right peer is blamed. It also limits the number of unfinished files. Calls
do file I/O, so make them in an executor, one at a time.
"""

from collections.abc import Collection
from dataclasses import dataclass
from typing import Final

from facechain.node.base.bounded_dict import put_bounded
from facechain.node.image_store.storage.attached_files import AttachedFiles
from facechain.node.sync.actions import PeerId
from facechain.node.sync.set_download import FilePiece

UNFINISHED_MAX: Final = 16
"""Most unfinished files from peers. Without a limit, a peer could fill the disk with files that it never completes."""
FAILED_MAX: Final = 1_024


@dataclass(frozen=True, slots=True, kw_only=True)
class _Unfinished:
    folder: bytes
    sender: PeerId | None
    """The peer that has sent every byte so far, or None if the bytes came from several peers."""
    size_bytes: int


class UnfinishedFiles:
    """The unfinished downloads from peers since this node started, by file hash."""

    def __init__(self, attached: AttachedFiles) -> None:
        self._attached = attached
        self._files: dict[bytes, _Unfinished] = {}
        self._failed: dict[bytes, None] = {}

    def has_failed(self, digest: bytes) -> bool:
        """Return whether an earlier download of this file ended with a wrong hash.

        All pieces of such a file must then come from a single peer.
        """
        return digest in self._failed

    def sender(self, digest: bytes) -> PeerId | None:
        """Return the peer that has sent all stored pieces of a file, if there is one."""
        file = self._files.get(digest)
        return None if file is None else file.sender

    def offset_for(self, peer: PeerId, folder: bytes, digest: bytes) -> int:
        """Return the offset from which to request a file from `peer`.

        `folder` is the id under which the file's pieces are stored.
        """
        if self.has_failed(digest) and self.sender(digest) != peer:
            return 0
        return self._attached.unfinished_bytes(folder, digest)

    def accept_piece(self, peer: PeerId, folder: bytes, piece: FilePiece) -> bool:
        """Prepare to store a piece. Return False if a client is uploading the file, or the earlier pieces are gone."""
        if self._attached.is_being_uploaded(folder, piece.digest):
            return False
        if piece.offset == 0:
            self._attached.remove_unfinished(folder, piece.digest)
        elif piece.offset > self._attached.unfinished_bytes(folder, piece.digest):
            return False
        before = self._files.pop(piece.digest, None)
        is_continued = before is not None and (before.folder, before.sender) == (folder, peer)
        if len(self._files) >= UNFINISHED_MAX:
            self._discard(min(self._files, key=lambda digest: self._files[digest].size_bytes))
        self._files[piece.digest] = _Unfinished(
            folder=folder,
            sender=peer if piece.offset == 0 or is_continued else None,
            size_bytes=piece.offset + len(piece.data),
        )
        return True

    def on_finished(self, digest: bytes) -> None:
        self._files.pop(digest, None)
        self._failed.pop(digest, None)

    def on_wrong_hash(self, digest: bytes) -> PeerId | None:
        """Record that a file had a wrong hash and that its pieces were deleted.

        Return the peer to blame, or None if the pieces came from several peers.
        """
        put_bounded(self._failed, digest, None, FAILED_MAX)
        return self._files.pop(digest).sender

    def on_lacking(self, peer: PeerId, digests: Collection[bytes]) -> None:
        """Delete the unfinished files that a peer began to send and now says it lacks.

        A peer says so when it finds that its own copy is damaged.
        """
        for digest in [item for item in self._files if item in digests and self.sender(item) == peer]:
            self._discard(digest)

    def _discard(self, digest: bytes) -> None:
        folder = self._files.pop(digest).folder
        if not self._attached.is_being_uploaded(folder, digest):
            self._attached.remove_unfinished(folder, digest)
