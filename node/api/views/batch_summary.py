"""Summarises a batch across all its parts.

The summary says how many images are registered, how many a download contains, why the others are left out,
and how large the download is. The batch's page, the lists of data sets and the zip all use this summary, so
that they agree.

The counts are exact. The chain records no file sizes, so the node measures the files. It measures all files
of a small batch, and a sample from each part of a large batch.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from math import ceil
from statistics import fmean
from typing import TYPE_CHECKING, Final, cast

from facechain.consensus.audit.combine_registrations import Result
from facechain.consensus.audit.model_terms import DECLARED_ORIGIN
from facechain.consensus.enums_and_permissions import StageType
from facechain.consensus.statement import BatchHeader
from facechain.media.dataset.built_in_models import facts_of
from facechain.node.api.base.chain_snapshot import ChainSnapshot
from facechain.node.api.base.image_file_storage import ImageFileStore
from facechain.node.image_store.storage.s3_bucket import StorageUnavailable
from facechain.node.index.chain_index import Place
from facechain.node.proofs.file_serving_status import CLAIMS_MAX
from facechain.node.proofs.left_out_images import FILES_SAMPLED, LeftOut, PartImages, spread

from .served_folder import served_folder

if TYPE_CHECKING:
    import numpy as np
    from numpy.typing import NDArray

BYTES_READ_MAX: Final = 1 << 20
"""Most bytes of one batch that are read to measure its files.

A file that came from a peer has to be read to find its size.
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class PartSummary:
    """One part of a batch, as this node serves it."""

    id: bytes
    header: BatchHeader
    images: PartImages

    @property
    def available(self) -> int:
        """The number of this part's images that are not withdrawn, erased, unpublished or hidden."""
        return self.header.record_count - sum(map(len, self.images.left_out.values()))

    def absent(self) -> set[int]:
        """Return the positions of the images that are left out."""
        return set[int]().union(*self.images.left_out.values())

    def why_left_out(self, index: int) -> LeftOut | None:
        """Return why the image at this position is left out, or None if it is available."""
        for reason, positions in self.images.left_out.items():
            if (at := bisect_left(positions, index)) < len(positions) and positions[at] == index:
                return reason
        return None

    def availability(self) -> NDArray[np.bool_]:
        """Return whether each image is available. One whose file this node merely lacks is."""
        import numpy as np  # noqa: PLC0415 - slow to load

        is_available = np.ones(self.header.record_count, bool)
        for positions in self.images.left_out.values():
            is_available[np.asarray(positions, np.intp)] = False
        return is_available


@dataclass(frozen=True, slots=True, kw_only=True)
class BatchSummary:
    """A whole batch, as this node serves it."""

    parts: tuple[PartSummary, ...]
    registered: int
    left_out: Mapping[LeftOut, int]
    """The number of images left out for each reason. Every reason has an entry, which may be 0."""

    @property
    def available(self) -> int:
        """How many images the zip has."""
        return self.registered - sum(self.left_out.values())

    def availability(self) -> NDArray[np.bool_]:
        """Return whether each image is available. Every count, filter, cluster and cover of a page uses this."""
        import numpy as np  # noqa: PLC0415 - slow to load

        return np.concatenate([part.availability() for part in self.parts])

    @property
    def removed(self) -> int:
        """How many images are withdrawn or erased, and so are absent from every node."""
        return self.left_out[LeftOut.WITHDRAWN] + self.left_out[LeftOut.ERASED]

    @property
    def result(self) -> Result:
        """Whether the batch is verified, withdrawn or disputed.

        As in `fetch`, a batch counts as withdrawn only if all its images are withdrawn.
        """
        if self.left_out[LeftOut.WITHDRAWN] == self.registered:
            return Result.WITHDRAWN
        is_disputed = any(part.images.result is Result.DISPUTED for part in self.parts)
        return Result.DISPUTED if is_disputed else Result.VERIFIED


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredFiles:
    """Estimates, from a sample, of the size of a batch's files and of how many this node lacks."""

    size_bytes: int | None
    """The total size of the images and the attachments, or None if it cannot be estimated."""
    lacking: int
    """The estimated number of available images whose files this node does not store."""
    held: tuple[bytes, ...]
    """The hashes of the sampled files that this node stores."""


