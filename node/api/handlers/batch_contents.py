"""Decides what a batch's zip contains, and builds the zip with the same writer as `fetch`.

Before the first byte is sent, the node checks that all images, the file list and the published labels are
available. The download fails if an image later turns out to be missing. It also fails if any of its content
is withdrawn, erased or hidden before it ends. Nothing is written to disk.
"""

from collections.abc import Hashable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import chain, groupby, islice
from threading import Lock
from typing import Final, cast

from facechain.consensus.audit.batch_evidence import BatchMember, BatchPart, RegisteredBatch
from facechain.consensus.audit.combine_registrations import Result, result_of
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.statement import BatchHeader
from facechain.consensus.withhold_or_erase_requests import Publication
from facechain.media.dataset.attachments import AttachmentKind, RecordedFile
from facechain.media.dataset.chain_labels import ChainLabels
from facechain.media.dataset.fetched_texts import FolderWriter, image_file_name
from facechain.media.dataset.layout import IMAGES, METADATA_FILE, PROOF_FILE, PUBLISHED_LABELS_FILE
from facechain.media.dataset.model_privacy import card_reports
from facechain.media.dataset.published_labels import PublishedLabels
from facechain.media.dataset.table import FILE_NAME, encode_row
from facechain.media.dataset.zip_stream import DeflatedFile, ZipStream
from facechain.media.pixels.pixel_hashing import pixel_hash
from facechain.media.pixels.png_encoding import encode_as_registered
from facechain.media.portraits.recipe import CannotRegenerate, portrait_recipe
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import ApiProblem
from facechain.node.api.base.image_file_storage import ImageFileStore, storage_unavailable
from facechain.node.api.base.limits import TABLES_KEPT_BYTES
from facechain.node.api.views.batch_parts import linked_parts
from facechain.node.api.views.batch_proof import BatchProof
from facechain.node.api.views.batch_summary import BatchSummary, SummaryReader
from facechain.node.api.views.served_folder import file_rule, is_served, served_folder
from facechain.node.image_store.due.attachment_status import AttachingBatch
from facechain.node.image_store.storage.s3_bucket import ObjectUnreadable
from facechain.system.errors import FileRejected

from .folder_archive import ZIP_TOO_LARGE, FolderArchive
from .server_config_and_context import ApiContext

PORTRAITS_PER_STEP: Final = 4
ROWS_PER_PIECE: Final = 64
HEAD_BYTES: Final = 1_024
"""This much of a file tells its format."""

_CARD_STAGES: Final = frozenset({StageType.TRAINING, StageType.GENERATION, StageType.CLUSTERING})
_REGENERATING: Final = Lock()
"""Lets all downloads together keep one core busy, and no more."""


END_OF_IMAGES: Final = b""
"""Stands among a file's pieces where its images or rows end. The sender then calls `check_still_served`."""


