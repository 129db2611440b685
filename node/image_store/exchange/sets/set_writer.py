"""Stores a set's files as they arrive from peers, as if they had been uploaded to this node.

Nothing is ever deleted to free space. Each file's status on the chain is checked again before it is written,
because it may have been erased during the download. Calls block, so make them in an executor, one at a time.
"""

import shutil
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from facechain.consensus.base.hashing import sha256
from facechain.media.dataset.attachments import PIECE_BYTES, RecordedFile, in_requests
from facechain.media.formats.identification import format_of
from facechain.node.image_store.due.attachment_status import AttachingBatch
from facechain.node.image_store.due.block_images import acceptable_images
from facechain.node.image_store.due.contents import FileGroup, SetContents
from facechain.node.image_store.storage.attached_files import WrongContentError, unfinished_image
from facechain.node.image_store.storage.combined_store import ImageFolders
from facechain.node.image_store.storage.fetched_cache import FREE_DISK_BYTES
from facechain.node.sync.actions import PeerId
from facechain.node.sync.set_download import FilePiece, SoughtFile
from facechain.node.wire.messages import IMAGES

from .unfinished import UnfinishedFiles

OWN_AUTHORS_SHARE: Final = 0.05
"""The share of the quota that is reserved for sets signed by the node's own keys, if it has any."""


class NoRoomError(Exception):
    """The disk or the quota has less room than a set needs."""

    def __init__(self, needed_bytes: int) -> None:
        super().__init__(needed_bytes)
        self.needed_bytes = needed_bytes


class ForgedFileError(Exception):
    """A single peer has sent all pieces of a file, and the assembled file has the wrong hash."""


def room_bytes(folders: ImageFolders, author: bytes, *, on_disk: bool = True) -> int:
    """Return how many more bytes this node may store for an author's sets.

    If `on_disk` is False, only the quota is considered, and not the free disk space.
    """
    quota_bytes, own_keys = folders.policy.quota_bytes, folders.own_keys()
    if own_keys and author not in own_keys:
        quota_bytes -= int(quota_bytes * OWN_AUTHORS_SHARE)
    room = quota_bytes - folders.uploaded.size_bytes
    return min(room, _disk_room_bytes(folders)) if on_disk else room


def _disk_room_bytes(folders: ImageFolders) -> int:
    return shutil.disk_usage(folders.uploaded.root).free - FREE_DISK_BYTES


