"""Builds the zip of a batch that has a file list.

The zip contains the author's folder tree. Its top folder also has the files that `fetch` adds.
"""

import hashlib
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING, Final, Self

from facechain.media.dataset.attachments import pieces_of
from facechain.media.dataset.fetched_texts import listed_registration
from facechain.media.dataset.registration_file import encode_registration
from facechain.media.files.listed_paths import OWN_CHECKSUMS, OWN_LIST, OWN_PROOF, OWN_REGISTRATION
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.views.served_folder import ServedFolder, file_rule, served_folder
from facechain.system.errors import FileRejected

if TYPE_CHECKING:
    from facechain.consensus.audit.batch_evidence import BatchMember, RegisteredBatch
    from facechain.media.dataset.zip_stream import ZipStream
    from facechain.node.api.base.chain_snapshot import ChainSnapshot
    from facechain.node.image_store.storage.attached_files import AttachedFiles

ZIP_TOO_LARGE: Final = "zip-too-large"


@dataclass(frozen=True, slots=True, kw_only=True)
class FolderArchive:
    """The paths and attachments of one download. The methods block."""

    batch: RegisteredBatch
    folder: ServedFolder
    withheld: frozenset[bytes] | None = None
    """The hashes of the attachments that this node does not serve.

    None if the download is a table, which has no attachments.
    """

    @classmethod
    def read(cls, folder: ServedFolder, batch: RegisteredBatch, *, is_zip: bool) -> Self | None:
        """Open a batch's file list for a download. Return None if the stored list is damaged.

        Raises:
            ApiProblem: the list is invalid, or a zip is requested of a set that is too large or in shards.
        """
        if not folder.objects.files.attached.check(folder.batch, folder.recorded.digest):
            return None
        try:
            folder.stored_list.image_offsets(batch)
        except FileRejected as error:
            raise _bad_list(error.message) from error
        if is_zip and folder.stored_list.overview().summary.shards:
            raise _unavailable(
                "this data set is in shards, which nodes do not store; get it from wherever its author hosts it"
            )
        if is_zip and not folder.stored_list.overview().fits_in_zip:
            text = "this folder has too many duplicate files or long paths for a zip; use `facechain fetch`"
            raise ApiProblem(403, ZIP_TOO_LARGE, text)
        return cls(batch=batch, folder=folder)

    def with_attachments(self, snapshot: ChainSnapshot) -> Self:
        return replace(self, withheld=_withheld(snapshot, self.folder))

    def paths_of(self, images: Iterable[BatchMember]) -> Iterator[str]:
        return (file.path for _, file in self.folder.stored_list.images(self.batch, images))

    def is_still_served(self, snapshot: ChainSnapshot, *, each_file: bool) -> bool:
        """Return whether this node still serves the file list.

        With `each_file`, also check that no further attachment has been withheld since the download began.
        """
        if served_folder(snapshot, self.folder.objects, [part.id for part in self.batch.parts]) is None:
            return False
        if not each_file or self.withheld is None:
            return True
        return _withheld(snapshot, self.folder) <= self.withheld

    def entries(
        self,
        archive: ZipStream,
        read_image: Callable[[BatchMember], bytes | None],
        *,
        proof: bytes,
        link: str,
    ) -> Iterator[bytes]:
        """Yield the bytes of the zip's entries, without its central directory.

        `read_image` returns None for an image that is left out. If attachments are missing, `ApiProblem` is
        raised before the first byte.
        """
        listed, withheld = self.folder.stored_list, self.withheld or frozenset()
        wanted = (file for file in listed.attachments() if file.digest not in withheld)
        if lacking := sum(not self.folder.holds(file) for file in wanted):
            raise _unavailable(f"this node is missing {lacking:,} of the batch's attachments")
        stored = partial(checked_pieces, self.folder.objects.files.attached, self.folder.batch)
        absent = set[str]()
        for image, file in listed.images(self.batch, self.batch.images()):
            if (data := read_image(image)) is None:
                absent.add(file.path)
            elif len(data) != file.size_bytes:  # false sizes would get round the limit on copies
                raise _bad_list(f"the file list has the wrong size for {file.path!a:.80}")
            else:
                yield archive.add(file.path, data)
        for file in listed.attachments():
            if not file.size_bytes:
                yield archive.add(file.path, b"")
            elif file.digest in withheld:
                absent.add(file.path)
            else:
                yield from archive.add_pieces(file.path, partial(stored, file.digest))
        yield from archive.add_pieces(OWN_LIST, partial(stored, self.folder.recorded.digest))
        yield from archive.add_pieces(
            OWN_CHECKSUMS,
            lambda: (file.checksum_line() for file in listed.files() if file.path not in absent),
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


def _bad_list(text: str) -> ApiProblem:
    return ApiProblem(404, "bad-file-list", text)


def _withheld(snapshot: ChainSnapshot, folder: ServedFolder) -> frozenset[bytes]:
    digests = (file.digest for file in folder.stored_list.attachments())
    rule = file_rule(snapshot, folder.objects)
    return frozenset(item for item in digests if not rule.serves(item, folder.attaching))


def _unavailable(text: str) -> ApiProblem:
    return ApiProblem(404, "object-not-available", text)