class Refusal(StrEnum):
    """The codes with which a node refuses a zip, and for which the batch's page has an explanation."""

    OFF = "downloads-off"
    BUSY = "busy"
    HIDDEN = "hidden"
    LACKS_FILES = "object-not-available"
    UNREADABLE = "object-unreadable"
    TOO_MANY = "too-many-portraits"
    TOO_LARGE = ZIP_TOO_LARGE


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchContents:
    """What a download holds, as of one snapshot of the chain."""

    proof: BatchProof
    objects: ImageFileStore
    left_out: frozenset[bytes]
    """The hashes of the files that this node does not hand out."""
    lacking: frozenset[bytes]
    """The hashes of the files that it must regenerate."""
    labels_file: bytes | None
    folder: FolderArchive | None = None
    """The author's paths and attachments, if this node serves the batch's file list."""

    @property
    def batch(self) -> RegisteredBatch:
        return self.proof.batch

    def table(self) -> Iterator[bytes]:
        """Return the lines of the table. Taking them blocks."""
        if self.folder is None:
            return self._numbered_rows()
        return (encode_row({FILE_NAME: path}) for path in self.folder.paths_of(self._images()))

    def _numbered_rows(self) -> Iterator[bytes]:
        writer = FolderWriter(self.batch, None, self._labels())
        for image in self._images():
            if image.record.file_hash in self.lacking:
                yield writer.add_image(image, f"{image.stem}.png")
            else:
                yield writer.add_image(image, image_file_name(image.stem, self._stored(image, HEAD_BYTES)))

    def archive(self, link: str) -> Iterator[bytes]:
        """Yield the zip. This blocks, and raises `ApiProblem` if an image cannot be had."""
        if self.folder is None:
            yield from self._numbered_archive(link)
            return
        archive = ZipStream(self.batch.provenance.block_time_ms)
        yield from self.folder.entries(
            archive,
            lambda image: self._stored(image) if self._is_sent(image) else None,
            proof=self.proof.data,
            link=link,
        )
        yield END_OF_IMAGES
        yield from archive.finish()

    def _numbered_archive(self, link: str) -> Iterator[bytes]:
        labels = self._labels()
        writer, table = FolderWriter(self.batch, link, labels), DeflatedFile()
        archive = ZipStream(self.batch.provenance.block_time_ms)
        for image, data in self._files():
            name = image_file_name(image.stem, data)
            table.write(writer.add_image(image, name))
            yield archive.add(f"{IMAGES}/{name}", data)
        yield END_OF_IMAGES
        yield archive.add_deflated(METADATA_FILE, table)
        if labels is not None and self.labels_file is not None:
            yield archive.add(PUBLISHED_LABELS_FILE, self.labels_file)
        yield archive.add(PROOF_FILE, self.proof.data)
        for name, data in writer.descriptions().items():
            yield archive.add(name, data)
        yield from archive.finish()

    def check_still_served(self, snapshot: ChainSnapshot, *, each_image: bool) -> None:
        """Raise `ApiProblem` if the node would no longer send this. Without `each_image`, only whole parts count."""
        parts, header = [part.id for part in self.batch.parts], self.batch.provenance.header
        if hides_card(snapshot, parts, header):
            raise _changed()
        revocations = snapshot.revocations()
        for part in self.batch.parts:
            reasons = revocations.of_batch(part.id, part.provenance.header, measurements=False)
            if result_of(reasons) is Result.WITHDRAWN and _remaining_files(part):
                raise _changed()
        if self.folder is not None and not self.folder.is_still_served(snapshot, each_file=each_image):
            raise _changed()
        if not each_image:
            return
        if self.labels_file is not None and not serves_labels(snapshot, parts, header):
            raise _changed()
        if not all(map(snapshot.chain.place_of, parts)):
            raise _changed()
        if _withheld(self.batch, SummaryReader(snapshot, None).of(parts)) - self.left_out:
            raise _changed()

    def _labels(self) -> PublishedLabels | None:
        recorded = ChainLabels(self.batch).published
        with suppress(FileRejected):  # as in `fetch`, a file that is unsafe to load is left out
            if recorded is not None and self.labels_file is not None:
                return PublishedLabels.parse(self.labels_file, recorded)
        return None

    def _images(self) -> Iterator[BatchMember]:
        return filter(self._is_sent, self.batch.images())

    def _is_sent(self, image: BatchMember) -> bool:
        return not (image.is_withdrawn or image.is_erased or image.record.file_hash in self.left_out)

    def _files(self) -> Iterator[tuple[BatchMember, bytes]]:
        runs = groupby(self._images(), key=lambda image: (image.part, image.record.file_hash in self.lacking))
        for (part, is_lacking), images in runs:
            if is_lacking:
                yield from self._regenerated(part, images)
            else:
                yield from ((image, self._stored(image)) for image in images)

    def _stored(self, image: BatchMember, size: int = -1) -> bytes:
        try:
            data = self.objects.get(image.record.file_hash, size=size)
        except ObjectUnreadable as error:
            problem = storage_unavailable(error)
            text = (
                f"this node cannot read image {image.stem}: {error}. `facechain fetch` gets the other images"
            )
            raise ApiProblem(problem.status, problem.code, text, headers=problem.headers) from error
        if data is None:
            raise _unavailable(f"image {image.stem} is no longer available on this node; try again")
        return data

    def check_readable(self) -> None:
        """Raise `ApiProblem` if the bucket still does not send an image that it has failed to send before.

        A download that has begun can only be cut short, which would not tell the visitor the cause. This blocks.
        """
        if (remote := self.objects.files.remote) is not None and remote.unreadable:
            for image in self._images():
                if image.record.file_hash in remote.unreadable:
                    self._stored(image)

    def _regenerated(
        self, part: BatchPart, images: Iterator[BatchMember]
    ) -> Iterator[tuple[BatchMember, bytes]]:
        from facechain.media.regeneration import render_portrait_group  # noqa: PLC0415 - loads NumPy

        recipe = portrait_recipe(part.provenance, part.seed)
        while step := list(islice(images, PORTRAITS_PER_STEP)):
            if not all(
                self.objects.portraits and self.objects.portraits.to_show(i.record.file_hash) for i in step
            ):
                raise _unavailable(
                    "this node is missing some of the batch's files and cannot regenerate them"
                )
            with _REGENERATING:
                portraits = render_portrait_group(recipe, [image.record.generator_index for image in step])
                files = [
                    encode_as_registered(pixels.to_array(), image.record.file_hash)
                    for image, pixels in zip(step, portraits, strict=True)
                ]
            for image, pixels, data in zip(step, portraits, files, strict=True):
                if pixel_hash(pixels) != image.record.pixel_hash:
                    raise _unavailable(
                        f"this node is missing image {image.stem}, and the batch's seed does not reproduce it"
                    )
                yield image, data


