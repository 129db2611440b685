"""Finds the parts that a page presents as one data set, and numbers their images from 0 across the parts."""

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import accumulate
from typing import Self

from facechain.consensus.image_records import Records
from facechain.consensus.statement import BatchHeader
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.error_responses import batch_not_found
from facechain.node.api.views.batch_parts import batch_title, link_id, linked_parts
from facechain.node.index.chain_index import Place


@dataclass(frozen=True, slots=True, kw_only=True)
class SetParts:
    """The parts of a batch. If some are not mined yet or were pruned, it has only the part that was asked for."""

    link: bytes
    """The id in the batch's link."""
    linked: tuple[bytes, ...]
    """The ids of all the parts that the link means, including pruned ones."""
    ids: tuple[bytes, ...]
    places: tuple[Place, ...]
    headers: tuple[BatchHeader, ...]
    starts: tuple[int, ...]
    """The number of each part's first image, followed by the number of images."""

    @classmethod
    def read(cls, snapshot: ChainSnapshot, batch: bytes) -> Self:
        """Read the batch that has the part, or the group, with this id.

        Raises:
            ApiProblem: 404 if there is no such batch, or if the node has pruned that part.
        """
        chain, linked = snapshot.chain, linked_parts(snapshot, batch)
        kept = {
            part: (place, header)
            for part in linked
            if (place := chain.place_of(part)) is not None
            and (header := chain.header_at(place)[1].batch) is not None
            and not chain.is_pruned(place.height)
        }
        ids = linked if len(kept) == len(linked) else (batch,)
        if ids[0] not in kept:
            raise batch_not_found(batch)
        headers = tuple(kept[part][1] for part in ids)
        return cls(
            link=link_id(snapshot, linked, headers[0]),
            linked=linked,
            ids=ids,
            places=tuple(kept[part][0] for part in ids),
            headers=headers,
            starts=(0, *accumulate(header.record_count for header in headers)),
        )

    @property
    def images(self) -> int:
        return self.starts[-1]

    @property
    def is_whole(self) -> bool:
        return len(self.ids) == self.headers[0].part_count

    def title(self, snapshot: ChainSnapshot) -> str | None:
        """Return the batch's title, unless it has none or this node hides it."""
        return batch_title(snapshot, self.headers[0], self.ids)

    def locate(self, image: int) -> tuple[bytes, int]:
        """Return the id of the part that has an image, and the image's position in it."""
        part = bisect_right(self.starts, image) - 1
        return self.ids[part], image - self.starts[part]

    def records(self, snapshot: ChainSnapshot) -> Iterator[Records]:
        """Yield the records of each part. Raises `ApiProblem` 404 if a part has left the chain or was pruned."""
        for part in self.ids:
            place = snapshot.chain.place_of(part)
            if place is None or (opened := snapshot.batches.open(snapshot.chain, place)) is None:
                raise batch_not_found(part)
            yield opened.records

    def file_hashes(self, snapshot: ChainSnapshot) -> Iterator[bytes]:
        for records in self.records(snapshot):
            yield from records.file_hashes()
