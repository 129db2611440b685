"""Builds the paginated image grids of the explorer's block, batch and home pages."""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.image_records import NO_CLUSTER, Record
from facechain.consensus.payloads import ImageBatch
from facechain.consensus.statement import BatchHeader, Statement
from facechain.consensus.withhold_or_erase_requests import FileState, Publication
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.proofs.batch_cache import CachedBatch

from .revocation_status import ImageStatuses


class Source(StrEnum):
    """Where the picture of an image comes from."""

    NONE = ""
    NODE = "node"
    """This node has the file, or regenerates it."""
    PEER = "peer"
    """A peer may have the file, which turns out only when the picture is requested."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Page:
    """One page of an image grid, with its page number and the totals of pages and images."""

    faces: list[dict[str, Any]]
    number: int
    pages: int
    total: int


def face_page(
    statements: Iterable[Statement],
    objects: ImageFileStore | None,
    *,
    number: int,
    per_page: int,
    snapshot: ChainSnapshot | None = None,
) -> Page:
    """Return one page of a grid that shows the images registered by `statements`. `number` counts pages from 1.

    If `snapshot` is given, images are flagged if they were withdrawn or their author's key is compromised.
    """
    batches = [(item, item.header.batch) for item in statements]
    total = sum(0 if batch is None else batch.record_count for _, batch in batches)
    number, pages, shown = paginate(total, per_page, number)
    faces = list(_faces(batches, objects, shown.start, shown.stop))
    if snapshot is not None:
        add_revocation_status(faces, ImageStatuses(snapshot))
    return Page(faces=faces, number=number, pages=pages, total=total)


def paginate(total: int, per_page: int, number: int) -> tuple[int, int, slice]:
    """Return the page's number, which is at most the last, the number of pages, and the items on that page."""
    pages = max(-(-total // per_page), 1)
    number = min(number, pages)
    return number, pages, slice((number - 1) * per_page, number * per_page)


def add_revocation_status(faces: Iterable[dict[str, Any]], standings: ImageStatuses) -> None:
    """Flag the displayed images that are no longer trustworthy, so that the page can label them.

    Each dictionary in `faces` gets the key `against`. Its value is a word such as `withdrawn` or `disputed`,
    or None if nothing is wrong with the image. It also gets `left_out`, which is a `LeftOut` or None.
    """
    for face in faces:
        batch, pixels = bytes.fromhex(face["batch"]), bytes.fromhex(face["pixel_hash"])
        result = standings.of_image(batch, face["index"], pixels)
        face["against"] = None if result is Result.VERIFIED else result.value
        face["left_out"] = standings.why_left_out(batch, face["index"])
        face["is_shared"] = standings.is_shared(pixels)
        if face["left_out"]:
            face["held"] = Source.NONE


def _faces(
    batches: Iterable[tuple[Statement, BatchHeader | None]],
    objects: ImageFileStore | None,
    first: int,
    last: int,
) -> Iterator[dict[str, Any]]:
    """Yield the display data for the images on one page of an image grid.

    The images of all `batches` are numbered consecutively from 0, and the page has those from `first` up to
    but not including `last`. Only the batches that contain them are decoded.
    """
    start = 0
    for statement, batch in batches:
        if batch is None:
            continue
        stop = start + batch.record_count
        if start < last and first < stop:
            payload = ImageBatch.decode(statement.payload)
            for index in range(max(first - start, 0), min(last - start, batch.record_count)):
                yield _face(payload.records[index], statement, index, objects, public=batch.public)
        start = stop


def _face(
    record: Record, batch: Statement, index: int, objects: ImageFileStore | None, *, public: bool
) -> dict[str, Any]:
    return {
        "pixel_hash": record.pixel_hash.hex(),
        "file_hash": record.file_hash.hex(),
        "batch": batch.id.hex(),
        "index": index,
        "generator_index": record.generator_index,
        "cluster": None if record.cluster == NO_CLUSTER else record.cluster,
        "public": public,
        "held": source_of(objects, record.file_hash),
        "against": None,
        "left_out": None,
        "is_shared": False,
    }


def face_view(opened: CachedBatch, index: int, objects: ImageFileStore | None) -> dict[str, Any]:
    """Return the data for displaying the image at position `index` in a batch.

    This does not check whether the image was withdrawn or its author's key is compromised.
    """
    return _face(opened.records[index], opened.statement, index, objects, public=opened.batch.public)


def is_public_image(snapshot: ChainSnapshot, statuses: ImageStatuses, batch: bytes, index: int) -> bool:
    """Return whether a page may choose to show the image at position `index` in a batch, and its path.

    It may not if the image is private, unpublished, withdrawn, disputed, erased or hidden.
    """
    chain = snapshot.chain
    place, opened = chain.place_of(batch), statuses.open(batch)
    if place is None or opened is None or snapshot.text.hides(batch):
        return False
    if snapshot.files.publication_at(chain, place) is not Publication.PUBLISHED:
        return False
    if statuses.of_batch(batch) is not Result.VERIFIED or statuses.why_left_out(batch, index):
        return False
    return statuses.of_image(batch, index, opened.records[index].pixel_hash) is Result.VERIFIED


def covers(
    snapshot: ChainSnapshot,
    objects: ImageFileStore | None,
    statuses: ImageStatuses,
    candidates: Iterable[tuple[bytes, int]],
) -> Iterator[dict[str, Any]]:
    """Yield the candidates, given by batch and position, that may stand for their set and have a picture."""
    for batch, index in candidates:
        if is_public_image(snapshot, statuses, batch, index) and (opened := statuses.open(batch)):
            face = face_view(opened, index, objects)
            if face["held"]:
                yield face | {"is_shared": statuses.is_shared(opened.records[index].pixel_hash)}


def is_published_file(snapshot: ChainSnapshot, objects: ImageFileStore | None, digest: bytes) -> bool:
    """Return whether the chain publishes the image with this file hash, and the operator has not hidden it."""
    is_published = snapshot.files.state(snapshot.chain, digest) is FileState.PUBLISHED
    return is_published and not (objects is not None and objects.hides(digest))


def source_of(objects: ImageFileStore | None, digest: bytes) -> Source:
    """Return where this node gets the picture of the image with this file hash."""
    if objects is None or not objects.can_show(digest):
        return Source.NONE
    return Source.NODE if objects.holds(digest) or objects.is_regenerated(digest) else Source.PEER
