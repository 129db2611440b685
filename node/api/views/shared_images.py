"""Finds the images that an author's other batches would lose if a part or an image were withdrawn or erased.

Withdrawing the oldest registration of an image withdraws the image from all batches. The key that first
registered a file erases it from all batches by erasing any of its own registrations of that file.

Batches in the mempool count too, because an author may withdraw a version just after submitting the next.
"""

from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator, Mapping, Sequence
from typing import Final

from facechain.consensus.audit.batch_versions import predecessor_in, version_key
from facechain.consensus.base.hashing import sha256
from facechain.consensus.enums_and_permissions import Kind
from facechain.consensus.image_records import Record
from facechain.consensus.payloads import ImageBatch, Stage
from facechain.consensus.statement import Statement
from facechain.consensus.withhold_or_erase_requests import FileState
from facechain.media.dataset.title import title_in
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.base.sized_cache import SizedCache
from facechain.node.index.chain_index import Place, RecordPlace
from facechain.node.proofs.file_serving_status import CLAIMS_MAX
from facechain.node.proofs.key_successors import with_successors
from facechain.node.proofs.left_out_images import LeftOut

from .batch_listings import open_batch
from .batch_parts import stage_details
from .batch_summary import SummaryReader
from .batch_versions import Version, VersionReader
from .blocks import JsonObject

_Claims = Mapping[bytes, Sequence[RecordPlace]]
"""Maps an image's pixel hash to all registrations of that image."""

LOSSES_KEPT_BYTES: Final = 4 * 2**20
_ENTRY_BYTES: Final = 2_048


class RecentLosses:
    """Keeps recent results of `losses_view`, which looks up every image of a part. Thread-safe."""

    def __init__(self) -> None:
        self._kept = SizedCache[Hashable, JsonObject](LOSSES_KEPT_BYTES)

    def of(
        self,
        snapshot: ChainSnapshot,
        part: bytes,
        pool: Sequence[Statement],
        *,
        record: int | None,
        is_erasure: bool,
    ) -> JsonObject:
        """Return the cached result of `losses_view`.

        The result is computed again when the tip, the mempool or the hidden content changes.
        """
        key = snapshot.version, sha256(b"".join(item.id for item in pool)), part, record, is_erasure
        if (found := self._kept.get(key)) is None:
            found = losses_view(snapshot, part, pool, record=record, is_erasure=is_erasure)
            self._kept.put(key, found, _ENTRY_BYTES * (1 + len(found["batches"])))
        return found


def losses_view(
    snapshot: ChainSnapshot, part: bytes, pool: Sequence[Statement], *, record: int | None, is_erasure: bool
) -> JsonObject:
    """Return the JSON of the batches that would lose images. `pool` has the statements in the mempool.

    Raises:
        ApiProblem: 404 `statement-not-found` or `evidence-unavailable`.
    """
    place, opened = open_batch(snapshot, part)
    everything = range(len(opened.records))
    named = everything if record is None else everything[record : record + 1]
    chosen = {index: opened.records[index] for index in named}
    author, versions = opened.statement.author, VersionReader(snapshot, SummaryReader(snapshot, None))
    lost = defaultdict[bytes, list[RecordPlace]](list)
    found = _erased(snapshot, author, chosen) if is_erasure else _withdrawn(snapshot, place, chosen)
    for pixel_hash, claims in found:
        lost[pixel_hash] += claims
    keys, own, counts = with_successors(snapshot.chain, author), versions.of(part), Counter[Version]()
    for other, images in _mined_losses(snapshot, lost, keys, own):
        counts[versions.of(other)] += images
    views = ((versions.view(version), images) for version, images in counts.items())
    batches = [{"id": view["id"], "title": view["title"], "images": images} for view, images in views]
    waiting = [item for item in pool if item.author in keys and snapshot.chain.place_of(item.id) is None]
    for view, predecessor in _waiting_losses(snapshot, lost, waiting):
        batches.append(view | {"waits_to_replace": predecessor == own.parts[0]})
    return {"batches": batches}


def _withdrawn(
    snapshot: ChainSnapshot, place: Place, records: Mapping[int, Record]
) -> Iterator[tuple[bytes, Sequence[RecordPlace]]]:
    """Yield the pixel hash and all registrations of each image that would be withdrawn with `records`.

    A record counts if it decides the image's audit. So does an older, disputed one, whose file would be withheld.
    """
    for index, record in records.items():
        here = RecordPlace(place.height, place.index, index)
        if here <= snapshot.files.deciding_place(snapshot.chain, record.pixel_hash):
            yield record.pixel_hash, snapshot.chain.claims_of_pixels(record.pixel_hash, limit=CLAIMS_MAX)


def _erased(
    snapshot: ChainSnapshot, author: bytes, records: Mapping[int, Record]
) -> Iterator[tuple[bytes, Sequence[RecordPlace]]]:
    """Yield the pixel hash of each file that `author` can still erase, with the registrations that would lose it."""
    chain = snapshot.chain
    for record in records.values():
        status = snapshot.files.status(chain, record.file_hash)
        if status is None or status.author != author or status.state is FileState.ERASED:
            continue
        yield (
            record.pixel_hash,
            list(snapshot.files.lost_by_erasing(chain, record.file_hash, record.pixel_hash)),
        )


def _mined_losses(
    snapshot: ChainSnapshot, lost: _Claims, keys: Sequence[bytes], own: Version
) -> Iterator[tuple[bytes, int]]:
    """Yield the id of each mined part that would lose images, with the number of those images.

    Only other batches signed by `keys` count. Images that are already withdrawn or erased do not count.
    """
    positions, reader = defaultdict[Place, set[int]](set), snapshot.left_out()
    for claims in lost.values():
        for claim in claims:
            positions[claim.place].add(claim.record)
    for place in sorted(positions):
        part, header = snapshot.chain.header_at(place)
        if header.author in keys and part not in own.parts:
            gone = reader.of(place).left_out
            left = positions[place].difference(gone.get(LeftOut.WITHDRAWN, ()), gone.get(LeftOut.ERASED, ()))
            if left:
                yield part, len(left)


def _waiting_losses(
    snapshot: ChainSnapshot, lost: _Claims, waiting: Sequence[Statement]
) -> Iterator[tuple[JsonObject, bytes | None]]:
    """Yield JSON for each part in the mempool that would lose images, with its predecessor's id."""
    stages = {item.id: Stage.decode(item.payload).details for item in waiting if item.kind is Kind.STAGE}
    first_parts: dict[tuple[bytes, bytes], bytes] = {}
    for item in sorted(waiting, key=lambda item: item.sequence):
        if (header := item.header.batch) is None:
            continue
        first = first_parts.setdefault((header.group, header.clustering), item.id)
        records = ImageBatch.decode(item.payload).records
        if images := sum(digest in lost for digest in records.pixel_hashes()):
            details = stages.get(header.clustering) or stage_details(snapshot, header)
            batch = first if header.part_count == 1 or version_key(details) else header.group
            title = snapshot.text.title(title_in(details), header, (item.id,))
            yield {"id": batch.hex(), "title": title, "images": images}, predecessor_in(details)
