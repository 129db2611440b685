"""Counts the images of a set by their registrations, so that an answer about the set can be true of all of them.

The images of one part of a batch share their author, model and terms. Only the review of an anonymised photograph
differs from image to image. The tally therefore keeps one provenance and a few counts for each part.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from .anonymization_review_claims import DeclaredReview, ReviewRecord
from .batch_versions import version_key

if TYPE_CHECKING:
    from collections.abc import Iterable

    from .batch_evidence import BatchMember, RegisteredBatch
    from .extract_provenance import Provenance


@dataclass(slots=True, kw_only=True)
class PartTally:
    """The images of a set that one statement has registered."""

    provenance: Provenance
    """The provenance of any one of them."""
    review_record: ReviewRecord | None
    """None unless they are anonymised photographs."""
    images: int = 0
    reviews: Counter[DeclaredReview | None] = field(default_factory=Counter)
    """How many of the photographs have each review. None stands for a review that was not recorded."""


class RegistrationTally:
    """How many images of a set have each registration. The order in which they are added makes no difference."""

    # This is not a dataclass, because `dataclasses.asdict` on a result would then expose these dictionaries, whose
    # keys JSON cannot hold.
    __slots__ = ("_batch_ids", "_model_sizes", "_parts")
    __hash__ = None  # type: ignore[assignment]

    def __init__(self) -> None:
        self._parts: dict[bytes, PartTally] = {}
        self._batch_ids: dict[bytes, bytes] = {}
        self._model_sizes: dict[bytes, int] = {}

    def __eq__(self, other: object) -> bool:
        return isinstance(other, RegistrationTally) and self.__getstate__() == other.__getstate__()

    def __repr__(self) -> str:
        return f"RegistrationTally(images={self.images}, parts={len(self._parts)})"

    @property
    def claimed_as(self) -> str:
        """The phrase that completes "registered as" for all the images, with the claim nearest to a photograph first."""
        provenances = sorted(
            (part.provenance for part in self.parts),
            key=lambda provenance: (not provenance.has_replaced_faces, not provenance.is_composite),
        )
        return " or ".join(dict.fromkeys(provenance.claimed_as for provenance in provenances))

    @classmethod
    def of_image(cls, provenance: Provenance) -> RegistrationTally:
        """Count a single image."""
        tally = cls()
        tally.add(provenance, provenance.record.pixel_hash)
        return tally

    @classmethod
    def of_batch(cls, batch: RegisteredBatch, images: Iterable[BatchMember]) -> RegistrationTally:
        """Count some or all images of a batch."""
        tally = cls()
        tally.name_batch(batch)
        for image in images:
            tally.add(image.part.provenance, image.record.pixel_hash)
        return tally

    def add(self, provenance: Provenance, pixel_hash: bytes) -> None:
        """Count the image with this pixel hash. `provenance` may be that of another image of the same part."""
        part = self._parts.get(provenance.batch)
        if part is None:
            model = provenance.model if provenance.has_replaced_faces else None
            record = None if model is None else ReviewRecord(model.stage.details)
            part = self._parts[provenance.batch] = PartTally(provenance=provenance, review_record=record)
        part.images += 1
        if part.review_record is not None:
            part.reviews[part.review_record.of(pixel_hash)] += 1

    def name_batch(self, batch: RegisteredBatch) -> None:
        """Note which parts make up a verified batch, unless it is only one part of several."""
        if len(batch.parts) < batch.provenance.header.part_count:
            return
        sizes = Counter[bytes]()
        for part in batch.parts:
            sizes[part.provenance.header.model] += len(part.records)
        for part in batch.parts:
            self._batch_ids[part.id] = batch.id
            self._model_sizes[part.id] = sizes[part.provenance.header.model]

    @property
    def parts(self) -> list[PartTally]:
        """The parts that have an image in the set, oldest first."""
        return sorted(self._parts.values(), key=_age)

    @property
    def images(self) -> int:
        """How many images were counted."""
        return sum(part.images for part in self._parts.values())

    def model_size(self, part: PartTally) -> int | None:
        """Return how many images of the part's whole batch have its model, or None if other parts are unknown."""
        header = part.provenance.header
        return header.record_count if header.part_count == 1 else self._model_sizes.get(part.provenance.batch)

    def batch_ids(self) -> dict[bytes, bytes]:
        """Return the id of each part's batch, by the id of the part.

        Unless `name_batch` has settled it, parts belong together if one author has put them into the same group.
        """
        found: dict[bytes, bytes] = {}
        groups: dict[tuple[bytes, bytes, str], list[bytes]] = {}
        for provenance in (part.provenance for part in self.parts):
            header, part = provenance.header, provenance.batch
            if part in self._batch_ids or header.part_count == 1:
                found[part] = self._batch_ids.get(part, part)
            else:
                clustering = provenance.stage(header.clustering)
                version = "" if clustering is None else version_key(clustering.stage.details)
                groups.setdefault((header.group, provenance.author, version), []).append(part)
        for (group, _, version), parts in groups.items():
            # The versions of a batch share their group, so only a part's id tells them apart.
            found |= dict.fromkeys(parts, parts[0] if version or len(parts) == 1 else group)
        return found


def _age(part: PartTally) -> tuple[int, int, bytes]:
    provenance = part.provenance
    return provenance.height, provenance.header.part_index, provenance.batch
