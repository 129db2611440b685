"""Stores the files of one set that peers send, as if they had been uploaded to this node.

Nothing is ever deleted to make room. Each file is compared with the chain again before it is written, since it may
have been erased on its way. Calls block, so make them in an executor, one at a time.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import PIECE_BYTES, RecordedFile
from facechain.media.formats.identification import format_of
from facechain.node.image_store.attached_files import WrongContentError, unfinished_image
from facechain.node.image_store.attachment_status import AttachingBatch
from facechain.node.image_store.block_images import acceptable_images
from facechain.node.image_store.combined_store import ImageFolders
from facechain.node.image_store.fetched_cache import FREE_DISK_BYTES
from facechain.node.sync.actions import PeerId
from facechain.node.sync.set_download import FilePiece, SoughtFile
from facechain.node.wire.messages import IMAGES

from .contents import FileGroup, SetContents

OWN_AUTHORS_SHARE: Final = 0.05
"""On a node with keys, other authors' sets leave this share of the quota free."""


class NoRoomError(Exception):
    """The disk or the quota has less room than a set needs."""

    def __init__(self, needed_bytes: int) -> None:
        super().__init__(needed_bytes)
        self.needed_bytes = needed_bytes


class ForgedFileError(Exception):
    """One peer has sent all pieces of a file, and they do not have its hash."""


@dataclass(slots=True, kw_only=True)
class UnfinishedFiles:
    """Remembers where the pieces of a set's unfinished files came from, because only a whole file can be checked."""

    senders: dict[bytes, PeerId] = field(default_factory=dict)
    """The files of which one peer has sent every byte so far."""
    spoilt: set[bytes] = field(default_factory=set)
    """The files whose pieces, from several peers, once gave a wrong hash. Each is now taken from one peer alone."""


def room_bytes(folders: ImageFolders, author: bytes, *, on_disk: bool = True) -> int:
    """Return how much more this node may store of an author's sets. Without `on_disk`, only the quota counts."""
    quota_bytes, own_keys = folders.policy.quota_bytes, folders.own_keys()
    if own_keys and author not in own_keys:
        quota_bytes -= int(quota_bytes * OWN_AUTHORS_SHARE)
    room = quota_bytes - folders.uploaded.size_bytes
    return min(room, _disk_room_bytes(folders)) if on_disk else room


def _disk_room_bytes(folders: ImageFolders) -> int:
    return shutil.disk_usage(folders.uploaded.root).free - FREE_DISK_BYTES


