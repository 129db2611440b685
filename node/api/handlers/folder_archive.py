"""Makes the zip of a batch that has a file list: the author's tree, with the files that `fetch` adds at its top."""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import cached_property, partial
from typing import TYPE_CHECKING, Self

from ....media.dataset.attachments import pieces_of
from ....media.dataset.fetched_texts import listed_registration
from ....media.dataset.registration_file import encode_registration
from ....media.errors import FileRejected
from ....media.files.listed_paths import OWN_CHECKSUMS, OWN_LIST, OWN_PROOF, OWN_REGISTRATION
from ..base.error_responses import ApiProblem
from ..views.served_folder import ServedFolder, is_withheld, served_folder

if TYPE_CHECKING:
    from ....consensus.audit.batch_evidence import BatchMember, BatchPart, RegisteredBatch
    from ....media.dataset.zip_stream import ZipStream
    from ...image_store.attached_files import AttachedFiles
    from ..base.chain_snapshot import ChainSnapshot
    from ..base.image_file_storage import ImageFileStore


@dataclass(frozen=True, kw_only=True)
class FolderArchive:
    """The paths and attachments of one download. The methods block."""

    batch: RegisteredBatch
    folder: ServedFolder
    withheld: frozenset[bytes]
    """The attachments that this node does not hand out."""

    @classmethod
    def read(cls, snapshot: ChainSnapshot, objects: ImageFileStore, batch: RegisteredBatch) -> Self | None:
        """Return None if this node serves no list for the batch. Raise `ApiProblem` for a malformed one."""
        folder = served_folder(snapshot, objects, [part.id for part in batch.parts])
        if folder is None or not objects.files.attached.check(folder.batch, folder.recorded.digest):
            return None
        with _refusing_bad_list():
            return cls(batch=batch, folder=folder, withheld=_withheld(snapshot, folder))

    @cached_property
    def paths(self) -> dict[BatchPart, Sequence[str]]:
        with _refusing_bad_list():
            found = iter(self.folder.files.paths_in(self.batch))
        return {part: [next(found) for _ in range(len(part.records))] for part in self.batch.parts}

    def path_of(self, image: BatchMember) -> str:
        return self.paths[image.part][image.index]

    def is_still_served(self, snapshot: ChainSnapshot, *, each_file: bool) -> bool:
        """Return whether the node would still send the list and, with `each_file`, the same attachments."""
        if served_folder(snapshot, self.folder.objects, [part.id for part in self.batch.parts]) is None:
            return False
        return not each_file or _withheld(snapshot, self.folder) <= self.withheld

    def entries(
        self, archive: ZipStream, images: Iterable[tuple[BatchMember, bytes]], *, proof: bytes, link: str
    ) -> Iterator[bytes]:
        """Yield the zip without its directory. If attachments are missing, raise `ApiProblem` before its first byte."""
        wanted = (file for file in self.folder.files.attachments() if file.digest not in self.withheld)
        if lacking := sum(not self.folder.holds(file) for file in wanted):
            raise _unavailable(f"this node lacks {lacking:,} of the batch's attachments")
        stored = partial(checked_pieces, self.folder.objects.files.attached, self.folder.batch)
        absent = {path for paths in self.paths.values() for path in paths}
        for image, data in images:
            absent.remove(path := self.path_of(image))
            yield archive.add(path, data)
        for file in self.folder.files.attachments():
            if not file.size_bytes:
                yield archive.add(file.path, b"")
            elif file.digest in self.withheld:
                absent.add(file.path)
            else:
                yield from archive.add_pieces(file.path, partial(stored, file.digest))
        yield from archive.add_pieces(OWN_LIST, partial(stored, self.folder.recorded.digest))
        yield from archive.add_pieces(
            OWN_CHECKSUMS,
            lambda: (file.checksum_line() for file in self.folder.files if file.path not in absent),
        )
        yield archive.add(OWN_PROOF, proof)
        yield archive.add(OWN_REGISTRATION, encode_registration(listed_registration(self.batch, link)))


def checked_pieces(stored: AttachedFiles, batch: bytes, digest: bytes) -> Iterator[bytes]:
    """Yield an attached file. Raise `ApiProblem` after its last piece if it is damaged."""
    state = hashlib.sha256()
    with stored.path(batch, digest).open("rb", buffering=0) as file:
        for piece in pieces_of(file):
            state.update(piece)
            yield piece
    if state.digest() != digest:
        stored.check(batch, digest)
        raise _unavailable(f"the attachment {digest.hex()} is damaged on this node")


@contextmanager
def _refusing_bad_list() -> Iterator[None]:
    try:
        yield
    except FileRejected as error:
        raise ApiProblem(404, "bad-file-list", error.message) from error


def _withheld(snapshot: ChainSnapshot, folder: ServedFolder) -> frozenset[bytes]:
    digests = (file.digest for file in folder.files.attachments())
    return frozenset(item for item in digests if is_withheld(snapshot, folder.objects, folder.batch, item))


def _unavailable(text: str) -> ApiProblem:
    return ApiProblem(404, "object-not-available", text)