class SetWriter:
    """Writes the files of one set during one attempt to complete it."""

    def __init__(self, contents: SetContents, batch: AttachingBatch, unfinished: UnfinishedFiles) -> None:
        self._contents, self._folders, self._batch = contents, contents.folders, batch
        self._unfinished, self._attached = unfinished, contents.folders.uploaded.attached
        self._is_list_added_up = False
        self._lost: set[bytes] = set()
        self._uploaded: set[bytes] = set()
        """The files of the current group that an author has uploaded since they were found to be missing."""
        self.checked_bytes = 0
        """The total size of the files that peers have completed with the right hash."""
        self.stored: set[bytes] = set()
        """The files of the current group that are on disk now."""
        self.refused: set[bytes] = set()
        """The files of the current group that this node must not take from peers, at least for now."""

    def begin(self, group: FileGroup, files: Sequence[SoughtFile], lost: set[bytes]) -> Iterator[bool]:
        """Start a group of files, and store those that this node already has elsewhere.

        Images are taken from the cache, and attached files from other batches. Yields True after each step.
        The quota does not apply to the `lost` files, because they only replace earlier uploads.
        """
        self.stored, self.refused, self._lost, self._uploaded = set(), set(), lost, set()
        if group.batch == IMAGES:
            cached = self._folders.fetched.among([file.digest for file in files])
            self._note_uploaded(group, cached)
            while cached:
                self._adopt_some(cached)
                yield True
            return
        with self._contents.rule() as rule:
            digests = [file.digest for file in files]
            closed = {digest for digest in digests if rule.withholds_if_image(self._batch, digest)}
            sources = rule.sources(self._batch, digests, closed)
        for some in in_requests(
            (file for file in files if file.digest in sources), lambda file: file.size_bytes
        ):
            self._note_uploaded(group, [file.digest for file in some])
            shared = [file.digest for file in some if self._share(sources[file.digest], file)]
            self._attached.acknowledge(self._batch.id, shared)
            self._note_stored(shared)
            yield True

    def _share(self, source: bytes, file: SoughtFile) -> bool:
        if self._attached.size_of(source, file.digest) != file.size_bytes:
            return False
        return self._attached.share(source, self._batch.id, file.digest)

    def _note_uploaded(self, group: FileGroup, digests: Collection[bytes]) -> None:
        """Find out which of these files are here already. Call this before storing them."""
        if group.batch == IMAGES:
            self._uploaded |= self._folders.uploaded.among(digests)
        else:
            files = (RecordedFile(digest=digest, size_bytes=group.sizes[digest]) for digest in digests)
            self._uploaded |= {file.digest for file in files if self._attached.holds(self._batch.id, file)}

    def _note_stored(self, digests: Collection[bytes]) -> None:
        """Note that the set is mirrored, unless the files merely replace ones that were uploaded for it."""
        self.stored.update(digests)
        if any(digest not in self._lost and digest not in self._uploaded for digest in digests):
            self._folders.uploaded.listed.note_mirrored(self._batch.id)

    def _adopt_some(self, cached: set[bytes]) -> None:
        """Move a few MiB of images from the cache to the uploads, and remove them from `cached`."""
        images, size_bytes = dict[bytes, bytes](), 0
        while cached and size_bytes < PIECE_BYTES:
            digest = cached.pop()
            if (data := self._folders.fetched.get(digest)) is not None:
                images[digest] = data
                size_bytes += len(data)
        self._check_room(images.items(), is_image=True)
        self._keep_images(images)

    def resumed(self, batch: bytes, files: Sequence[SoughtFile], peer: PeerId) -> list[SoughtFile]:
        """Return the files with `received_bytes` set to the offset from which to request them from `peer`."""
        found = []
        for file in files:
            received = self._unfinished.offset_for(peer, self._folder_of(batch, file.digest), file.digest)
            if file.size_bytes:
                received = min(received, file.size_bytes - 1)
            found.append(replace(file, received_bytes=received) if received else file)
        return found

    def _folder_of(self, batch: bytes, digest: bytes) -> bytes:
        return unfinished_image(digest) if batch == IMAGES else batch

    def store(self, group: FileGroup, pieces: Sequence[FilePiece], peer: PeerId) -> None:
        """Write and sync what a peer has sent. Raises NoRoomError, ForgedFileError or OSError."""
        if not group.is_recorded and not self._lost.issuperset(piece.digest for piece in pieces):
            self._check_list_fits()
        is_image = group.batch == IMAGES
        allowed = self._allowed(group, pieces)
        self.refused.update(piece.digest for piece in pieces if piece.digest not in allowed)
        pieces = [piece for piece in pieces if piece.digest not in self.refused]
        self._check_room([(piece.digest, piece.data) for piece in pieces], is_image=is_image)
        self._note_uploaded(group, [piece.digest for piece in pieces if piece.is_last])
        whole = {piece.digest: piece.data for piece in pieces if piece.is_whole}
        if is_image:
            self._keep_images(whole)
        elif whole:
            self._attached.write(self._batch.id, whole)
            self._note_stored(whole)
        for piece in pieces:
            if not piece.is_whole:
                self._store_piece(group.batch, piece, peer)
            if piece.is_last and piece.digest in self.stored:
                self.checked_bytes += piece.size_bytes

    def _allowed(self, group: FileGroup, pieces: Sequence[FilePiece]) -> set[bytes]:
        with self._contents.rule(self._batch) as rule:
            if group.batch == IMAGES:
                return set(filter(rule.serves, {piece.digest for piece in pieces}))
            images = {piece.digest for piece in pieces if self._is_image(piece)}
            digests = {piece.digest for piece in pieces}
            return {item for item in digests if rule.serves(item, self._batch, is_image=item in images)}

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
        self._note_stored(images)
        self.refused.update(files.keys() - images.keys())

    def _store_piece(self, batch: bytes, piece: FilePiece, peer: PeerId) -> None:
        if not self._unfinished.accept_piece(peer, self._folder_of(batch, piece.digest), piece):
            self.refused.add(piece.digest)
            return
        try:
            self._add_piece(batch, piece)
        except WrongContentError:
            if self._unfinished.on_wrong_hash(piece.digest) == peer:
                raise ForgedFileError(
                    f"the assembled pieces do not match the hash {piece.digest.hex()}"
                ) from None
        else:
            if piece.is_last:
                self._unfinished.on_finished(piece.digest)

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
            self._attached.add_piece(folder, file, piece.offset, piece.data, from_peer=True)
            self._note_stored([piece.digest] if piece.is_last else ())

    def _check_room(self, files: Collection[tuple[bytes, bytes]], *, is_image: bool) -> None:
        """Raise NoRoomError unless `files`, given as `(hash, content)`, fit on the disk and in the quota."""
        size_bytes = sum(len(data) for _, data in files)
        is_local = not is_image or self._folders.uploaded.remote is None
        if is_local and size_bytes > _disk_room_bytes(self._folders):
            raise NoRoomError(size_bytes)
        new_bytes = sum(len(data) for digest, data in files if digest not in self._lost)
        if new_bytes > max(room_bytes(self._folders, self._batch.author, on_disk=False), 0):
            raise NoRoomError(new_bytes)

    def _check_list_fits(self) -> None:
        """Raise NoRoomError if the whole published folder cannot fit.

        This leaves the space to other sets, instead of filling it with a set that would stay incomplete.
        """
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