class SummaryReader:
    """Builds summaries of batches from one snapshot of the chain."""

    def __init__(self, snapshot: ChainSnapshot, objects: ImageFileStore | None) -> None:
        self._snapshot, self._objects = snapshot, objects
        self._images, self._revocations = snapshot.left_out(), snapshot.revocations()
        self._summaries: dict[tuple[bytes, ...], BatchSummary] = {}
        self._read_bytes = 0

    def of(self, ids: Iterable[bytes]) -> BatchSummary:
        """Return the summary of the batch with these parts, which must be on the chain."""
        if (key := tuple(ids)) not in self._summaries:
            parts, counts = tuple(map(self._part, key)), Counter[LeftOut]()
            for part in parts:
                counts.update({reason: len(found) for reason, found in part.images.left_out.items()})
            self._summaries[key] = BatchSummary(
                parts=parts,
                registered=sum(part.header.record_count for part in parts),
                left_out={reason: counts[reason] for reason in LeftOut},
            )
        return self._summaries[key]

    def _part(self, part: bytes) -> PartSummary:
        chain = self._snapshot.chain
        place = cast("Place", chain.place_of(part))
        header, images = cast("BatchHeader", chain.header_at(place)[1].batch), self._images.of(place)
        if hidden := self._hidden_files.get(place):
            more = set(hidden).difference(*images.left_out.values())
            positions = sorted((*images.left_out.get(LeftOut.HIDDEN, ()), *more))
            digests = set(hidden.values())
            sample = images.sample and tuple(item for item in images.sample if item not in digests)
            images = replace(images, left_out={**images.left_out, LeftOut.HIDDEN: positions}, sample=sample)
        return PartSummary(id=part, header=header, images=images)

    @cached_property
    def _hidden_files(self) -> dict[Place, dict[int, bytes]]:
        """The hashes of the files that the operator has hidden individually, by part and position."""
        found: dict[Place, dict[int, bytes]] = {}
        for digest in self._snapshot.hidden_files.all():
            for claim in self._snapshot.chain.claims_of_file(digest, limit=CLAIMS_MAX):
                found.setdefault(claim.place, {})[claim.record] = digest
        return found

    def files(self, summary: BatchSummary) -> StoredFiles:
        """Measure a batch's files."""
        images = self._image_files(summary)
        return replace(images, size_bytes=self._with_folder(summary, images.size_bytes))

    def download_bytes(self, summary: BatchSummary) -> int | None:
        """Return the size that `files` gives, from a cache, because a list shows it for a hundred batches.

        A file's size never changes, so an estimate stays right for its sample, if no file of that was lacking.
        """
        key = tuple((part.id, part.available, hash(part.images.sample)) for part in summary.parts)
        objects = self._objects
        if (size_bytes := None if objects is None else objects.estimated_sizes.get(key)) is None:
            images = self._image_files(summary)
            size_bytes = images.size_bytes
            if objects is not None and size_bytes and not images.lacking:
                objects.estimated_sizes.put(key, size_bytes, len(key))
        return self._with_folder(summary, size_bytes)

    def _image_files(self, summary: BatchSummary) -> StoredFiles:
        """Measure a batch's images. A part without a measured file is estimated from its number of pixels."""
        self._read_bytes, objects, share = 0, self._objects, FILES_SAMPLED / max(summary.available, 1)
        size_bytes, measured_pixels, all_pixels, lacking, held = 0.0, 0, 0, 0.0, []
        for part in summary.parts:
            sample = spread(self._sample(part), ceil(share * part.available))
            here = [digest for digest in sample if objects is not None and objects.holds(digest)]
            held += here
            lacking += part.available * (len(sample) - len(here)) / max(len(sample), 1)
            pixels = part.available * part.header.width * part.header.height
            all_pixels += pixels
            sizes = list(filter(None, map(self._size_of, here)))
            if mean := (fmean(sizes) if sizes else self._usual_size(part.header)):
                size_bytes += mean * part.available
                measured_pixels += pixels
        estimate = round(size_bytes * all_pixels / measured_pixels) if measured_pixels else None
        return StoredFiles(size_bytes=estimate, lacking=ceil(lacking), held=tuple(held))

    def _with_folder(self, summary: BatchSummary, image_bytes: int | None) -> int | None:
        """Add the size of the attachments to the estimated size of the images.

        If no image is left out, return the exact total from the file list instead.
        """
        folder = served_folder(self._snapshot, self._objects, [part.id for part in summary.parts])
        if folder is None or (overview := folder.overview()) is None:
            return image_bytes
        if summary.available == summary.registered:
            return overview.summary.size_bytes
        return image_bytes and image_bytes + overview.summary.attachment_bytes

    def _sample(self, part: PartSummary) -> Sequence[bytes]:
        if part.images.sample is not None:
            return part.images.sample
        listed = self._snapshot.catalogue.published_parts(self._snapshot, (part.id,))
        return listed[0].sample if listed else ()

    def _size_of(self, digest: bytes) -> int | None:
        size = None if self._objects is None else self._objects.files.size_of(digest)
        if size is None and self._objects is not None and self._read_bytes < BYTES_READ_MAX:
            with suppress(StorageUnavailable):
                size = len(self._objects.get(digest) or b"")
                self._read_bytes += size
        return size

    def _usual_size(self, header: BatchHeader) -> int | None:
        """Return the typical file size of a part's images, or None unless a built-in generator made them."""
        stages = {fact.id: fact.stage for fact in self._revocations.sources_of(header)}
        options = next(
            (item.details for item in stages.values() if item.stage_type == StageType.GENERATION), ()
        )
        if header.model not in stages or not options or DECLARED_ORIGIN in options:
            return None
        facts = facts_of(stages[header.model].artifact)
        return None if facts is None else facts.file_bytes