async def batch_contents(context: ApiContext, batch_id: bytes, *, is_zip: bool = True) -> BatchContents:
    """Return the contents of a batch's zip, or of its table if `is_zip` is False.

    Raises:
        ApiProblem: 404 or 410, if the batch is not published, is withdrawn or hidden, or files are missing.
            503, if the bucket is known not to send an image of the zip.
    """
    proof, withheld, has_labels = await context.reader.view(
        lambda snapshot: _read(snapshot, context, batch_id)
    )
    found = await context.reader.transfer(
        lambda: _find_files(context, proof, withheld, has_labels=has_labels)
    )
    if is_zip:
        await context.reader.transfer(found.check_readable)
    parts = [part.id for part in found.batch.parts]
    served = await context.reader.view(lambda snapshot: served_folder(snapshot, found.objects, parts))
    folder = None
    if served is not None:
        folder = await context.reader.transfer(lambda: FolderArchive.read(served, found.batch, is_zip=is_zip))
    if folder is None:
        if await context.reader.view(lambda snapshot: serves_list(snapshot, found.objects, parts)):
            raise _unavailable(
                "this node is missing the batch's file list, which holds the author's paths and attachments"
            )
        if has_labels and found.labels_file is None and ChainLabels(found.batch).published is not None:
            raise _unavailable("this node is missing the batch's published labels")
    elif is_zip:
        folder = await context.reader.view(folder.with_attachments)
    return replace(found, folder=folder)


async def batch_table(context: ApiContext, batch_id: bytes) -> tuple[BatchContents, Iterator[bytes]]:
    """Return the contents of a batch's table, and its pieces. The errors are those of `batch_contents`.

    Making a table reads every image's file, so a finished table is cached until its rows would differ.
    """

    def rows_key(snapshot: ChainSnapshot) -> Hashable:
        proof, withheld, has_labels = _read(snapshot, context, batch_id)
        parts, files = proof.batch.parts, context.objects and context.objects.files
        gone = tuple((part.id, part.withdrawn, part.erased) for part in parts)
        has_list = served_folder(snapshot, context.objects, [part.id for part in parts]) is not None
        losses = files and (files.listed.lost_count, files.attached.losses)
        return gone, frozenset(withheld), has_labels, has_list, losses

    key = await context.reader.view(rows_key)
    if known := cast("tuple[BatchContents, list[bytes]] | None", context.tables.get(key)):
        return known[0], chain(known[1], (END_OF_IMAGES,))
    contents = await batch_contents(context, batch_id, is_zip=False)
    is_unchanged = key == await context.reader.view(rows_key)

    def made() -> Iterator[bytes]:
        lines, pieces = contents.table(), []
        size_bytes = contents.proof.byte_count + len(contents.labels_file or b"")
        while piece := b"".join(islice(lines, ROWS_PER_PIECE)):
            size_bytes += len(piece)
            if size_bytes <= TABLES_KEPT_BYTES:
                pieces.append(piece)
            yield piece
        if is_unchanged:
            context.tables.put(key, (contents, pieces), size_bytes)
        yield END_OF_IMAGES

    return contents, made()


def serves_list(snapshot: ChainSnapshot, objects: ImageFileStore, parts: Sequence[bytes]) -> bool:
    """Return whether a batch records a file list that this node may serve.

    This does not check that the list is stored. If the result is True, the batch's zip needs the list.
    """
    batch = AttachingBatch.read(snapshot.chain, parts)
    if batch is None or len(parts) != batch.header.part_count:
        return False
    return is_served(snapshot, objects, batch, AttachmentKind.FILE_LIST)


def proven_batch(
    snapshot: ChainSnapshot, context: ApiContext, parts: Sequence[bytes]
) -> tuple[BatchSummary, BatchProof]:
    """Return the summary and the proof of the batch with these parts. Raises `ApiProblem` 404 if it was pruned."""
    summary = SummaryReader(snapshot, context.objects).of(parts)
    return summary, context.batch_proofs.of(snapshot, context.proofs, summary)