class SetKeeper:
    """Writes the files of one set during one attempt to complete it."""

    def __init__(
        self, contents: SetContents, batch: AttachingBatch, unfinished: UnfinishedFiles, *, is_repair: bool
    ) -> None:
        """With `is_repair`, the files only replace lost uploads, so the quota does not apply."""
        self._contents, self._folders, self._batch = contents, contents.folders, batch
        self._unfinished, self._is_repair = unfinished, is_repair
        self._attached = contents.folders.uploaded.attached
        self._is_list_added_up = is_repair
        self.stored: set[bytes] = set()
        """The files of the current group that are on disk now."""
        self.refused: set[bytes] = set()
        """The files of the current group that arrived, and that this node must not keep."""

    def begin(self, group: FileGroup, files: Sequence[SoughtFile]) -> None:
        """Start on a group, and take those of `files` that this node has in its cache or with another batch."""
        self.stored, self.refused = set(), set()
        digests = [file.digest for file in files]
        if group.batch == IMAGES:
            self._adopt(self._folders.fetched.among(digests))
            return
        with self._contents.rule() as rule:
            closed = set(filter(rule.withholds_if_image, digests))
            sources = rule.sources(self._batch, digests, closed)
        for file in files:
            source = sources.get(file.digest)
            if source is None or self._attached.size_of(source, file.digest) != file.size_bytes:
                continue
            if self._attached.share(source, self._batch.id, file.digest):
                self.stored.add(file.digest)
        if self.stored:
            self._attached.acknowledge(self._batch.id, self.stored)

    def _adopt(self, cached: set[bytes]) -> None:
        """Turn cached images into uploads, a few MiB at a time."""
        while cached:
            images, size_bytes = dict[bytes, bytes](), 0
            while cached and size_bytes < PIECE_BYTES:
                digest = cached.pop()
                if (data := self._folders.fetched.get(digest)) is not None:
                    images[digest] = data
                    size_bytes += len(data)
            self._check_room(size_bytes, is_image=True)
            self._keep_images(images)

    def resumed(self, batch: bytes, files: Sequence[SoughtFile], peer: PeerId) -> list[SoughtFile]:
        """Return the files with the offsets at which `peer` is to continue them."""
        found = []
        for file in files:
            received = self._attached.unfinished_bytes(self._folder_of(batch, file.digest), file.digest)
            if file.digest in self._unfinished.spoilt and self._unfinished.senders.get(file.digest) != peer:
                received = 0
            if file.size_bytes:
                received = min(received, file.size_bytes - 1)
            found.append(replace(file, received_bytes=received) if received else file)
        return found

    def _folder_of(self, batch: bytes, digest: bytes) -> bytes:
        return unfinished_image(digest) if batch == IMAGES else batch

    def store(self, group: FileGroup, pieces: Sequence[FilePiece], peer: PeerId) -> None:
        """Write and sync what a peer has sent. Raises NoRoomError, ForgedFileError or OSError."""
        if not group.is_recorded:
            self._check_list_fits()
        is_image = group.batch == IMAGES
        allowed = self._allowed(group, pieces)
        self.refused.update(piece.digest for piece in pieces if piece.digest not in allowed)
        pieces = [piece for piece in pieces if piece.digest not in self.refused]
        self._check_room(sum(len(piece.data) for piece in pieces), is_image=is_image)
        whole = {piece.digest: piece.data for piece in pieces if piece.is_whole}
        if is_image:
            self._keep_images(whole)
        elif whole:
            self._attached.write(self._batch.id, whole)
            self.stored.update(whole)
        for piece in pieces:
            if not piece.is_whole:
                self._store_piece(group.batch, piece, peer)

    def _allowed(self, group: FileGroup, pieces: Sequence[FilePiece]) -> set[bytes]:
        digests = [piece.digest for piece in pieces]
        if group.batch == IMAGES:
            return set(self._contents.due_images(self._batch, digests))
        with self._contents.rule() as rule:
            kinds = {
                kind for kind in set(map(self._batch.kind_of, digests)) if rule.is_served(self._batch, kind)
            }
            allowed = {
                item for item in digests if self._batch.kind_of(item) in kinds and not rule.hides(item)
            }
            images = (piece.digest for piece in pieces if self._is_image(piece))
            return allowed - {digest for digest in images if rule.withholds_if_image(digest)}

    def _is_image(self, piece: FilePiece) -> bool:
        if piece.offset:
            return self._attached.is_image(self._batch.id, piece.digest)
        return format_of(piece.data) is not None

    def _keep_images(self, files: Mapping[bytes, bytes]) -> None:
        if not files:
            return
        uploads = self._folders.uploaded
        images = acceptable_images(files, frozenset(() if self._batch.header.public else files))
        for digest, data in images.items():
            uploads.write(digest, data)
        uploads.sync(images)
        self._folders.fetched.remove(images)
        self._attached.remove_unfinished_images(files)
        self.stored.update(images)
        self.refused.update(files.keys() - images.keys())

    def _store_piece(self, batch: bytes, piece: FilePiece, peer: PeerId) -> None:
        folder, senders = self._folder_of(batch, piece.digest), self._unfinished.senders
        if piece.offset == 0:
            self._attached.remove_unfinished(folder, piece.digest)
            senders[piece.digest] = peer
        elif senders.get(piece.digest) != peer:
            senders.pop(piece.digest, None)
        if piece.offset > self._attached.unfinished_bytes(folder, piece.digest):
            self.refused.add(piece.digest)  # the earlier pieces were deleted meanwhile
            return
        try:
            self._add_piece(batch, piece)
        except WrongContentError:
            self._unfinished.spoilt.add(piece.digest)
            if senders.pop(piece.digest, None) == peer:
                raise ForgedFileError(f"the pieces do not give the file {piece.digest.hex()}") from None

    def _add_piece(self, batch: bytes, piece: FilePiece) -> None:
        folder = self._folder_of(batch, piece.digest)
        if batch == IMAGES and piece.is_last:
            data = self._attached.read_pieces(folder, piece.digest, piece.offset) + piece.data
            if sha256(data) != piece.digest:
                self._attached.remove_unfinished_images([piece.digest])
                raise WrongContentError
            self._keep_images({piece.digest: data})
        else:
            file = RecordedFile(digest=piece.digest, size_bytes=piece.size_bytes)
            self._attached.add_piece(folder, file, piece.offset, piece.data)
            self.stored.update([piece.digest] if piece.is_last else ())
        if piece.is_last:
            self._unfinished.senders.pop(piece.digest, None)
            self._unfinished.spoilt.discard(piece.digest)

    def _check_room(self, size_bytes: int, *, is_image: bool) -> None:
        is_local = not is_image or self._folders.uploaded.remote is None
        if is_local and size_bytes > _disk_room_bytes(self._folders):
            raise NoRoomError(size_bytes)
        if self._is_repair:
            return
        if size_bytes > room_bytes(self._folders, self._batch.author, on_disk=False):
            raise NoRoomError(size_bytes)

    def _check_list_fits(self) -> None:
        """Refuse a published folder that cannot become whole, so that it leaves the room to other sets."""
        listed = None if self._is_list_added_up else self._contents.file_list(self._batch)
        self._is_list_added_up = True
        if listed is None:
            return
        uploads = self._folders.uploaded
        room = room_bytes(self._folders, self._batch.author, on_disk=uploads.remote is None)
        if listed.overview().summary.size_bytes <= room:
            return
        needed_bytes, counted = 0, set[int]()
        for file in listed.files():
            is_here = (
                file.digest in uploads if file.is_image else uploads.listed.batches_attaching(file.digest)
            )
            if not is_here and hash(file.digest) not in counted:
                counted.add(hash(file.digest))
                needed_bytes += file.size_bytes - self._attached.unfinished_bytes(self._batch.id, file.digest)
        if needed_bytes > room:
            raise NoRoomError(needed_bytes)