def hides_card(snapshot: ChainSnapshot, parts: Sequence[bytes], header: BatchHeader) -> bool:
    """Return whether this node hides a batch, or text that its card has. A zip cannot leave that text out."""
    sources = snapshot.revocations().sources_of(header, measurements=True)
    stages = [fact.id for fact in sources if fact.stage.stage_type in _CARD_STAGES]
    if (entry := snapshot.state.stage(parts[0])) is not None:
        stages += (fact.id for fact in card_reports(sources, model=header.model, author=entry.author))
    return all(map(snapshot.text.hides, parts)) or any(map(snapshot.text.hides, stages))


def serves_labels(snapshot: ChainSnapshot, parts: Sequence[bytes], header: BatchHeader) -> bool:
    """Return whether this node hands out a batch's published labels, if it has them."""
    batch = None if header.part_index else AttachingBatch.read(snapshot.chain, parts)
    return batch is not None and file_rule(snapshot).is_served(batch, AttachmentKind.LABELS)


def _read(
    snapshot: ChainSnapshot, context: ApiContext, batch_id: bytes
) -> tuple[BatchProof, set[bytes], bool]:
    """Read what a batch's download needs from the chain.

    Returns:
        The batch's proof, the result of `_withheld`, and whether the published labels may be served.
    """
    parts = linked_parts(snapshot, batch_id)
    for place in filter(None, map(snapshot.chain.place_of, parts)):
        if (publication := snapshot.files.publication_at(snapshot.chain, place)) is not Publication.PUBLISHED:
            raise ApiProblem(
                404, "not-published", f"the batch is {publication}, so nodes do not serve its images"
            )
    summary, proof = proven_batch(snapshot, context, parts)
    batch = proof.batch
    if summary.removed == summary.registered:
        code = "erased" if any(part.erased for part in batch.parts) else "withdrawn"
        raise ApiProblem(410, code, "all images in the batch were withdrawn or erased")
    header = batch.provenance.header
    if hides_card(snapshot, parts, header):
        raise ApiProblem(404, Refusal.HIDDEN, "this node hides the batch or its text; ask another node")
    return proof, _withheld(batch, summary), serves_labels(snapshot, parts, header)


def _find_files(
    context: ApiContext, proof: BatchProof, left_out: set[bytes], *, has_labels: bool
) -> BatchContents:
    objects = context.objects
    if objects is None:
        raise _unavailable("this node stores no images")
    batch, count = proof.batch, 0
    lacking: dict[bytes, BatchPart] = {}
    for part in batch.parts:
        served = set(_remaining_files(part)) - left_out
        count += len(served)
        lacking |= {item: part for item in served - objects.files.among(served) if not objects.holds(item)}
    if not count:
        raise ApiProblem(
            404, Refusal.HIDDEN, "this node does not serve any of the batch's images; ask another node"
        )
    try:
        for part in set(lacking.values()):
            portrait_recipe(part.provenance, part.seed)
    except CannotRegenerate as error:
        text = f"this node is missing {len(lacking):,} of the batch's files; `facechain fetch` also tries the node's peers"
        raise _unavailable(text) from error
    recorded: RecordedFile | None = ChainLabels(batch).published if has_labels else None
    return BatchContents(
        proof=proof,
        objects=objects,
        left_out=frozenset(left_out),
        lacking=frozenset(lacking),
        labels_file=None if recorded is None else objects.get_labels(batch.parts[0].id, recorded.digest),
    )


def _withheld(batch: RegisteredBatch, summary: BatchSummary) -> set[bytes]:
    """Return the hashes of the files that this node leaves out, other than withdrawn or erased ones.

    The batch's proof already lists the withdrawn and erased files.
    """
    return {
        part.records[index].file_hash
        for part, now in zip(batch.parts, summary.parts, strict=True)
        for index in now.absent() - part.withdrawn - part.erased
    }


def _remaining_files(part: BatchPart) -> list[bytes]:
    """Return the file hashes of a part's images that are neither withdrawn nor erased."""
    if result_of(part.claim.reasons) is Result.WITHDRAWN:
        return []
    gone = part.withdrawn | part.erased
    return [digest for index, digest in enumerate(part.records.file_hashes()) if index not in gone]


def _changed() -> ApiProblem:
    return ApiProblem(
        409, "changed", "some of the content was withdrawn, erased or hidden during the download; try again"
    )


def _unavailable(text: str) -> ApiProblem:
    return ApiProblem(404, Refusal.LACKS_FILES, text)
